// HTTP/1.1 requests over connections that are kept open. Everything here runs on io_thread().
#pragma once

#include <covey/app/impl/support.hpp>
#include <covey/app/impl/tls_client.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/sched/use_task.hpp>
#include <covey/task/timeout.hpp>

#include <asio/ip/tcp.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/string_body.hpp>

#include <netinet/tcp.h>

#include <list>

namespace covey::app::detail {

struct reply {
    int status = 0;
    std::string body;
};

/// Throws std::runtime_error for every failure of the network or the server's syntax.
class connection {
public:
    explicit connection(app_address address) : m_address(std::move(address)), m_socket(io_thread().io()) {}

    /// Takes an idle connection to its address, or makes one.
    task<void> open() {
        if (take_idle()) co_return;
        const auto resolve = [&] { return tcp::resolver(io_thread().io()).resolve(m_address.host, m_address.port); };
        const tcp::resolver::results_type found = co_await blocking(resolve);
        std::size_t left = found.size();
        for (const auto& each : found) {
            try {
                co_await timeout(connect(each.endpoint()), std::chrono::seconds(3));
                break;
            } catch (const std::runtime_error&) {
                if (--left == 0) throw;
            }
            m_socket.close();
        }
        set(IPPROTO_TCP, TCP_NODELAY, 1);
        // A function may take any time, so only the kernel's probes reveal a host that has vanished.
        set(SOL_SOCKET, SO_KEEPALIVE, 1);
        for (const int option : {TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT}) set(IPPROTO_TCP, option, 3);
        if (m_address.is_tls) co_await timeout(shake_hands(), std::chrono::seconds(10));
    }

    /// Sends a whole request. Call it once.
    task<reply> exchange(std::string_view request) {
        // A relay leaves a large body unread while a replica starts.
        set(IPPROTO_TCP, TCP_USER_TIMEOUT, request.size() < 32'768 ? 12'000 : 120'000);
        bool is_sent = false;
        try {
            co_await write(request);
            is_sent = true;
        } catch (const std::system_error&) {
            // The server may have refused the request early, and said why.
        }
        beast_parser parser;
        parser.body_limit(max_result_bytes + 1024);
        parser.eager(true);
        std::string input, piece(16'384, '\0');
        while (!parser.is_done()) {
            const std::size_t count = co_await m_socket.async_read_some(asio::mutable_buffer(piece.data(), piece.size()), use_task);
            if (m_tls) m_tls->receive({piece.data(), count});
            m_tls ? m_tls->decrypt(input) : static_cast<void>(input.append(piece, 0, count));
            feed(parser, input);
        }
        if (is_sent && input.empty() && parser.keep_alive()) keep_idle();
        reply received{static_cast<int>(parser.get().result_int()), std::move(parser.get().body())};
        co_return received;
    }

private:
    using tcp = asio::ip::tcp;
    using beast_parser = boost::beast::http::response_parser<boost::beast::http::string_body>;

    static std::list<connection>& idle() {
        static auto* const all = new std::list<connection>;
        return *all;
    }
    void keep_idle() {
        constexpr std::size_t max_idle = 64;
        m_idle_since = io_thread().now();
        idle().push_front(std::move(*this));
        if (idle().size() > max_idle) idle().pop_back();
    }
    /// Uses only recent connections, which the server is not about to close.
    bool take_idle() {
        idle().remove_if([old = io_thread().now() - std::chrono::seconds(2)](const connection& each) { return each.m_idle_since < old; });
        for (auto at = idle().begin(); at != idle().end(); ++at) {
            char next = 0;
            if (at->m_address != m_address) continue;
            if (::recv(at->m_socket.native_handle(), &next, 1, MSG_PEEK | MSG_DONTWAIT) >= 0 || errno != EAGAIN) continue;
            m_socket = std::move(at->m_socket);
            m_tls = std::move(at->m_tls);
            idle().erase(at);
            return true;
        }
        return false;
    }

    static void feed(beast_parser& parser, std::string& input) {
        boost::beast::error_code failure;
        while (!failure && !input.empty() && !parser.is_done())
            input.erase(0, parser.put(boost::asio::const_buffer(input.data(), input.size()), failure));
        if (failure && (failure != boost::beast::http::error::need_more || input.size() > 65'536))
            throw basic_error<>("invalid HTTP response: " + failure.message());
    }

    task<void> write(std::string_view bytes) {
        std::string encrypted;
        if (m_tls) bytes = encrypted = m_tls->encrypt(bytes);
        while (!bytes.empty()) {
            const std::size_t count = co_await m_socket.async_write_some(asio::const_buffer(bytes.data(), bytes.size()), use_task);
            bytes.remove_prefix(count);
        }
    }

    /// The last message of the handshake leaves with the request.
    task<void> shake_hands() {
        m_tls = std::make_unique<tls_client>(m_address);
        std::string piece(16'384, '\0');
        while (!m_tls->continue_handshake()) {
            co_await write("");
            const std::size_t count = co_await m_socket.async_read_some(asio::mutable_buffer(piece.data(), piece.size()), use_task);
            m_tls->receive({piece.data(), count});
        }
    }

    task<void> connect(tcp::endpoint to) {
        const int made = ::socket(to.protocol().family(), SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (made < 0) throw std::system_error(errno, std::generic_category(), "socket");
        m_socket.assign(to.protocol(), made);
        co_await m_socket.async_connect(to, use_task);
    }
    void set(int level, int option, int value) noexcept { ::setsockopt(m_socket.native_handle(), level, option, &value, sizeof value); }

    app_address m_address;
    std::unique_ptr<tls_client> m_tls;
    asio::basic_stream_socket<tcp, asio::io_context::executor_type> m_socket;
    time_point m_idle_since;
};

}  // namespace covey::app::detail
