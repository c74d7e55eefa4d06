// The objects that a peer has, or refers to; and what it says to others about them.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/service.hpp>
#include <covey/core/environment.hpp>
#include <covey/object/detail/borrowings.hpp>
#include <covey/object/detail/copies.hpp>
#include <covey/object/detail/holders.hpp>
#include <covey/object/detail/neighbour.hpp>
#include <covey/object/detail/object_state.hpp>
#include <covey/object/detail/replicas.hpp>
#include <covey/object/detail/successors.hpp>

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <unordered_map>
#include <utility>
#include <vector>

namespace covey::detail {

/// Handles may outlive their peer: then they still show what is here, and nobody is told anything any more. Thread-safe.
class objects final : public std::enable_shared_from_this<objects> {
public:
    explicit objects(call_service& calls);

    static const std::shared_ptr<objects>& of(call_service& calls);
    /// The peer whose they are.
    peer_id self() const noexcept { return m_here; }
    /// The peer has gone.
    void on_close() noexcept;
    task<void> on_drain() { return detail::hand_over(shared_from_this()); }

    /// A new object of this peer.
    std::shared_ptr<object_state> add(std::shared_ptr<const content> all);
    std::shared_ptr<object_state> add(std::shared_ptr<const distant_content> all, std::size_t bytes);
    /// Its bytes are here, or about to be, or a handle refers to it. Null: none of that.
    std::shared_ptr<object_state> find(const object_id& id) const;
    /// Objects that it has or refers to.
    std::size_t size() const {
        const std::lock_guard lock(m_mutex);
        return m_all.size() + m_copies.size();
    }

    /// This peer is to have a copy as long as `owner` wants that, or it is gone and others refer to the object. Its bytes are still to come.
    std::shared_ptr<object_state> add_copy(const object_info& about, peer_id owner);
    /// The same for a replica. Returns null if this peer is a primary of the object; see `replicas`.
    std::shared_ptr<object_state> add_replica(const object_info& about, replica_goal goal, peer_id primary);
    detail::replicas& replicas() noexcept { return m_replicas; }
    /// Schedules the periodic maintenance, for a new entry in `replicas`.
    void start_maintenance();
    /// Returns a predicate that says whether other peers refer to an object now, or may be about to.
    unique_function<bool(const object_id&)> referenced_by_others() const;
    /// This peer answers for an object from now on that it can make again: for one that it has been given, as long as others need that; or for one
    /// that is gone, as long as the pointer is there.
    void remember(const object_state& object, std::shared_ptr<const recipe> how);
    std::shared_ptr<object_state> revive(const object_info& about, std::shared_ptr<const recipe> how);
    /// An object of this peer, which is about to be given out, has copies elsewhere.
    void drop_copy(peer_id at, const object_id& id);

    /// A handle is written for another peer. Gives this one, and the number under which it keeps the object so long; see holders.
    std::pair<peer_id, std::uint64_t> send(std::shared_ptr<const object_state> object);
    /// A handle was read, which `sender` has sent under that number.
    std::shared_ptr<object_state> receive(const object_info& about, peer_id sender, std::uint64_t number);
    /// The same of one among the bytes that `within` keeps.
    std::shared_ptr<object_state> receive(const object_info& about, std::shared_ptr<const void> within);
    /// The last handle here has gone.
    void leave(const object_state& object) noexcept;

    /// Another peer tells its news. Gives the objects among those that it has taken that are not here.
    std::vector<object_id> read(peer_id from, const reference_news& news);
    /// Before this peer leaves: what others refer to and only it has, each once. `may_come`: there are handles on their way, so ask again.
    std::vector<std::shared_ptr<object_state>> find_needed(const mesh::view& members, bool& may_come);
    detail::successors& heirs() noexcept { return m_heirs; }
    /// That peer's process is about to map what this one has stored. False: it must not, for nobody would learn of its end.
    bool let_map(peer_id reader, std::int32_t process);
    /// Others read the bytes where they lie, until the time is over or `end_loan` gives them back; see carrier. `keeper`: lets them.
    std::uint64_t lend(std::shared_ptr<const void> all, std::shared_ptr<const void> keeper);
    /// False: it was over, and what was read in the end may have been something else.
    bool end_loan(std::uint64_t number);
    /// It was allowed to, and has not ended.
    bool may_be_mapping(peer_id reader) const;
    /// The owner of an object needs its memory. False: this process is reading it there.
    bool let_go(const object_id& id) const;

private:
    static constexpr duration maintenance_period = std::chrono::seconds(1);

