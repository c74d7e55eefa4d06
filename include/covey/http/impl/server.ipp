#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/http/detail/access.hpp>
#include <covey/http/impl/connection.hpp>
#include <covey/http/impl/lifetime.hpp>
#include <covey/http/impl/listener.hpp>
#include <covey/http/impl/response_metrics.hpp>
#include <covey/http/routes.hpp>
#include <covey/http/server.hpp>

#include <sys/resource.h>

#include <cstdio>
#include <ctime>

namespace covey::http {

namespace detail {

COVEY_INLINE settings::settings(const server_options& options)
    : bind(options.bind),
      token(options.token),
      allowed_hosts(options.allowed_hosts),
      certificate_file(options.certificate_file),
      private_key_file(options.private_key_file),
      allow_unauthenticated(options.allow_unauthenticated),
      behind_tls_proxy(options.behind_tls_proxy),
      reuse_port(options.reuse_port),
      listening_socket(options.listening_socket),
      limits(options.limits) {
    const auto require = [](bool holds, std::string_view what, std::string_view rule) {
        if (!holds) throw error(errc::bad_argument, concat({"http::server_options: ", what, " must ", rule}));
    };
    if (const char* const variable = std::getenv("COVEY_HTTP_TOKEN"); variable != nullptr && token.empty()) token = variable;
    if (const char* const variable = std::getenv("COVEY_HTTP_TLS_PROXY")) behind_tls_proxy |= std::string_view(variable) == "1";
    if (!token.empty()) {
        token.erase(token.find_last_not_of(" \r\n") + 1);  // tokens often come from files
        const bool is_printable = std::all_of(token.begin(), token.end(), [](char c) { return c > ' ' && c <= '~'; });
        require(token.size() >= 16 && is_printable, "the token", "have 16 or more visible characters; try `openssl rand -hex 32`");
    }
    require(certificate_file.empty() == private_key_file.empty(), "certificate_file and private_key_file", "be given together");
    wire::for_each_field(limits, [&]<class T>(std::string_view name, const T& value) { require(value > T{}, name, "be positive"); });
    require(limits.max_header_bytes >= 64, "max_header_bytes", "be at least 64");
    require(limits.max_json_depth <= 256, "max_json_depth", "be at most 256");
    require(limits.max_body_bytes <= limits.max_total_body_bytes, "max_body_bytes", "not exceed max_total_body_bytes");
}

/// Raises the soft limit on descriptors if necessary, and returns how many connections leave enough of them for the peer.
inline std::size_t reserve_descriptors(std::size_t connections) {
    constexpr rlim_t reserve = 1024;
    rlimit limit{};
    if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return connections;
    const rlimit raised{std::min<rlim_t>(connections + reserve, limit.rlim_max), limit.rlim_max};
    if (raised.rlim_cur > limit.rlim_cur && ::setrlimit(RLIMIT_NOFILE, &raised) == 0) limit = raised;
    return std::min<rlim_t>(connections, limit.rlim_cur - std::min(reserve, limit.rlim_cur / 4));
}

/// The peer service that stops a leaving peer's servers.
class running_servers {
public:
    void add(const std::shared_ptr<lifetime>& one) {
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_all, [](const std::weak_ptr<lifetime>& each) { return each.expired(); });
        m_all.push_back(one);
    }
    task<void> on_drain() {
        for (const auto& each : stop_all()) co_await lifetime::stop(each);
    }

private:
    std::vector<std::shared_ptr<lifetime>> stop_all() {
        const std::lock_guard lock(m_mutex);
        std::vector<std::shared_ptr<lifetime>> live;
        for (const auto& each : m_all) {
            if (auto one = each.lock()) live.emplace_back(std::move(one))->request_stop();
        }
        return live;
    }

    std::mutex m_mutex;
    std::vector<std::weak_ptr<lifetime>> m_all;
};

/// Owned by the control task `run`, for which a closing peer waits.
class server_state final : public protocol_host {
public:
    static server start(service_host& host, const settings& from, routes table) {
        refuse_if_simulated("serve HTTP, which needs real sockets");
        const service_host::shutdown_guard is_open(host);
        if (!is_open) throw error(errc::shut_down, "http::start: the peer has left; start the server before leave()");
        auto state = std::make_unique<server_state>(host.calls(), from, std::move(table));
        const endpoint address = state->m_listener.address();
        const bool has_tls = !from.certificate_file.empty();
        const auto life = std::make_shared<lifetime>();
        host.get<running_servers>()->add(life);
        host.spawn_control(run(std::move(state), life));
        return {lifetime::owner_of(life), address, has_tls};
    }

    server_state(call_service& calls, const settings& from, routes table)
        : m_routes(std::move(table)),
          m_access(from, listener::address_of(from), m_routes.allowed_origins),
          m_set(calls, *this, from),
          m_max_connections(reserve_descriptors(from.limits.max_connections)),
          m_listener(from) {
        auto* const workers = dynamic_cast<pool*>(&calls.env().workers());
        if (workers == nullptr) throw error(errc::bad_argument, "http::start: a simulated peer has no sockets; use a real one");
        while (m_pollers.size() < std::min(workers->concurrency(), 16U)) m_pollers.push_back(std::make_shared<poller>(*workers));
        add_openapi_route(m_routes);
        m_metrics = std::make_unique<response_metrics>(m_routes);
    }

