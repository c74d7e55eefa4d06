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
    /// The peer on which the actor starts. By default the library chooses one, as it does for a call.
    peer_id target{};
    /// Resources that the actor holds for its lifetime, and labels that its peer must have; see call_options. Its methods see them in their
    /// `covey::context`. A restart on another peer waits until the same resources are free there. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
    /// The name by which other code finds the actor, of at most 200 bytes.
    /// An actor with a name lives until it is stopped.
    option_name name{};
    /// How many times in a row it restarts on another peer when its peer dies. With restarts or replicas, calls wait for the restart.
    std::uint32_t restarts = 0;
    /// How many other peers, at most 2, store its state before a reply that depends on it is sent. With 0, it restarts from its arguments.
    /// Replicas imply at least 3 `restarts`, and need a serializable class or `S snapshot() const` and `static T restore(S)`.
    std::uint32_t replicas = 0;
    /// The idle time after which `on_stop` runs, and only the state is kept until the next call. Zero: never. Not allowed with resources.
    /// Like `on_split` and `quorum`, it needs `name`, `restarts` or `replicas`.
    time_span rests_after{};
    /// Also restarts the actor from its last saved state when a method throws, for classes that an exception can leave broken. The caller
    /// still gets the exception, and calls that have no reply yet run again.
    bool fails_on_exception = false;
    /// What the actor does while its peer sees less than half of the mesh. A job with one main peer needs neither this nor the next two.
    split_policy on_split = split_policy::keep_running;
    /// The actor runs only while its peer sees this many peers of this program, itself included. Otherwise `on_split` applies, by default
    /// as `pause`. A majority of all peers that will ever exist rules out a second instance.
    std::uint32_t quorum = 0;
    /// An odd number of peers that grant a lease on the actor's name. It runs only under that lease, so there is at most one instance, and
    /// none without a majority; lease.hpp has the limits. The list must live until `spawn_actor` returns. Failover takes 5 s longer,
    /// because the lease must expire. `on_start(std::uint64_t token)` gets the fencing token, which is higher at each start.
    option_list<peer_id> voters{};
    /// The maximum number of queued one-way messages. `tell` suspends while the mailbox is full, and calls do not count. If the class has
    /// `static constexpr bool refuses_when_full = true`, calls count too, and an excess call or local `tell` throws errc::overloaded. An
    /// excess remote `tell` is logged on the actor's peer. Calls of a named actor are retried until their deadline; see `retry_on`.
    std::uint32_t mailbox = 1000;
    /// Logs a warning if the job has too few hosts to give each of the `replicas` its own. `covey_under_replicated` counts it either way.
    bool warns_of_few_hosts = true;
};

}  // namespace covey
