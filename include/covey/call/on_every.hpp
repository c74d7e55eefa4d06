// on_every(peers, f, args...) and broadcast(f, args...): the same function on many peers, and how it ended on each.
#pragma once

#include <covey/call/detail/actor_shutdown.hpp>
#include <covey/call/result.hpp>
#include <covey/call/tell.hpp>
#include <covey/core/detail/algorithm.hpp>
#include <covey/mesh/member.hpp>
#include <covey/task/when_all.hpp>

#include <atomic>
#include <concepts>
#include <cstdint>
#include <exception>
#include <optional>
#include <utility>
#include <vector>

namespace covey {

/// How a call ended on one of many peers.
template <class T>
struct peer_result : result<T> {
    using result<T>::result;
    peer_id peer;
};

namespace detail {

/// Calls in flight for one broadcast, and for an on_every that names fewer different peers than this.
inline constexpr std::size_t fan_out_max = 64;

/// Returns how many calls of an on_every are in flight: enough for all different peers, because the calls may wait for each other.
std::size_t fan_out_width(const std::vector<peer_id>& peers);

inline peer_id id_of(peer_id id) noexcept { return id; }
inline peer_id id_of(const member& m) noexcept { return m.id(); }

template <class Range>
concept names_peers = requires(const Range& r) {
    { id_of(*std::begin(r)) } -> std::same_as<peer_id>;
    { std::begin(r) != std::end(r) } -> std::convertible_to<bool>;
};
template <names_peers Range>
std::vector<peer_id> ids_of(const Range& peers) {
    std::vector<peer_id> ids;
    for (const auto& each : peers) ids.push_back(id_of(each));
    return ids;
}

/// Which errors a fan-out returns as outcomes. Any other stops the remaining calls, and is thrown.
enum class tolerance : std::uint8_t { none, lost_peers, all };

/// Returns true if the exception being handled is one of them.
bool is_tolerated(tolerance how) noexcept;

/// One of the coroutines that share the peers: takes the next one until there is none.
template <class Way, class F, class Values>
task<void> fan_out_worker(tolerance errors, call_options options, const resource_request* what, const function_entry& entry,
                          const boxed<F>& f, const Values& arguments, std::vector<peer_result<typename Way::result>>& results,
                          std::atomic<std::size_t>& next) {
    const task_context& here = co_await get_context();
    for (;;) {
        const std::size_t i = next.fetch_add(1, std::memory_order_relaxed);
        if (i >= results.size()) co_return;
        peer_result<typename Way::result>& out = results[i];
        options.target = out.peer;
        result<typename Way::result> ended;
        try {
            if constexpr (std::is_void_v<typename Way::result>) {
                co_await remote_call<Way, F, const Values&>(options, copy_of(what), entry, f, arguments);
                ended = std::monostate{};
            } else {
                ended = co_await remote_call<Way, F, const Values&>(options, copy_of(what), entry, f, arguments);
            }
        } catch (...) {
            if (!is_tolerated(errors)) throw;
            ended = std::current_exception();
        }
        static_cast<result<typename Way::result>&>(out) = std::move(ended);
        // Asked to stop are all of them, so this is no outcome of that peer's.
        if (here.stop.stop_requested()) throw stopped{};
    }
}

/// `peers`: none given means all members of this program.
template <class Way, class F, class Values>
task<std::vector<peer_result<typename Way::result>>> fan_out(tolerance errors, call_options options, request_ptr what,
                                                             std::optional<std::vector<peer_id>> peers, const function_entry& entry,
                                                             boxed<F> f, Values arguments) {
    const task_context& context = co_await get_context();
    const call_service& service = calls_of(context);
    check_for_each(options, what.get());
    const std::size_t width = peers ? fan_out_width(*peers) : fan_out_max;
    if (!peers) peers = service.in_reach();
    std::vector<peer_result<typename Way::result>> results(peers->size());
    for (std::size_t i = 0; i < results.size(); ++i) results[i].peer = (*peers)[i];
    std::atomic<std::size_t> next{0};
    std::vector<task<void>> workers;
    for (std::size_t i = 0; i < std::min(width, results.size()); ++i) {
        workers.push_back(fan_out_worker<Way, F, Values>(errors, options, what.get(), entry, f, arguments, results, next));
    }
    co_await when_all(std::move(workers));
    co_return results;
}

template <template <class> class Way, class F, class... Args>
auto start_fan_out(tolerance errors, call_options options, std::optional<std::vector<peer_id>> peers, const F& f, Args&&... args) {
    using target = call_target<F, Args...>;
    using signature = typename target::signature;
    static_assert(signature::arity == sizeof...(Args), "covey: wrong number of arguments for this function");
    static_assert(signature::template accepts<Args&&...>, "covey: an argument does not convert to the parameter type of the function");
    static_assert(!signature::reads_stream, "covey: a function that reads a stream is called on one peer at a time: use remote()");
    static_assert(!signature::gives_stream, "covey: a function that returns a stream is called on one peer at a time: use remote()");
    using values = typename signature::values;
    static_assert(wire::copyable<values>, "covey: an argument that cannot be copied goes to one peer: use remote()");
    if constexpr (signature::may_slice) signature::template refuse_sliced<is_generic_lambda<F>>(args...);
    request_ptr what = request_of(options);
    return fan_out<Way<signature>, typename target::kept, values>(errors, without_lists(options), std::move(what), std::move(peers),
                                                                  target::entry(f), target::keep(f),
                                                                  values_at_call<values>(std::forward<Args>(args)...));
}

}  // namespace detail

/// `auto each = co_await on_every(self.members(), f, args...)`: calls f on all the peers at once, and returns the results in their order:
/// `each[i].peer` and `each[i].value()`. The first error cancels the other calls, and is thrown. Peers are given as members or ids. Options
/// apply to each call. The arguments are kept once. If the list repeats peers, the calls in flight are limited to the number of different
/// ones, or 64 if that is more. @{
template <detail::names_peers Peers, class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto on_every(call_options options, const Peers& peers, F&& f, Args&&... args) {
    return detail::start_fan_out<detail::awaited_call, std::decay_t<F>>(detail::tolerance::none, options, detail::ids_of(peers), f,
                                                                        std::forward<Args>(args)...);
}
template <detail::names_peers Peers, class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto on_every(const Peers& peers, F&& f, Args&&... args) {
    return covey::on_every(call_options{}, peers, std::forward<F>(f), std::forward<Args>(args)...);
}
/// @}

/// The same, but a peer that is gone or fails has its error in its place, and the others go on: `each[i].value()` or `each[i].error()`.
/// Throws `stopped` when its caller is asked to stop. @{
template <detail::names_peers Peers, class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto try_on_every(call_options options, const Peers& peers, F&& f, Args&&... args) {
    return detail::start_fan_out<detail::awaited_call, std::decay_t<F>>(detail::tolerance::all, options, detail::ids_of(peers), f,
                                                                        std::forward<Args>(args)...);
}
template <detail::names_peers Peers, class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto try_on_every(const Peers& peers, F&& f, Args&&... args) {
    return covey::try_on_every(call_options{}, peers, std::forward<F>(f), std::forward<Args>(args)...);
}
/// @}

/// `co_await broadcast(f, args...)`: tells f to every member of this program, this peer too, 64 at a time; see `tell`. The outcomes say
/// which members could not be reached. Any other error is thrown. @{
template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto broadcast(call_options options, F&& f, Args&&... args) {
    static_cast<void>(&detail::announces_one_way_calls<F>);
    return detail::start_fan_out<detail::told_call, std::decay_t<F>>(detail::tolerance::lost_peers, options, std::nullopt, f,
                                                                     std::forward<Args>(args)...);
}
template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto broadcast(F&& f, Args&&... args) {
    return covey::broadcast(call_options{}, std::forward<F>(f), std::forward<Args>(args)...);
}
/// @}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/impl/on_every.ipp>
#endif
