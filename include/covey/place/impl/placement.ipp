// Composes the scheduler from its queue, pushing, work stealing, invitations and deadlock detection.
#pragma once

#include <covey/call/detail/call_start.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/place/detail/eligibility.hpp>
#include <covey/place/detail/invitations.hpp>
#include <covey/place/detail/quarantine.hpp>
#include <covey/place/detail/reservations.hpp>
#include <covey/place/detail/work_stealer.hpp>
#include <covey/place/placement.hpp>
#include <covey/task/on.hpp>

namespace covey::detail {

class peer_scheduler final : public call_scheduler, queue_listener, ledger_listener {
public:
    explicit peer_scheduler(call_service& calls)
        : m_calls(calls),
          m_queue(calls.env().workers(), calls.self(), calls.records().serving, calls.records().resources, *this),
          m_timer(calls.services().add_maintenance([this] { m_queue.maintain(); })),
          m_pusher(calls, m_queue),
          m_stealer(calls, m_queue, m_pusher),
          m_inviter(calls, m_queue, m_pusher),
          m_inbox(calls, m_queue, m_stealer),
          m_deadlocks(calls, m_queue),
          m_quarantine(calls, m_queue) {
        calls.records().placement = this;
        calls.records().resources.set_listener(this);
    }
    ~peer_scheduler() {
        m_calls.records().resources.set_listener(nullptr);
        m_calls.records().placement = nullptr;
    }

    /// Returns that of the running coroutine's peer.
    static peer_scheduler& current() { return static_cast<peer_scheduler&>(calls_of(*running_context()).call_scheduler()); }
    pending_queue& queue() noexcept { return m_queue; }
    work_stealer& stealer() noexcept { return m_stealer; }
    invitation_inbox& inbox() noexcept { return m_inbox; }
    quarantine& holds() noexcept { return m_quarantine; }
    const deadlock_detector& deadlocks() const noexcept { return m_deadlocks; }

    bool submit(pending_call& call) override {
        if (call.request == nullptr || call.request->among.empty()) m_calls.records().left_out.on_untargeted_call(m_calls.env());
        const bool may_have_constraints = call.from == pending_call::origin::local && (call.request != nullptr || call.hints != nullptr);
        if (may_have_constraints && !assign_group(call)) {
            m_queue.bypass(call, pending_call::state::direct);
            return false;
        }
        if (call.from == pending_call::origin::stolen && !m_stealer.on_arrival(call)) {
            m_queue.bypass(call, pending_call::state::returned);
            return false;
        }
        if (call.may_push && on_standby_thread()) m_pusher.push_soon();  // no dispatcher runs while the workers are held
        return m_queue.submit(call);
    }
    void cancel(pending_call& call) noexcept override { m_queue.cancel(call); }
    void expect(pending_call& call) noexcept override { m_queue.expect(call); }
    void finish(pending_call& call) noexcept override {
        if (call.outcome == pending_call::state::assigned) {
            m_pusher.on_end(call);
            if (m_queue.may_push() && on_standby_thread()) m_pusher.push_soon();
        }
        m_queue.finish(call);
    }
    void count_fetch(int change) noexcept override { m_queue.count_fetch(change); }
    void close() noexcept override { m_queue.close(); }
    task<held_place> reserve(const resource_request& request, const function_entry& function, const call_terms& terms) override {
        return starts_on(*m_calls.services().control_context().scheduler, reserve_anywhere(m_calls, request, function, terms));
    }
    task<std::optional<held_place>> hold_worker(resource_request request, peer_id crashed, time_point deadline) override {
        return m_quarantine.acquire(std::move(request), crashed, deadline);
    }
    void stop_stealing() noexcept override { m_quarantine.close(); }
    void describe_waiting(std::vector<waiting_calls>& out) const override;
    std::vector<demand> queued_demand() const;

private:
    /// Queued calls that a report counts together.
    struct row {
        const function_entry* function;
        std::shared_ptr<call_group> group;
        std::uint64_t count;
        time_point since;
    };

    /// Returns false if no peer would steal the call.
    bool assign_group(pending_call& call);
    std::string describe(const call_group* group) const;

