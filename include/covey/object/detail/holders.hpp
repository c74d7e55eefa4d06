// Who else refers to what lies at a peer: a state machine, without calls or clock.
#pragma once

#include <covey/core/error.hpp>
#include <covey/core/time.hpp>
#include <covey/object/detail/object_id.hpp>

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <unordered_map>
#include <utility>
#include <vector>

namespace covey::detail {

/// An object stays as long as anybody refers to it: handles at this peer, other peers (each counts once, however many handles it has), and
/// handles that are on their way, for who sends one may drop his own before the other has it. Each of them is a shared_ptr here. What is given up goes
/// to `released`, to be destroyed when no lock is held.
class holders {
public:
    using reference = std::shared_ptr<const void>;
    using references = std::vector<reference>;

    /// A handle that was sent and never came (its message was lost, or its call cancelled) refers to its object for so long; and so does a peer
    /// that has died, for it may have sent handles on.
    static constexpr duration sent_for = std::chrono::seconds(60), mourned_for = std::chrono::seconds(30);

    /// A handle leaves. Gives the number by which its receiver says that it has come. Throws errc::overloaded.
    std::uint64_t send(reference object, time_point now);
    /// That receiver refers to the object now by itself. Numbers that are not known (any more) do no harm.
    void arrived(std::uint64_t number, references& released);

    void take(peer_id who, const object_id& id, reference object) { m_all[who].insert_or_assign(id, std::move(object)); }
    void leave(peer_id who, const object_id& id, references& released);
    /// That peer has died, or left.
    void lose(peer_id who, time_point now);
    /// Returns the lost peers whose references are still kept.
    std::vector<peer_id> lost() const;
    /// One of them has returned, and its references count again.
    void found(peer_id who);
    /// Gives up what was kept for long enough. `is_cut`: the network may be cut, so nothing now, nor for some time after that, for those on the other
    /// side come back.
    void look_around(time_point now, references& released, bool is_cut = false);

    std::vector<peer_id> peers() const;
    /// What others refer to, and who.
    std::map<object_id, std::vector<peer_id>> all() const;
    /// Handles are on their way.
    bool has_sent() const noexcept { return !m_sent.empty(); }
    bool empty() const noexcept { return m_all.empty() && m_sent.empty() && m_mourned.empty(); }

private:
    struct sent {
        reference object;
        time_point until;
    };

    using by_object = std::unordered_map<object_id, reference, object_id_hash>;
    struct mourned {
        by_object objects;
        time_point until;
    };

    std::uint64_t m_last = 0;
    std::map<std::uint64_t, sent> m_sent;  // by number, and so by time
    std::map<peer_id, by_object> m_all;
    std::map<peer_id, mourned> m_mourned;
    time_point m_keeps_until{};  // all of it
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/holders.ipp>
#endif
