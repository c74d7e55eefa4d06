// A peer: one member of a mesh, with all its rooms.
#pragma once

#include <covey/call/crash.hpp>
#include <covey/call/demand.hpp>
#include <covey/call/map.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/running.hpp>
#include <covey/call/spans.hpp>
#include <covey/call/statistics.hpp>
#include <covey/call/waiting.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/environment.hpp>
#include <covey/core/metrics_snapshot.hpp>
#include <covey/mesh/changes.hpp>
#include <covey/mesh/key_change.hpp>
#include <covey/mesh/member.hpp>
#include <covey/mesh/rejections.hpp>
#include <covey/mesh/view.hpp>
#include <covey/object/rdma_statistics.hpp>
#include <covey/peer_config.hpp>
#include <covey/place/statistics.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace covey {

/// A member of a mesh from its constructor to `leave()` or its destructor. Thread-safe. Coroutines started with `run` belong to
/// it: their `remote` calls start here.
class peer {
public:
    /// Starts threads and sockets, and begins to join. Throws errc::insecure_bind, address_in_use, bad_address, auth_failed
    /// (the key file), bad_argument. A seed that does not answer is no error: it is tried again, and logged.
    explicit peer(peer_config config);
    /// The same, and calls `before_joining` while no other peer can call this one yet. That must not throw or start calls.
    peer(peer_config config, function_ref<void(peer&)> before_joining);
    /// On an environment that exists, such as a simulated host; it must outlive the peer and its sockets.
    peer(environment& env, peer_config config);
    /// Leaves, if that was not done, and waits for the calls being served. On a foreign environment it only closes: leave and
    /// drain first.
    ~peer();
    peer(const peer&) = delete;
    peer& operator=(const peer&) = delete;

    peer_id id() const noexcept;
    /// Returns the address that others are told: `peer_config::advertise`, or else where it listens.
    endpoint address() const noexcept;
    /// Returns where it listens.
    endpoint bound_address() const noexcept;
    /// The program's arguments without those of the library; [0] is the program.
    std::span<const std::string> args() const noexcept;
    /// Workers that run coroutines.
    unsigned threads() const noexcept;
    /// What it runs on.
    environment& env() noexcept;

    /// The live members that run this same build (see peer_config::build_tag), this peer first: those that calls without a target go to.
    std::vector<member> members() const;
    /// All live members of the mesh, whatever they run.
    std::vector<member> mesh_members() const;
    /// A numbered snapshot of the same, observers among them: how much of the mesh this peer sees, whether it suspects a split, and
    /// the digest that is equal on all peers that agree. Never null; cheap while nothing changes.
    std::shared_ptr<const mesh::view> mesh_view() const;
    /// What happens to the members of the mesh from now on, or after the view of that number, whatever they run; see
    /// membership_change. Calls to a member that is gone have ended before. Ends when this peer closes. Destroying the stream ends a
    /// pending next() with std::nullopt. @{
    stream<membership_change> changes();
    stream<membership_change> changes(std::uint64_t after);
    /// @}
    /// Completes when a seed has answered, or at once when there are none. Throws errc::auth_failed or errc::wrong_cluster as
    /// soon as a seed refuses this peer for that, errc::unreachable when none has answered after `limit`.
    task<void> wait_until_joined(time_span limit);
    /// Completes when `members()` has n of them, and these know each other. Throws errc::timed_out after `limit`, saying how many there
    /// were. A member that does not confirm what it knows adds up to five seconds.
    task<void> wait_for_members(std::size_t n, time_span limit);
    /// The peer in the role of the main one, of this program, that was seen last: none yet, there, or gone.
    std::optional<peer_id> main_peer() const;
    /// A member in any state, dead and left ones included as long as they are remembered.
    std::optional<member> find(peer_id id) const;
    /// Changes of the membership so far. Look at it, then at the members, then await `next_change`: none is missed.
    std::uint64_t change_count() const;
    /// Completes when there have been more than `seen` changes. Throws `stopped`, or errc::shut_down if this peer closes.
    task<void> next_change(std::uint64_t seen);

