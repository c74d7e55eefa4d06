#include <python/native/functions.hpp>
#include <python/native/serving.hpp>
#include <python/native/start_order.hpp>

#include <covey/actor/spawn_actor.hpp>
#include <covey/core/hash.hpp>

#include <array>
#include <cstdio>

namespace pycovey {

using covey::errc;
using covey::task;
using extension::flow_promise;
using extension::flow_reply;
using extension::flow_value;
using extension::start_gate;

namespace {

/// Limits the objects that are kept only so that results can be computed again. Each counts once. Thread-safe.
class lineage_objects : public std::enable_shared_from_this<lineage_objects> {
public:
    /// Returns what counts the object as long as it lives, or null if there is no room.
    std::shared_ptr<void> count(const covey::byte_object& data) {
        const void* const key = data.state().get();
        const std::size_t size = data.size_bytes();
        const std::lock_guard lock(m_mutex);
        const auto found = m_counted.find(key);
        std::shared_ptr<void> token = found != m_counted.end() ? found->second.lock() : nullptr;
        if (token != nullptr || m_bytes + size > extension::object_budget::memory_max() / 4) return token;
        token = std::shared_ptr<void>(this, [self = shared_from_this(), key, size](void*) { self->forget(key, size); });
        m_counted[key] = token;
        m_bytes += size;
        return token;
    }

private:
    void forget(const void* key, std::size_t size) {
        const std::lock_guard lock(m_mutex);
        const auto found = m_counted.find(key);
        if (found != m_counted.end() && found->second.expired()) m_counted.erase(found);
        m_bytes -= size;
    }

    std::mutex m_mutex;
    std::map<const void*, std::weak_ptr<void>> m_counted;
    std::uint64_t m_bytes = 0;
};

/// What only the first run of a node has. Later ones follow a successful first one.
struct first_run {
    call* self = nullptr;
    flow_promise* promise = nullptr;
    idle_workers* idle = nullptr;
    mailbox* news = nullptr;
    extension::flow_call* work = nullptr;
    std::shared_ptr<result> ended{};

    /// The graph then drops the call, with the actors and objects that it refers to.
    covey::task<void> keep_results(outcome* answer) const {
        work->options.at_most_once = true;
        return keep_here(answer);
    }
};

class node : public extension::flow_call {
public:
    using flow_call::flow_call;

    task<flow_reply> send(const covey::call_options& /*how*/, extension::request_ptr /*what*/, std::vector<flow_value> values,
                          start_gate* gate) const final {
        return run(std::move(values), gate);
    }

    first_run* first = nullptr;  ///< valid while `send` has a gate

private:
    /// `gate` is null for a recomputation.
    virtual task<outcome> compute(std::vector<flow_value> values, start_gate* gate) const = 0;

