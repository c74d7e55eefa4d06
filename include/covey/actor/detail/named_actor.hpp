// An actor with a name, at the peer that holds the name.
#pragma once

#include <covey/actor/detail/actor_maker.hpp>
#include <covey/actor/detail/actor_state.hpp>
#include <covey/actor/detail/deliveries.hpp>
#include <covey/actor/detail/name_keeper.hpp>
#include <covey/actor/detail/named_method.hpp>
#include <covey/actor/detail/tenure.hpp>
#include <covey/actor/detail/voter_copies.hpp>
#include <covey/actor/lease.hpp>
#include <covey/call/service.hpp>
#include <covey/core/function.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace covey::detail {

/// The `why` of a record that its holder has handed over. It stays until the next failure.
inline constexpr const char* departure_reason = "its peer has left";

/// Runs the calls of its instance once each, and has the keepers of the name know what came of them before anybody else does. Thread-safe.
class named_actor final : public std::enable_shared_from_this<named_actor> {
public:
    /// `resources`: what it takes of this peer; null: nothing. `unreported_loss` is the cause for `report_loss`, or empty.
    named_actor(name_record about, std::shared_ptr<resource_place> resources, std::string unreported_loss = {})
        : m_maker(actor_maker::find(about.plan.maker)),
          m_record(std::make_shared<const name_record>(std::move(about))),
          m_resources(std::move(resources)),
          m_loss(std::move(unreported_loss)) {}

    /// Tells the keepers, and makes the instance. Throws errc::actor_lost if somebody else holds the name, and what the constructor and on_start throw.
    task<void> begin(std::shared_ptr<actors> home);
    /// Waits until the instance is constructed or the actor is over.
    task<void> wait_for_instance();
    /// Gives how the call ended, once enough keepers know. Throws errc::actor_lost when the name is held by somebody else by now. Under the context of the peer, not of the caller.
    task<method_outcome> deliver(peer_id caller, delivery_number call, const std::type_info* type, method_kind kind,
                                 const named_method& method);
    /// Runs on_stop, and has the keepers know that it is over.
    task<void> end(std::string why);
    /// Returns true once the job's main peer has confirmed that no successor had started at this real time, by default now, or at once if that
    /// is known or cannot happen. Returns false if the actor is over here, or if it is cut off and the caller does not want to wait.
    task<bool> confirm(bool waits_for_partition, time_point since = never);
    bool is_cut_off() const;
    /// Before this peer leaves: runs on_stop, and has somebody else go on with it.
    task<void> hand_over();
    /// It could not begin: another one may try, if it may begin anew. False: no keeper was there to be told.
    task<bool> fail(std::string why);

    /// From what was kept last, as after a failure.
    task<void> restart(std::string why);
    /// Until it has begun more often than that, or is over here. Gives how often it has begun.
    task<std::uint64_t> watch(std::uint64_t seen);

    /// Nobody has called it for as long as it is kept awake.
    bool may_rest(time_point now) const;
    /// Runs on_stop, and keeps its state as bytes until somebody calls it again.
    task<void> rest();

    // For each item of a stream and each call of background work, in this order. They throw errc::actor_lost.

    /// Waits while the actor is paused, and returns its generation.
    task<std::uint64_t> wait_until_runnable();
    /// Waits while a lease that has lapsed may still be renewed.
    task<void> settle_lease();
    /// In a turn.
    void begin_item(bool changes_state);
    /// In the same turn, if the method throws: applies `fails_on_exception`.
    task<void> fail_item(std::string why);
    /// Otherwise: saves the state.
    task<void> end_item();
    /// After that turn: waits until the state that produced the item is replicated.
    task<void> commit_item(std::uint64_t generation);
    std::shared_ptr<actor_state> instance() const;

    // What the names of this peer tell it.

