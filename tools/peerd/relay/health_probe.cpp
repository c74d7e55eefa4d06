// One health check of a replica on this machine.
#include <peerd/relay/http2_session.hpp>
#include <peerd/relay/http_head.hpp>
#include <peerd/relay/message_reader.hpp>
#include <peerd/relay/relay.hpp>
#include <peerd/relay/replica_channel.hpp>

#include <covey/task/event.hpp>
#include <covey/util/text.hpp>

namespace peerd::relaying {

namespace {

constexpr std::size_t max_health_response_bytes = 1024;

/// Returns a HealthCheckRequest with gRPC's framing.
std::string grpc_health_request(std::string_view service) {
    service = service.substr(0, 125);  // so that each length is one byte
    std::string message = service.empty() ? std::string() : concat({"\x0A", std::string(1, static_cast<char>(service.size())), service});
    return std::string(4, '\0') + static_cast<char>(message.size()) + message;
}

struct probe_result {
    health_result found{"the check could not be run"};
    covey::event is_known;
};

/// For HTTP/1.1 it needs only the status line.
class health_probe final : public activity {
public:
    health_probe(reactor& loop, health_check check, program_protocol tried, std::shared_ptr<probe_result> result)
        : activity(loop),
          m_check(std::move(check)),
          m_result(std::move(result)),
          m_socket(*this, m_check.port),
          m_tried(tried),
          m_is_grpc(tried == program_protocol::http2 && (m_check.prefers_grpc || m_check.path.starts_with(grpc_health_path))),
          m_deadline(loop.now() + m_check.timeout) {
        if (tried != program_protocol::http2) return;
        m_session = http2_session::dial(*this, m_socket);
        m_stream = m_session->open(*this);
        if (m_stream) m_connection = m_stream.get();
    }

    ~health_probe() override {
        if (m_result) m_result->is_known.set();
    }

private:
    void step() override {
        repeat([this] { return advance(); });
        if (!m_connection->has_ended() && loop().now() < m_deadline) return wake_by(m_deadline);
        if (m_result && !m_result->found.has_connected) {
            report(concat({"nothing accepts connections at 127.0.0.1:", m_check.port}));
        } else if (m_connection->has_ended()) {
            report(request_name() + (m_stream && !m_has_sent ? " found no HTTP/2" : " was closed without a response"));
        } else if (m_result) {
            m_result->found.has_timed_out = true;
            report(concat({request_name(), " got no response within ", m_check.timeout.count(), " ms"}));
        }
        finish();
    }

    bool advance() {
        if (m_result && m_socket.is_established()) m_result->found.has_connected = true;
        bool has_moved = m_session && m_session->advance();
        if (!m_has_sent && m_connection->is_established()) {
            m_has_sent = has_moved = true;
            if (m_result) m_result->found.has_connected = true;
            if (m_check.path.empty()) {
                report({});
                finish();
                return false;
            }
            m_connection->send(request());
        }
        has_moved |= m_connection->transfer();
        if (m_result && !m_connection->input().empty()) m_is_grpc ? read_grpc_response() : read_status();
        if (!m_result) m_connection->consume(m_connection->input().size());  // closing early would fill the program's log with errors
        return has_moved;
    }

    std::string request() const {
        const std::string host = m_check.host.empty() ? concat({"127.0.0.1:", m_check.port}) : m_check.host;
        const std::string fields =
            concat({" HTTP/1.1\r\nHost: ", host, crlf, m_check.fields, "User-Agent: peerd-health",
                    m_check.token.empty() ? "" : "\r\nAuthorization: Bearer ", m_check.token, "\r\nConnection: close\r\n"});
        if (!m_is_grpc) return concat({m_check.method, " ", m_check.path, fields, crlf});
        std::string_view service = m_check.path;
        take_until(service, '?');
        const std::string body = grpc_health_request(service);
        return concat({"POST ", grpc_health_path, fields, "Content-Type: application/grpc\r\nTE: trailers\r\nContent-Length: ", body.size(),
                       "\r\n\r\n", body});
    }

    std::string request_name() const { return m_is_grpc ? "gRPC's health check" : m_check.method + " " + m_check.path; }