    task<flow_reply> run(std::vector<flow_value> values, start_gate* gate) const {
        const auto ended = std::make_shared<result>(co_await compute(std::move(values), gate));
        flow_reply reply;
        reply.lost = std::move(ended->lost);
        if (!reply.lost.empty()) co_return reply;
        if (gate == nullptr && ended->is != status::returned) throw failed_input{ended};
        if (gate != nullptr) first->ended = ended;
        if (gate == nullptr || is_stored(*ended)) reply.results = values_of(ended);
        co_return reply;
    }
};

task<result> run_first(std::shared_ptr<flow_promise> promise, std::shared_ptr<node> work, first_run first) {
    first.promise = promise.get();
    first.work = work.get();
    work->first = &first;
    co_await promise->run();
    co_return std::move(*first.ended);
}

task<result> start_node(const covey::task_context& caller, const std::shared_ptr<node>& work, const std::vector<flow_output>& inputs,
                        const first_run& first) {
    auto promise = std::make_shared<flow_promise>(caller, work, inputs);
    first.self->drive(promise);
    return run_first(std::move(promise), work, first);
}

task<result> run_in_order(start_position place, task<result> body) {
    if (!co_await place.reach()) co_return with_status(status::cancelled);
    co_return co_await std::move(body);
}

std::string describe_wait(const call& what, claim::clock::time_point queued_at) {
    const std::optional<claim::clock::time_point> started = what.started_at();
    if (!started) return "it spent all that time waiting for a worker or resources";
    const std::chrono::duration<double> waited = *started - queued_at;
    if (10 * waited < claim::clock::now() - queued_at) return {};
    std::array<char, 32> seconds{};
    std::snprintf(seconds.data(), seconds.size(), "%.2f", waited.count());
    return std::string("it spent ") + seconds.data() + " s of that waiting for a worker or resources";
}

task<outcome> call_worker(const covey::call_options& options, const order& what, const std::vector<covey::byte_object>& needed,
                          start_gate* gate) {
    using target = extension::call_target<std::decay_t<decltype(covey::fn<run_function>)>, order, std::vector<covey::byte_object>>;
    using sent = target::signature::values;
    return extension::remote_call<extension::awaited_call<target::signature>, target::kept, sent>(
        options, extension::request_of(options), target::entry(covey::fn<run_function>), target::keep(covey::fn<run_function>),
        sent(what, needed), gate);
}

/// A sequence of calls stays on one worker, and skips the queue.
covey::peer_id idle_worker_for(const submission& given, const first_run* first, bool needs_objects) noexcept {
    if (first == nullptr || !first->idle->are_used || first->idle->in_flight != 1 || needs_objects) return {};
    const bool is_plain = !extension::asks_for_something(given.options) && given.options.deadline == covey::duration::zero();
    return is_plain && given.options.retries_of(true) != 0 ? first->idle->latest.load(std::memory_order_relaxed) : covey::peer_id();
}

/// Decides whether a call runs again. As in the runtime, one without `retries` of its own does so only while it has had no effect.
class repeats {
public:
    repeats(covey::call_service& calls, const covey::task_context& caller, const covey::call_options& given)
        : m_calls(calls), m_context(caller), m_enclosing(caller.ancestry.attempt), m_is_guarded(given.retries < 0 && !given.idempotent) {}

    /// Returns the context for the next attempt.
    const covey::task_context& begin() noexcept {
        if (!m_is_guarded) return m_context;
        auto& table = m_calls.records().effects;
        m_context.ancestry.attempt = {m_calls.self().value, table.take_numbers(1)};
        m_guard.begin(table, m_context.ancestry.attempt.number, m_enclosing);
        return m_context;
    }
    /// The attempt has returned, or has not run.
    void end() noexcept { m_guard.end(true); }
    bool has_had_effect() const noexcept { return m_is_guarded && m_guard.has_permit(); }
    /// Returns false if the attempt may have had an effect. Otherwise it will never have one.
    bool try_replace() noexcept { return !m_is_guarded || m_guard.try_revoke(); }
    /// Counts the end of an interpreter. A kill may have another cause than the task, and a second crash has not.
    bool allows_after(const outcome& crash, std::uint32_t retries) noexcept {
        return retries != 0 && (crash.code == errc::peer_lost ? ++m_kills <= retries : ++m_crashes == 1);
    }

    static std::string why_not(const std::string& cause) {
        return cause + "; it is not retried, because it may have changed an actor or a queue; give it `retries` if it can safely run again";
    }

private:
    covey::call_service& m_calls;
    covey::task_context m_context;
    const extension::attempt_id m_enclosing;
    const bool m_is_guarded;
    extension::attempt_guard m_guard;
    std::uint32_t m_kills = 0;
    std::uint32_t m_crashes = 0;
};

class function_node final : public node {
public:
    function_node(const covey::call_options& checked, submission what) : node(checked), m_given(std::move(what)) {
        static constexpr std::array<char, 4096> functions{};  // a collision only changes the order of calls
        const order& sent = m_given.what;
        traits.function = &functions[covey::hash_combine(sent.function, covey::fnv1a(sent.how.title)) % functions.size()];
        // A call must not be held back if its timeout has started, or if later calls wait for it.
        traits.may_store = !traits.has_deadline && !sent.reports_start;
        traits.is_coroutine = true;  // a task that waits frees its worker
        if (m_given.owner != nullptr && m_given.owner->permits() != nullptr)
            traits.placement = covey::hash_combine(traits.placement, reinterpret_cast<std::uintptr_t>(m_given.owner.get()));
        m_given.owner = nullptr;
        m_given.what.start = {};  // it would keep the call, which keeps this
    }

private:
    task<outcome> compute(std::vector<flow_value> values, start_gate* gate) const override;
    /// Returns true if the results may stay where they are.
    bool retain(covey::service_host& host, const order& sent) const;

