// How a call is made: deadline, retries, target, priority.
#pragma once

#include <covey/call/error_set.hpp>
#include <covey/core/id.hpp>
#include <covey/core/option_text.hpp>
#include <covey/core/time.hpp>

#include <cstdint>
#include <span>
#include <string_view>
#include <type_traits>

namespace covey {

/// Which calls go first where calls wait for each other: for a slot or room at the caller, in what its link has still to send, and
/// for a thread at the peer that serves them. Others are not kept waiting for ever; see call/README.md. For small calls: large values
/// overtake nothing.
enum class priority : std::uint8_t { high, normal, low };

/// After these errors of a call the function surely has not run. After all others it may have.
inline constexpr error_set has_not_run{errc::unreachable,      errc::unknown_peer,   errc::overloaded,
                                       errc::unknown_function, errc::build_mismatch, errc::no_such_resources};

/// Options of one call: `remote({.deadline = 2s, .retries = 3}, f, args...)`. Members that are left out keep their
/// defaults. Trivially destructible on purpose: GCC 12 destroys other braced temporaries in a co_await expression twice.
struct call_options {
    /// For the whole call, retries included; zero: none of its own; negative: already over, so the call is not made.
    /// A deadline of the calling coroutine counts as well.
    duration deadline{};
    /// How often the call is made again after an error of `retry_on`, on another peer unless one was named, after a pause of 10 ms that
    /// doubles up to 1 s. After peer_lost and link_lost the function may have run, and runs again then, unless `at_most_once`. By default
    /// (negative): 3 times where the library chose the peer, for the caller is not to be concerned that it chose one that died; never where
    /// one was named, nor for what is told, reads or writes a stream, or must not run twice. A call that no peer was reached for is tried
    /// on up to 3 others in any case, unless one was named or it reads or writes a stream.
    int retries = -1;
    /// The errors to try again after. Never timed_out, for the deadline is that of all attempts.
    error_set retry_on{errc::unreachable, errc::unknown_peer, errc::overloaded, errc::peer_lost, errc::link_lost};
    /// Whether to try again after what the function has thrown: `threw<busy>` (call/threw.hpp), or a function of your own, also a lambda without captures. Null: never.
    /// Not with `at_most_once`, for it has run.
    bool (*retry_if)(const remote_error& thrown) = nullptr;
    /// The peer to run on; none: the library chooses.
    peer_id target{};
    /// It chooses among these; empty: among all. See `on_any_of`. A named container must live until `remote` returns.
    option_list<peer_id> any_of{};
    /// It does no harm if the function runs more than once: it changes nothing, or the same again. Then a call that was lost with its link
    /// or peer is made again, up to 3 times, without `retries`; the first run perhaps still goes on.
    bool idempotent = false;
    /// The function runs at most once, however often the call is made again: attempts that may have run are repeated on the same peer
    /// only, which gives the answer of the first. Not repeated later than 5 minutes after the first. It goes before `idempotent`. Neither
    /// this nor `retries` is for calls that read or write a stream.
    bool at_most_once = false;
    /// What the call takes of its peer for as long as it runs there. The call waits until a peer has that free
    /// and a worker for it. One that no member can ever run fails at once with errc::no_such_resources, which says
    /// what is missing, unless a new node could run it (see peer::set_node_types). Calls that say nothing here take nothing, and run whenever a thread is free. A part of a GPU, as 0.5, shares it.
    /// Custom resources are named with their number, "licences=1" or "licences=1,seats=2"; `where` names labels, "zone=a" or "disk!=slow". @{
    double gpus = 0;
    double cores = 0;  ///< for functions that compute on other threads than the one that they are called on, as with `blocking`
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
    /// A place in a gang (place/gang.hpp), which has these resources already; 0: none.
    std::uint64_t reservation = 0;
    covey::priority priority = covey::priority::normal;  ///< whether it goes before others that wait

    /// What `retries` says, or stands for. `is_awaited`: somebody waits for one result.
    constexpr int retries_of(bool is_awaited) const noexcept {
        if (retries >= 0) return retries;
        return target || at_most_once || !is_awaited ? 0 : 3;
    }
};
static_assert(std::is_trivially_destructible_v<call_options>);

/// `remote(on(id), f, args...)`: run on that peer.
constexpr call_options on(peer_id id) noexcept {
    call_options options;
    options.target = id;
    return options;
}

/// `remote(on(id, {.deadline = 2s}), f, args...)`.
constexpr call_options on(peer_id id, call_options options) noexcept {
    options.target = id;
    return options;
}

/// `remote(on_any_of(ids), f, args...)`: run on the first of these peers that has a free worker; retries go to the
/// others first. Those that are no members are passed over. Throws errc::bad_argument if there is none in the list.
constexpr call_options on_any_of(std::span<const peer_id> ids, call_options options = {}) {
    if (ids.empty()) throw error(errc::bad_argument, "on_any_of() needs at least one peer; omit it to allow any peer");
    options.target = {};
    options.any_of = ids;
    return options;
}
/// The same for a temporary container, of which the options keep a copy.
template <std::convertible_to<std::span<const peer_id>> Range>
    requires(!std::ranges::borrowed_range<Range>)
call_options on_any_of(Range&& ids, call_options options = {}) {
    return on_any_of(option_list<peer_id>(std::forward<Range>(ids)), options);
}

}  // namespace covey