    /// Each object has one state for all its handles here, and one as a copy.
    class table {
    public:
        std::shared_ptr<object_state> find(const object_id& id) const {
            const auto at = m_all.find(id);
            return at != m_all.end() ? at->second.second.lock() : nullptr;
        }
        void set(const std::shared_ptr<object_state>& state) { m_all[state->id()] = {state.get(), state}; }
        /// False: there is another one by now.
        bool erase(const object_state& state) noexcept {
            const auto at = m_all.find(state.id());
            if (at == m_all.end() || at->second.first != &state) return false;
            m_all.erase(at);
            return true;
        }
        std::size_t size() const noexcept { return m_all.size(); }

    private:
        std::unordered_map<object_id, std::pair<const object_state*, std::weak_ptr<object_state>>, object_id_hash> m_all;
    };

    struct loan {
        std::shared_ptr<const void> all;
        std::shared_ptr<const void> keeper;  // lets others read them, and so ends before them
        time_point until;
    };

    std::shared_ptr<object_state> enter(const object_info& about);
    template <class Content>
    std::shared_ptr<object_state> add_new(std::shared_ptr<const Content> all, std::size_t bytes);
    /// That peer, which this one had to do with, is gone.
    static task<void> bury(std::shared_ptr<objects> self, peer_id who);
    /// Looks for the replicas of borrowed objects whose known keepers are all gone.
    static task<void> relocate(std::shared_ptr<objects> self, std::vector<object_id> ids);
    /// What this peer answers for. Null: not this one.
    std::shared_ptr<object_state> find_kept(const object_id& id) const;
    static task<void> tell_news(std::shared_ptr<objects> self);
    static task<void> tell(std::shared_ptr<objects> self, peer_id to);
    /// With the mutex held: there may be news for others, or something to look after.
    void has_news();
    void maintain();
    void lose(peer_id who);
    /// With the mutex held: reconciles the references with peers that have returned, or that may have given up on this one.
    void reconcile(const mesh::view& members, const std::vector<peer_id>& keepers);

    mutable std::mutex m_mutex;
    call_service* m_calls;  // null: it is gone
    const peer_id m_here;
    std::uint64_t m_last = 0;
    table m_all;
    table m_copies;
    holders m_holders;
    borrowings m_borrowings;
    std::map<peer_id, process_watch> m_mapping;  // processes that have mapped objects of this one
    std::set<peer_id> m_missing;                 // had something to do with these, and they were no members when it last looked
    std::map<peer_id, epoch_t> m_epochs;         // of this peer and its keepers, when it last looked
    std::set<object_id> m_handed_over;
    successors m_heirs;
    detail::replicas m_replicas;  // its mutex is taken inside m_mutex
    std::map<std::uint64_t, loan> m_lent;
    std::set<peer_id> m_buried;  // just now
    std::set<peer_id> m_told;    // who is being told something
    bool m_tells = false;        // somebody is about to look whom there is news for
    bool m_is_maintenance_due = false;
    maintenance_timer& m_maintenance;  // valid while m_calls is set
};

/// Returns true while this thread has a `reading_handles`.
bool is_reading_handles() noexcept;

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/copies.ipp>
#include <covey/object/impl/object_state.ipp>
#include <covey/object/impl/objects.ipp>
#include <covey/object/impl/recipe.ipp>
#include <covey/object/impl/replicas.ipp>
#include <covey/object/impl/residents.ipp>
#endif
