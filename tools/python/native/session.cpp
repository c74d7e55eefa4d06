#include <python/native/serving.hpp>
#include <python/native/session.hpp>

#include <covey/actor/names.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/spawn.hpp>
#include <covey/mesh/view.hpp>
#include <covey/python/detail/candidates.hpp>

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

namespace {

constexpr std::size_t max_in_flight = std::size_t{1} << 22;

result with_handle(handle what) {
    result made;
    made.data.handles.push_back(std::move(what));
    return made;
}

result with_status(status is) {
    result made;
    made.is = is;
    return made;
}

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
    }
    position(position&&) noexcept = default;
    position& operator=(position&&) = delete;
    ~position() { pass(); }

    /// `after_end`: the earlier call must have finished, for an operation that the runtime does not order.
    task<covey::actor<instance>> reach(bool after_end) {
        if (const call_ptr before = std::move(m_before)) {
            co_await before->placed.wait();
            if (after_end && before->reserve()) co_await before->as_input();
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

task<result> send_method(position place, submission what) {
    const covey::actor<instance> to = co_await place.reach(false);
    co_await gather_inputs(&what);
    task<outcome> calling = to.call_with<&instance::call_method>(what.options, covey::moved(what.what), std::move(what.needed));
    covey::detail::submit_if_ordered(calling);
    place.pass();
    co_return result(co_await std::move(calling));
}

task<result> send_stop(position place) {
    const covey::actor<instance> to = co_await place.reach(true);
    co_await to.stop();
    co_return result();
}

task<result> send_spawn(submission what, covey::actor_options options) {
    co_await gather_inputs(&what);
    if (!what.what.start.start()) co_return with_status(status::cancelled);
    covey::call_service& calls = *co_await own_calls();
    for (foreign::candidates peers(what.options);;) {
        try {
            co_return with_handle(co_await covey::spawn_actor<instance>(options, what.what));
        } catch (const pickled_exception& e) {
            if (!e.refused_by) throw;
            if (!peers.exclude(calls, e.refused_by, covey::as_remote_error(e) != nullptr ? covey::as_remote_error(e)->message() : e.what()))
                throw_refused(peers);
        } catch (const covey::error& e) {
            if (e.code() != errc::no_such_resources || !options.target) throw;
            if (!peers.exclude(calls, options.target, "it lacks the resources", false)) throw_refused(peers);
        }
        options.target = peers.options().any_of.front();
    }
}

task<result> send_find(std::string name) {
    std::optional<covey::actor<instance>> found = co_await covey::find<instance>(std::move(name));
    if (found) co_return with_handle(std::move(*found));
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
task<result> read_items(request_guard requests, std::optional<position> place, submission what) {
    covey::actor<instance> to;
    if (place) to = co_await place->reach(true);
    co_await gather_inputs(&what);
    covey::call_service& calls = *co_await own_calls();
    covey::stream<outcome> items;
    std::optional<outcome> item;
    for (foreign::candidates peers(what.options);;) {
        if (to) items = to.call_with<&instance::generate>(what.options, what.what, what.needed);
        if (!to) items = covey::remote_stream(peers.options(), covey::fn<run_generator>, what.what, what.needed);
        item = co_await items.next();
        if (!item || item->is != status::refused) break;
        if (!peers.exclude(calls, item->by, item->data.bytes) || to) throw_refused(peers);
    }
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
    if (item) co_return result(std::move(*item));
    co_return with_status(status::ended);
}

task<result> send_put(covey::buffer<std::uint8_t> bytes, unsigned replicas) {
    const covey::put_options options{.replicas = replicas};
    co_return with_handle(co_await covey::put(std::move(bytes), options));
}

task<result> send_get(covey::byte_object data) {
    result made;
    made.view = std::make_shared<const foreign::byte_view>(co_await data.get());
    co_return made;
}

task<result> send_to_cpp(claim start, task<foreign::reply> calling) {
    if (!start.start()) co_return with_status(status::cancelled);
    result made;
    made.from_cpp = std::make_shared<const foreign::reply>(co_await std::move(calling));
    co_return made;
}

task<result> send_fetch(covey::peer_id from, std::uint64_t key) {
    result made;
    made.data = co_await covey::remote(covey::on(from, {.idempotent = true}), covey::control_fn<send_code>(), key);
    co_return made;
}

task<result> send_print(covey::peer_id to, int file, std::string text) {
    co_await covey::remote(covey::on(to), covey::control_fn<receive_output>(), file, std::move(text));
    co_return result();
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

    static task<void> run(in_flight self, task<result> body) {
        result_ptr ended;
        try {
            ended = std::make_shared<const result>(co_await std::move(body));
        } catch (const failed_input& e) {
            ended = e.cause;
        } catch (...) {
            ended = std::make_shared<const result>(current_failure());
        }
        body = {};
        self.finish(std::move(ended));
    }

private:
    void finish(result_ptr ended) noexcept {
        --*m_count;  // first, so that the caller's next call finds the workers idle
        std::exchange(m_call, nullptr)->finish(std::move(ended));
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

std::vector<std::tuple<std::string, std::string, bool>> session::members() {
    const std::lock_guard lock(m_mutex);
    std::vector<std::tuple<std::string, std::string, bool>> all;
    if (m_host == nullptr) return all;
    const std::shared_ptr<const covey::mesh::view> view = m_host->calls().members();
    for (const covey::member& each : view->members) {
        if (each.role() == covey::member_role::observer) continue;
        all.emplace_back(each.name(), each.label(foreign::python_label).value_or(""),
                         covey::call_service::runs_this_build(each) && each.threads() != 0);
    }
    return all;
}

call_ptr session::start(call_ptr made, task<result> body) {
    task<void> running = in_flight::run(in_flight(made, m_in_flight), std::move(body));
    if (*m_in_flight > max_in_flight) throw covey::error(errc::overloaded, "4,194,304 calls are unfinished; wait for some, or use map");
    const std::lock_guard lock(m_mutex);
    std::optional<covey::service_host::shutdown_guard> guard;
    if (m_host != nullptr) guard.emplace(*m_host);
    if (!guard || !*guard) throw covey::error(errc::shut_down, "covey has shut down");
    const job* const parent = lane::of_this_thread();
    const covey::task_context& caller = parent != nullptr && parent->context.job != 0 ? parent->context : m_host->calls().root_context();
    made->running = covey::detail::begin_beside(m_host->calls(), caller, std::move(running), true, true);
    return made;
}

void session::sign(order& what, call& made) const {
    const job* const parent = lane::of_this_thread();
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
        if (answer.is != status::refused) co_return answer;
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
    for (foreign::candidates peers(what.options);;) {
        outcome answer;
        try {
            answer = co_await covey::remote(peers.options(), covey::fn<run_function>, what.what, what.needed);
        } catch (const covey::error& e) {
            if (e.code() != errc::no_such_resources || peers.reasons().empty()) throw;
            throw_refused(peers);
        }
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
    return start(std::move(made), std::move(body));
}

std::shared_ptr<item_requests> session::open_generator(submission what, actor_link* link) {
    auto requests = std::make_shared<item_requests>();
    requests->opening = std::make_shared<call>();
    sign(what.what, *requests->opening);
    std::optional<position> place;
    if (link != nullptr) place.emplace(*link, requests->opening);
    start(requests->opening, read_items(request_guard(requests), std::move(place), std::move(what)));
    return requests;
}

call_ptr session::next_item(item_requests& from) {
    call_ptr made = std::make_shared<call>();
    made->start_claim().start();
    if (!from.pending.try_send(made)) made->finish(with_status(status::ended));
    return made;
}

call_ptr session::spawn_actor(submission what, const covey::actor_options& options) {
    const call_ptr made = std::make_shared<call>(what.owner);
    sign(what.what, *made);
    return start(made, send_spawn(std::move(what), options));
}

call_ptr session::find_actor(std::string name) { return start(std::make_shared<call>(), send_find(std::move(name))); }

call_ptr session::call_method(submission what, actor_link& link) {
    const call_ptr made = std::make_shared<call>(what.owner);
    sign(what.what, *made);
    return start(made, send_method(position(link, made), std::move(what)));
}

call_ptr session::stop_actor(actor_link& link) {
    const call_ptr made = std::make_shared<call>();
    return start(made, send_stop(position(link, made)));
}

call_ptr session::put(covey::buffer<std::uint8_t> bytes, unsigned replicas) {
    return start(std::make_shared<call>(), send_put(std::move(bytes), replicas));
}

call_ptr session::get(covey::byte_object data) { return start(std::make_shared<call>(), send_get(std::move(data))); }

call_ptr session::call_cpp(const covey::call_options& options, foreign::program which, foreign::request what) {
    const call_ptr made = std::make_shared<call>();
    task<foreign::reply> calling = which.empty() ? foreign::call_in_member(options, std::move(what))
                                                 : foreign::call_in_companion(options, std::move(which), std::move(what));
    return start(made, send_to_cpp(made->start_claim(), std::move(calling)));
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

call_ptr session::print(covey::peer_id to, int file, std::string text) {
    return start(std::make_shared<call>(), send_print(to, file, std::move(text)));
}

}  // namespace pycovey
