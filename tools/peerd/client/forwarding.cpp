#include <peerd/client/forwarding.hpp>

#include <peerd/client/requests.hpp>
#include <peerd/remote/machines.hpp>

#include <thread>

namespace peerd::client {

namespace {

/// Its coroutines run on the observer's one thread.
class port_forwarder {
public:
    port_forwarder(observer& looking, const channel_finder& finder, descriptor listener, std::uint16_t port)
        : m_looking(looking), m_finder(finder), m_listener(std::move(listener)), m_port(port), m_calls(looking.self().root_context()) {
        constexpr std::size_t max_connections = 256;
        const auto take = [this](descriptor client) { m_calls.spawn(carry(std::move(client))); };
        m_calls.spawn(accept_all(&m_listener, &m_connections, max_connections, take));
    }
    port_forwarder(const port_forwarder&) = delete;
    port_forwarder& operator=(const port_forwarder&) = delete;
    ~port_forwarder() { close_scope(m_looking.self(), m_calls); }

private:
    covey::task<void> carry(descriptor client) {
        bool is_open = false;
        try {
            std::unique_ptr<remote_channel> channel = co_await m_finder.open(
                {.kind = m_port != 0 ? channel_request::type::port : channel_request::type::app, .number = m_port != 0 ? m_port : 1U});
            if (!channel) throw std::runtime_error("it does not run at the moment");
            is_open = true;
            const std::string& warning = channel->opened.text;
            if (std::exchange(m_last_failure, warning) != warning && !warning.empty()) warn_user(warning);
            co_await join_channel(std::move(channel), make_socket_end(std::move(client)));
        } catch (const std::exception& e) {
            if (!is_open && std::exchange(m_last_failure, words_of(e)) != words_of(e))
                tell_user("cannot forward a connection: ", m_last_failure);
        }
        --m_connections;
    }

    observer& m_looking;
    const channel_finder& m_finder;
    const descriptor m_listener;
    const std::uint16_t m_port;
    std::atomic<std::size_t> m_connections{0};
    std::string m_last_failure;
    covey::scope m_calls;
};

}  // namespace

void forward_port(observer& looking, channel_finder& finder, descriptor listener, std::uint16_t port) {
    const port_forwarder forwarder(looking, finder, std::move(listener), port);
    // It follows a job that starts again elsewhere, and ends when that has not run for a while.
    constexpr int max_failures = 30;
    for (int failures = 0;;) {
        std::this_thread::sleep_for(std::chrono::seconds(2));
        try {
            finder.find();
            failures = 0;
        } catch (const request_error& e) {
            if ((e.code() == failure_code::conflict && !is_from_callee(e)) || ++failures == max_failures) throw;
        } catch (const std::exception&) {
            if (++failures == max_failures) throw;
        }
    }
}

}  // namespace peerd::client
