// A Python actor is an ordinary actor, its proxy, that holds a companion. Names, restarts and lifetime are the proxy's.
#include <covey/actor/names.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/python/actor.hpp>
#include <covey/python/detail/candidates.hpp>
#include <covey/python/impl/companions.hpp>
#include <covey/task/event.hpp>

namespace covey::python::detail {

struct python_process_lost : std::runtime_error {
    using runtime_error::runtime_error;
};

struct python_class_refused : std::runtime_error {
    using runtime_error::runtime_error;
};

/// The type of a reply that stands for an error of covey, whose code is then its `version`.
inline constexpr std::string_view own_error_type = "covey::error";

/// Starts a process for the object. Its reply names that process. The process ends with `*started`.
inline task<reply> create_here(request what, companion_ptr* started, double cores) {
    const std::shared_ptr<companions> all = service_host::of(co_await get_context()).get<companions>();
    const program python;
    try {
        *started = co_await all->start(python, cores);
    } catch (const unavailable& e) {
        co_return reply_of(status::refused, e.what());
    }
    co_return co_await (*started)->call(std::move(what));
}

/// The same for a proxy on another host, as long as the stream is open.
inline stream<reply> create_for_caller(request what) {
    companion_ptr started;
    co_yield co_await create_here(std::move(what), &started, 0);
    event never_set;
    co_await never_set.wait();
}

class proxy {
public:
    /// `may_use_others`: if this host cannot run the class, another may.
    proxy(request create, bool may_use_others, double cores)
        : m_create(std::move(create)), m_may_use_others(may_use_others), m_cores(cores) {}

    task<void> on_start() {
        call_service& calls = service_host::of(co_await get_context()).calls();
        reply answer = co_await create_here(m_create, &m_companion, m_cores);
        std::vector<peer_id> others;
        if (m_may_use_others) others = calls.in_reach();
        std::erase(others, calls.self());
        for (; answer.is == status::refused && !others.empty(); others.pop_back()) {
            m_companion.reset();
            m_elsewhere = remote_stream(on(others.back()), fn<create_for_caller>, m_create);
            try {
                std::optional<reply> first = co_await m_elsewhere.next();
                if (first && first->is != status::refused) answer = std::move(*first);
            } catch (const error& e) {
                if (!is_out_of_reach(e)) throw;
            }
        }
        if (answer.is == status::refused) throw python_class_refused("no peer can run " + m_create.name + ": " + answer.text);
        if (answer.is == status::process_lost || answer.is == status::input_lost) throw python_process_lost(answer.text);
        check(answer);
        m_process = answer.by;
    }

    /// Throws only for a lost process, so that nothing else restarts the actor.
    task<reply> call(request what) {
        task<reply> calling = m_companion != nullptr ? m_companion->call(std::move(what)) : call_serve(on(m_process), std::move(what));
        reply answer;
        try {
            answer = co_await std::move(calling);
        } catch (const error& e) {
            answer = reply_of(is_out_of_reach(e) ? status::process_lost : status::raised, covey::detail::without_code(e.code(), e.what()));
            answer.type = own_error_type;
            answer.version = std::to_string(e.code().value());
        }
        if (answer.is == status::process_lost) throw python_process_lost(answer.text);
        co_return answer;
    }

    static constexpr bool flushes_on_stop = false;
    task<void> on_stop() {
        const request drop{.what = action::drop};
        try {
            if (m_process) co_await call_serve(on(m_process, {.deadline = std::chrono::seconds(5)}), drop);
        } catch (const error&) {
            // The process ends anyway.
        }
        m_companion.reset();
        m_elsewhere = {};
    }

private:
    request m_create;
    bool m_may_use_others;
    double m_cores;
    peer_id m_process;
    companion_ptr m_companion;
    stream<reply> m_elsewhere;
};

task<actor> spawn_proxy(actor_options options, request create) {
    const bool is_placed = options.target || options.gpus != 0 || options.cores != 0 || options.memory_mib != 0 ||
                           !options.resources.empty() || !options.where.empty();
    options.fails_on_exception = options.restarts != 0;
    try {
        co_return actor(co_await covey::spawn_actor<proxy>(options, create, !is_placed, options.cores));
    } catch (const remote_error& e) {
        if (threw<python_class_refused>(e)) throw error(errc::unknown_function, e.message(), e.peer());
        if (threw<python_process_lost>(e)) throw error(errc::actor_lost, create.name + ": " + e.message(), e.peer());
        throw;
    } catch (const error& e) {
        rethrow_with_name(e, create.name);
    }
}

/// `calling` is the first attempt, which has its place in the caller's order.
inline task<reply> finish_proxy_call(task<reply> calling, covey::actor<proxy> to, call_options options, request what) {
    bool may_repeat = options.retries != 0 && options.retry_on.contains(errc::peer_lost);
    const peer_id host = to.where();
    for (attempts tries(1);; calling = to.call_with<&proxy::call>(options, what)) {
        reply answer;
        std::string restart;
        try {
            answer = co_await std::move(calling);
            if (host && to.where() != host) restart = "its actor has restarted on another host";
        } catch (const remote_error& e) {
            if (!threw<python_process_lost>(e)) throw;
            // As with any actor, a call that may have caused a crash is delivered once more.
            if (!std::exchange(may_repeat, false) || to.name().empty())
                throw error(errc::actor_lost, what.name + ": " + e.message(), e.peer());
            restart = e.message();
            answer.is = status::process_lost;
        } catch (const error& e) {
            rethrow_with_name(e, what.name);
        }
        if (!restart.empty()) warn_once(service_host::of(co_await get_context()).calls(), what.name + " may run twice: " + restart);
        if (answer.is == status::process_lost) continue;
        if (answer.type == own_error_type && !answer.version.empty())
            throw error(static_cast<errc>(std::stoi(answer.version)), what.name + ": " + answer.text);
        if (co_await tries.settle(&what, &answer)) co_return answer;
    }
}

task<reply> call_proxy(covey::actor<proxy> to, call_options options, request what) {
    task<reply> calling = to.call_with<&proxy::call>(options, what);
    covey::detail::order_ticket* const ticket = covey::detail::ticket_of(calling);
    return covey::detail::as_ordered(finish_proxy_call(std::move(calling), std::move(to), options, std::move(what)), ticket);
}

}  // namespace covey::python::detail

covey::task<std::optional<covey::python::actor>> covey::python::find(std::string name) {
    std::optional<covey::actor<detail::proxy>> found = co_await covey::find<detail::proxy>(std::move(name));
    if (!found) co_return std::nullopt;
    co_return actor(std::move(*found));
}
