#pragma once

#include <covey/call/detail/failed_calls.hpp>
#include <covey/call/detail/node_types.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/tell.hpp>
#include <covey/call/service.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/pause_file.hpp>
#include <covey/core/metrics.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/impl/demand_metrics.hpp>
#include <covey/impl/first_members.hpp>
#include <covey/impl/peer_state.hpp>
#include <covey/impl/proxy_environment.hpp>
#include <covey/mesh/detail/change_list.hpp>
#include <covey/mesh/detail/key_service.hpp>
#include <covey/net/asio_environment.hpp>
#include <covey/net/link_table.hpp>
#include <covey/place/placement.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/timeout.hpp>

#include <algorithm>
#include <mutex>

namespace covey {

COVEY_INLINE peer::peer(peer_config config) : peer(std::move(config), [](peer&) {}) {}

COVEY_INLINE peer::peer(peer_config config, function_ref<void(peer&)> before_joining) {
    refuse_if_simulated("construct another peer, which would use real sockets");
    detail::apply_process_limits(config);  // the workers' stacks follow one of them
    auto runtime = std::make_unique<state::own_runtime>();
    runtime->workers = std::make_unique<pool>(
        pool_options{.threads = config.threads, .busy_poll = config.busy_poll, .standby_thread = true, .skip_pauses = true});
    if (!config.pause_file.empty()) {
        detail::pause_file file(config.pause_file);
        if (config.role == member_role::main) file.claim();
        runtime->workers->hold_clock_while([shared = std::move(file)] { return shared.is_paused(); });
    }
    if (config.reports_to_launcher && config.role == member_role::main)
        runtime->env = detail::proxy_environment::inherit(*runtime->workers);
    if (runtime->env == nullptr) runtime->env = std::make_unique<asio_environment>(*runtime->workers);
    environment& env = *runtime->env;
    m_state = std::make_unique<state>(*this, std::move(runtime), env, std::move(config));
    before_joining(*this);
    m_state->begin();
}

COVEY_INLINE peer::peer(environment& env, peer_config config) : m_state(std::make_unique<state>(*this, nullptr, env, std::move(config))) {
    m_state->begin();
}

COVEY_INLINE peer::~peer() {
    if (m_state->owned) {
        leave();
    } else {
        close();
    }
    m_state->finish();
    m_state->write_trace();
}

COVEY_INLINE peer_id peer::id() const noexcept { return m_state->id; }
COVEY_INLINE endpoint peer::address() const noexcept { return m_state->advertised; }

COVEY_INLINE endpoint peer::bound_address() const noexcept { return m_state->bound; }
COVEY_INLINE std::span<const std::string> peer::args() const noexcept { return m_state->config.args; }
COVEY_INLINE unsigned peer::threads() const noexcept { return m_state->env.concurrency(); }
COVEY_INLINE environment& peer::env() noexcept { return m_state->env; }
COVEY_INLINE void peer::check_may_block() {
    refuse_if_simulated("block in peer::run(): co_await the task instead");
    const detail::local_queue* const queue = detail::this_thread_state().queue;
    if (queue == nullptr || queue->owner != root_context().scheduler) return;
    if (env().concurrency() == 1)
        throw error(errc::deadlock_suspected,
                    "peer::run() would block the peer's only worker, which must run the task: co_await the task instead");
    static std::atomic<bool> has_warned{false};
    if (!has_warned.exchange(true))
        env().log(log_level::warning, "peer::run() blocks one of the peer's workers, and hangs if all do so: co_await the task instead");
}

COVEY_INLINE task_context peer::context_for_this_thread() noexcept {
    task_context context = root_context();
    if (const std::uint64_t call = detail::this_thread_state().call) context.ancestry.attempt = calls().records().running.attempt_of(call);
    return context;
}

COVEY_INLINE const task_context& peer::root_context() const noexcept { return m_state->root; }
COVEY_INLINE call_service& peer::calls() noexcept { return *m_state->calls; }
template <>
COVEY_INLINE call_service& service_of<call_service>(peer& self) noexcept {
    return self.calls();
}
template <>
COVEY_INLINE net::link_table& service_of<net::link_table>(peer& self) noexcept {
    return *self.m_state->links;
}
COVEY_INLINE void peer::request_stop() noexcept { m_state->stop.request_stop(); }
COVEY_INLINE std::vector<member> peer::members() const { return m_state->select(true); }
COVEY_INLINE std::vector<member> peer::mesh_members() const { return m_state->select(false); }
COVEY_INLINE std::vector<member> context::members() const { return detail::calls_of(m_task).root_context().peer->members(); }
COVEY_INLINE std::vector<member> context::mesh_members() const { return detail::calls_of(m_task).root_context().peer->mesh_members(); }
COVEY_INLINE std::shared_ptr<const mesh::view> peer::mesh_view() const { return m_state->membership->members(); }
COVEY_INLINE stream<membership_change> peer::changes() { return m_state->membership->changes(); }
COVEY_INLINE stream<membership_change> peer::changes(std::uint64_t after) { return m_state->membership->changes(after); }
COVEY_INLINE void peer::close() { m_state->close(); }

COVEY_INLINE std::optional<member> peer::find(peer_id id) const { return m_state->membership->find(id); }
COVEY_INLINE std::uint64_t peer::change_count() const { return m_state->changes->count(); }

COVEY_INLINE task<void> peer::next_change(std::uint64_t seen) {
    const auto wait = [](std::shared_ptr<detail::change_list> changes, std::uint64_t count) -> task<void> {
        co_await detail::change_list::awaiter(*changes, count);
        if (!changes->is_closed()) co_return;
        const stop_token stop = co_await get_stop_token();
        if (stop.stop_requested()) throw stopped{};
        throw error(errc::shut_down, "cannot wait for a membership change: this peer has closed");
    };
    return wait(m_state->changes, seen);
}

COVEY_INLINE std::optional<peer_id> peer::main_peer() const {
    const std::lock_guard lock(m_state->mutex);
    return m_state->main_seen;
}

COVEY_INLINE task<void> peer::wait_until_joined(time_span limit) {
    const auto has_joined = [this] {
        if (m_state->membership->has_joined()) return true;
        const std::lock_guard lock(m_state->mutex);
        if (m_state->refusal) throw error(*m_state->refusal);
        return false;
    };
    if (!co_await detail::wait_for_membership(this, has_joined, limit)) {
        std::string seeds;
        for (const std::string& seed : m_state->config.join) seeds += detail::concat({(seeds.empty() ? "" : ", "), seed});
        const std::string faults = m_state->membership->seed_faults();
        throw error(errc::unreachable,
                    detail::concat({"no member of cluster \"", m_state->config.cluster, "\" answered at ", seeds, " within ",
                                    std::chrono::duration_cast<std::chrono::seconds>(limit).count(), " s; ", faults,
                                    (faults.empty() ? "" : "; "), "start one there first, or check the address"}));
    }
}

COVEY_INLINE task<void> peer::wait_for_members(std::size_t n, time_span limit) {
    if (!co_await detail::wait_for_membership(this, [this, n] { return members().size() >= n; }, limit)) {
        throw error(errc::timed_out, detail::concat({members().size(), " of ", n, " members had joined after ",
                                                     std::chrono::duration_cast<std::chrono::milliseconds>(limit).count(), " ms"}));
    }
    co_await detail::share_first_members(this);
}

namespace detail {

template <auto Question>
auto ask_peer(peer& self, peer_id id) {
    return self.remote(on(id, {.deadline = std::chrono::seconds(5)}), control_fn<Question>());
}

}  // namespace detail

COVEY_INLINE call_statistics peer::call_statistics() const { return m_state->calls->records().counters.read(); }

COVEY_INLINE task<call_statistics> peer::call_statistics_of(peer_id id) {
    return detail::ask_peer<detail::tell_call_statistics>(*this, id);
}

COVEY_INLINE std::vector<waiting_calls> peer::why() const { return m_state->calls->waiting(); }

COVEY_INLINE task<std::vector<waiting_calls>> peer::why_at(peer_id id) { return detail::ask_peer<detail::tell_waiting>(*this, id); }

COVEY_INLINE std::vector<demand> peer::demand() const {
    std::vector<covey::demand> all = m_state->work->queued_demand();
    m_state->calls->records().demand.append_notes(all, m_state->env.now());
    detail::merge_demand(all);
    return all;
}

COVEY_INLINE void peer::set_node_types(std::vector<node_type> types) { m_state->calls->records().demand.set_node_types(std::move(types)); }

COVEY_INLINE task<std::vector<running_call>> peer::running_at(peer_id id) { return detail::ask_peer<detail::tell_running>(*this, id); }

COVEY_INLINE placement_statistics peer::placement_statistics() const { return m_state->work->statistics(); }

COVEY_INLINE task<placement_statistics> peer::placement_statistics_of(peer_id id) {
    return detail::ask_peer<&place::placement::tell_statistics>(*this, id);
}

COVEY_INLINE rdma_statistics peer::rdma_statistics() const { return detail::rdma_service::of(*m_state->calls).statistics(); }

COVEY_INLINE task<rdma_statistics> peer::rdma_statistics_of(peer_id id) {
    return detail::ask_peer<detail::tell_rdma_statistics>(*this, id);
}

namespace detail {
inline task<metrics::snapshot> tell_metrics() {
    const task_context& here = co_await get_context();
    metrics::snapshot all = metrics::collect();
    metrics::family waiting = demand_family(here.peer->demand());
    const auto at = std::find_if(all.families.begin(), all.families.end(), [](const auto& each) { return each.name >= demand_metric; });
    if (!waiting.samples.empty() && (at == all.families.end() || at->name != demand_metric)) all.families.insert(at, std::move(waiting));
    co_return all;
}
}  // namespace detail

COVEY_INLINE task<metrics::snapshot> peer::metrics_of(peer_id id) { return detail::ask_peer<detail::tell_metrics>(*this, id); }

COVEY_INLINE std::vector<detail::failed_call> detail::tell_failed_calls(context& ctx) {
    static_cast<void>(&expose<tell_failed_calls>::registration);  // only peerd calls it
    static_cast<void>(control_fn<tell_failed_calls>());
    if (ctx.caller_role() != net::link_role::peer && ctx.caller_role() != net::link_role::deploy) return {};
    return failed_calls::read();
}

COVEY_INLINE span_list peer::spans() const { return m_state->calls->spans(); }

COVEY_INLINE task<span_list> peer::spans_of(peer_id id) { return detail::ask_peer<detail::tell_spans>(*this, id); }

COVEY_INLINE mesh::rejection_counts peer::rejections() const { return m_state->membership->rejections(); }
COVEY_INLINE net::link_table_statistics peer::link_statistics() const { return m_state->links->statistics(); }
COVEY_INLINE void peer::reload_certificate() { m_state->links->reload_certificate(); }

COVEY_INLINE task<std::vector<mesh::member_keys>> peer::change_keys(mesh::key_change change) {
    const std::vector<member> all = mesh_members();
    detail::key_service& keys = *m_state->keys;
    if (change.what == mesh::key_operation::use || change.what == mesh::key_operation::remove) {
        const std::vector<mesh::member_keys> before = co_await keys.ask_all(*m_state->links, all, m_state->id, mesh::key_change::list());
        if (const std::optional<std::string> why = mesh::objection(change, before)) throw error(errc::bad_argument, *why);
    }
    co_return co_await keys.ask_all(*m_state->links, all, m_state->id, std::move(change));
}

COVEY_INLINE task<mesh::view> peer::view_at(endpoint of) {
    if (of == m_state->bound || of == m_state->advertised) co_return *m_state->membership->members(std::chrono::seconds(1));
    co_return co_await m_state->views->ask(*m_state->links, of);
}

COVEY_INLINE void peer::start_leave(unique_function<void()> done, farewell how) {
    m_state->tell_launcher(detail::launcher_message::type::leaving);
    if (how == farewell::give_up) return m_state->membership->leave(std::move(done));
    // Also where everything else was asked to stop.
    task_context context = m_state->root;
    context.stop = {};
    m_state->calls->run_detached(m_state->hand_over_and_leave(std::move(done)), context);
}

COVEY_INLINE void peer::start_leave(unique_function<void()> done, duration limit) {
    m_state->tell_launcher(detail::launcher_message::type::leaving);
    task_context context = m_state->calls->services().control_context();
    context.stop = {};
    m_state->calls->run_detached(m_state->leave_in_time(std::move(done), limit), context);
}

COVEY_INLINE void peer::leave(farewell how) {
    m_state->leave_and_close([&](unique_function<void()> done) { start_leave(std::move(done), how); },
                             how == farewell::hand_over ? 2 * call_service::hand_over_limit : duration::zero());
}

COVEY_INLINE void peer::leave(duration limit) {
    m_state->leave_and_close([&](unique_function<void()> done) { start_leave(std::move(done), limit); }, limit);
}

COVEY_INLINE bool peer::drain(time_span limit) { return m_state->calls->wait_served(limit); }

}  // namespace covey
