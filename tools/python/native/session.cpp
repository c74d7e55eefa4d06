#include <python/native/foreign.hpp>
#include <python/native/instance.hpp>
#include <python/native/session.hpp>

#include <covey/actor/names.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/spawn.hpp>
#include <covey/mesh/view.hpp>
#include <covey/python/detail/candidates.hpp>

#include <cstdio>

namespace pycovey {

using covey::errc;
using covey::task;

covey::task<payload> send_code(std::uint64_t key) {
    const payload_ptr code = covey::service_host::of(co_await covey::get_context()).get<session>()->published(key);
    if (code == nullptr) throw covey::error(errc::object_lost, "the caller no longer has this function");
    co_return *code;
}

covey::task<void> receive_output(int file, std::string text) {
    const std::shared_ptr<mailbox> news = covey::service_host::of(co_await covey::get_context()).get<session>()->news();
    while (!news->add_output(file, text)) co_await covey::schedule_after(std::chrono::milliseconds(2));
}

covey::task<void> receive_start_notice(std::uint64_t id) {
    covey::service_host::of(co_await covey::get_context()).get<session>()->news()->remove_waiting(id);
}

task<void> send_output(covey::peer_id to, int file, std::string text) {
    if (!to) to = covey::service_host::of(co_await covey::get_context()).calls().self();
    try {
        co_await covey::remote(covey::on(to), covey::control_fn<receive_output>(), file, std::move(text));
    } catch (const covey::error&) {
        // Nobody is left to read it.
    }
}

task<void> send_warning(covey::peer_id to, std::string text) {
    return send_output(to, static_cast<int>(output_kind::warning), std::move(text));
}

task<void> send_start_notice(covey::peer_id to, std::uint64_t id) {
    try {
        co_await covey::remote(covey::on(to), covey::control_fn<receive_start_notice>(), id);
    } catch (const covey::error&) {
        // A restart may outlive the creator.
    }
}

namespace {

constexpr std::size_t max_in_flight = std::size_t{1} << 22;

result with_handle(handle what) {
    result made;
    made.data.handles.push_back(std::move(what));
    return made;
}

result with_status(status is) { return result(outcome_of(is)); }

/// The failure of an input, which becomes that of the calls that depend on it.
struct failed_input {
    result_ptr cause;
};

task<result_ptr> value_of(call_ptr input) {
    result_ptr ended = co_await input->as_input();
    if (ended->is != status::returned) throw failed_input{std::move(ended)};
    co_return ended;
}

task<void> gather_inputs(submission* what) {
    for (const call_ptr& each : std::exchange(what->inputs, {})) {
        const result_ptr ended = co_await value_of(each);
        what->what.inputs.emplace_back(ended, &ended->data);
    }
}

[[noreturn]] void throw_refused(const foreign::candidates& peers) {
    throw covey::error(errc::build_mismatch, "no worker can run this: " + peers.reasons());
}

task<covey::call_service*> own_calls() { co_return &covey::service_host::of(co_await covey::get_context()).calls(); }

task<covey::actor<instance>> actor_of(call_ptr creation) {
    const result_ptr ended = co_await value_of(std::move(creation));
    co_return std::get<covey::actor<instance>>(ended->data.handles.at(0));
}

/// A call's position in the order of one link. However the call ends, the next one goes on only after the earlier ones.
class position {
public:
    position(actor_link& link, call_ptr self)
        : m_creation(link.creation), m_before(std::exchange(link.last, self)), m_self(std::move(self)) {
        m_creation->reserve();
        m_self->stops_on_cancel = false;
        m_self->actor = m_creation;
    }
    position(position&&) noexcept = default;
    position& operator=(position&&) = delete;
    ~position() { pass(); }