    submission m_given;
    mutable std::atomic<std::uint32_t> m_attempts{0};
    mutable std::vector<std::shared_ptr<void>> m_counted;  // by the first run
};

bool function_node::retain(covey::service_host& host, const order& sent) const {
    if (m_given.options.retries_of(true) == 0 || m_given.options.reservation != 0) return false;
    const std::shared_ptr<lineage_objects> objects = host.get<lineage_objects>();
    std::vector<std::shared_ptr<void>> counted;
    std::vector<payload_ptr> kept = m_given.code;
    kept.push_back(sent.data);
    kept.insert(kept.end(), sent.inputs.begin(), sent.inputs.end());
    for (const payload_ptr& value : kept) {
        for (const handle& each : value->handles) {
            // An actor would be kept alive, and be called again.
            const auto* const data = std::get_if<covey::byte_object>(&each);
            if (data == nullptr) return false;
            if (data == body_of(*value) && data->owner() != host.calls().self()) continue;  // it has a lineage of its own
            if (counted.emplace_back(objects->count(*data)) == nullptr) return false;
        }
    }
    if (!first->promise->retain(sizeof *this + sent.data->bytes.size())) return false;
    m_counted = std::move(counted);
    return true;
}

/// It makes each attempt itself, so that each knows its number, and a call that has come back without running can be cancelled again.
task<outcome> function_node::compute(std::vector<flow_value> values, start_gate* gate) const {
    const covey::task_context& here = co_await covey::get_context();
    covey::service_host& host = covey::service_host::of(here);
    const first_run* const caller = gate != nullptr ? first : nullptr;
    const covey::call_options& given = m_given.options;
    order what = m_given.what;
    std::vector<covey::byte_object> needed = m_given.needed;
    if (!values.empty()) set_inputs(what, needed, needed.size(), values);
    if (caller != nullptr) what.start = caller->self->start_claim();
    if (caller == nullptr) {
        co_await send_warning(what.printer, what.how.title + " runs again, because a result was lost with its host");
    }
    covey::semaphore* const limit = caller != nullptr && caller->self->owner() != nullptr ? caller->self->owner()->permits() : nullptr;
    if (limit != nullptr) co_await limit->acquire();
    const std::unique_ptr<covey::semaphore, void (*)(covey::semaphore*)> permit(limit, [](covey::semaphore* from) { from->release(); });
    if (caller != nullptr && !m_given.needs.empty()) caller->news->add_waiting(m_given.needs, caller->self->shared_from_this());
    const bool has_timeout = caller != nullptr && given.deadline != covey::duration::zero();  // the first run has met it
    const claim::clock::time_point queued_at = has_timeout ? claim::clock::now() : claim::clock::time_point();
    covey::peer_id shortcut = idle_worker_for(m_given, caller, !needed.empty());
    if (shortcut && !gate->try_start()) shortcut = {};  // a call with a target does not ask
    foreign::candidates peers(given);
    repeats attempts(host.calls(), here, given);
    bool is_first_try = true;
    for (int failures = 0;; shortcut = {}) {
        covey::call_options options_now = peers.options();
        if (shortcut) options_now.target = shortcut;
        options_now.retries = 0;
        options_now.idempotent = false;
        options_now.deadline = has_timeout ? time_left(given.deadline, queued_at) : covey::duration::zero();
        what.attempt = m_attempts;
        const bool may_retry = failures < given.retries_of(true);
        if (gate != nullptr) gate->is_retried = std::exchange(is_first_try, false) && may_retry && m_attempts == 0;
        try {
            task<outcome> calling = call_worker(options_now, what, needed, gate);
            outcome answer = co_await extension::with_context(calling, attempts.begin());
            if (answer.is == status::crashed) {
                ++m_attempts;
                if (!attempts.allows_after(answer, what.how.retries)) co_return failure_of(errc::peer_lost, answer.data.bytes);
                if (!attempts.try_replace()) co_return failure_of(errc::peer_lost, repeats::why_not(answer.data.bytes));
                co_await send_warning(what.printer, answer.data.bytes + "; it runs again");
                continue;
            }
            const bool is_repeated = answer.is == status::raised_retryable && may_retry && attempts.try_replace();
            const bool had_effect = attempts.has_had_effect();
            if (!is_repeated) attempts.end();
            if (answer.is == status::pending) continue;
            if (answer.is == status::lost) co_return answer;
            if (answer.is == status::refused) {
                if (!shortcut && !peers.exclude(host.calls(), answer.by, answer.data.bytes)) throw_refused(peers);
                continue;
            }
            if (caller != nullptr) caller->idle->latest.store(answer.by, std::memory_order_relaxed);
            if (caller != nullptr && is_stored(answer) && (had_effect || !retain(host, what))) co_await caller->keep_results(&answer);
            ++m_attempts;
            if (answer.is == status::raised_retryable && may_retry && !is_repeated)
                co_await send_warning(what.printer, repeats::why_not(what.how.title + " has raised one of its `retry_on`"));
            if (!is_repeated) co_return answer;
        } catch (const extension::call_returned&) {  // it was pushed to a busy worker
            attempts.end();
            what.start.undo_start();
            if (caller != nullptr && !m_given.needs.empty()) caller->news->add_waiting(m_given.needs, caller->self->shared_from_this());
            continue;
        } catch (const covey::error& e) {
            const auto code = static_cast<errc>(e.code().value());
            if (shortcut) caller->idle->latest.store({}, std::memory_order_relaxed);
            if (code == errc::no_such_resources && !peers.reasons().empty()) throw_refused(peers);
            if (!given.retry_on.contains(code) || !may_retry)
                rethrow_with_remark(e, has_timeout ? describe_wait(*caller->self, queued_at) : "");
            if (!attempts.try_replace()) throw covey::error(code, repeats::why_not(extension::without_code(e.code(), e.what())), e.peer());
            if (!covey::has_not_run.contains(code)) ++m_attempts;
            if (shortcut && covey::has_not_run.contains(code)) continue;
        }
        co_await covey::schedule_after(extension::retry_pause(++failures, host.calls().env().random()));
    }
}

class future_node final : public node {
public:
    explicit future_node(covey::actor<shared_future> origin) : node(covey::call_options()), m_origin(std::move(origin)) {}

private:
    task<outcome> compute(std::vector<flow_value> /*values*/, start_gate* gate) const override {
        outcome answer;
        try {
            answer = co_await m_origin.call<&shared_future::get>(gate == nullptr);
        } catch (const covey::error& e) {
            if (e.code() != errc::actor_lost && !extension::is_out_of_reach(e)) throw;
            co_return failure_of(errc::peer_lost, "the host of the task or actor that has made this future has gone");
        }
        if (gate != nullptr && is_stored(answer) && !first->promise->retain(sizeof *this)) co_await first->keep_results(&answer);
        co_return answer;
    }

