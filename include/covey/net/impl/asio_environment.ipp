#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/setting_text.hpp>
#include <covey/net/asio_environment.hpp>
#include <covey/net/impl/asio_connect.hpp>
#include <covey/net/impl/asio_datagram.hpp>
#include <covey/net/impl/look_up.hpp>
#include <covey/net/impl/near_connect.hpp>
#include <covey/sched/detail/side_pool.hpp>

#include <cstdio>
#include <cstdlib>

namespace covey {

namespace detail {

/// Returns a variable's value in lower case, and warns unless it is empty or in the comma-separated `choices`.
inline std::string read_choice(const char* variable, const char* choices) {
    const char* const text = std::getenv(variable);
    std::string value = folded(text != nullptr ? text : "");
    const std::vector<std::string> known = split_list(choices);
    if (!value.empty() && std::find(known.begin(), known.end(), value) == known.end())
        std::fprintf(stderr, "covey: warning: %s=%s is ignored; use one of %s\n", variable, value.c_str(), choices);
    return value;
}

}  // namespace detail

COVEY_INLINE asio_environment::asio_environment(pool& on) : m_pool(on), m_near(std::make_shared<detail::near_counts>()) {
    const std::string level = detail::read_choice("COVEY_LOG", "debug, info, warn, warning, error");
    if (level == "debug") m_log_from = log_level::debug;
    if (level == "info") m_log_from = log_level::info;
    if (level == "error") m_log_from = log_level::error;
    const std::string way = detail::read_choice("COVEY_LINKS", "memory, socket, network");
    if (way == "network") m_shortest = stream_way::network;
    if (way == "socket") m_shortest = stream_way::local_socket;
}

COVEY_INLINE std::unique_ptr<datagram_socket> asio_environment::open_datagram(const endpoint& local,
                                                                              std::shared_ptr<datagram_handler> handler) {
    auto impl = std::make_shared<detail::asio_datagram>(m_pool, std::move(handler));
    impl->open(local);
    return std::make_unique<detail::asio_datagram_socket>(std::move(impl));
}

namespace detail {

class asio_listener final : public stream_listener {
public:
    /// `near` may be null.
    asio_listener(const endpoint& local, std::shared_ptr<asio_acceptor<asio::ip::tcp>> tcp, std::shared_ptr<near_acceptor> near) noexcept
        : m_local(local), m_tcp(std::move(tcp)), m_near(std::move(near)) {}
    ~asio_listener() override {
        if (m_near != nullptr) m_near->close();  // first, so that the port's next owner finds the name free
        m_tcp->close();
    }
    endpoint local() const override { return m_local; }

private:
    const endpoint m_local;
    const std::shared_ptr<asio_acceptor<asio::ip::tcp>> m_tcp;
    const std::shared_ptr<near_acceptor> m_near;
};

}  // namespace detail

COVEY_INLINE std::unique_ptr<stream_listener> asio_environment::listen(const endpoint& local, accept_callback accepted) {
    const auto shared = std::make_shared<detail::shared_accept>(std::move(accepted));
    detail::asio_tcp_acceptor listening = detail::listen_on(m_pool, local);
    const endpoint bound = detail::from_asio(listening.local_endpoint());
    std::shared_ptr<detail::near_acceptor> near;
    if (m_shortest != stream_way::network) {
        near = detail::listen_near(m_pool, bound, m_shortest, m_near, shared);
        if (near == nullptr) {
            log(log_level::info,
                detail::concat({"processes of this machine reach ", to_string(bound), " over the network only: its local name is taken"}));
        }
    }
    const auto make = [&on = m_pool](detail::asio_tcp_socket socket) { return detail::make_tcp_stream(on, std::move(socket)); };
    const auto tcp = std::make_shared<detail::asio_acceptor<asio::ip::tcp>>(m_pool, std::move(listening), make, shared);
    tcp->start();
    if (near != nullptr) near->start();
    return std::make_unique<detail::asio_listener>(bound, tcp, std::move(near));
}

COVEY_INLINE void asio_environment::connect(const endpoint& to, duration timeout, connect_callback done) {
    std::make_shared<detail::asio_connector>(m_pool, std::move(done))->start(to, timeout);
}

COVEY_INLINE void asio_environment::connect_closely(const endpoint& to, duration timeout, connect_callback done) {
    if (m_shortest == stream_way::network) return connect(to, timeout, std::move(done));
    detail::near_connector::start(m_pool, to, timeout, m_shortest, m_near, std::move(done));
}

COVEY_INLINE near_statistics asio_environment::near() const noexcept { return m_near->read(); }

COVEY_INLINE std::vector<endpoint> asio_environment::resolve(std::string_view host_and_port) {
    std::string why;
    std::vector<endpoint> found = detail::addresses_of(host_and_port, why);
    if (found.empty()) throw error(errc::bad_address, detail::concat({why, "; write address:port or host:port"}));
    return found;
}

COVEY_INLINE void asio_environment::look_up(std::string host_and_port, look_up_callback done) {
    auto request = std::make_unique<detail::look_up_request>(std::move(host_and_port), std::move(done));
    try {
        detail::side_pool::of_process().submit(*request);
        static_cast<void>(request.release());  // it may be gone already
    } catch (const std::exception& e) {
        request.release()->end({}, e.what());
    }
}

COVEY_INLINE void asio_environment::log(log_level level, std::string_view line) noexcept {
    if (level < m_log_from) return;
    static constexpr const char* names[] = {"debug", "info", "warning", "error"};
    std::fprintf(stderr, "covey: %s: %.*s\n", names[static_cast<int>(level)], static_cast<int>(line.size()), line.data());
}

}  // namespace covey
