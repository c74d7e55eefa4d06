// Options of an actor: where it lives, how others find it, and what becomes of it when its peer dies.
#pragma once

#include <covey/core/id.hpp>
#include <covey/core/option_text.hpp>
#include <covey/core/time.hpp>

#include <cstdint>
#include <span>
#include <string_view>
#include <type_traits>

namespace covey {

/// What an actor with a name does while its peer sees less than half of the mesh: the others may have died, or be cut off and have one of this name, too.
enum class split_policy : std::uint8_t {
    keep_running,  ///< it goes on; if the others have one, too, what one of them has done is lost when they meet
    pause,         ///< calls wait until more is seen; after so many deaths at a time that is when others come, or ten minutes later
    end            ///< it ends there
};

/// Options of one actor: `spawn_actor<T>({.mailbox = 100}, args...)`.
struct actor_options {
    /// The peer that it lives on; none: the library chooses, as for calls.
    peer_id target{};
    /// What it takes of its peer as long as it lives, and where that may be; see call_options. Its methods see it in their `covey::context`. One that begins anew
    /// on another peer takes the same there, and waits until it is free. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
    /// By which others find it, of at most 200 bytes. An actor with a name lives until
    /// it is stopped.
    option_name name{};
    /// How often in a row it begins anew, on another peer, when its peer dies. With any, and with replicas, calls wait meanwhile.
    std::uint32_t restarts = 0;
    /// So many other peers, two at most, have its state before anybody gets an answer that depends on it. With none it begins anew from its arguments. Its
    /// class has `S snapshot() const` and `static T restore(S)`, or can travel itself. With any `restarts` are 3 at least.
    std::uint32_t replicas = 0;
    /// When nobody has called it for so long `on_stop` runs, and only its state is kept, until somebody does. For classes that can have replicas, and actors that take nothing; zero: never.
    duration rests_after{};
    /// It also begins anew when a method throws, from what was kept last; the exception still goes to who has called. For objects that may be broken then. Calls
    /// that have no answer yet run again.
    bool fails_on_exception = false;
    /// What it does while its peer sees less than half of the mesh.
    split_policy on_split = split_policy::keep_running;
    /// It runs only where a peer sees at least so many that run this program, itself included; elsewhere as `on_split` says, `pause` if nothing. With more than half of
    /// all that there will ever be, there is never more than one.
    std::uint32_t quorum = 0;
    /// It runs only where its peer has a lease of its name by these voters: there is never more than one, and none where fewer than half of them are. An odd number of
    /// peers; see lease.hpp, also for what is not promised. They must be there until `spawn_actor` has returned. When its peer dies the lease has to run out first, which
    /// takes five seconds more. `on_start(std::uint64_t token)` gets the fencing token, which is higher each time.
    option_list<peer_id> voters{};
    /// How many messages that were told may wait for it. Whoever tells more waits. Callers do not count: they wait themselves. A class that says
    /// `static constexpr bool refuses_when_full = true` has nobody wait: callers count, and who is one too many gets errc::overloaded; so he does who tells it on its own
    /// peer, and what others tell it then is logged there. With a name callers try again until their deadline, as after other errors of `retry_on`.
    std::uint32_t mailbox = 1000;
    /// Logs a warning if the job has too few hosts to give each of the `replicas` its own. `covey_under_replicated` counts it either way.
    bool warns_of_few_hosts = true;
};
static_assert(std::is_trivially_destructible_v<actor_options>);  // as call_options

}  // namespace covey