    /// Runs a task on this peer and blocks the calling thread, which must be none of its workers, until it has ended.
    /// On the only worker it throws errc::deadlock_suspected, and on one of several it logs a warning.
    template <class T>
    T run(task<T> t) {
        check_may_block();
        return sync_wait(context_for_this_thread(), std::move(t));
    }
    /// As covey::remote, for whoever is no coroutine of this peer: `p.run(...)`, or awaited from anywhere.
    template <class... Args>
    auto remote(Args&&... args) {
        return on_this_peer(covey::remote(std::forward<Args>(args)...));
    }
    /// What coroutines of this peer run under. Its stop token fires at request_stop and when the peer closes.
    const task_context& root_context() const noexcept;
    /// Returns the host of this peer's services, through which a library extends a peer.
    service_host& services() noexcept { return calls().services(); }
    /// Datagrams and messages of the membership that were thrown away, by reason.
    mesh::rejection_counts rejections() const;
    /// How many links there are, and those refused or closed for what the other side did, by reason.
    net::link_table_statistics link_statistics() const;
    /// Reads the certificate's files again now, not some seconds after they have changed. Links that are up stay. Throws errc::auth_failed
    /// for files that are no good and errc::bad_argument when there is no certificate or the new one is made out to another name: then the
    /// one from before stays in use.
    void reload_certificate();
    /// What became of the calls made here and of those served here, for each function; see call/README.md.
    covey::call_statistics call_statistics() const;
    /// The same of another peer of the mesh. Throws as `remote` does.
    task<covey::call_statistics> call_statistics_of(peer_id id);
    /// What the calls that wait here wait for: those of this peer, and those of others for what it has. The longest wait first.
    std::vector<waiting_calls> why() const;
    /// The same of another peer of the mesh. Throws as `remote` does.
    task<std::vector<waiting_calls>> why_at(peer_id id);
    /// Returns the requests of this peer that wait for capacity, the longest wait first. Those for named peers are left out.
    std::vector<covey::demand> demand() const;
    /// Says which machines an autoscaler can add. A request of this peer that no member suits then waits if one of them would suit it,
    /// instead of failing with errc::no_such_resources. `covey::run` sets them from COVEY_NODE_TYPES and from `peerd`.
    void set_node_types(std::vector<node_type> types);
    /// Returns the calls that are running on a member, at most 4,096: those on a thread first, then the oldest. `peerd stack` prints them.
    task<std::vector<running_call>> running_at(peer_id id);
    /// Of the calls without a target that were made here or taken from others; see place/README.md.
    covey::placement_statistics placement_statistics() const;
    /// The same of another peer of the mesh. Throws as `remote` does.
    task<covey::placement_statistics> placement_statistics_of(peer_id id);
    /// Returns how many objects this peer fetched over RDMA, and why other transfers did not use it.
    covey::rdma_statistics rdma_statistics() const;
    /// The same for another peer of the mesh. Throws as `remote` does.
    task<covey::rdma_statistics> rdma_statistics_of(peer_id id);
    /// Returns the metrics of a peer's process; see core/metrics.hpp. Throws as `remote` does.
    task<metrics::snapshot> metrics_of(peer_id id);
    /// The spans kept here (see peer_config::spans_max), of calls that have ended. For chrome_trace.hpp.
    span_list spans() const;
    /// The same of another peer of the mesh. Throws as `remote` does.
    task<span_list> spans_of(peer_id id);
    /// Changes the keys of the whole mesh, or only lists them, and gives what each member answered, also those that failed. All may
    /// be repeated. Throws errc::bad_argument, with nothing sent, for the use of a key that a member lacks and the removal of one
    /// that a member uses, or when a member does not answer (see mesh::objection). New members come with what their key files say.
    task<std::vector<mesh::member_keys>> change_keys(mesh::key_change change);

    /// What the peer that listens at `of` sees, a member or not: its own view, with its loads and marks, which this peer may not know.
    /// Throws errc::unreachable and the like, errc::timed_out when it does not answer.
    task<mesh::view> view_at(endpoint of);

    /// Asks everything that was started here to stop; calls served for others are asked when the peer closes.
    void request_stop() noexcept;

    /// What becomes of what this peer has and others refer to.
    enum class farewell {
        hand_over,  ///< one of them has it from then on
        give_up     ///< it is lost to them, as when the whole job ends
    };
    /// Finishes the calls that it has taken from others, hands over, for 30 seconds at most each, tells the others and closes: blocks for about a
    /// second if there is little to do; not for one of its workers. What was in flight fails with errc::shut_down. Idempotent. Not for a simulated peer, which cannot block: see start_leave.
    void leave(farewell how = farewell::hand_over);
    /// The first half of leave(); `done` is called when the others have been told.
    void start_leave(unique_function<void()> done, farewell how = farewell::hand_over);
    /// Hands over and leaves within `limit`, as before a preemption. Calls get half of that time, and are then stopped so that their
    /// callers retry them. Objects move even while functions hold every worker; actors need a worker. @{
    void leave(duration limit);
    void start_leave(unique_function<void()> done, duration limit);
    template <class Rep, class Period>
    void leave(std::chrono::duration<Rep, Period> limit) {
        leave(duration(time_span(limit)));
    }
    template <class Rep, class Period>
    void start_leave(unique_function<void()> done, std::chrono::duration<Rep, Period> limit) {
        start_leave(std::move(done), duration(time_span(limit)));
    }
    /// @}
    /// Closes without a word, as a crash would.
    void close();
    /// Waits until no call is being served; false: some still were after `limit`.
    bool drain(time_span limit);

private:
    void check_may_block();
    /// Returns the root context, within the attempt of any call that this thread is running.
    task_context context_for_this_thread() noexcept;
    template <class T>
    task<T> on_this_peer(task<T> t) {
        const task_context& outer = co_await get_context();
        task_context context = root_context();
        context.stop = outer.stop;
        context.deadline = outer.deadline;
        context.trace = outer.trace;
        context.turn = outer.turn;
        context.ancestry = outer.ancestry;
        if (outer.job != 0) context.job = outer.job;
        co_return co_await detail::with_context(t, context);
    }

    struct state;
    detail::owning_ptr<state> m_state;

    template <class Service>
    friend Service& service_of(peer& self) noexcept;
    call_service& calls() noexcept;
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/impl/peer.ipp>
#endif