    std::optional<response> admit(exchange& incoming) const override {
        std::optional<response> no_route = find_route(m_routes, incoming);
        if (auto refusal = m_access.check(incoming.message, !no_route && incoming.matched->options.is_public)) return refusal;
        if (no_route) return no_route;
        if (auto refusal = check_query(incoming)) return refusal;
        if (!incoming.matched->reads_request && incoming.message.header("content-range"))
            return error_response(400, "Content-Range is not supported; send the whole body");
        const std::optional<content_coding> coding = coding_of(incoming.message);
        if (!coding) {
            response refusal = error_response(415, "this Content-Encoding is not supported; use gzip, deflate or none");
            refusal.add_header("Accept-Encoding", "gzip, deflate");
            return refusal;
        }
        incoming.coding = *coding;
        // A handler that honours its stop token answers first, and keeps its connection.
        const duration limit = incoming.matched->options.timeout;
        if (limit > duration::zero()) incoming.timeout = after(time_point(limit), std::chrono::milliseconds(100)).time_since_epoch();
        return std::nullopt;
    }

    std::string common_headers(const request& message) const override { return m_access.cors_headers(message); }

    void on_outcome(const route* matched, int status, std::optional<duration> time) const noexcept override {
        try {
            m_metrics->record(matched, status, time);
        } catch (const std::exception&) {
            // The registry has refused the series, which must not fail the request.
        }
    }

    std::string_view date() const override {
        static constexpr const char* days[] = {"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"};  // strftime would use the locale
        static constexpr const char* months[] = {"Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
        thread_local std::time_t cached = -1;
        thread_local char text[96];
        if (const std::time_t now = std::time(nullptr); std::exchange(cached, now) != now) {
            std::tm t{};
            ::gmtime_r(&now, &t);
            std::snprintf(text, sizeof text, "%s, %02d %s %d %02d:%02d:%02d GMT", days[t.tm_wday], t.tm_mday, months[t.tm_mon],
                          t.tm_year + 1900, t.tm_hour, t.tm_min, t.tm_sec);
        }
        return text;
    }

private:
    static constexpr duration tick_interval = std::chrono::milliseconds(100);
    static constexpr std::size_t max_refusals = 128;  // connections over the limit that get an answer before they close

    static task<void> run(std::unique_ptr<server_state> self, std::shared_ptr<lifetime> life) {
        self->begin();
        // The drain hooks of earlier services may take long, and they stop this peer's actors.
        for (bool is_running = true; is_running && !self->m_set.calls.records().leaves;) {
            self->m_listener.resume();
            self->tick();
            is_running = co_await life->sleep(tick_interval);
        }
        co_await with_stop_token(self->drain(), stop_token());
        self.reset();
        life->finish();
    }

    void begin() {
        m_listener.start(*m_pollers.front(), [this](descriptor socket, const endpoint& client) {
            const std::size_t count = connection_count();
            if (count >= m_max_connections + max_refusals) return;
            poller& next = *m_pollers[m_accepted++ % m_pollers.size()];
            std::make_shared<connection>(m_set, next, std::move(socket), client)->start(count >= m_max_connections);
        });
        for (const auto& each : m_pollers) each->start();
    }

    task<void> drain() {
        m_listener.close();
        update_due(never, [](protocol& state, time_point) { state.drain(); });
        const time_point end = after(m_set.calls.env().now(), m_set.limits.drain_timeout);
        while (connection_count() != 0 || m_set.in_flight != 0) {
            if (m_set.calls.is_closed() || m_set.calls.env().now() >= end) {
                update_due(never, [](protocol& state, time_point now) { state.reject(503, "the server is stopping", now); });
                update_due(never, [](protocol& state, time_point) { state.close(); });
            }
            tick();
            co_await schedule_after(std::chrono::milliseconds(5));
        }
        for (const auto& each : m_pollers) each->stop();
    }

    void tick() {
        update_due(m_set.calls.env().now(), [](protocol& state, time_point now) { state.tick(now); });
    }

    /// Updates the connections whose deadline is not after `until`.
    void update_due(time_point until, function_ref<void(protocol&, time_point)> change) {
        std::vector<std::shared_ptr<connection>> due;
        {
            const std::lock_guard lock(m_set.mutex);
            for (const auto& [key, each] : m_set.open) {
                if (each->deadline() <= until) due.push_back(each);
            }
        }
        for (const auto& each : due) each->update(change);
    }

    std::size_t connection_count() {
        const std::lock_guard lock(m_set.mutex);
        return m_set.open.size();
    }

    routes m_routes;
    const access_policy m_access;
    std::unique_ptr<response_metrics> m_metrics;
    connection_set m_set;
    const std::size_t m_max_connections;
    listener m_listener;
    std::vector<std::shared_ptr<poller>> m_pollers;
    std::size_t m_accepted = 0;
};

inline task<server> start_here(settings from, routes table) {
    const task_context& here = co_await get_context();
    co_return server_state::start(service_host::of(here), from, std::move(table));
}

inline task<void> start_and_wait(task<server> starting) {
    const server running = co_await std::move(starting);
    co_await running.wait();
}

}  // namespace detail

COVEY_INLINE std::string server::url() const { return detail::concat({m_has_tls ? "https://" : "http://", to_string(m_address)}); }
COVEY_INLINE task<void> server::stop() const { return detail::lifetime::stop(m_lifetime); }
COVEY_INLINE task<void> server::wait() const { return detail::lifetime::wait(m_lifetime); }

COVEY_INLINE task<server> start(const server_options& options, const routes& table) {
    return detail::start_here(detail::settings(options), table);
}

COVEY_INLINE task<void> listen(const server_options& options, const routes& table) { return detail::start_and_wait(start(options, table)); }

}  // namespace covey::http
