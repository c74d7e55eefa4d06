// A blocking HTTP client for a test's own loopback server.
#pragma once

#include <covey/core/detail/descriptor.hpp>

#include <netinet/in.h>
#include <sys/socket.h>

#include <cstdint>
#include <stdexcept>
#include <string>

namespace covey_test {

struct http_reply {
    int status = 0;
    std::string head;
    std::string body;
};

/// One connection. Throws std::runtime_error if it fails, ends early or is silent for a minute.
class http_client {
public:
    static sockaddr_in loopback(std::uint16_t port) { return {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {}}; }

    explicit http_client(std::uint16_t port) : m_socket(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
        const timeval limit{60, 0};
        for (const int option : {SO_RCVTIMEO, SO_SNDTIMEO}) ::setsockopt(m_socket.get(), SOL_SOCKET, option, &limit, sizeof limit);
        const sockaddr_in to = loopback(port);
        if (::connect(m_socket.get(), reinterpret_cast<const sockaddr*>(&to), sizeof to) != 0) throw std::runtime_error("cannot connect");
    }

    /// `start` is the method and the target, and each header ends with CR LF.
    http_reply call(const std::string& start, const std::string& body = "", const std::string& headers = "") {
        send(start, body, headers);
        return receive();
    }
    void send(const std::string& start, const std::string& body = "", const std::string& headers = "") {
        write(start + " HTTP/1.1\r\nHost: localhost\r\nContent-Length: " + std::to_string(body.size()) + "\r\n" + headers + "\r\n" + body);
    }
    void write(const std::string& data) {
        if (::send(m_socket.get(), data.data(), data.size(), MSG_NOSIGNAL) != std::ssize(data)) throw std::runtime_error("cannot send");
    }
    void end_writing() { ::shutdown(m_socket.get(), SHUT_WR); }
    void close() { m_socket.reset(); }

    http_reply receive() {
        http_reply reply;
        reply.head = read_through("\r\n\r\n");
        reply.status = std::stoi(reply.head.substr(9));
        if (const std::size_t at = reply.head.find("\nContent-Length:"); at != std::string::npos) {
            reply.body = read(std::stoul(reply.head.substr(at + 16)));
        } else if (reply.head.find("chunked") != std::string::npos) {
            for (std::size_t size = 1; size != 0; read(2)) reply.body += read(size = std::stoul(read_through("\r\n"), nullptr, 16));
        }
        return reply;
    }
    std::string read_through(const std::string& end) {
        while (m_input.find(end) == std::string::npos) fill();
        return read(m_input.find(end) + end.size());
    }

private:
    std::string read(std::size_t size) {
        while (m_input.size() < size) fill();
        std::string taken = m_input.substr(0, size);
        m_input.erase(0, size);
        return taken;
    }
    void fill() {
        char buffer[16384];
        const ssize_t count = ::recv(m_socket.get(), buffer, sizeof buffer, 0);
        if (count <= 0) throw std::runtime_error((count == 0 ? "closed after: " : "cannot receive after: ") + m_input);
        m_input.append(buffer, static_cast<std::size_t>(count));
    }

    covey::detail::descriptor m_socket;
    std::string m_input;
};

}  // namespace covey_test
