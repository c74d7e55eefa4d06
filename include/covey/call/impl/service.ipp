#pragma once

#include <covey/call/context.hpp>
#include <covey/call/detail/actor_shutdown.hpp>
#include <covey/call/detail/call_parts.hpp>
#include <covey/call/detail/served.hpp>
#include <covey/call/detail/service_state.hpp>
#include <covey/call/service.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>

#include <algorithm>

namespace covey {

COVEY_INLINE call_service::call_service(environment& env, net::link_table& links, task_context context, peer_id self,
                                        std::uint32_t credit_given, view_source view)
    : m_env(env), m_context(context), m_self(self), m_state(std::make_unique<state>(links, credit_given, std::move(view))) {
    m_state->records->resources.seed_ids(self.value);
    m_state->own_load = load_of(m_self);
}

COVEY_INLINE call_service::~call_service() = default;

COVEY_INLINE std::shared_ptr<const mesh::view> call_service::members() const { return m_state->view(); }
COVEY_INLINE std::uint32_t call_service::links_lost() const noexcept { return m_state->links_lost.load(std::memory_order_relaxed); }
COVEY_INLINE bool call_service::has_gone(peer_id peer) const { return !how_it_went(peer).empty(); }
COVEY_INLINE bool call_service::is_closed() const noexcept { return m_state->closed.load(std::memory_order_acquire); }
COVEY_INLINE std::size_t call_service::serving() const noexcept { return m_state->records->serving.now(); }
COVEY_INLINE void call_service::refuse_calls() noexcept { m_state->records->refuses.store(true, std::memory_order_relaxed); }
COVEY_INLINE detail::once_numbers& call_service::numbers() noexcept { return m_state->numbers; }
COVEY_INLINE detail::call_records& call_service::records() noexcept { return *m_state->records; }
COVEY_INLINE detail::call_scheduler& call_service::call_scheduler() noexcept { return *m_state->records->placement; }
COVEY_INLINE std::atomic<int>& call_service::own_load() noexcept { return *m_state->own_load; }

COVEY_INLINE void call_service::on_link_up(const std::shared_ptr<net::link>& link) {
    link->attach(
        std::make_unique<call_channel>(m_context, m_self, m_state->records, m_env, *link, m_state->credit_given, load_of(link->peer())));
    const std::lock_guard lock(m_state->mutex);
    m_state->channels.push_back(call_channel::of(*link));
    m_state->update_max_round_trip(*link);
}

namespace detail {

inline constinit thread_local call_service* reads_for = nullptr;
inline constinit thread_local peer_id reads_from{};

/// While a thread reads a message.
class reading {
public:
    reading(call_service& of, peer_id from) noexcept
        : m_before(std::exchange(reads_for, &of)), m_from_before(std::exchange(reads_from, from)) {}
    reading(const reading&) = delete;
    reading& operator=(const reading&) = delete;
    ~reading() {
        reads_for = m_before;
        reads_from = m_from_before;
    }