    /// Returns true if an earlier call is unfinished. Call it first.
    bool is_behind_others() const noexcept { return m_before != nullptr && !m_before->is_done(); }
    /// `after_begin`: the actor must have begun the earlier call, for an operation that the runtime does not order.
    task<covey::actor<instance>> reach(bool after_begin) {
        if (const call_ptr before = std::move(m_before)) {
            co_await before->placed.wait();
            if (after_begin) co_await before->begun.wait();
        }
        co_return co_await actor_of(m_creation);
    }
    void pass() noexcept {
        if (m_self != nullptr) std::exchange(m_self, nullptr)->placed.set();
    }

private:
    call_ptr m_creation;
    call_ptr m_before;
    call_ptr m_self;
};

/// In a handler: rethrows the error, with a remark if it is a timeout.
[[noreturn]] void rethrow_with_remark(const covey::error& e, const std::string& remark) {
    if (e.code() != errc::timed_out || remark.empty()) throw;
    throw covey::error(errc::timed_out, covey::detail::without_code(e.code(), e.what()) + "; " + remark +
                                            ", which `timeout` counts and `time_limit` does not");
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

/// An actor whose process has ended for good must give up its name and resources.
task<void> end_lost_actor(covey::actor<instance> lost) {
    try {
        co_await lost.stop();
    } catch (const covey::error&) {
        // Its host has gone too.
    }
}

/// Waits for a method that the actor has begun.
task<outcome> collect_method(covey::actor<instance> to, submission* what, claim::clock::time_point sent_at) {
    covey::call_options options = what->options;
    const covey::duration limit = options.deadline;
    for (std::uint32_t repeats = 0;;) {
        const auto spent = std::chrono::duration_cast<covey::duration>(claim::clock::now() - sent_at);
        if (limit != covey::duration::zero()) options.deadline = std::max(limit - spent, covey::duration(1'000'000));
        outcome answer = co_await to.call_with<&instance::collect>(options, what->what.origin, what->what.id);
        if (answer.is == status::pending) continue;
        if (answer.is != status::crashed) co_return answer;
        if (repeats++ >= what->what.how.retries)
            co_return failure_of(errc::peer_lost, "the actor has restarted during " + what->what.how.title + ", which is not repeated");
        co_await to.call_with<&instance::begin>(options, what->what, what->needed);
    }
}

task<result> send_method(call* self, position place, submission what, bool is_concurrent) {
    const bool is_behind_others = !is_concurrent && place.is_behind_others();
    const covey::actor<instance> to = co_await place.reach(false);
    co_await gather_inputs(&what);
    if (what.what.how.retries == 0) what.options.retry_on = {errc::unreachable, errc::unknown_peer, errc::overloaded};
    const covey::peer_id host = to.where();
    const claim::clock::time_point sent_at = claim::clock::now();
    task<outcome> calling = is_concurrent ? to.call_with<&instance::begin>(what.options, what.what, what.needed)
                                          : to.call_with<&instance::call_method>(what.options, what.what, what.needed);
    covey::detail::submit_if_ordered(calling);
    place.pass();
    outcome answer;
    try {
        answer = co_await std::move(calling);
        if (is_concurrent) self->begun.set();
        if (is_concurrent) answer = co_await collect_method(to, &what, sent_at);
    } catch (const covey::error& e) {
        rethrow_with_remark(e, is_behind_others ? "it spent time waiting behind earlier calls of the actor" : "");
    }
    if (answer.is == status::failed && answer.code == errc::actor_lost) co_await end_lost_actor(to);
    if (host && answer.by && answer.by != host && what.what.how.retries != 0) {
        co_await send_warning(what.what.printer, "an actor has restarted on another host, without its state; " + what.what.how.title +
                                                     " may have run twice, which retries=0 would forbid");
    }
    co_return result(std::move(answer));
}

task<result> send_stop(position place, std::vector<std::weak_ptr<call>> concurrent) {
    const covey::actor<instance> to = co_await place.reach(true);
    for (const std::weak_ptr<call>& each : concurrent) {
        const call_ptr earlier = each.lock();
        if (earlier != nullptr && earlier->reserve()) co_await earlier->as_input();
    }
    co_await to.stop();
    co_return result();
}

/// Returns the peers that may have an actor, the likeliest first. One that can restart may have moved.
task<std::vector<covey::peer_id>> hosts_of(covey::actor<instance> which) {
    std::vector<covey::peer_id> hosts;
    const covey::call_service* const calls = co_await own_calls();
    if (!which.name().empty()) hosts = calls->in_reach();
    std::erase(hosts, which.where());
    if (which.where()) hosts.insert(hosts.begin(), which.where());
    co_return hosts;
}

task<result> send_kill(call_ptr creation, std::string identity) {
    const result_ptr created = co_await creation->as_input();
    if (created->is != status::returned) co_return result();
    const auto to = std::get<covey::actor<instance>>(created->data.handles.at(0));
    const std::vector<covey::peer_id> hosts = co_await hosts_of(to);
    for (const covey::peer_id each : hosts) {
        try {
            const bool is_killed = co_await covey::remote(covey::on(each), covey::control_fn<kill_resident>(), identity);
            if (is_killed) break;
        } catch (const covey::error&) {
            // That host has gone.
        }
    }
    co_await end_lost_actor(to);
    co_return result();
}

task<result> send_interrupt(call_ptr creation, covey::peer_id origin, std::uint64_t id) {
    const covey::actor<instance> to = co_await actor_of(std::move(creation));
    co_await covey::remote(covey::on(to.where()), covey::control_fn<interrupt_method>(), origin, id);
    co_return result();
}

task<result> send_spawn(call* self, std::shared_ptr<mailbox> news, submission what, covey::actor_options options, actor_plan plan) {
    co_await gather_inputs(&what);
    what.what.start = {};  // it counts as waiting until its constructor starts
    plan.reports_start = !what.needs.empty();
    if (plan.reports_start) news->add_waiting(what.needs, self->shared_from_this());
    covey::call_service& calls = *co_await own_calls();
    for (foreign::candidates peers(what.options);;) {
        try {
            co_return with_handle(co_await covey::spawn_actor<instance>(options, what.what, plan));
        } catch (const pickled_exception& e) {
            if (!e.refused_by) throw;
            if (!peers.exclude(calls, e.refused_by, covey::as_remote_error(e) != nullptr ? covey::as_remote_error(e)->message() : e.what()))
                throw_refused(peers);
        } catch (const covey::error& e) {
            if (e.code() != errc::no_such_resources || !options.target) throw;
            if (!peers.exclude(calls, options.target, "it lacks the resources", false)) throw_refused(peers);
        } catch (const covey::stopped&) {
            co_return result(failure_of(errc::actor_lost, "the actor was ended before its constructor had returned"));
        }
        options.target = peers.options().any_of.front();
    }
}

task<result> send_find(std::string name) {
    std::optional<covey::actor<instance>> found = co_await covey::find<instance>(name);
    if (!found) co_return with_status(status::ended);
    result made = with_handle(*found);
    for (int round = 0; round < 2; ++round) {
        const std::vector<covey::peer_id> hosts = co_await hosts_of(*found);
        for (const covey::peer_id each : hosts) {
            try {
                made.data.bytes = co_await covey::remote(covey::on(each), covey::control_fn<describe_resident>(), name);
            } catch (const covey::error&) {
                // That host has gone.
            }
            if (!made.data.bytes.empty()) co_return made;
        }
        try {
            co_await found->call<&instance::collect>(covey::peer_id(), 0);  // which waits until it is constructed
        } catch (const covey::error& e) {
            if (e.code() != errc::actor_lost) throw;
            break;
        }
    }
    co_return with_status(status::ended);
}

/// Fails the requests that the end of a generator's coroutine leaves unanswered.
class request_guard {
public:
    explicit request_guard(std::shared_ptr<item_requests> requests) noexcept : m_requests(std::move(requests)) {}
    request_guard(request_guard&&) noexcept = default;
    request_guard& operator=(request_guard&&) = delete;
    ~request_guard() {
        if (m_requests == nullptr) return;
        m_requests->pending.close();
        while (const std::optional<call_ptr> left = m_requests->pending.try_receive()) (*left)->finish(with_status(status::ended));
    }
    item_requests* operator->() const noexcept { return m_requests.get(); }

private:
    std::shared_ptr<item_requests> m_requests;
};

/// Its result is that of the whole generator, which the reader looks at after an `ended`.
task<result> read_items(request_guard requests, std::optional<position> place, submission what, bool is_concurrent) {
    covey::actor<instance> to;
    if (place) to = co_await place->reach(true);
    co_await gather_inputs(&what);
    covey::call_service& calls = *co_await own_calls();
    covey::stream<outcome> items;
    std::optional<outcome> item;
    for (foreign::candidates peers(what.options);;) {
        if (to && is_concurrent) items = to.call_with<&instance::generate_concurrently>(what.options, what.what, what.needed);
        if (to && !is_concurrent) items = to.call_with<&instance::generate>(what.options, what.what, what.needed);
        if (!to) items = covey::remote_stream(peers.options(), covey::fn<run_generator>, what.what, what.needed);
        item = co_await items.next();
        if (!item || item->is != status::refused) break;
        if (!peers.exclude(calls, item->by, item->data.bytes) || to) throw_refused(peers);
    }
    requests->opening->begun.set();
    place.reset();
    what = {};
    for (call_ptr wanted; item && item->is == status::returned;) {
        if (wanted != nullptr) std::exchange(wanted, nullptr)->finish(result(std::move(*item)));
        std::optional<call_ptr> next = co_await requests->pending.receive();
        if (!next) co_return with_status(status::ended);
        wanted = std::move(*next);
        try {
            item = co_await items.next();
        } catch (...) {
            wanted->finish(with_status(status::ended));
            throw;
        }
        if (!item || item->is != status::returned) wanted->finish(with_status(status::ended));
    }
    if (item && item->is == status::failed && item->code == errc::actor_lost) co_await end_lost_actor(to);
    if (item) co_return result(std::move(*item));
    co_return with_status(status::ended);
}

task<result> send_put(covey::buffer<std::uint8_t> bytes, unsigned replicas) {
    const covey::put_options options{.replicas = replicas};
    co_return with_handle(co_await covey::put(std::move(bytes), options));
}

task<result> send_get(covey::byte_object data) {
    result made;
    auto view = std::make_shared<const foreign::byte_view>(co_await data.get());
    made.fetched.emplace_back(std::move(data), std::move(view));
    co_return made;
}

task<result> send_fetch(covey::peer_id from, std::uint64_t key) {
    result made;
    made.data = co_await covey::remote(covey::on(from, {.idempotent = true}), covey::control_fn<send_code>(), key);
    co_return made;
}

}  // namespace

/// Counts a call, and fails it if the runtime drops its coroutine.
class session::in_flight {
public:
    in_flight(call_ptr what, std::shared_ptr<std::atomic<std::size_t>> count) noexcept
        : m_call(std::move(what)), m_count(std::move(count)) {
        ++*m_count;
    }
    in_flight(in_flight&&) noexcept = default;
    in_flight& operator=(in_flight&&) = delete;
    ~in_flight() {
        if (m_call == nullptr) return;
        result dropped = with_status(status::failed);
        dropped.code = errc::shut_down;
        dropped.data.bytes = "covey has shut down";
        finish(std::make_shared<const result>(std::move(dropped)));
    }

