// An HTTP server on loopback that gives scripted responses, one for each connection.
#pragma once

#include <storage/support.hpp>

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <mutex>
#include <thread>

namespace covey_test::storage {

struct mock_reply {
    static constexpr int drop = 0;    ///< closes the connection without a response
    static constexpr int stall = -1;  ///< waits until the client gives up

    int status = 200;
    std::string body{};
    std::string headers{};    ///< "$writer" stands for the writer token of the first request that has one
    std::size_t missing = 0;  ///< bytes that are announced but not sent
};

/// Points the AWS environment variables at itself. The last reply of the script repeats.
class mock_s3 {
public:
    explicit mock_s3(std::vector<mock_reply> script)
        : m_script(std::move(script)), m_listener(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
        sockaddr_in address{};
        address.sin_family = AF_INET;
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        socklen_t size = sizeof address;
        auto* const generic = reinterpret_cast<sockaddr*>(&address);
        REQUIRE((::bind(m_listener, generic, size) == 0 && ::listen(m_listener, 8) == 0 && ::getsockname(m_listener, generic, &size) == 0));
        variables.use_s3_at(std::to_string(ntohs(address.sin_port)));
        m_thread = std::thread([this] { serve(); });
    }
    ~mock_s3() {
        ::shutdown(m_listener, SHUT_RDWR);
        m_thread.join();
        ::close(m_listener);
    }

    /// Returns the requests so far, with their headers and bodies.
    std::vector<std::string> requests() {
        const std::lock_guard lock(m_mutex);
        return m_requests;
    }

    s3_environment variables;

private:
    static std::string header_of(const std::string& request, const std::string& name) {
        const std::size_t at = request.find(name + ": ");
        if (at == std::string::npos) return {};
        const std::size_t begin = at + name.size() + 2;
        return request.substr(begin, request.find('\r', begin) - begin);
    }

    static bool receive(int client, std::string& text) {
        std::array<char, 4096> buffer{};
        const ssize_t count = ::recv(client, buffer.data(), buffer.size(), 0);
        if (count > 0) text.append(buffer.data(), static_cast<std::size_t>(count));
        return count > 0;
    }
    static void send(int client, const std::string& text) { ::send(client, text.data(), text.size(), MSG_NOSIGNAL); }

    static std::string read_request(int client) {
        std::string request;
        while (!has(request, "\r\n\r\n") && receive(client, request)) {}
        if (has(request, "100-continue")) send(client, "HTTP/1.1 100 Continue\r\n\r\n");
        const std::size_t size = request.find("\r\n\r\n") + 4 + std::stoul("0" + header_of(request, "Content-Length"));
        while (request.size() < size && receive(client, request)) {}
        return request;
    }

    mock_reply reply_to(std::string request) {
        const std::lock_guard lock(m_mutex);
        mock_reply reply = m_script[std::min(m_requests.size(), m_script.size() - 1)];
        if (m_writer.empty()) m_writer = header_of(request, "x-amz-meta-covey-writer");
        m_requests.push_back(std::move(request));
        const std::size_t at = reply.headers.find("$writer");
        if (at != std::string::npos) reply.headers.replace(at, 7, m_writer);
        return reply;
    }

    static void answer(int client, const mock_reply& reply) {
        std::string ignored;
        while (reply.status == mock_reply::stall && receive(client, ignored)) {}
        if (reply.status <= 0) return;
        send(client, "HTTP/1.1 " + std::to_string(reply.status) + " Status\r\nConnection: close\r\nContent-Length: " +
                         std::to_string(reply.body.size() + reply.missing) + "\r\n" + reply.headers + "\r\n" + reply.body);
    }

    void serve() {
        for (;;) {
            const int client = ::accept4(m_listener, nullptr, nullptr, SOCK_CLOEXEC);
            if (client < 0) return;
            answer(client, reply_to(read_request(client)));
            ::close(client);
        }
    }

    std::vector<mock_reply> m_script;
    int m_listener;
    std::mutex m_mutex;
    std::vector<std::string> m_requests;
    std::string m_writer;
    std::thread m_thread;
};

}  // namespace covey_test::storage
