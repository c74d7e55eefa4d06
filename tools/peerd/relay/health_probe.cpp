#include <peerd/relay/health_probe.hpp>

#include <peerd/relay/http_head.hpp>

namespace peerd::relaying {

health_probe::health_probe(reactor& loop, health_check check, std::shared_ptr<probe_result> result)
    : activity(loop),
      m_check(std::move(check)),
      m_result(std::move(result)),
      m_connection(*this, m_check.port),
      m_deadline(loop.now() + m_check.timeout) {}

health_probe::~health_probe() {
    if (m_result) m_result->is_known.set();
}

void health_probe::step() {
    repeat([this] { return advance(); });
    if (!m_connection.has_ended() && loop().now() < m_deadline) return wake_by(m_deadline);
    if (!m_is_connected) {
        report(concat({"nothing accepts connections at 127.0.0.1:", m_check.port}));
    } else if (m_connection.has_ended()) {
        report(concat({"GET ", m_check.path, " was closed without a response"}));
    } else {
        report(concat({"GET ", m_check.path, " got no response within ", m_check.timeout.count(), " ms"}), true);
    }
    finish();
}

bool health_probe::advance() {
    if (!m_is_connected && m_connection.is_established()) {
        m_is_connected = true;
        if (m_check.path.empty()) {
            report({});
            finish();
            return false;
        }
        m_connection.send(
            concat({"GET ", m_check.path, " HTTP/1.1\r\nHost: 127.0.0.1:", m_check.port, "\r\nUser-Agent: peerd-health",
                    m_check.token.empty() ? "" : "\r\nAuthorization: Bearer ", m_check.token, "\r\nConnection: close\r\n\r\n"}));
    }
    const bool has_moved = m_connection.transfer();
    read_status();
    if (!m_result) m_connection.consume(m_connection.input().size());  // closing early would fill the program's log with errors
    return has_moved;
}

void health_probe::read_status() {
    constexpr std::string_view shortest = "HTTP/1.1 200";
    while (m_result && m_connection.input().size() >= shortest.size()) {
        const std::string_view input = m_connection.input();
        const std::string_view status = input.substr(shortest.size() - 3, 3);
        if (!input.starts_with(response_prefix) || status.find_first_not_of("0123456789") != std::string_view::npos)
            return report(concat({"GET ", m_check.path, " got a response that is not HTTP"}));
        if (status[0] == '2' || status[0] == '3') return report({});
        if (status[0] != '1') return report(concat({"GET ", m_check.path, " got status ", status}), false, std::stoi(std::string(status)));
        const std::size_t end = input.find("\r\n\r\n");
        if (end == std::string_view::npos) return;
        m_connection.consume(end + 4);
    }
}

void health_probe::report(std::string complaint, bool has_timed_out, int status) {
    if (!m_result) return;
    m_result->found = {std::move(complaint), m_is_connected, has_timed_out, status};
    std::exchange(m_result, nullptr)->is_known.set();
}

}  // namespace peerd::relaying
