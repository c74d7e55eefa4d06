#pragma once

#include <covey/http/impl/server.ipp>
#include <covey/http/ingress.hpp>
#include <covey/task/scope.hpp>

namespace covey::http {

namespace detail {

/// The peer service that owns the servers which other peers started here.
class hosted_servers {
public:
    explicit hosted_servers(service_host& host) noexcept : m_host(host) {}

    endpoint start(std::uint64_t id, const settings& from, routes table) {
        const std::lock_guard lock(m_mutex);
        if (!m_servers.contains(id)) m_servers.emplace(id, server_state::start(m_host, from, std::move(table)));
        return m_servers.at(id).address();
    }
    /// Returns an empty task for an unknown id.
    task<void> stop(std::uint64_t id) {
        const std::lock_guard lock(m_mutex);
        const auto found = m_servers.extract(id);
        return found ? found.mapped().stop() : task<void>();
    }

private:
    service_host& m_host;
    std::mutex m_mutex;
    std::map<std::uint64_t, server> m_servers;
};

COVEY_INLINE task<endpoint> host_server(std::uint64_t id, settings from, routes table) {
    const task_context& here = co_await get_context();
    co_return service_host::of(here).get<hosted_servers>()->start(id, from, std::move(table));
}

inline task<void> stop_hosted(std::uint64_t id) {
    const task_context& here = co_await get_context();
    task<void> stopping = service_host::of(here).get<hosted_servers>()->stop(id);
    if (stopping) co_await std::move(stopping);
}

/// Keeps a server on every member. Only `addresses` may be used after `run` has ended.
class ingress_state {
public:
    ingress_state(call_service& calls, remote_starter starter)
        : m_calls(calls), m_id(calls.env().random()), m_starter(std::move(starter)) {}

    std::map<peer_id, endpoint> addresses() {
        const std::lock_guard lock(m_mutex);
        std::map<peer_id, endpoint> all;
        for (const auto& [id, each] : m_peers) {
            if (each.address) all.emplace(id, *each.address);
        }
        return all;
    }

    /// Starts the servers of the current members, or none.
    task<void> start_all() {
        scope starting;
        for (const peer_id id : new_members()) starting.spawn(start_on(id, true));
        co_await starting.join();
        if (m_failure == nullptr) co_return;
        co_await stop_all();
        std::rethrow_exception(m_failure);
    }

    static task<void> run(std::shared_ptr<ingress_state> self, std::shared_ptr<lifetime> life) {
        scope starting(self->m_calls.services().control_context());
        for (bool is_running = true; is_running;) {
            for (const peer_id id : self->new_members()) starting.spawn(self->start_on(id, false));
            is_running = co_await life->sleep(std::chrono::milliseconds(100));
        }
        const bool stops_others = !self->m_calls.root_context().stop.stop_requested();
        if (stops_others) co_await self->stop_all();
        co_await starting.join();
        if (stops_others) co_await self->stop_all();  // those that were still starting
        self->m_starter = nullptr;                    // its arguments may belong to the peer
        life->finish();
    }

private:
    static constexpr int max_retries = 12;

    struct peer_state {
        std::optional<endpoint> address;
        time_point next_attempt = time_point::min();
        int failures = 0;
    };

    /// Returns the members that are due for an attempt, and forgets the peers that have gone.
    std::vector<peer_id> new_members() {
        std::vector<peer_id> members = m_calls.for_everything();
        std::sort(members.begin(), members.end());
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_peers, [&](const auto& each) { return !std::binary_search(members.begin(), members.end(), each.first); });
        std::erase_if(members, [&](peer_id id) { return m_peers[id].next_attempt > m_calls.env().now(); });
        for (const peer_id id : members) m_peers[id].next_attempt = never;
        return members;
    }

    task<void> start_on(peer_id id, bool is_required) {
        const call_options where = on(id, {.deadline = std::chrono::minutes(is_required ? 0 : 1), .retries = 8});
        try {
            const endpoint address = co_await m_starter(where, m_id);
            const std::lock_guard lock(m_mutex);
            m_peers[id].address = address;
        } catch (const std::exception& e) {
            const std::lock_guard lock(m_mutex);
            if (is_required && !m_calls.has_gone(id)) {
                m_failure = std::current_exception();
            } else {
                peer_state& failed = m_peers[id];
                if (failed.failures < max_retries)
                    failed.next_attempt = m_calls.env().now() + std::chrono::milliseconds(250 << failed.failures++);
                m_calls.env().log(log_level::warning, concat({"http: no server on peer ", to_string(id), ": ", e.what()}));
            }
        }
    }

    task<void> stop_all() {
        scope stopping;
        for (const peer_id id : m_calls.in_reach()) stopping.spawn(stop_on(id));
        co_await stopping.join();
        const std::lock_guard lock(m_mutex);
        m_peers.clear();
    }

    task<void> stop_on(peer_id id) {
        const call_options where = on(id, {.retries = 3});
        try {
            co_await remote(where, control_fn<&stop_hosted>(), m_id);
        } catch (const std::exception& e) {
            m_calls.env().log(log_level::info, concat({"http: cannot stop the server on peer ", to_string(id), ": ", e.what()}));
        }
    }

    call_service& m_calls;
    const std::uint64_t m_id;
    remote_starter m_starter;
    std::mutex m_mutex;
    std::map<peer_id, peer_state> m_peers;
    std::exception_ptr m_failure;
};

COVEY_INLINE settings ingress_settings(const server_options& options) {
    if (options.listening_socket >= 0)
        throw error(errc::bad_argument, "http::start_on_every_peer: listening_socket belongs to one process; use bind");
    settings checked(options);
    static_cast<void>(access_policy(checked, listener::address_of(checked)));
    if (!checked.reuse_port) static_cast<void>(listener(checked));  // fails if another job or ingress has the port
    checked.reuse_port = true;
    return checked;
}

COVEY_INLINE task<ingress> start_ingress(remote_starter starter) {
    const task_context& here = co_await get_context();
    service_host& host = service_host::of(here);
    const auto state = std::make_shared<ingress_state>(host.calls(), std::move(starter));
    co_await with_stop_token(state->start_all(), host.control_context().stop);  // a cancelled start could leave a server behind
    const auto life = std::make_shared<lifetime>();
    host.spawn_control(ingress_state::run(state, life));
    co_return ingress(lifetime::owner_of(life), state);
}

}  // namespace detail

COVEY_INLINE std::map<peer_id, endpoint> ingress::addresses() const { return m_state->addresses(); }
COVEY_INLINE task<void> ingress::stop() const { return detail::lifetime::stop(m_lifetime); }
COVEY_INLINE task<void> ingress::wait() const { return detail::lifetime::wait(m_lifetime); }

}  // namespace covey::http