    /// Null: this thread reads none.
    COVEY_NOINLINE static call_service* by_now() noexcept { return reads_for; }
    COVEY_NOINLINE static peer_id from() noexcept { return reads_from; }

private:
    call_service* const m_before;
    const peer_id m_from_before;
};

}  // namespace detail

COVEY_INLINE call_service* call_service::receiving() noexcept {
    if (call_service* const reader = detail::reading::by_now()) return reader;
    const task_context* const running = detail::running_context();
    return running != nullptr && running->peer != nullptr ? &service_of<call_service>(*running->peer) : nullptr;
}

COVEY_INLINE peer_id call_service::sender() noexcept { return detail::reading::from(); }

COVEY_INLINE std::size_t call_service::slots_to(peer_id peer) const {
    const std::shared_ptr<net::link> link = m_state->links.find(peer);
    const auto* const channel = link != nullptr ? static_cast<const call_channel*>(link->attachment()) : nullptr;
    if (channel == nullptr) return 1;
    return link->congested() ? 0 : channel->free_slots();
}

COVEY_INLINE duration call_service::max_round_trip() const noexcept { return m_state->max_round_trip.load(std::memory_order_relaxed); }

COVEY_INLINE duration call_service::round_trip_to(peer_id peer) const {
    const std::shared_ptr<net::link> link = m_state->links.find(peer);
    return link != nullptr ? link->round_trip() : duration::zero();
}

COVEY_INLINE std::int32_t call_service::process_of(peer_id peer) const {
    const std::shared_ptr<net::link> link = m_state->links.find(peer);
    return link != nullptr ? link->process() : 0;
}

COVEY_INLINE net::link_role call_service::role_of(peer_id peer) const {
    if (peer == m_self) return net::link_role::peer;
    const std::shared_ptr<net::link> link = m_state->links.find(peer);
    return link != nullptr ? link->remote_role() : net::link_role::call;
}

COVEY_INLINE net::link_role context::caller_role() const {
    if (m_role) return *m_role;
    return m_task.peer != nullptr ? service_of<call_service>(*m_task.peer).role_of(m_caller) : net::link_role::call;
}

COVEY_INLINE void call_service::on_frame(net::link& link, const wire::frame_header& h, bytes_view body) {
    auto* const channel = static_cast<call_channel*>(link.attachment());
    if (channel == nullptr) return;
    const detail::reading scope(*this, link.peer());
    try {
        if (h.kind == wire::frame_kind::call) {
            channel->on_call(h, body);
        } else if (h.kind == wire::frame_kind::cancel) {
            channel->on_cancel(h);
        } else if (h.kind == wire::frame_kind::item) {
            channel->on_item(h, body);
        } else if (h.kind == wire::frame_kind::credit) {
            channel->on_credit(h, body);
        } else {
            channel->on_answer(h, body);
        }
    } catch (const error& e) {
        if (e.code() == errc::bad_message) m_state->records->counters.rejected(call_rejection::malformed);
        throw;
    }
}

COVEY_INLINE net::part_room call_service::on_part(net::link& link, const wire::frame_header& h) {
    auto* const channel = static_cast<call_channel*>(link.attachment());
    return channel != nullptr ? channel->on_part(h) : net::part_room{};
}

COVEY_INLINE void call_service::on_part_end(net::link& link, const wire::frame_header& h) {
    if (auto* const channel = static_cast<call_channel*>(link.attachment())) channel->on_part_end(h);
}

COVEY_INLINE void call_service::on_link_down(const std::shared_ptr<net::link>& link, errc why, const std::string& text) {
    std::shared_ptr<call_channel> channel;
    {
        const std::lock_guard lock(m_state->mutex);
        const auto at =
            std::find_if(m_state->channels.begin(), m_state->channels.end(), [&](const auto& c) { return &c->link() == link.get(); });
        if (at == m_state->channels.end()) return;
        channel = std::move(*at);
        m_state->channels.erase(at);
        m_state->update_max_round_trip(*link);
        m_state->links_lost.fetch_add(1, std::memory_order_relaxed);
        // The other side's goodbye: our own end has closed the channels before.
        if (why == errc::shut_down && !is_closed()) why = errc::peer_lost;
    }
    if (why == errc::link_lost && close_after_crash_report(channel, text)) return;
    channel->close(why, text);
}

COVEY_INLINE void call_service::on_peer_lost(peer_id peer, const std::string& text) {
    on_peer_left(peer, text);
    for (const auto& channel : channels()) {
        if (channel->link().peer() == peer) channel->close(errc::peer_lost, text);
    }
}

COVEY_INLINE void call_service::on_peer_left(peer_id peer, const std::string& text) {
    {
        const std::lock_guard lock(m_state->mutex);
        m_state->links_lost.fetch_add(1, std::memory_order_relaxed);
        if (m_state->gone.size() == gone_max) m_state->gone.pop_front();
        m_state->gone.emplace_back(peer, text);
    }
    m_state->records->once.stop(peer);
}

COVEY_INLINE std::string call_service::how_it_went(peer_id peer) const {
    if (m_state->view()->find(peer) != nullptr) return {};
    const std::lock_guard lock(m_state->mutex);
    const auto at = std::find_if(m_state->gone.rbegin(), m_state->gone.rend(), [peer](const auto& each) { return each.first == peer; });
    return at != m_state->gone.rend() ? at->second : std::string();
}

COVEY_INLINE void call_service::close(const std::string& text) {
    std::vector<std::shared_ptr<call_channel>> all;
    {
        const std::lock_guard lock(m_state->mutex);
        m_state->closed.store(true, std::memory_order_release);
        all = m_state->channels;
    }
    for (const auto& channel : all) channel->close(errc::shut_down, text);
    m_state->records->once.close();
    if (m_state->records->placement != nullptr) m_state->records->placement->close();
}

COVEY_INLINE void call_service::count_sent_tells(detail::shutdown_report& report) const {
    const std::lock_guard lock(m_state->mutex);
    for (const auto& channel : m_state->channels) channel->count_tells(report);
}

COVEY_INLINE bool call_service::wait_served(duration limit) { return m_state->records->serving.wait_none(limit); }

COVEY_INLINE void call_service::keep_spans(std::string name, std::size_t spans_max) {
    m_state->name = std::move(name);
    m_state->records->spans = std::make_unique<detail::span_log>(spans_max, &m_env);
}

COVEY_INLINE span_list call_service::spans() const {
    span_list all;
    all.peer = m_self;
    all.name = m_state->name;
    if (m_state->records->spans != nullptr) m_state->records->spans->read(all);
    return all;
}

namespace detail {

/// The coroutine around a task that nobody awaits. It destroys itself at its end, and whoever waits until nothing is served any more
/// waits for it.
struct detached {
    struct promise_type : recycled_frame {
        promise_type(std::shared_ptr<call_records>& records, task_context& context, task<void>&) noexcept
            : m_records(records), m_context(context) {
            m_records->serving.begin();
        }
        promise_type(std::shared_ptr<call_records>& records, task_context& context, task<void>& t, call_service::told_room&, bool&) noexcept
            : promise_type(records, context, t) {}
        ~promise_type() { m_records->serving.end(); }
        const task_context& context() const noexcept { return m_context; }
        std::uint32_t inherited_flags() const noexcept { return 0; }
        detached get_return_object() noexcept { return {std::coroutine_handle<promise_type>::from_promise(*this)}; }
        std::suspend_always initial_suspend() const noexcept { return {}; }
        std::suspend_never final_suspend() const noexcept { return {}; }
        void return_void() const noexcept {}
        void unhandled_exception() const noexcept { std::terminate(); }  // everything is caught inside
        const std::shared_ptr<call_records> m_records;
        const task_context m_context;
    };
    std::coroutine_handle<> handle;
};

inline detached run_detached(std::shared_ptr<call_records>, task_context, task<void> t) {
    co_await std::move(t);
    t = {};
}

/// The room is given back before anybody may think that nothing runs any more.
inline detached run_told(std::shared_ptr<call_records> records, task_context, task<void> t, call_service::told_room room, bool is_early) {
    co_await std::move(t);
    t = {};
    if (is_early) --records->early_tells;
    --records->local_tells;
    records->tells_finished.fetch_add(1, std::memory_order_relaxed);
    room.give_back();
}

COVEY_INLINE task<bool> ends_within(task<void> work, duration limit) {
    try {
        co_await timeout(std::move(work), limit);
    } catch (const error& e) {
        if (e.code() != errc::timed_out) throw;
        co_return false;
    }
    co_return true;
}

}  // namespace detail

COVEY_INLINE task<call_service::told_room> call_service::room_to_tell(const function_entry& function, time_point deadline) {
    if (is_closed()) throw error(errc::shut_down, "this peer has left the mesh");
    if (deadline == never) {
        co_await m_state->told_here.acquire();
    } else if (!co_await detail::ends_within(detail::as_task(m_state->told_here.acquire()), deadline - m_env.now())) {
        throw error(errc::timed_out,
                    detail::concat({"tell: no capacity on this peer to run ", function.readable_name(), " within the deadline"}), m_self);
    }
    co_return told_room(m_state->told_here);
}

COVEY_INLINE void call_service::run_told(told_room room, task<void> t, time_point deadline, std::uint64_t job) {
    task_context context = m_context;
    context.deadline = deadline;
    context.job = job;
    m_state->records->tells_received.fetch_add(1, std::memory_order_relaxed);
    ++records().local_tells;
    records().note_actor_traffic();
    context.scheduler->post(detail::run_told(m_state->records, context, std::move(t), std::move(room), records().count_if_early()).handle);
}

COVEY_INLINE void call_service::told_room::give_back() noexcept {
    if (m_all != nullptr) std::exchange(m_all, nullptr)->release();
}

COVEY_INLINE task<void> call_service::hand_over() {
    m_state->records->leaves.store(true, std::memory_order_relaxed);
    co_await m_services.drain();
    // Last, because the hooks run on_stop. A message to a named actor is repeated by its sender until it is answered.
    const std::atomic<std::uint64_t>& unanswered = records().unanswered_tells;
    const std::atomic<std::uint64_t>& finished = records().tells_finished;
    const std::uint64_t received = records().tells_received;  // later ones cannot keep this peer here
    const time_point leave_by = records().leave_by.load(std::memory_order_relaxed) - std::chrono::milliseconds(50);
    const time_point end = std::min(after(m_env.now(), hand_over_limit), leave_by);
    // Actors may have been created since the hooks have run.
    detail::shutdown_step step{.has_survivors = true};
    const auto stop_late_actors = [this, &step] {
        const auto apply_to_actors = detail::actor_shutdown.load();
        if (apply_to_actors == nullptr) return false;
        const detail::shutdown_report left = apply_to_actors(*this, step);
        step.stop_class = left.newest_class;
        return left.unstopped + left.stopping != 0;
    };
    try {
        while (!is_closed() && (unanswered != 0 || finished < received || stop_late_actors()) && m_env.now() < end)
            co_await schedule_after(std::chrono::milliseconds(5));
    } catch (const stopped&) {
        // The peer has closed, or its time is up.
    }
}

COVEY_INLINE void call_service::evict_calls(duration min_age) {
    records().eviction.request_stop();
    const detail::running_calls::snapshot running = records().running.read();
    for (const detail::running_calls::call& each : running.calls) {
        const detail::running_calls::call& root = running.root_of(each);
        if (root.origin.generation == 0 || !(root.is_stolen || (each.is_on_thread && root.elapsed() >= min_age))) continue;
        const std::shared_ptr<net::link> link = m_state->links.find(root.origin.caller);
        const std::shared_ptr<call_channel> channel = link != nullptr ? call_channel::of(*link) : nullptr;
        const wire::frame_header cancel{.slot = root.origin.slot, .generation = root.origin.generation};
        if (channel != nullptr) channel->on_cancel(cancel);
    }
}

COVEY_INLINE void call_service::end_parts() noexcept {
    m_state->is_drained.store(true, std::memory_order_release);
    m_services.close();
}

COVEY_INLINE void call_service::run_detached(task<void> t, const task_context& context) {
    if (m_state->is_drained.load(std::memory_order_acquire)) return;
    context.scheduler->post(detail::run_detached(m_state->records, context, std::move(t)).handle);
}

}  // namespace covey
