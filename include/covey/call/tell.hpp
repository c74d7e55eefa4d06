// tell(f, args...): has a function run on a peer, and does not wait for it.
#pragma once

#include <covey/call/detail/actor_shutdown.hpp>
#include <covey/call/remote.hpp>

#include <utility>

namespace covey {

namespace detail {

/// A call that nobody awaits the result of.
template <class Signature>
struct told_call {
    using signature = Signature;
    using result = void;
    static constexpr bool gives_result = false;
    static constexpr bool outlives_arguments = false;  // it copies them itself
};

}  // namespace detail

/// `co_await tell(on(id), f, args...)`: has f run there and goes on as soon as the call is in the link's buffer; nobody learns what
/// becomes of it. What f returns is dropped; what it throws is counted and logged there. It waits, as calls do, while the other peer
/// has as many calls of this one as it grants; on this very peer, while as many as it would grant another one run. Told functions
/// run beside each other, and begin in no particular order.
/// f is as for `remote`. Throws, and then f does not run: errc::unreachable, unknown_peer, build_mismatch, message_too_large, overloaded,
/// bad_argument (an argument cannot be encoded), timed_out (no room within the deadline), and `stopped`. Where the deadline, the stop or
/// the end of the link (link_lost, peer_lost) comes at the very moment of sending, f may run nevertheless. Once it has returned, f runs
/// unless the link is lost on the way or the other side cannot run it, which it logs; f is not stopped when the teller is
/// cancelled, leaves or dies. A `deadline` in the options is also f's, for the calls that it makes; the deadline of the calling
/// coroutine is not. To go on at once: `scope.spawn(tell(...))`.
template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
task<void> tell(F&& f, Args&&... args) {
    static_cast<void>(&detail::announces_one_way_calls<F>);
    return detail::start_remote<detail::told_call, std::decay_t<F>>(call_options{}, f, std::forward<Args>(args)...);
}

/// With options, as for `remote`: `tell(on(id), f, args...)`.
template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
task<void> tell(call_options options, F&& f, Args&&... args) {
    static_cast<void>(&detail::announces_one_way_calls<F>);
    return detail::start_remote<detail::told_call, std::decay_t<F>>(options, f, std::forward<Args>(args)...);
}

}  // namespace covey