    void on_free_worker() noexcept override { m_stealer.search(fair_queue::any_job); }
    void on_turn(std::uint64_t job) noexcept override { m_stealer.search(job); }
    void on_running_low(bool needs_resources) noexcept override {
        if (needs_resources) return m_inbox.prefetch();
        m_stealer.prefetch();
    }
    void on_backlog() noexcept override {
        if (m_pusher.has_dealt(0)) return m_queue.await_backlog();
        m_stealer.announce(false);
    }
    call_list on_surplus(const local_workers& here) noexcept override { return m_pusher.assign(here); }
    void on_unclaimed() noexcept override {
        m_pusher.push();
        if (!m_pusher.has_dealt(0)) m_stealer.announce(true);
    }
    void schedule_maintenance(duration delay) noexcept override { m_timer.schedule(delay); }
    void on_new_group(const call_group& group) noexcept override {
        m_pusher.on_new_group();
        m_inviter.on_new_group(group);
        if (group.is_nested && !group.request.needs.has_only_cores()) m_deadlocks.watch();
    }
    void on_resources_freed() noexcept override { m_queue.wake(); }
    void on_nested_wait() noexcept override { m_deadlocks.watch(); }

    call_service& m_calls;
    pending_queue m_queue;
    maintenance_timer& m_timer;
    work_pusher m_pusher;
    work_stealer m_stealer;
    inviter m_inviter;
    invitation_inbox m_inbox;
    deadlock_detector m_deadlocks;
    quarantine m_quarantine;
    std::atomic<std::uint64_t> m_spread_turn{1};  // 0 would be this peer
};

inline bool peer_scheduler::assign_group(pending_call& call) {
    const resource_request unconstrained;
    const resource_request& request = call.request != nullptr ? *call.request : unconstrained;
    const std::shared_ptr<const mesh::view> view = m_calls.members();
    const std::vector<const member*> eligible = eligible_members(request, *view);
    const auto runs_other_program = [](const member* m) { return !call_service::runs_this_build(*m); };
    if (request.needs.reservation != 0 || (request.among.size() == 1 && request.needs.empty())) return false;
    if (eligible.empty() ? !m_calls.should_wait_for(request) : std::any_of(eligible.begin(), eligible.end(), runs_other_program))
        return false;
    if (const duration typical = m_queue.typical(call.function); call.hints != nullptr && typical != duration::zero()) {
        if (100 * typical < call.hints->avoid_self) call.hints->avoid_self = {};  // it is known to end long before its deadline
    }
    call.group = make_group(call, eligible, *view, request.spread ? m_spread_turn.fetch_add(1, std::memory_order_relaxed) : 0);
    return true;
}

inline std::string peer_scheduler::describe(const call_group* group) const {
    if (group == nullptr) {
        const unsigned threads = m_calls.env().concurrency();
        std::vector<peer_id> others = m_calls.for_everything();
        std::erase(others, m_calls.self());
        return concat({"for a thread: ", threads == 1 ? "the one here is" : concat({"all ", threads, " here are"}), " busy, and ",
                       others.empty() ? "no other member runs this program"
                                      : concat({"none of ", others.size(), " other members has asked for more work"})});
    }
    const resource_request& request = group->request;
    if (const std::string types = m_calls.awaited_node_types(request); !types.empty()) return describe_node_wait(request.needs, types);
    if (request.needs.gpus == 0 && m_calls.should_wait_for(request)) return "for a worker: a lost one is being replaced";
    if (request.needs.empty()) return "for a thread: all members that may run it are busy";
    if (m_calls.should_wait_for(request)) return concat({"for ", request.needs.text(), ": a GPU process is starting"});
    const std::size_t capacity = m_calls.places_for(request);
    return concat({"for ", request.needs.text(), ": the mesh has capacity for ", capacity, capacity == 1 ? " such call" : " such calls",
                   ", all in use or on members without a free thread"});
}

inline void peer_scheduler::describe_waiting(std::vector<waiting_calls>& out) const {
    constexpr std::size_t max_per_list = 4096;  // the queue is locked meanwhile
    std::vector<row> rows;
    const auto add = [&rows](const pending_call& call) {
        const auto at = std::find_if(rows.rbegin(), rows.rend(),
                                     [&call](const row& r) { return r.function == &call.function && r.group == call.group; });
        if (at == rows.rend()) return rows.push_back({&call.function, call.group, 1, call.queued_at});
        ++at->count;
        at->since = std::min(at->since, call.queued_at);
    };
    m_queue.inspect([&](const fair_queue& calls, const group_queue& groups) {
        calls.for_each_list([&](std::uint64_t, const call_list& list) { list.for_each(add, max_per_list); });
        for (const std::shared_ptr<call_group>& group : groups.all()) {
            if (rows.size() < max_per_list) group->calls.for_each(add, max_per_list);
        }
    });
    const resource_ledger& ledger = m_calls.records().resources;
    const std::vector<resource_ledger::entry> entries = ledger.entries();
    for (const row& each : rows) {
        const call_group* const group = each.group.get();
        const bool needs_resources = group != nullptr && !group->request.needs.empty();
        const bool is_short_here = needs_resources && group->suits_self && !ledger.shortage(group->request.needs).empty();
        if (group != nullptr && group->is_invitation && !(is_short_here && m_inbox.is_current(group->id))) continue;
        out.push_back({each.function->readable_name(), each.count, (m_calls.env().now() - each.since).count(),
                       needs_resources ? waiting_calls::reason::resources : waiting_calls::reason::thread,
                       is_short_here ? m_calls.self() : peer_id{},
                       is_short_here ? describe_shortage(ledger, group->request.needs, entries, *m_calls.members()) : describe(group)});
    }
}

inline std::vector<demand> peer_scheduler::queued_demand() const {
    constexpr std::size_t max_rows = 1024;  // the queue is locked meanwhile
    std::vector<row> rows;
    const auto add = [&rows](const call_list& list, const std::shared_ptr<call_group>& group) {
        if (list.size != 0 && rows.size() < max_rows) rows.push_back({&list.oldest->function, group, list.size, list.oldest->queued_at});
    };
    m_queue.inspect([&add](const fair_queue& calls, const group_queue& groups) {
        calls.for_each_list([&add](std::uint64_t, const call_list& list) { add(list, nullptr); });
        for (const std::shared_ptr<call_group>& group : groups.all()) {
            if (!group->is_invitation && group->request.among.empty()) add(group->calls, group);  // a new node is not among named peers
        }
    });
    const resource_request unconstrained;
    std::vector<demand> all;
    all.reserve(rows.size());
    for (const row& each : rows) {
        demand& added = all.emplace_back(demand_for(each.group ? each.group->request : unconstrained, each.function->readable_name()));
        added.count = each.count;
        added.longest_ns = (m_calls.env().now() - each.since).count();
    }
    return all;
}

COVEY_INLINE place::answer steal_calls(context& ctx, steal_request request) {
    return peer_scheduler::current().stealer().serve(ctx.caller(), request);
}

COVEY_INLINE void announce_calls(context& ctx, peer_id where, std::uint32_t workers, std::uint64_t job) {
    peer_scheduler::current().stealer().on_announcement(ctx.caller(), {where, workers, job});
}

COVEY_INLINE bool invite_to_steal(context& ctx, const invitation& what) {
    return peer_scheduler::current().inbox().accept(ctx.caller(), what);
}

COVEY_INLINE stream<std::uint64_t> hold_this_worker(context& ctx) {
    if (ctx.caller_role() != net::link_role::peer) throw error(errc::auth_failed, "only a member may hold a worker");
    return peer_scheduler::current().holds().grant(ctx.caller());
}

COVEY_INLINE resource_waits report_resource_waits() { return peer_scheduler::current().deadlocks().report(); }

}  // namespace covey::detail

namespace covey::place {

COVEY_INLINE placement::placement(call_service& calls) : m_scheduler(std::make_unique<covey::detail::peer_scheduler>(calls)) {}
COVEY_INLINE placement::~placement() = default;
COVEY_INLINE void placement::begin() { m_scheduler->stealer().begin(); }
COVEY_INLINE task<void> placement::hand_over() { return m_scheduler->stealer().drain(); }
COVEY_INLINE void placement::on_members_changed() { m_scheduler->stealer().on_members_changed(); }
COVEY_INLINE placement_statistics placement::statistics() const noexcept { return m_scheduler->stealer().statistics(); }
COVEY_INLINE std::vector<demand> placement::queued_demand() const { return m_scheduler->queued_demand(); }

COVEY_INLINE void placement::occupy_workers(int change, const task_context& call) noexcept {
    m_scheduler->queue().occupy(change, call.ancestry.ticket());
}

COVEY_INLINE task<placement_statistics> placement::tell_statistics() {
    const task_context& here = co_await get_context();
    co_return service_host::of(here).get<placement>()->statistics();
}

}  // namespace covey::place
