// A client's connection to a port, or one stream of it if it speaks HTTP/2. Its requests are relayed one after the other.
#include <peerd/relay/exchange.hpp>
#include <peerd/relay/http2_session.hpp>

namespace peerd::relaying {

namespace {

/// For beginning a request, for finishing its head, and for reading on. The program limits all other waits.
constexpr auto client_timeout = 60s;
constexpr auto closing_timeout = 2s;
constexpr std::size_t max_port_clients = 32768;  // connections and streams

class client_connection final : public activity {
public:
    client_connection(reactor& loop, shared_port& port, accepted_socket client)
        : activity(loop), m_port(port), m_permit(std::move(client.counted)), m_origin{std::move(client.host)}, m_last_progress(loop.now()) {
        auto socket = std::make_unique<tls_channel>(*this, std::move(client.socket));
        m_socket = socket.get();
        m_client = std::move(socket);
        port.clients().insert(this);
    }

    client_connection(reactor& loop, shared_port& port, client_origin origin, std::unique_ptr<channel> stream)
        : activity(loop),
          m_port(port),
          m_origin(std::move(origin)),
          m_client(std::move(stream)),
          m_last_progress(loop.now()),
          m_phase(phase::serving) {
        m_client->set_owner(*this);
        port.clients().insert(this);
    }

    ~client_connection() override {
        if (m_exchange) m_client->abort();
        m_port.clients().erase(this);
    }

private:
    enum class phase : std::uint8_t {
        detecting,  ///< it is not known yet whether it has TLS, HTTP/2 or a tunnel
        serving,
        closing,  ///< input is discarded, because closing with unread bytes could reset the connection before the response is read
    };

    void step() override {
        repeat([this] { return advance(); });
        if (m_client->has_failed()) return finish();
        const bool has_backlog = m_client->backlog() != 0;
        const bool is_awaited = (m_exchange && !m_exchange->is_answered()) || (m_http2 && m_http2->streams() != 0);
        if (is_awaited && !has_backlog) return;
        const clock::time_point deadline = m_last_progress + (m_phase == phase::closing && !has_backlog ? closing_timeout : client_timeout);
        if (loop().now() < deadline) return wake_by(deadline);
        if (has_backlog || m_exchange || m_phase == phase::closing) return finish();
        if (const std::unique_ptr<http2_session> idle = std::move(m_http2)) {
            idle->close();
            idle->advance();
        }
        enter(phase::closing);
        wake();
    }

    bool advance() {
        if (m_http2) return serve_http2();
        bool has_moved = m_client->transfer();
        if (m_client->has_failed()) return false;
        if (m_exchange) {
            has_moved |= continue_request();
            if (has_moved) m_last_progress = loop().now();
        } else if (m_phase == phase::closing) {
            m_client->consume(m_client->input().size());
            if (m_client->has_ended() && m_client->backlog() == 0) finish();
        } else {
            has_moved |= m_phase != phase::serving ? detect_protocol() : m_preview ? preview_request() : begin_request();
        }
        return has_moved;
    }

    bool detect_protocol() {
        const std::string_view input = m_client->input();
        if (const tls_server* const server = !m_origin.is_tls && is_tls_record(input) ? m_port.tls() : nullptr) {
            m_origin.is_tls = true;
            m_socket->start_tls(*server);
            return true;
        }
        constexpr std::string_view http2_preface = "PRI * HTTP/2.0\r\n";
        router* const tunnel = m_origin.is_tls ? nullptr : m_port.find_tunnel(input);
        if (tunnel == nullptr && input.size() < http2_preface.size() && http2_preface.starts_with(input)) {
            if (m_client->has_ended()) finish();
            return false;
        }
        enter(phase::serving);
        if (tunnel != nullptr) {
            m_exchange = std::make_unique<exchange>(admission{.app = tunnel}, *this, *m_client, m_origin, nullptr, "");
        } else if (input.starts_with(http2_preface)) {
            start_http2();
        } else if (input[0] < ' ' && crlf.find(input[0]) == crlf.npos) {
            answer_and_close(error_response(400, "this port takes HTTP; see peerd deploy --tcp and --tls-cert", {}));
        }
        return true;
    }

    void start_http2() {
        m_origin.is_http2 = true;
        m_http2 = http2_session::accept(*this, *m_client, [this](std::unique_ptr<channel> stream) {
            if (m_port.clients().size() < max_port_clients) loop().spawn<client_connection>(m_port, m_origin, std::move(stream));
        });
    }

