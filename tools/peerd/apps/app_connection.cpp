#include <peerd/apps/app_connection.hpp>

#include <cerrno>

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

namespace peerd {

namespace {

/// Returns false at the end of the stream.
bool receive_relayed(const descriptor& from, std::string& buffer) {
    char bytes[32768];
    const ssize_t n = recv(from.get(), bytes, sizeof bytes, 0);
    if (n > 0) buffer.append(bytes, static_cast<std::size_t>(n));
    return n > 0 || (n < 0 && (errno == EAGAIN || errno == EINTR));
}

/// Returns false if the connection is broken.
bool send_relayed(const descriptor& to, std::string& buffer) {
    if (buffer.empty()) return true;
    const ssize_t n = send(to.get(), buffer.data(), buffer.size(), MSG_NOSIGNAL);
    if (n > 0) buffer = buffer.substr(static_cast<std::size_t>(n));
    return n > 0 || errno == EAGAIN || errno == EINTR;
}

pollfd watch_relayed(const descriptor& socket, bool reads, bool writes) {
    return {reads || writes ? socket.get() : -1, static_cast<short>((reads ? POLLIN : 0) | (writes ? POLLOUT : 0)), 0};
}

}  // namespace

app_connection::app_connection(descriptor client) : m_client(std::move(client)) {
    const int yes = 1;
    setsockopt(m_client.get(), IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
    setsockopt(m_client.get(), SOL_SOCKET, SO_KEEPALIVE, &yes, sizeof yes);
}

void app_connection::attach(std::shared_ptr<const app_process> process) {
    m_server = process->connect();
    if (!m_server) return refuse();
    m_process = std::move(process);
    flush();
}

void app_connection::detach() {
    m_server.reset();
    m_process.reset();
    m_last_progress = clock::now();
}

void app_connection::refuse() {
    const std::string body = R"({"error":"the app is unavailable; see peerd app logs"})";
    m_to_client =
        "HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: " +
        std::to_string(body.size()) + "\r\n\r\n" + body;
    end_server();
    flush();
}

void app_connection::end_server() {
    m_has_server_ended = true;
    detach();
}

void app_connection::drop() {
    const linger reset{1, 0};  // an orderly close would look like a client that has only finished sending
    if (m_server) setsockopt(m_server.get(), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    detach();
    m_to_server.clear();
    m_client.reset();
}

app_connection::clock::time_point app_connection::watch(std::vector<pollfd>& fds) const {
    fds.push_back(watch_relayed(m_client, !m_has_client_ended && m_to_server.empty(), !m_to_client.empty()));
    fds.back().fd = m_client.get();  // a reset is reported without any requested event
    fds.push_back(watch_relayed(m_server, m_to_client.empty(), !m_to_server.empty()));
    // The program limits all other waits. After its end, closing at once could reset the connection before the response is read.
    if (m_has_server_ended && m_to_client.empty()) return m_last_progress + std::chrono::seconds(2);
    const bool waits_for_client = !m_to_client.empty() || (!m_process && m_to_server.empty());
    return waits_for_client ? m_last_progress + std::chrono::seconds(60) : clock::time_point::max();
}

void app_connection::update(const pollfd& client, const pollfd& server) {
    if (client.revents == 0 && server.revents == 0) return drop();  // its deadline has passed
    if ((client.revents & POLLERR) != 0 || ((client.revents & POLLHUP) != 0 && (client.events & POLLIN) == 0)) return drop();
    if (server.revents != 0 || (client.revents & POLLOUT) != 0) m_last_progress = clock::now();
    if (client.revents != 0 && (client.events & POLLIN) != 0) {
        errno = 0;
        m_has_client_ended = !receive_relayed(m_client, m_to_server);
        if (m_has_client_ended && errno != 0) return drop();
        m_http.from_client(m_to_server);
        if (m_has_client_ended && m_server) shutdown(m_server.get(), SHUT_WR);
        if (m_has_client_ended && !m_server) m_has_server_ended = true;
    }
    if (server.revents != 0 && (server.events & POLLIN) != 0) {
        if (!receive_relayed(m_server, m_to_client)) end_server();
        m_http.from_server(m_to_client);
    }
    flush();
}

void app_connection::flush() {
    // A server that rejects a body stops reading, but its response still counts.
    if (m_has_server_ended || (m_server && !send_relayed(m_server, m_to_server))) m_to_server.clear();
    if (!send_relayed(m_client, m_to_client)) return drop();
    if (!m_has_server_ended || !m_to_client.empty()) return;
    shutdown(m_client.get(), SHUT_WR);
    if (m_has_client_ended) m_client.reset();
}

}  // namespace peerd
