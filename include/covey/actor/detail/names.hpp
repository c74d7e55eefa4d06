// The names that a peer holds, keeps for others, or asks for.
#pragma once

#include <covey/actor/detail/actors.hpp>
#include <covey/actor/detail/name_keeper.hpp>
#include <covey/actor/detail/name_log.hpp>
#include <covey/actor/detail/tenure.hpp>
#include <covey/call/detail/job_membership.hpp>
#include <covey/call/detail/replica_report.hpp>
#include <covey/call/detail/told_log.hpp>
#include <covey/call/service.hpp>
#include <covey/core/environment.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/task.hpp>

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

namespace covey::detail {

class named_actor;
class resource_place;
class named_handle;
struct name_route;

/// Thread-safe. Handles may outlive the peer.
class names final : public std::enable_shared_from_this<names> {
public:
    explicit names(call_service& calls);

    static const std::shared_ptr<names>& of(call_service& calls);
    peer_id self() const noexcept { return m_here; }
    /// The peer has gone.
    void on_close() noexcept;
    task<void> on_drain() { return hand_over(shared_from_this()); }
    /// Before it leaves.
    static task<void> hand_over(std::shared_ptr<names> self);
    bool is_open() const;
    /// For tasks that nobody awaits. False: the peer has gone.
    bool run(task<void> t);

    /// Who calls, for an actor that tells callers apart. One for all handles that this peer will ever have, so that actors need not remember each.
    std::uint64_t sender() const noexcept { return m_sender; }
    /// Where a new handle begins to count its calls: behind all that others have had, for it may be of the same actor.
    std::uint64_t call_numbers() noexcept {
        return m_call_numbers.fetch_add(0, std::memory_order_acq_rel);  // the latest, as no load gives it
    }
    void use_call_number(std::uint64_t number) noexcept {
        std::uint64_t known = m_call_numbers.load(std::memory_order_relaxed);
        while (known <= number &&
               !m_call_numbers.compare_exchange_weak(known, number + 1, std::memory_order_acq_rel, std::memory_order_relaxed)) {}
    }

    /// Counts a one-way message in call_records::unanswered_tells. See call_records::count_if_early for the result.
    bool begin_tell();

    /// One for all handles of an actor here. `holder`: who had it when somebody knew. `id`: see actor_identity.
    std::shared_ptr<named_handle> handle_of(const std::string& name, peer_id holder = {}, std::uint64_t id = 0);
    /// Null: it is not at this peer.
    std::shared_ptr<named_actor> find_here(const std::string& name) const;
    std::vector<std::shared_ptr<named_actor>> all_here() const;
    /// Return whether this peer has ever warned that an actor has lost its state, or that one without voters has lost its name. @{
    bool has_lost_state() const noexcept { return m_lost_state_count != 0; }
    bool has_lost_name() const noexcept { return m_has_lost_name; }
    /// @}
    /// Sets the keepers of an actor of this peer from the current membership, and returns them. Call it with no mutex held.
    std::vector<peer_id> update_keepers(call_service& calls, named_actor& actor);
    /// That member is leaving, so it keeps no more names.
    void note_leaving(call_service& calls, peer_id who);
    /// If the actor has lost its name to an instance that was created independently, makes its handles lead to that one.
    static task<void> redirect_handles(std::shared_ptr<named_actor> lost);
    /// Returns true for a minute after a join if members were lost before it, as when a partition heals.
    bool may_be_merging() const;
    /// Counts and logs that an actor starts without the state that it had.
    void report_lost_state(call_service& calls, const std::string& name, std::string_view cause);
    /// One that has ended here. `is_altogether`: elsewhere too. False: another has its name here.
    bool drop(const std::shared_ptr<named_actor>& over, bool is_altogether);
    /// Who holds a name, by the word of its keepers.
    static task<name_answer> locate(std::shared_ptr<names> self, std::string name);
    /// This peer holds the name from now on, and has the actor. Throws errc::name_taken, and as named_actor::begin.
    static task<void> hold(std::shared_ptr<names> self, std::string name, actor_plan plan, std::shared_ptr<resource_place> resources);
    /// The same of an actor whose last holder is gone; nobody has to wait for it.
    static void begin_take_over(const std::shared_ptr<names>& self, orphan found, std::shared_ptr<resource_place> resources);
    /// Has a peer make an actor of those that are there when they are called. Somebody else may be faster.
    static task<void> activate(std::shared_ptr<names> self, std::string name);
    /// From now on.
    static stream<name_event> follow(std::shared_ptr<names> self, std::uint64_t place);
    const name_log& log() const noexcept { return m_log; }
    /// Ends the actor, wherever it is, unless it is another than the one with this `id`.
    static task<void> end(std::shared_ptr<names> self, std::string name, std::uint64_t id);

