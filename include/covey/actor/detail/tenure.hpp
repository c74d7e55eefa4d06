// Who holds a name, since when, and what is needed to go on without him.
#pragma once

#include <covey/actor/actor_options.hpp>
#include <covey/actor/detail/actor_identity.hpp>
#include <covey/actor/detail/saved_objects.hpp>
#include <covey/call/detail/host_spread.hpp>
#include <covey/call/detail/resource_request.hpp>
#include <covey/call/options.hpp>
#include <covey/core/hash.hpp>
#include <covey/core/id.hpp>
#include <covey/core/time.hpp>

#include <compare>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace covey::detail {

/// The time for which one peer has a name. The later one counts; of two that began apart, in halves of a mesh that was cut, the one that a hash prefers.
struct tenure {
    std::uint64_t term = 0;  ///< 0: nobody's
    peer_id holder;

    explicit operator bool() const noexcept { return term != 0; }
    /// The same holder had this one, or has it still: his term may rise.
    bool is_earlier_of(const tenure& other) const noexcept { return term != 0 && holder == other.holder && term <= other.term; }
    friend bool operator==(const tenure&, const tenure&) noexcept = default;
    friend std::strong_ordering operator<=>(const tenure& a, const tenure& b) noexcept {
        if (a.term != b.term) return a.term <=> b.term;
        return mix64(a.holder.value) <=> mix64(b.holder.value);
    }
};

/// How an actor is made, and made again.
struct actor_plan {
    std::string maker;      ///< see actor_maker
    std::string arguments;  ///< of its constructor
    std::uint64_t id = 0;   ///< for the actor_identity of a new actor, if its creator has chosen one
    std::uint32_t mailbox = 0;
    std::uint32_t replicas = 0;
    std::uint32_t restarts = 0;
    std::uint32_t restarts_left = 0;  ///< of those in a row
    duration rests_after{};           ///< zero: never
    std::uint32_t quorum = 0;
    std::vector<peer_id> voters;  ///< of the lease that it runs under; empty: under none
    split_policy on_split = split_policy::keep_running;
    bool has_given_name = false;  ///< and so lives until it is stopped
    bool fails_on_exception = false;
    bool warns_of_few_hosts = true;
    resource_request request;
    saved_objects objects;  ///< in `arguments`

    /// Returns true if another instance may start while one is out of reach.
    bool may_be_replaced() const noexcept { return restarts != 0 || !voters.empty() || on_split == split_policy::end; }
    /// At a peer that sees so many of its program, and at least half of the mesh or not.
    bool may_run(std::size_t members, bool sees_half) const noexcept {
        return members >= quorum && (sees_half || on_split == split_policy::keep_running);
    }
};

/// What the keepers of a name have of it.
struct name_record {
    std::string name;
    actor_identity identity;
    tenure held;
    std::uint64_t version = 0;     ///< of the state; grows within a tenure
    std::vector<peer_id> keepers;  ///< who was to get it
    peer_id main;                  ///< the job's only main peer, which gets every version before a reply depends on it; or none
    actor_plan plan;
    std::uint64_t starts = 0;  ///< how often it has begun, anywhere
    std::string state;         ///< of the actor and its calls; empty: it begins from its arguments
    saved_objects objects;     ///< in `state`
    enum class vacancy : std::uint8_t {
        none,
        left,   ///< its holder has left, and wants somebody to go on
        failed  ///< it could not begin there
    };
    vacancy vacant = vacancy::none;
    std::string why;  ///< it failed, or has ended

    /// Without its holder.
    bool may_go_on() const noexcept { return vacant == vacancy::left || plan.restarts_left != 0; }
};

/// So many members keep each name.
inline constexpr std::size_t keepers_most = 3;

/// Returns the keepers of a name, best first, on as many hosts as possible. Rendezvous hashing (Thaler and Ravishankar, 1998) makes them
/// the same for all who know the same members, and nearly the same when one comes or goes.
std::vector<located_peer> keepers_of(std::string_view name, std::vector<located_peer> members, std::size_t most = keepers_most);
/// The same in a job with one main peer, which is always the last of them if it is a member.
std::vector<located_peer> keepers_with_main(std::string_view name, const std::vector<located_peer>& members, peer_id main);

/// How a holder's keepers are at present.
struct keeper_choice {
    std::vector<located_peer> keepers;  ///< without the holder
    std::uint64_t host = 0;             ///< of the holder
    std::size_t missed = 0;             ///< others that might be keepers if they were seen
    bool may_run = true;                ///< see split_policy; also false while an actor that may be replaced is cut off from `main`
    peer_id main;                       ///< see name_record
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/tenure.ipp>
#endif