    covey::actor<shared_future> m_origin;
};

}  // namespace

task<result> send_function(const covey::task_context& caller, call& self, submission what, idle_workers* idle, mailbox* news) {
    covey::call_options checked = what.options;
    try {
        if (extension::asks_for_something(checked)) extension::request_of(checked);
    } catch (const covey::error&) {
        checked = {};  // the call fails with that error
    }
    const std::vector<flow_output> inputs = std::move(what.inputs);
    // Later calls do not wait for one that has inputs, because those may depend on them.
    const bool is_ordered = self.owner() != nullptr && self.owner()->is_ordered() && inputs.empty();
    what.what.reports_start = is_ordered;
    task<result> body =
        start_node(caller, std::make_shared<function_node>(checked, std::move(what)), inputs, {.self = &self, .idle = idle, .news = news});
    if (!is_ordered) return body;
    return run_in_order(start_position(covey::service_host::of(caller), self.shared_from_this()), std::move(body));
}

task<result> follow_future(const covey::task_context& caller, call& self, covey::actor<shared_future> origin) {
    return start_node(caller, std::make_shared<future_node>(std::move(origin)), {}, {.self = &self});
}

task<outcome> shared_future::get(bool is_lost) const {
    outcome answer;
    try {
        extension::flow_inputs source(std::span(&m_output, 1));
        if (is_lost) answer = co_await read_output(m_output);
        if (!is_lost) answer.data = *payloads_of(co_await source.wait()).front();
    } catch (const failed_input& e) {
        answer = *e.cause;
    }
    co_return answer;
}

task<result> share_future(flow_output output) {
    std::tuple<flow_output> arguments(std::move(output));
    task<covey::actor<shared_future>> making =
        extension::make_actor_here<shared_future>(covey::actor_options().mailbox, std::move(arguments));
    co_return with_handle(co_await std::move(making));
}

}  // namespace pycovey