    // What other peers ask of this one as a keeper.

    name_answer put(name_record r);
    claim_answer claim(const std::string& name, const tenure& wanted, const tenure& after);
    void withdraw(const std::string& name, const tenure& wanted);
    name_answer find(const std::string& name) const;
    void has_ended(const std::string& name, const tenure& held, std::string why);
    /// Those that are not as they should be, by their place in the list.
    std::vector<std::pair<std::uint32_t, name_answer>> confirm(const std::vector<name_stamp>& all);

    /// At the holder: another peer has handles of these. Gives those that are not here.
    std::vector<std::string> need(const std::vector<std::string>& all);

private:
    static constexpr duration maintenance_period = std::chrono::milliseconds(100);
    /// How often holders speak of each name, unless there are more than a thousand a second.
    static constexpr duration confirm_every = std::chrono::seconds(2);
    static constexpr std::size_t stamps_most = 1000;
    /// A peer that was declared dead has forgotten the others, and learns of them anew, which takes a second or so.
    static constexpr duration unsure_for = std::chrono::seconds(10);
    /// An actor that has run for so long has recovered.
    static constexpr duration recovered_after = std::chrono::minutes(1);
    /// An actor that takes something, and has not begun anew so much later, is looked after again.
    static constexpr duration place_again_after = std::chrono::seconds(5);

    /// More takeovers at once would make their calls time out, and the next keepers compete.
    static constexpr std::size_t max_claims = 256;

    struct hosted {
        std::shared_ptr<named_actor> actor;
        time_point since;
        time_point needed;   // somebody has said that he has a handle
        bool begins = true;  // so nobody can have one
        bool fails = false;  // to begin, and its keepers are being told
    };

    /// Returns true if the actor may have crashed its last holder, so that it must stay out of the main process.
    static bool has_crashed(call_service& calls, const name_record& last);
    /// `is_main`: this peer's role.
    static bool may_restart_here(call_service& calls, bool is_main, const name_record& last);

    void maintain(call_service& calls);
    /// At the actors here: tells their keepers, and ends those that nobody needs.
    void look_after(call_service& calls, const std::vector<hosted>& all);
    /// Tells holders of whose actors there are handles here. Only names that were made up count: their actors live as long as there are handles.
    void tell_needs(call_service& calls);
    /// With the mutex held.
    void look_later();
    void see_members(call_service& calls);
    time_point now() const { return m_calls->env().now(); }
    /// With the mutex held: returns true while the job's main peer is out of reach. Only its side starts named actors.
    bool is_cut_off() const noexcept { return m_main && !std::binary_search(m_members.begin(), m_members.end(), m_main); }
    /// With the mutex held.
    keeper_choice choose_keepers(const name_record& r) const;
    /// With the mutex held: its keepers but for this peer.
    std::vector<located_peer> others_keeping(const std::string& name) const;
    /// Returns the next best keepers while a recent join may have left the name with only them, and otherwise none.
    std::vector<peer_id> former_keepers(const std::string& name) const;
    /// Before this peer leaves: has other keepers store the records that it keeps for others.
    static task<void> hand_over_records(std::shared_ptr<names> self);
    /// With the mutex held: the missing peers that replication waits for. None on a majority side, because no other side can run.
    std::size_t awaited_peers() const noexcept { return m_may_keep.size() > m_missed ? 0 : m_missed; }
    /// With the mutex held. Throws errc::shut_down.
    void check_open() const;