    bool serve_http2() {
        if (m_port.is_closed()) m_http2->close();
        const bool had_streams = m_http2->streams() != 0;
        const bool has_moved = m_http2->advance();
        if (has_moved && (had_streams || m_http2->streams() != 0)) m_last_progress = loop().now();
        if (!m_http2->has_ended()) return has_moved;
        m_http2.reset();
        enter(phase::closing);
        return true;
    }

    bool begin_request() {
        const std::size_t blank = std::min(m_client->input().size(), m_client->input().find_first_not_of(crlf));
        m_client->consume(blank);
        const std::string_view input = m_client->input();
        if (!input.empty()) {
            if (!m_reader) {
                m_reader = message_reader::for_request();
                m_last_progress = loop().now();
            }
            m_head_bytes = m_reader->read_head(input);
            if (m_head_bytes != 0) {
                admit_request(std::nullopt);
                return true;
            }
        }
        if (const message_fault* const fault = m_reader ? m_reader->fault() : nullptr) {
            answer_and_close(error_response(fault->status, fault->reason, {.is_head = input.starts_with("HEAD ")}));
            return true;
        }
        if (!m_client->has_ended() && !(input.empty() && m_port.is_closed() && m_socket != nullptr)) return blank != 0;
        enter(phase::closing);
        return true;
    }

    bool preview_request() {
        if (!m_preview->advance()) return false;
        m_last_progress = loop().now();
        switch (m_preview->status()) {
            case body_preview::state::reading: break;
            case body_preview::state::done: admit_request(m_preview->model()); break;
            case body_preview::state::too_large:
                answer_and_close(error_response(413, "the request must name its model within the first 64 MiB", request_facts()));
                break;
            case body_preview::state::overloaded:
                answer_and_close(error_response(503, "the gateway holds too many large requests", request_facts()));
                break;
        }
        return true;
    }

    void admit_request(std::optional<std::string_view> model) {
        const std::string_view head = m_client->input().substr(0, m_head_bytes);
        admission result = m_port.admit(head, request_facts(), m_origin, model);
        if (result.needs_model) {
            m_preview = std::make_unique<body_preview>(*m_client, head, head.size(), 0);
        } else if (result.app == nullptr) {
            answer_and_close(result.response);
        } else {
            m_exchange = std::make_unique<exchange>(std::move(result), *this, *m_client, m_origin, std::move(m_reader), head);
        }
    }

    message_head request_facts() const {
        message_head facts = *m_reader->head();
        facts.is_grpc = facts.is_grpc && m_origin.is_http2;
        return facts;
    }

    bool continue_request() {
        const bool has_moved = m_exchange->advance();
        const exchange::outcome result = m_exchange->result();
        if (result == exchange::outcome::undecided) return has_moved;
        if (m_client->backlog() != 0) {
            if (result == exchange::outcome::keep || m_client->input().empty()) return has_moved;
            m_client->consume(m_client->input().size());  // the client may not read before it has sent everything
        } else if (result == exchange::outcome::reset) {
            finish();
        } else {
            m_exchange.reset();
            m_preview.reset();
            if (result == exchange::outcome::close || m_socket == nullptr) enter(phase::closing);
        }
        return true;
    }

    void answer_and_close(std::string_view response) {
        m_client->send(response);
        m_preview.reset();
        enter(phase::closing);
    }

    void enter(phase next) {
        m_phase = next;
        m_last_progress = loop().now();
        if (next == phase::closing) m_client->end_output();
    }

    shared_port& m_port;
    accepted_socket::permit m_permit;
    client_origin m_origin;
    tls_channel* m_socket = nullptr;  // m_client, unless that is a stream
    std::unique_ptr<channel> m_client;
    std::unique_ptr<http2_session> m_http2;
    std::unique_ptr<message_reader> m_reader;  // of a request that has not been admitted yet
    std::size_t m_head_bytes = 0;              // of that one, once they are all in the input
    std::unique_ptr<body_preview> m_preview;
    std::unique_ptr<exchange> m_exchange;
    clock::time_point m_last_progress;
    phase m_phase = phase::detecting;
};

}  // namespace

void shared_port::serve(accepted_socket client) { loop().spawn<client_connection>(*this, std::move(client)); }

}  // namespace peerd::relaying