    void read_status() {
        constexpr std::string_view shortest = "HTTP/1.1 200";
        while (m_result) {
            const std::string_view input = m_connection->input();
            const std::string_view status = input.substr(std::min(input.size(), shortest.size() - 3), 3);
            if (!response_prefix.starts_with(input.substr(0, response_prefix.size())) ||
                status.find_first_not_of("0123456789") != status.npos) {
                report(request_name() + " got a response that is not HTTP");
                return finish();
            }
            if (status.size() < 3) return;
            if (status[0] == '2') return report({}, m_tried);
            if (status[0] != '1') return report(concat({request_name(), " got status ", status}), m_tried, std::stoi(std::string(status)));
            const std::size_t end = input.find("\r\n\r\n");
            if (end == std::string_view::npos) return;
            m_connection->consume(end + 4);
        }
    }

    void read_grpc_response() {
        if (!m_reader) {
            m_reader = message_reader::for_response(false);
            m_reader->on_content = [this](std::string_view content) {
                m_content += content.substr(0, max_health_response_bytes - m_content.size());
            };
            m_reader->on_trailer = [this](std::string_view name, std::string_view value) {
                if (name == "grpc-status") m_grpc_status = value;
            };
        }
        if (m_reader->head() == nullptr) {
            const std::string_view head = m_connection->input().substr(0, m_reader->read_head(m_connection->input()));
            if (head.empty()) return;
            const message_head& response = *m_reader->head();
            if (!response.is_grpc) return report(request_name() + " found no gRPC", m_tried, response.status < 400 ? 404 : response.status);
            m_grpc_status = header_value(head, "grpc-status", ",");
            m_connection->consume(head.size());
        }
        m_connection->consume(m_reader->read_body(m_connection->input()));
        if (!m_reader->is_complete()) return;
        constexpr std::string_view serving = "\x08\x01";
        if (m_grpc_status == "0" && m_content.size() > 5 && m_content.substr(5).starts_with(serving)) return report({}, m_tried);
        if (m_grpc_status == "0") return report(request_name() + " did not answer SERVING", m_tried, 503);
        report(concat({request_name(), " got status ", m_grpc_status.substr(0, 8)}), m_tried, m_grpc_status == "14" ? 503 : 501);
    }

    void report(std::string complaint, program_protocol protocol = program_protocol::unknown, int status = 0) {
        if (!m_result) return;
        m_result->found.complaint = std::move(complaint);
        m_result->found.protocol = protocol;
        m_result->found.status = status;
        std::exchange(m_result, nullptr)->is_known.set();
    }

    health_check m_check;
    std::shared_ptr<probe_result> m_result;  // null once reported
    replica_channel m_socket;                // does not queue behind requests
    std::unique_ptr<http2_session> m_session;
    std::unique_ptr<channel> m_stream;
    channel* m_connection = &m_socket;         // or the stream
    std::unique_ptr<message_reader> m_reader;  // these three are of gRPC's response
    std::string m_content, m_grpc_status;
    program_protocol m_tried;
    bool m_is_grpc;
    clock::time_point m_deadline;
    bool m_has_sent = false;
};

}  // namespace

}  // namespace peerd::relaying

covey::task<peerd::health_result> peerd::app_relay::probe(health_check check) {
    if (covey::util::has_control(check.path) || check.path.find(' ') != std::string::npos)
        co_return health_result{"the health check's path has a space or a control character"};
    if (!check.path.empty() && covey::util::has_control(check.token))
        co_return health_result{"the health check's token has a control character"};
    if (check.path.starts_with(grpc_health_path)) check.protocol = program_protocol::http2;
    loop().start();
    // HTTP/1.1 comes first, because a server logs the other as an error.
    std::optional<health_result> first;
    for (const program_protocol tried : {program_protocol::http1, program_protocol::http2}) {
        if (check.protocol != program_protocol::unknown && check.protocol != tried) continue;
        const auto result = std::make_shared<relaying::probe_result>();
        {
            const relaying::reactor::lock lock(loop());
            loop().spawn<relaying::health_probe>(check, tried, result);
        }
        co_await result->is_known.wait();
        const health_result& found = result->found;
        if (found.protocol == tried || found.complaint.empty()) co_return found;
        if (!first) first = found;
        if (!found.has_connected || found.has_timed_out) break;
    }
    co_return first.value_or(relaying::probe_result().found);
}