    /// Adds the name to m_acquiring once this peer neither hosts nor is acquiring it. Throws errc::name_taken.
    static task<void> start_acquiring(std::shared_ptr<names> self, std::string name);
    /// Tells the keepers that an actor whose peer is missing has been stopped; see name_keeper::end.
    static task<void> end_absent(std::shared_ptr<names> self, std::string name, tenure held);
    static task<tenure> claim_new(std::shared_ptr<names> self, std::string name);
    static task<void> begin(std::shared_ptr<names> self, name_record about, bool is_new, std::shared_ptr<resource_place> resources,
                            std::string unreported_loss = {});
    static task<void> give_up(std::shared_ptr<names> self, std::shared_ptr<named_actor> actor);
    static task<void> take_over(std::shared_ptr<names> self, orphan found, std::shared_ptr<resource_place> resources);
    /// Returns the record to continue from if all keepers grant the claim.
    static task<std::optional<name_record>> claim_orphan(std::shared_ptr<names> self, name_record last, tenure wanted);
    /// Has a peer that has what the actor takes go on with it.
    static task<void> place_elsewhere(std::shared_ptr<names> self, orphan found);
    static task<void> end_lost(std::shared_ptr<names> self, std::shared_ptr<named_actor> lost);
    static task<void> need_at(std::shared_ptr<names> self, peer_id holder, std::vector<std::string> all);
    /// Whether he still has these.
    static task<void> ask_holder(std::shared_ptr<names> self, peer_id holder, std::vector<name_stamp> all);
    static task<void> confirm_at(std::shared_ptr<names> self, peer_id keeper, std::vector<name_stamp> all);

    mutable std::mutex m_mutex;
    call_service* m_calls;  // null: it is gone
    const peer_id m_here;
    const std::uint64_t m_sender;
    std::atomic<std::uint64_t> m_call_numbers{0};
    std::shared_ptr<actors> m_actors;      // null: it has had none with a name
    std::atomic<std::uint64_t> m_view{0};  // the number of that from which these are
    std::vector<peer_id> m_members;        // that can have actors of this program, this peer too; in ascending order
    std::vector<peer_id> m_may_keep;  // those of them that keep names: not those that are there for their GPUs only, which go more often
    std::vector<located_peer> m_candidates;  // the same with their hosts, without those that are leaving
    std::uint64_t m_host = 0;                // of this peer
    const std::shared_ptr<job_membership> m_job;
    std::atomic<std::uint64_t> m_seen_main{0};  // what m_job said for this view
    peer_id m_main;                             // see name_record; none once it is leaving
    std::atomic<std::size_t> m_claims{0};       // running calls of claim_orphan
    time_point m_last_join = never;             // when a candidate was last added, and removed
    time_point m_last_loss = never;
    bool m_has_suspects = false;
    bool m_was_cut_off = false;   // at the last maintenance
    bool m_sees_half = true;      // of the mesh, at least
    std::size_t m_missed = 0;     // peers that have died lately or are not known well yet, and may be of this program
    epoch_t m_epoch = 0;          // of this peer
    time_point m_unsure_until{};  // after it has learnt that it had been declared dead
    bool m_are_members_new = false;
    name_keeper m_keeper;
    std::atomic<bool> m_has_lost_name{false};
    std::unordered_map<std::string, hosted> m_hosted;
    std::unordered_map<std::string, std::weak_ptr<name_route>> m_handles;
    std::size_t m_handles_alive = 64;             // when it last looked, or some more
    bool m_has_needs = false;                     // some of these may be of made up names
    std::set<std::string> m_acquiring;            // names that this peer is claiming or taking over
    std::map<std::string, time_point> m_placing;  // until when to leave them alone
    time_point m_confirmed{};
    bool m_is_maintenance_due = false;
    maintenance_timer& m_maintenance;  // valid while m_calls is set
    name_log m_log;
    replica_report m_report{"actor"};  // used by the maintenance callback
    told_log m_lost_states;
    std::atomic<std::uint64_t> m_lost_state_count{0};
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/names.ipp>
#include <covey/actor/impl/names_handoff.ipp>
#include <covey/actor/impl/names_held.ipp>
#include <covey/actor/impl/names_watch.ipp>
#endif
