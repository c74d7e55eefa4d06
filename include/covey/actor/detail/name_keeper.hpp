// What a peer keeps of names that others hold: a state machine, without calls or clock.
#pragma once

#include <covey/actor/detail/tenure.hpp>
#include <covey/core/error.hpp>
#include <covey/core/function.hpp>
#include <covey/core/time.hpp>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

namespace covey::detail {

/// A keeper has no room for another name.
class directory_full : public error {
public:
    using error::error;
};

/// What a keeper answers about a name.
struct name_answer {
    enum class state : std::uint8_t {
        unknown,  ///< this peer has never heard of it, or has forgotten
        wanted,   ///< somebody is about to hold it
        held,
        vacant,  ///< its holder has gone, and somebody is to take over
        over,    ///< the actor was stopped
        failed   ///< it may not begin anew any more
    };
    state is = state::unknown;
    tenure held;                ///< the last one that is known
    bool is_settled = true;     ///< false: the members have just changed, so others may know more
    std::string why;            ///< it has ended
    actor_identity identity{};  ///< of the actor that has this tenure, unless it was stopped
    bool is_leaving = false;    ///< the keeper, which therefore needs a replacement

    bool has_ended() const noexcept { return is >= state::over; }
};

/// What a keeper answers to who wants to hold a name.
struct claim_answer {
    bool is_granted = false;
    name_answer known;                ///< why not
    std::vector<name_record> newest;  ///< one or none
};

/// What its holder says of a name every now and then.
struct name_stamp {
    std::string name;
    tenure held;
    std::uint64_t version = 0;
};

/// What a keeper is to take over.
struct orphan {
    name_record last;
    std::uint64_t term = 0;  ///< for who goes on
};

/// Not thread-safe.
class name_keeper {
public:
    /// A name whose holder died, and that nobody can go on with, is his for so long: he may come back. That one has ended is known for as long.
    static constexpr duration held_for = std::chrono::seconds(30);
    /// A stopped actor's term is stored this much longer than it is reported, so that no peer still reports it when terms start again at 1.
    static constexpr duration term_grace = std::chrono::seconds(15);
    /// Who claims a name and then says nothing loses it.
    static constexpr duration wanted_for = std::chrono::seconds(5);
    /// A holder that lives and does not speak of a name any more has other keepers.
    static constexpr duration silent_for = std::chrono::minutes(2);
    static constexpr duration doubted_after = std::chrono::seconds(10);
    /// Between a holder's last word and the first restart, and between the chances of one keeper and the next.
    static constexpr duration patience = std::chrono::milliseconds(300);
    /// So a holder may answer for this long after it has sent a word that the main peer accepts. The rest covers the drift of clocks.
    static constexpr duration confirmed_for = std::chrono::milliseconds(250);

    /// How long a missing holder is remembered, so that an actor which ended meanwhile does not come back with it.
    static constexpr duration absent_for = std::chrono::hours(24);

    /// Sets this peer's id while it is the job's only main peer, and otherwise none. It then has the last word on its names: one passes to
    /// another holder only by a claim that it has granted.
    void set_main(peer_id self) noexcept { m_main = self; }
    /// Sets whether this peer sees most of the mesh. If not, a missing holder may well be healthy, and is not given up for good.
    void set_majority(bool has_majority) noexcept { m_has_majority = has_majority; }
    /// These are the members from now on, and those of them that may keep names.
    void see(std::vector<peer_id> members, std::vector<located_peer> keepers, time_point now);