    std::shared_ptr<const name_record> record() const;
    bool is_over() const;
    /// True if it is over because of `end`, and so does not continue elsewhere.
    bool is_stopped() const;
    /// For people; empty: it is about to begin.
    std::string type_name() const;
    /// From now on these keep the name.
    void set_keepers(call_service& calls, const keeper_choice& chosen);
    /// Returns true if its keepers are on fewer other hosts than it has replicas.
    bool lacks_hosts() const;
    /// Waits until enough of its current keepers have the record, or all of them after `hand_over`. Throws errc::actor_lost.
    task<void> wait_for_replicas();
    /// Exclude each other: somebody is about to get a handle from `find`, or the creator has stopped waiting and wants the actor ended.
    /// Each returns false if the other came first. @{
    bool mark_found() noexcept { return settle(interest::found); }
    bool mark_abandoned() noexcept { return settle(interest::abandoned); }
    /// @}
    /// Returns the peer to whose independently created instance it has lost the name, if it has.
    peer_id rival() const;
    /// Makes the handles of an instance that has lost the name lead here.
    void adopt(call_service& calls, const actor_identity& other);
    /// What one of them says to a stamp of the record.
    void hear(call_service& calls, peer_id keeper, const name_stamp& told, const name_answer& said);
    /// It has run for a while, so a restart would be the first of a row.
    void has_lasted();
    /// Reports the state that it has started without, at most once. Its first call does so too.
    void report_loss(call_service& calls);

private:
    enum class interest : std::uint8_t { open, found, abandoned };
    bool settle(interest wanted) noexcept {
        interest before = interest::open;
        return m_interest.compare_exchange_strong(before, wanted) || before == wanted;
    }

    /// What one of the keepers has.
    struct copy {
        std::uint64_t version = 0;
        bool is_being_told = false;
        std::uint64_t host = 0;
    };

    struct voter {
        std::uint64_t version = 0;  // of the record, when it was last read or written
        int failures = 0;
        bool is_busy = false;
    };
    /// A term under a lease has the token above these bits.
    static constexpr int term_bits = 20;

    /// With the mutex held: counts the hosts, other than this one, of the keepers that have at least this version.
    std::size_t hosts_with(std::uint64_t version) const;

    /// With the mutex held. Throws errc::actor_lost.
    void check_held() const;
    /// The same. Throws errc::actor_lost.
    void check_generation(std::uint64_t generation) const;
    /// The same.
    void check_lease() const;
    std::shared_ptr<event> next_change();
    /// Asks `is_done`, with the mutex held, at once and after each change.
    task<void> wait_until(function_ref<bool()> is_done);
    /// Without the mutex.
    void has_changed() noexcept;
    /// Without the mutex, when a call has joined the queue. Of the calls that came early, it wakes only the sender's next one.
    void wake_next_call(std::uint64_t sender) noexcept;
    /// With the mutex held: a new version, which `edit` makes of the last one.
    template <class Edit>
    std::uint64_t change(Edit edit) {
        auto next = std::make_shared<name_record>(*m_record);
        ++next->version;
        edit(*next);
        m_record = std::move(next);
        return m_record->version;
    }
    /// With the mutex held: stores the instance and the saved replies in a record, in place of `m_saved`.
    void store_state(name_record& to, const encoded_value& instance);
    /// With the mutex held: moves `m_saved` into the record.
    void record_saved();
    /// With the mutex held, before the method's reply is noted. Takes the instance that it has left, if that was saved.
    void count_change(std::optional<encoded_value>& saved);
    /// In a turn. Saving also replicates the objects that the instance holds. @{
    encoded_value encode_instance();
    task<void> replicate_objects_of(const encoded_value* instance);
    task<encoded_value> save_instance();
    task<std::optional<encoded_value>> try_save_instance();
    /// @}
    /// For a change that was not saved in its own turn. `caller`: see actor_state::wait.
    task<void> save_in_next_turn(const task_context* caller);
    /// In a turn, after a const method: returns the instance if it differs from the one that was saved last.
    task<std::optional<encoded_value>> save_if_changed();
    /// With the mutex held: returns true if the main peer vouches for this instance at that real time. Asks it again when needed.
    bool is_confirmed(call_service& calls, time_point when);
    static task<void> renew_confirmation(std::shared_ptr<named_actor> self);
    /// With the mutex held: the other keepers learn of a tenure only once the main peer has accepted it.
    bool may_tell(peer_id keeper) const noexcept { return !m_main || keeper == m_main || m_accepted == m_record->held; }
    /// With the mutex held.
    void tell_keepers(call_service& calls);
    static task<void> tell(std::shared_ptr<named_actor> self, peer_id keeper);
    /// With the mutex held.
    void read(peer_id keeper, const name_answer& said, const tenure& told);
    /// Until `wanted` keepers on as many other hosts have this version, or as many as there are. An actor that pauses while the mesh is cut waits for those that are missed, too.
    /// Throws errc::actor_lost once the actor is over here, unless `is_last` says that this version reports its end.
    task<void> spread(std::uint64_t version, std::size_t wanted, bool is_last = false);
    /// The same for what calls have changed until then. `caller`: see actor_state::wait.
    task<void> keep(std::uint64_t changes, const task_context* caller);
    task<void> run(peer_id caller, delivery_number call, method_kind kind, const named_method& method, method_outcome& how,
                   std::uint64_t& generation, std::uint64_t& seen, bool has_own_turn);
    /// Under which it runs, if it is to have one. Throws errc::timed_out for a new actor, whose maker waits; after a restart it waits longer.
    task<void> take_lease();
    static task<void> watch_lease(std::weak_ptr<named_actor> self, task<void> lost);
    task<void> give_lease_back();
    /// With the mutex held: it needs none, or has it at this moment.
    bool has_lease() const { return m_record->plan.voters.empty() || m_lease.is_held(); }
    /// With the lease: continues from the voters' state, unless the keepers had a later one. `known_token` is that of the last lease of
    /// the name that the keepers know of.
    task<void> recover_state(std::uint64_t known_token);
    /// Returns the newest copy that a majority has. Throws errc::actor_lost.
    task<voter_copy> read_voters();
    /// Until a majority has reached this version. Throws errc::actor_lost.
    task<void> wait_for_voters(std::uint64_t version);
    /// With the mutex held: starts `sync_voter` for those that are idle and below this version.
    void sync_voters(call_service& calls, std::uint64_t version);
    /// One attempt to read its copy during the recovery, and afterwards to write it.
    static task<void> sync_voter(std::shared_ptr<named_actor> self, peer_id who);
    /// With the mutex held: keeps an idle actor's copies from expiring.
    void refresh_voters(call_service& calls);
    /// Drops the copies if the actor has ended for good.
    task<void> release_voters();
    /// What it has taken, when it is over.
    void give_resources_back() noexcept;
    /// In a turn.
    task<void> wake();
    /// In a turn: runs on_stop, and returns the state from which a successor continues. It throws only before the hook, or `stopped`.
    task<encoded_value> stop_and_save();
    task<void> start_in_turn();
    /// In a turn. When it must not any more it is over.
    task<void> begin_anew(std::string why);

