// The objects of others that a peer refers to, and what it has to tell them: a state machine, without calls or clock.
#pragma once

#include <covey/core/id.hpp>
#include <covey/core/time.hpp>
#include <covey/object/detail/object_id.hpp>

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <unordered_map>
#include <utility>
#include <vector>

namespace covey::detail {

/// What one peer tells another, which reads it in this order.
struct reference_news {
    std::vector<object_id> taken;        ///< "I refer to these"
    std::vector<std::uint64_t> arrived;  ///< "these handles, which you have sent, have come"; see holders::send
    std::vector<object_id> left;         ///< "to these I refer no more"
    std::vector<object_id> dropped;      ///< "of these, which I have put, you need not keep copies any more"
};

/// An object's keeper, the first of object_keepers that is there, is told once that this peer refers to it, and once that it does no more, whatever
/// handles come and go in between. Who has sent a handle is told that it came only when the keeper knows, and so the object never is without anybody
/// who counts. What is told can be told again.
class borrowings {
public:
    /// Updates for peers that are gone are kept in case they return: for so long, and so many in all. Beyond that the oldest go first.
    static constexpr duration owed_for = std::chrono::hours(24);
    static constexpr std::size_t owed_max = std::size_t{1} << 20;
    /// One letter at a time to each peer; it has at most so many words of each kind.
    static constexpr std::size_t words_max = 16384;

    // `released`: what is needed no more, to be destroyed when no lock is held.
    using references = std::vector<std::shared_ptr<const void>>;

    /// A handle, the first one here or another, has come from `sender`, which keeps the object under this number until it is told.
    void came(const object_info& about, peer_id sender, std::uint64_t number);
    /// A handle was read from what `within` keeps, which has to stay until the keeper knows.
    void came(const object_info& about, std::shared_ptr<const void> within, references& released);
    /// A handle of an object that this peer answers for itself has come.
    void arrived(peer_id sender, std::uint64_t number) { m_letters[sender].arrived.push_back(number); }
    /// There is no handle here any more.
    void left(const object_id& id, references& released);

    /// An object that this peer has put is needed no more, and that one has a copy.
    void drop(peer_id copy_at, const object_id& id) { m_letters[copy_at].dropped.push_back(id); }

    /// What there is to tell this peer now. Nothing: no news, or a letter is under way.
    std::optional<reference_news> next(peer_id to);
    /// It has read the letter, and has not got these objects: the next of their keepers is told, if there is one.
    void told(peer_id to, const reference_news& news, const std::vector<object_id>& missing, references& released);
    /// The letter may not have come.
    void not_told(peer_id to, const reference_news& news);
    /// That peer is gone: the next keepers of its objects are told. `heirs`: it has left, and given its objects to these; see successors.
    void lose(peer_id who, const std::vector<peer_id>& heirs, references& released);
    /// *Orphans* are replicated objects of which no known keeper is left. Copies may have been made since, so they are searched for. @{
    bool has_orphans() const noexcept { return !m_orphans.empty(); }
    std::vector<object_id> take_orphans() noexcept { return std::exchange(m_orphans, {}); }
    /// The search has found these keepers.
    void relocate(const object_info& about);
    /// Call it for each orphan afterwards. One that was not found is lost.
    void end_search(const object_id& id, references& released);
    /// @}
    /// Returns the peers that are gone, and that must be told something if they return.
    std::vector<peer_id> lost() const;
    /// One of them has returned. It learns which of its objects this peer still refers to, and which it has released meanwhile.
    void found(peer_id who);
    /// That peer may have given up on this one, and is told again which of its objects this peer refers to.
    void renew(peer_id who);
    /// Drops the updates for peers that have been gone for `owed_for`.
    void expire(time_point now);

    /// Whom there is something to tell, and no letter is under way to.
    std::vector<peer_id> waiting() const;
    bool has_news() const noexcept;
    /// Whoever it has to do with.
    std::vector<peer_id> peers() const;
    bool has_to_do_with(peer_id who) const;
    bool empty() const noexcept { return m_all.empty() && m_letters.empty() && m_owed.empty(); }

private:
    struct borrowed {
        object_keepers keepers;
        std::size_t at = 0;       // who of them is to know
        bool is_wanted = false;   // there is a handle here
        bool is_counted = false;  // the keeper has been told
        bool is_said = false;     // a letter about it is under way
        bool is_listed = false;   // among `changed`
        bool is_lost = false;     // the last of them is gone
        bool is_orphan = false;   // and the search for others has not ended
        bool was_searched = false;
        std::vector<std::pair<peer_id, std::uint64_t>> senders;
        references within;

        peer_id keeper() const noexcept { return keepers[at]; }
    };
    struct letters {
        std::vector<object_id> changed;
        std::vector<std::uint64_t> arrived;
        std::vector<object_id> dropped;
        std::vector<object_id> doubtful;  // it may count this peer for these, whatever `is_counted` says
        bool is_under_way = false;

        std::size_t size() const noexcept { return changed.size() + arrived.size() + dropped.size() + doubtful.size(); }
        bool is_waiting() const noexcept { return !is_under_way && size() != 0; }
        /// Takes over what does not depend on the table.
        void append(const letters& more);
    };
    struct owed_letters {
        peer_id to;
        letters what;
        time_point until = never;  // set by the next `expire`
    };
    using table = std::unordered_map<object_id, borrowed, object_id_hash>;

    borrowed& want(const object_info& about);
    void list(const object_id& id, borrowed& b);
    /// The keeper knows, or need not know any more: so may who has waited for that.
    void confirm(borrowed& b, references& released);
    /// After a letter: there may be news again.
    void settle(table::iterator at, references& released);
    /// Its keeper is gone, or has not got it.
    void turn_to_next(table::iterator at, references& released);
    /// Its last keeper is. Returns true if it has become an orphan.
    bool begin_search(const object_id& id, borrowed& b);
    /// Returns where updates for a peer wait until it returns, or null if it is not gone.
    letters* find_owed(peer_id to) noexcept;

    table m_all;
    std::map<peer_id, letters> m_letters;
    std::vector<object_id> m_orphans;
    std::vector<owed_letters> m_owed;  // oldest first
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/borrowings.ipp>
#endif
