// One of the peers that grant a lease: a state machine, without calls or clock.
#pragma once

#include <covey/core/id.hpp>
#include <covey/core/time.hpp>

#include <cstddef>
#include <cstdint>
#include <ratio>
#include <string>
#include <unordered_map>

namespace covey {

/// By how much the rates of two peers' clocks may differ where leases are to exclude each other: 1%. The clocks of computers differ by 0.01%.
using clock_rate_error = std::ratio<1, 100>;

namespace detail {

/// How much more or less than `d` another clock may show after that time.
constexpr duration clock_error_after(duration d) noexcept { return d / clock_rate_error::den * clock_rate_error::num; }

/// What somebody who wants or has a lease says to each voter.
struct lease_bid {
    enum class purpose : std::uint8_t {
        prepare,  ///< may he have it?
        accept,   ///< he has it, for `length` from now on, or goes on having it
        release   ///< he does not want it any more
    };
    purpose is = purpose::prepare;
    std::string name;
    std::uint64_t number = 0;  ///< the ballot; the token of who wins with it
    std::uint64_t bidder = 0;  ///< chosen at random for each hold_lease(); 0: nobody
    peer_id by;                ///< where he is
    std::uint64_t among = 0;   ///< a hash of all voters
    duration length{};
};

struct lease_vote {
    enum class answer : std::uint8_t {
        none,   ///< the voter did not say anything
        given,  ///< it agrees
        outbid,
        held,         ///< by another
        other_voters  ///< the same, but he named other voters, so that there might be two
    };
    answer is = answer::none;
    std::uint64_t number = 0;  ///< the highest that it has promised for this name
    peer_id holder;            ///< it is held by him
    duration left{};           ///< for so long, if he does not renew it
};

/// The acceptor of "PaxosLease: Diskless Paxos for Leases" (Trencséni, Gazsó, Reinhardt, 2012), with two changes. While a voter has given a lease to
/// one it gives and promises it to nobody else; so a holder is not disturbed by those who wait, and renews without a new ballot. And a ballot is a plain
/// number, without the name of who bids: a voter promises each number to one bidder only, so of all who bid the same at most one finds a majority.
///
/// At most one has it: to have it a majority of voters must have given it, any two majorities share a voter, and each voter has given it to one at a time. Its
/// clock starts later than the holder's and runs longer. Numbers grow from holder to holder: the voter that two of them share has taken the later one's
/// after the earlier one's, and takes no number that is not higher.
///
/// Not thread-safe.
class lease_voter {
public:
    /// `given`: nobody with a lower number gets it from this voter any more. Throws errc::overloaded.
    lease_vote prepare(const lease_bid& bid, time_point now);
    /// `given`: it is his for `length`, and a little longer, for his clock may be slower. Throws errc::overloaded.
    lease_vote accept(const lease_bid& bid, time_point now);
    /// True: it was his, and another may have it now.
    bool release(const lease_bid& bid);
    bool is_held(const std::string& name, time_point now) const;
    std::size_t size() const noexcept { return m_all.size(); }

private:
    struct ballot {
        std::uint64_t number = 0;
        std::uint64_t bidder = 0;
    };
    struct entry {
        ballot promised;
        ballot held;
        peer_id holder;
        std::uint64_t among = 0;
        time_point until{};  // it is held
    };

    static lease_vote judge(const entry& e, const lease_bid& bid, time_point now) noexcept;
    entry& enter(const std::string& name, time_point now);
    void forget(time_point now);

    // A promise must never be forgotten: two might get the same number, or a later holder a lower one. But names come and go. So the number of one that is
    // forgotten counts from then on for all that this voter does not know, which is at least as strict. Who has a lease is forgotten once it has run out
    // here, for then he has stopped. Nothing needs a disk: a process that begins anew has another id, and is none of the voters that anybody has named.
    std::unordered_map<std::string, entry> m_all;
    std::uint64_t m_promised_before = 0;  // at most, for any name that is not in the table
    std::size_t m_forget_at = 1000;       // names; so that looking for old ones costs little for each new one
};

}  // namespace detail
}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/actor/impl/lease_voter.ipp>
#endif