    const actor_maker& m_maker;
    mutable std::mutex m_mutex;
    std::shared_ptr<const name_record> m_record;  // as the keepers are to have it
    std::shared_ptr<resource_place> m_resources;
    const std::string m_loss;
    std::atomic<bool> m_is_loss_reported{false};
    std::map<peer_id, copy> m_keepers;
    std::map<peer_id, voter> m_voters;        // only with replicas, from when it has the lease
    std::optional<voter_copy> m_newest_copy;  // during the recovery
    time_point m_next_refresh{};
    std::shared_ptr<actor_state> m_instance;  // null: not yet
    deliveries m_calls;
    time_point m_used{};
    bool m_rests = false;              // for who has the turn
    lease m_lease;                     // assigned before there is an instance
    std::uint64_t m_generation = 0;    // one more each time it begins anew here
    std::uint64_t m_changes = 0;       // of the instance and the answers
    std::uint64_t m_changes_kept = 0;  // those that enough keepers have
    async_mutex m_keeping;             // one call has them kept, for all that wait meanwhile
    std::shared_ptr<event> m_change;   // of anything; null: nobody waits for it
    /// The instance after the last turn, if the record has an older one. It includes the effect of every reply in `m_calls`.
    std::optional<encoded_value> m_saved;
    std::uint64_t m_changes_saved = 0;        // those that `m_saved` or the record has
    std::optional<std::size_t> m_state_hash;  // of the instance as it was saved last, if const methods may change it; the turn guards it
    peer_id m_main;                           // see name_record; none if that is this peer
    tenure m_accepted;                        // the last that it has accepted
    time_point m_confirmed_until{};           // in real time
    bool m_is_renewing = false;
    /// Calls that wait for earlier ones, by sender and number. Any change wakes them too.
    std::map<std::pair<std::uint64_t, std::uint64_t>, std::shared_ptr<event>> m_early;
    /// Cancel the concurrent reads that run, by sender and number.
    std::map<std::pair<std::uint64_t, std::uint64_t>, std::shared_ptr<stop_source>> m_concurrent_reads;
    std::uint64_t m_host = 0;
    std::uint64_t m_keepers_view = 0;  // the view in which a call last looked for more keepers
    peer_id m_rival;
    std::atomic<interest> m_interest{interest::open};
    std::size_t m_missed = 0;
    bool m_may_run = true;
    bool m_is_over = false;
    bool m_is_stopped = false;
    bool m_is_handing_over = false;  // it is over, but still needs keepers
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/named_actor.ipp>
#include <covey/actor/impl/named_actor_life.ipp>
#include <covey/actor/impl/named_actor_main.ipp>
#include <covey/actor/impl/named_actor_state.ipp>
#include <covey/actor/impl/named_actor_voters.ipp>
#endif
