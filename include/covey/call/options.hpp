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
/// defaults. It is cheap to copy, and owns no memory.
struct call_options {
    /// The time limit of the whole call, including its retries. Zero: it has none of its own. Negative: it has expired, so the call is not
    /// made. A deadline of the calling coroutine also applies.
    time_span deadline{};
    /// How often the call is retried after an error in `retry_on`, on another peer unless it has a target. The pause starts at 10 ms and
    /// doubles up to 1 s. After peer_lost or link_lost the function may have run already, and it runs again unless `at_most_once` is set. A
    /// negative value means 3 retries if the library chooses the peer and the function cannot have changed an actor or a queue, and none
    /// for a call with a target, a one-way call, a streaming call or one with `at_most_once`. Whatever the value, a call that has reached
    /// no peer is tried on up to 3 others, unless it has a target or is a streaming call.
    int retries = -1;
    /// The errors after which the call is retried. A call is never retried after timed_out, because the deadline covers all attempts.
    error_set retry_on{errc::unreachable, errc::unknown_peer, errc::overloaded, errc::peer_lost, errc::link_lost};
    /// Selects the function's exceptions after which the call is retried: `threw<busy>` (call/threw.hpp), your own function, or a lambda
    /// without captures. Null: none. It is an error on a call that is not retried, or has `at_most_once`.
    bool (*retry_if)(const remote_error& thrown) = nullptr;
    /// The peer to run on. By default the library chooses one.
    peer_id target{};
    /// The peers among which the library chooses; empty: all. See `on_any_of`. A named container must live until `remote` returns.
    option_list<peer_id> any_of{};
    /// Declares that the function can safely run more than once. A call that is lost with its link or peer is then retried up to 3 times,
    /// even with a target or after it has changed an actor. The first attempt may still be running.
    bool idempotent = false;
    /// The function runs at most once, however often the call is retried. An attempt that may have run is repeated only on the same peer,
    /// which returns the first result, and only within 5 minutes of the first attempt. This overrides `idempotent`. Streaming calls can
    /// have neither this option nor `retries`.
    bool at_most_once = false;
    /// Resources that the call holds while it runs, and labels that its peer must have. It waits for them and for a worker; a call without
    /// any needs only a free thread. If no peer or new node (see peer::set_node_types) can ever run it, it fails at once with
    /// errc::no_such_resources, which says what is missing. A fraction such as 0.5 shares a GPU. Set `cores` if the function computes on
    /// other threads, as with `blocking`. Write `resources` as `licences=1,seats=2`, and `where` as `zone=a` or `disk!=slow`. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
    /// A reservation of a gang (place/gang.hpp), which already holds the call's resources. 0: none.
    std::uint64_t reservation = 0;
    covey::priority priority = covey::priority::normal;  ///< `high`, `normal` or `low`; orders waiting calls without starving any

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
