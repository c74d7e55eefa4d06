// The network of an attached main peer: its launcher carries its connections and datagrams to a daemon, at whose address it appears.
#pragma once

#include <covey/core/detail/descriptor.hpp>
#include <covey/impl/launcher_proxy.hpp>
#include <covey/net/asio_environment.hpp>

#include <array>
#include <cerrno>
#include <cstdlib>
#include <memory>
#include <utility>

#include <fcntl.h>
#include <netinet/in.h>

namespace covey::detail {

class proxy_environment final : public asio_environment {
public:
    /// Takes the socket that the launcher has passed, and hides it from child processes. Returns null if there is none.
    static std::unique_ptr<asio_environment> inherit(pool& on) {
        const char* const text = std::getenv(proxy_variable);
        if (text == nullptr) return nullptr;
        const int fd = std::atoi(text);
        ::unsetenv(proxy_variable);
        int type = 0;
        socklen_t size = sizeof type;
        if (::getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &size) != 0 || type != SOCK_SEQPACKET)
            throw error(errc::bad_argument, "cannot reach the job's workers: a wrapper has closed the descriptor in COVEY_PROXY_FD");
        ::fcntl(fd, F_SETFD, FD_CLOEXEC);
        return std::make_unique<proxy_environment>(on, descriptor(fd));
    }

    proxy_environment(pool& on, descriptor launcher) : asio_environment(on), m_launcher(std::move(launcher)) {}

    std::unique_ptr<datagram_socket> open_datagram(const endpoint& local, std::shared_ptr<datagram_handler> handler) override {
        std::unique_ptr<datagram_socket> real = asio_environment::open_datagram(local, std::make_shared<receiver>(std::move(handler)));
        send_with_files(m_launcher.get(), proxy_message{proxy_message::type::bound, real->local()}.encode());
        return std::make_unique<sender>(std::move(real), m_launcher.get());
    }

    void connect(const endpoint& to, duration timeout, connect_callback done) override {
        const descriptor listener(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
        sockaddr_in address{};
        address.sin_family = AF_INET;
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        socklen_t size = sizeof address;
        auto* const generic = reinterpret_cast<sockaddr*>(&address);
        const std::array files{listener.get()};
        if (::bind(listener.get(), generic, size) != 0 || ::listen(listener.get(), 1) != 0 ||
            ::getsockname(listener.get(), generic, &size) != 0 ||
            !send_with_files(m_launcher.get(), proxy_message{proxy_message::type::connect, to}.encode(), files))
            throw error(errc::unreachable, "the launcher takes no connection: " + std::generic_category().message(errno));
        asio_environment::connect(endpoint::v4(127, 0, 0, 1, ntohs(address.sin_port)), timeout, std::move(done));
    }
    void connect_closely(const endpoint& to, duration timeout, connect_callback done) override { connect(to, timeout, std::move(done)); }

private:
    class receiver final : public datagram_handler {
    public:
        explicit receiver(std::shared_ptr<datagram_handler> handler) : m_handler(std::move(handler)) {}

        void on_datagram(const endpoint&, bytes_view bytes) override {
            if (const auto message = proxy_message::decode(as_text(bytes)))
                m_handler->on_datagram(message->address, as_bytes_view(message->payload));
        }

    private:
        const std::shared_ptr<datagram_handler> m_handler;
    };

    class sender final : public datagram_socket {
    public:
        sender(std::unique_ptr<datagram_socket> real, int launcher) : m_real(std::move(real)), m_launcher(launcher) {}

        endpoint local() const override { return m_real->local(); }
        void send(const endpoint& to, bytes_view bytes) noexcept override {
            try {
                send_with_files(m_launcher, proxy_message{proxy_message::type::datagram, to, as_text(bytes)}.encode());
            } catch (const std::bad_alloc&) {
                // The network may lose it too.
            }
        }

    private:
        const std::unique_ptr<datagram_socket> m_real;
        const int m_launcher;
    };

    const descriptor m_launcher;
};

}  // namespace covey::detail
