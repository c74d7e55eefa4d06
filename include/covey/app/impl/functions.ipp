// The routes of an app's functions.
#include <covey/app/detail/spawned_calls.hpp>
#include <covey/app/functions.hpp>
#include <covey/app/impl/runner.hpp>
#include <covey/call/service.hpp>
#include <covey/call/service_host.hpp>
#include <covey/http/server.hpp>
#include <covey/util/backoff.hpp>

namespace covey::app {
namespace detail {
namespace {

/// Returns an empty store if there is none that outlives this machine.
storage::store store_of(const spawn_options& options) {
    if (!options.location.empty()) return storage::store::open(options.location);
    const std::string cluster = variable("COVEY_JOB_STORAGE"), app = variable("COVEY_APP");
    if (cluster.empty() || app.empty() || cluster.starts_with("/dev/null/")) return {};
    return storage::store::open(cluster).sub("apps/" + app + "/calls");
}

class replica {
public:
    replica(handlers all, environment& env, const spawn_options& options, const client_options& own_port)
        : m_functions(std::move(all), env) {
        if (const storage::store blobs = store_of(options)) m_runner.emplace(m_functions, blobs, options, own_port);
    }

    static void add_routes(http::routes& table, const std::shared_ptr<replica>& self) {
        using text = const std::string&;
        const auto on_call = [self](text app, invocation what) {
            self->check_app(app);
            return self->m_functions.prepare(what);
        };
        const auto on_spawn = [self](text app, text key, const invocation& what) { return self->with_store(app, self->spawn(key, &what)); };
        const auto on_handle = [&self](task<json> (replica::*operation)(std::string)) {
            return [self, operation](text app, text handle) { return self->with_store(app, ((*self).*operation)(handle)); };
        };
        const http::route_options control{.never_blocks = true};
        table.post("/covey/{app}/call", on_call);
        table.put("/covey/{app}/call", on_call);
        table.put("/covey/{app}/spawn/{key}", on_spawn, control);
        table.get("/covey/{app}/calls/{handle}", on_handle(&replica::wait), control);
        table.get("/covey/{app}/calls/{handle}/done", on_handle(&replica::is_done), control);
        table.remove("/covey/{app}/calls/{handle}", on_handle(&replica::cancel), control);
        table.get("/covey/{app}/hold?load", [](text, bool is_load) { return hold(is_load); }, control);
        const auto on_drain = [self](const http::request& message) {
            return starts_on(io_thread(), self->drain(message.header("x-forwarded-for").has_value()));
        };
        if (!self->m_name.empty()) table.get("/covey/" + self->m_name + "/drain", on_drain, control);
    }

    /// Never returns, but throws `stopped`.
    task<void> run() {
        if (m_runner) co_await starts_on(io_thread(), m_runner->run());
        event unset;
        co_await unset.wait();
    }

private:
    friend spawned_calls;

    static constexpr duration hold_time = std::chrono::seconds(1);

    /// Another app may have taken over the port that a caller knows.
    void check_app(const std::string& app) const {
        if (!m_name.empty() && app != m_name) throw http::status_error(no_function, "this address belongs to the app " + m_name);
    }

    task<json> with_store(std::string app, task<json> work) {
        check_app(app);
        if (!m_runner)
            throw http::status_error(no_storage, "spawned calls need storage: start all daemons with one `--storage`, or set `location`");
        try {
            co_return co_await starts_on(io_thread(), std::move(work));
        } catch (const storage::storage_error& e) {
            m_functions.warn(e.what());
            const bool is_damaged = dynamic_cast<const storage::corrupt*>(&e) != nullptr;
            throw http::status_error(is_damaged ? no_call : 503, "the app's storage has failed; see `peerd app logs`");
        }
    }

    task<json> spawn(std::string key, const invocation* given) {
        if (!is_hex(key, key_digits)) throw http::status_error(400, "the key must have 32 lower-case hexadecimal digits");
        invocation what = *given;
        static_cast<void>(m_functions.prepare(what));
        if (m_runner->is_full()) {
            if (!co_await m_runner->store().contains(key))
                throw http::status_error(too_many, "too many unfinished calls (max_pending); retry later");
        }
        const std::string identity = co_await m_runner->store().identity();
        if (co_await m_runner->store().add(key, &what)) m_runner->on_added();
        co_return json(identity + key);
    }