    /// `news` gets the failure of a call that the program has made.
    static task<void> run(in_flight self, task<result> body, mailbox* news) {
        result made;
        result_ptr ended;
        try {
            made = co_await std::move(body);
        } catch (const failed_input& e) {
            ended = e.cause;
        } catch (...) {
            made = current_failure();
        }
        body = {};
        const bool has_failed = made.is == status::raised || made.is == status::raised_retryable || made.is == status::failed;
        if (has_failed && made.code != errc::shut_down && self.m_call->id != 0) made.is_seen = std::make_shared<std::atomic<bool>>(false);
        const bool is_news = made.is_seen != nullptr && !self.m_call->is_done();
        if (ended == nullptr) ended = std::make_shared<const result>(std::move(made));
        if (is_news) news->add_failure(ended);
        if (!self.finish(ended) && is_news) *ended->is_seen = true;
    }

private:
    bool finish(result_ptr ended) noexcept {
        --*m_count;  // first, so that the caller's next call finds the workers idle
        return std::exchange(m_call, nullptr)->finish(std::move(ended));
    }

    call_ptr m_call;
    std::shared_ptr<std::atomic<std::size_t>> m_count;
};

session::session(covey::service_host& host) : m_self(host.calls().self()), m_host(&host) {}

void session::on_close() {
    const std::lock_guard lock(m_mutex);
    m_host = nullptr;
    m_news->close();
}

std::vector<std::tuple<std::string, std::string, std::string>> session::members() {
    const std::lock_guard lock(m_mutex);
    std::vector<std::tuple<std::string, std::string, std::string>> all;
    if (m_host == nullptr) return all;
    const std::shared_ptr<const covey::mesh::view> view = m_host->calls().members();
    for (const covey::member& each : view->members) {
        if (each.role() == covey::member_role::observer) continue;
        const bool is_worker = covey::call_service::runs_this_build(each) && each.threads() != 0;
        all.emplace_back(each.name(), each.label(foreign::python_label).value_or(""),
                         is_worker ? each.label("python_workers").value_or("") : "");
    }
    return all;
}

call_ptr session::start(call_ptr made, task<result> body) {
    task<void> running = in_flight::run(in_flight(made, m_in_flight), std::move(body), m_news.get());
    if (*m_in_flight > max_in_flight) throw covey::error(errc::overloaded, "4,194,304 calls are unfinished; wait for some, or use map");
    const std::lock_guard lock(m_mutex);
    std::optional<covey::service_host::shutdown_guard> guard;
    if (m_host != nullptr) guard.emplace(*m_host);
    if (!guard || !*guard) throw covey::error(errc::shut_down, "covey has shut down");
    const job_ptr& parent = parent_job();
    const covey::task_context& caller = parent != nullptr && parent->context.job != 0 ? parent->context : m_host->calls().root_context();
    made->running = covey::detail::begin_beside(m_host->calls(), caller, std::move(running), true, true);
    return made;
}

void session::sign(order& what, call& made) {
    const job_ptr& parent = parent_job();
    what.id = made.id = ++m_signed;
    what.origin = m_self;
    what.printer = parent != nullptr ? parent->what.printer : m_uses_idle_workers ? m_self : covey::peer_id();
    what.start = made.start_claim();
}

/// A call without a target takes three round trips, because an idle worker must be invited to ask for it.
task<std::optional<outcome>> session::try_idle_worker(submission* what) {
    const covey::call_options& given = what->options;
    const covey::peer_id worker{m_latest_worker.load(std::memory_order_relaxed)};
    const bool is_plain = given.gpus == 0 && given.cores == 0 && given.memory_mib == 0 && given.resources.empty() && given.where.empty() &&
                          given.deadline == covey::duration::zero() && given.retry_if == nullptr && what->needed.empty();
    if (!worker || !is_plain || given.retries_of(true) == 0) co_return std::nullopt;
    try {
        outcome answer = co_await covey::remote(covey::on(worker), covey::fn<run_function>, what->what, what->needed);
        if (answer.is != status::refused && answer.is != status::pending) co_return answer;
    } catch (const covey::error& e) {
        if (!given.retry_on.contains(static_cast<errc>(e.code().value()))) throw;
        if (!covey::has_not_run.contains(static_cast<errc>(e.code().value()))) what->options.retries = given.retries_of(true) - 1;
    }
    m_latest_worker.store(0, std::memory_order_relaxed);
    co_return std::nullopt;
}

task<result> session::send_function(call* self, submission what) {
    if (!what.inputs.empty()) co_await gather_inputs(&what);
    covey::semaphore* const limit = self->owner() != nullptr ? self->owner()->permits() : nullptr;
    if (limit != nullptr) co_await limit->acquire();
    const std::unique_ptr<covey::semaphore, void (*)(covey::semaphore*)> permit(limit, [](covey::semaphore* from) { from->release(); });
    if (m_uses_idle_workers && *m_in_flight == 1) {
        std::optional<outcome> answer = co_await try_idle_worker(&what);
        if (answer) co_return result(std::move(*answer));
    }
    if (!what.needs.empty()) m_news->add_waiting(what.needs, self->shared_from_this());
    const bool has_timeout = what.options.deadline != covey::duration::zero();
    const claim::clock::time_point queued_at = has_timeout ? claim::clock::now() : claim::clock::time_point();
    for (foreign::candidates peers(what.options);;) {
        outcome answer;
        try {
            answer = co_await covey::remote(peers.options(), covey::fn<run_function>, what.what, what.needed);
        } catch (const covey::error& e) {
            if (e.code() != errc::no_such_resources || peers.reasons().empty())
                rethrow_with_remark(e, has_timeout ? describe_wait(*self, queued_at) : "");
            throw_refused(peers);
        }
        if (answer.is == status::pending) continue;
        if (answer.is != status::refused) {
            m_latest_worker.store(answer.by.value, std::memory_order_relaxed);
            co_return result(std::move(answer));
        }
        covey::call_service* const calls = co_await own_calls();
        if (!peers.exclude(*calls, answer.by, answer.data.bytes)) throw_refused(peers);
    }
}

call_ptr session::call_function(submission what) {
    call_ptr made = std::make_shared<call>(what.owner);
    sign(what.what, *made);
    task<result> body = send_function(made.get(), std::move(what));
    start(made, std::move(body));
    if (const job_ptr& parent = parent_job()) parent->adopt(made);
    return made;
}

std::shared_ptr<item_requests> session::open_generator(submission what, actor_link* link, bool is_concurrent) {
    auto requests = std::make_shared<item_requests>();
    requests->opening = std::make_shared<call>();
    sign(what.what, *requests->opening);
    std::optional<position> place;
    if (link != nullptr) place.emplace(*link, requests->opening);
    start(requests->opening, read_items(request_guard(requests), std::move(place), std::move(what), is_concurrent));
    return requests;
}

call_ptr session::next_item(item_requests& from) {
    call_ptr made = std::make_shared<call>();
    made->start_claim().start();
    if (!from.pending.try_send(made)) made->finish(with_status(status::ended));
    return made;
}

call_ptr session::spawn_actor(submission what, const covey::actor_options& options, actor_plan plan) {
    const call_ptr made = std::make_shared<call>(what.owner);
    sign(what.what, *made);
    return start(made, send_spawn(made.get(), m_news, std::move(what), options, std::move(plan)));
}

call_ptr session::find_actor(std::string name) { return start(std::make_shared<call>(), send_find(std::move(name))); }

call_ptr session::call_method(submission what, actor_link& link, bool is_concurrent) {
    const call_ptr made = std::make_shared<call>(what.owner);
    sign(what.what, *made);
    if (is_concurrent) {
        if (link.concurrent.size() == link.concurrent.capacity()) {
            std::erase_if(link.concurrent, [](const std::weak_ptr<call>& each) { return each.expired(); });
            link.concurrent.reserve(64 + 2 * link.concurrent.size());
        }
        link.concurrent.push_back(made);
    }
    return start(made, send_method(made.get(), position(link, made), std::move(what), is_concurrent));
}

call_ptr session::stop_actor(actor_link& link) {
    const call_ptr made = std::make_shared<call>();
    return start(made, send_stop(position(link, made), link.concurrent));
}

call_ptr session::kill_actor(const actor_link& link, std::string identity) {
    link.creation->dismiss_failure();
    link.creation->running.request_stop();
    link.creation->reserve();
    return start(std::make_shared<call>(), send_kill(link.creation, std::move(identity)));
}

bool session::interrupt(const call_ptr& what) {
    what->dismiss_failure();
    if (what->cancel()) return true;
    if (!what->abort()) return false;
    if (what->actor != nullptr && what->actor->reserve()) start(std::make_shared<call>(), send_interrupt(what->actor, m_self, what->id));
    return true;
}

call_ptr session::put(covey::buffer<std::uint8_t> bytes, unsigned replicas) {
    return start(std::make_shared<call>(), send_put(std::move(bytes), replicas));
}

call_ptr session::get(covey::byte_object data) { return start(std::make_shared<call>(), send_get(std::move(data))); }

call_ptr session::call_cpp(submission what, foreign::program which) {
    const call_ptr made = std::make_shared<call>(what.owner);
    sign(what.what, *made);
    return start(made, send_to_cpp(what.options, std::move(which), std::move(what.what)));
}

payload_ptr session::publish(std::uint64_t key, payload code) {
    const std::lock_guard lock(m_mutex);
    if (m_code.size() >= m_code_sweep_at) {
        std::erase_if(m_code, [](const auto& each) { return each.second.expired(); });
        m_code_sweep_at = 64 + 2 * m_code.size();
    }
    std::weak_ptr<const payload>& known = m_code[key];
    payload_ptr kept = known.lock();
    if (kept == nullptr) known = kept = std::make_shared<const payload>(std::move(code));
    return kept;
}

payload_ptr session::published(std::uint64_t key) {
    const std::lock_guard lock(m_mutex);
    const auto found = m_code.find(key);
    return found != m_code.end() ? found->second.lock() : nullptr;
}

call_ptr session::fetch_code(covey::peer_id from, std::uint64_t key) { return start(std::make_shared<call>(), send_fetch(from, key)); }

}  // namespace pycovey