    /// Its holder says what is newest. `held` by him: this peer has it. `wanted` by another, who has not begun: he has to hold it by a later term if he
    /// wants to keep it. Anything else: he has lost it. Throws errc::overloaded.
    name_answer put(name_record r, time_point now);
    /// The same without the record: `unknown`: it has to be put.
    name_answer confirm(const name_stamp& s, time_point now);
    /// `wanted.holder` wants to hold the name: as a new one (`after`: nobody's), or to go on after that tenure, the last that he knows of. From then on nobody can who came
    /// before, unless he is there. Throws errc::overloaded.
    claim_answer claim(const std::string& name, const tenure& wanted, const tenure& after, time_point now);
    /// Cancels a claim that was granted here.
    void withdraw(const std::string& name, const tenure& wanted);
    /// Records that the actor has ended. Its record may still be in flight. An empty `held` ends only the instances on missing peers.
    void end(const std::string& name, const tenure& held, std::string why, time_point now);
    name_answer find(const std::string& name, time_point now) const;

    /// The names that this peer, `self`, is to take over now, each not more often than it has patience. The next call continues after `limit`.
    std::vector<orphan> due(peer_id self, time_point now, std::size_t limit = SIZE_MAX);
    /// Fails the names that cannot restart and whose holder is known to have ended. `cause_of` returns an empty text for any other peer.
    void fail_crashed(function_ref<std::string(peer_id)> cause_of);
    /// Names whose holder lives and has not spoken of them for a while: perhaps he does not have them any more, and could not say so when he lost them. Each not
    /// more often than that.
    std::vector<name_stamp> doubtful(time_point now);
    /// He has said so: somebody is to go on.
    void leave(const name_stamp& lost, time_point now);
    /// What another keeper has of a holder who is missed there.
    void learn(name_record r, time_point now);
    /// Others know better who holds it.
    void forget(const std::string& name, const tenure& held);
    /// Forgets what is over.
    void forget(time_point now);
    /// Visits the records of the actors that have not ended.
    void for_each(function_ref<void(const name_record&)> visit) const;
    std::size_t size() const noexcept { return m_all.size() + m_absent.size(); }

private:
    struct entry {
        name_record record;  // held: nobody's: there is only a claim
        tenure claimed;
        time_point seen{};      // when its holder has last spoken of it
        time_point gone{};      // when he was missed, or the actor ended
        time_point next_try{};  // when this peer may try to take over
        bool is_gone = false;
        bool is_over = false;
        bool is_stopped = false;
        bool is_watched = false;            // it is in m_watched
        mutable bool is_asked_for = false;  // since its holder was missed
    };

    /// An instance whose peer went missing, and may return with it.
    struct absentee {
        tenure held;
        time_point missed{};
        time_point returned = never;
        std::optional<std::string> why_ended;
    };

    void note_absence(const name_record& r, time_point now);
    /// The instances up to that tenure, or all for an empty one, end if they return.
    void end_absentees(const std::string& name, const tenure& held, const std::string& why);
    /// A holder speaks of its name. Returns the answer if its actor has ended while it was away.
    std::optional<name_answer> meet(const std::string& name, const tenure& holder);
    bool is_member(peer_id who) const noexcept;
    entry& enter(const std::string& name);
    /// Whether its holder is missed, and since when.
    void look_for_holder(entry& e, time_point now);
    /// What a holder hears who speaks of his name.
    name_answer answer_to(const tenure& holder, const entry& e) const noexcept;
    name_answer answer(const entry& e, time_point now) const noexcept;
    static bool is_claimed(const entry& e, time_point now) noexcept { return e.claimed > e.record.held && after(e.seen, wanted_for) > now; }
    bool is_due(entry& e, peer_id self, time_point now);
    /// Has `due` look at it for as long as its holder is missing.
    void watch(entry& e);
    bool lacks_holder(const entry& e) const noexcept;
    bool has_last_word(const name_record& r) const noexcept { return m_main && r.main == m_main; }

    std::vector<peer_id> m_members;        // in ascending order
    std::vector<located_peer> m_may_keep;  // the same
    time_point m_changed{};
    peer_id m_main;
    std::deque<std::string> m_watched;  // the names whose holder may be gone
    bool m_has_majority = true;
    std::unordered_map<std::string, entry> m_all;
    std::multimap<std::string, absentee> m_absent;  // at most actor_names_max
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/name_keeper.ipp>
#endif