    task<json> is_done(std::string handle) {
        if (!is_hex(handle, identity_digits + key_digits)) throw http::status_error(400, "this is not the handle of a spawned call");
        if (!handle.starts_with(co_await m_runner->store().identity())) {
            throw http::status_error(no_storage,
                                     "this call is in other storage than this replica's; give all daemons one shared `--storage`");
        }
        if (!co_await m_runner->store().contains(handle.substr(identity_digits)))
            throw http::status_error(no_call, "there is no such call, or its result has expired");
        co_return json(co_await m_runner->store().has_ended(handle.substr(identity_digits)));
    }

    /// Returns null if the call does not end within about a second.
    task<json> wait(std::string handle) {
        constexpr util::backoff pauses{std::chrono::milliseconds(10), hold_time};
        static_cast<void>(co_await is_done(handle));
        for (duration pause = pauses.min;; pause = pauses.after(pause)) {
            json ended = co_await m_runner->store().read_outcome(handle.substr(identity_digits));
            if (!ended.is_null() || pause == pauses.max) co_return ended;
            co_await schedule_after(pause);
        }
    }

    task<json> cancel(std::string handle) {
        if (!(co_await is_done(handle)).get<bool>())
            co_await m_runner->store().finish(handle.substr(identity_digits), failed_outcome(499, "the call was cancelled"));
        co_return json();
    }

    /// Its daemon asks before it stops a surplus replica.
    task<void> drain(bool is_relayed) {
        if (is_relayed) throw http::status_error(403, "only the replica's daemon may drain it");
        if (m_runner && !m_runner->drain()) throw http::status_error(423, "spawned calls are running");
        co_return;
    }

    static task<void> hold(bool is_load) {
        if (is_load) co_await schedule_after(hold_time);
    }

    std::string m_name = variable("COVEY_APP");
    dispatcher m_functions;
    std::optional<runner> m_runner;
};

task<void> listen(handlers all, spawn_options options, http::server_options serving, std::unique_ptr<http::routes> table) {
    const service_host& host = service_host::of(co_await get_context());
    const client_options own_port{.token = serving.token};
    const auto self = std::make_shared<replica>(std::move(all), host.calls().env(), options, own_port);
    replica::add_routes(*table, self);
    const http::server server = co_await http::start(serving, *table);
    co_await when_any(server.wait(), self->run());
}

}  // namespace

struct spawned_calls::state : replica {
    using replica::replica;
};

spawned_calls::spawned_calls(handlers all, environment& env, const spawn_options& options)
    : m_state(std::make_shared<state>(std::move(all), env, options, client_options())) {}

task<void> spawned_calls::run() const { return m_state->run(); }

task<json> spawned_calls::spawn(std::string key, invocation what) const {
    co_return co_await m_state->with_store(m_state->m_name, m_state->spawn(key, &what));
}

task<json> spawned_calls::wait(std::string handle) const { return m_state->with_store(m_state->m_name, m_state->wait(std::move(handle))); }

task<json> spawned_calls::is_done(std::string handle) const {
    return m_state->with_store(m_state->m_name, m_state->is_done(std::move(handle)));
}

task<json> spawned_calls::cancel(std::string handle) const {
    return m_state->with_store(m_state->m_name, m_state->cancel(std::move(handle)));
}

task<void> spawned_calls::drain() const { return starts_on(io_thread(), m_state->drain(false)); }

}  // namespace detail

functions::functions(const spawn_options& options) : m_options(options) {
    if (std::min({options.max_running, options.max_pending, options.max_attempts}) == 0 ||
        std::min(options.lease_timeout, options.retention) <= duration::zero())
        throw error(errc::bad_argument, "app::spawn_options: the limits and times must be positive");
}

void functions::add_handler(const std::string& name, detail::handler added) {
    detail::check_name(name);
    if (!m_handlers.emplace(name, std::move(added)).second) throw error(errc::bad_argument, "app::functions: " + name + " was added twice");
}

task<void> functions::listen(const http::server_options& options) const { return listen(options, http::routes()); }

task<void> functions::listen(const http::server_options& options, const http::routes& others) const {
    return detail::listen(m_handlers, m_options, options, std::make_unique<http::routes>(others));
}

}  // namespace covey::app
