// Gangs: pieces of work that run at the same time, or not at all.
#pragma once

#include <covey/call/options.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/result.hpp>
#include <covey/core/option_text.hpp>
#include <covey/place/gang_plan.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/when_all.hpp>

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <utility>
#include <vector>

namespace covey {

/// What each place of a gang has, and where they are: `gang g = co_await make_gang(8, {.layout = gang_layout::spread, .gpus = 1})`.
struct gang_options {
    gang_layout layout = gang_layout::pack;  ///< on how many machines the places are
    /// How long to wait until all places are free at once; zero: as long as the caller does.
    time_span deadline{};
    /// See call_options. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
};

/// Places on peers, each with its resources, until this is destroyed or its own peer is lost. Movable. It must be destroyed before its peer.
class gang {
public:
    gang() noexcept = default;

    std::size_t size() const noexcept { return m_places.size(); }
    /// The peer that place i is on.
    peer_id peer(std::size_t i) const noexcept { return m_places[i].peer; }
    /// `remote(g.at(i), f, args...)`: f runs at that place, with what it has. Several calls may use one place.
    call_options at(std::size_t i, call_options options = {}) const noexcept {
        options.target = m_places[i].peer;
        options.reservation = m_places[i].number;
        return options;
    }

private:
    struct seat {
        peer_id peer;
        std::uint64_t number = 0;
        stream<std::uint64_t> held;  // as long as it is there
    };
    friend task<gang> make_gang(std::size_t n, gang_options options);
    static task<gang> make(std::size_t n, gang_layout layout, duration limit, detail::request_ptr what);

    std::vector<seat> m_places;
};

/// n places, all or none: waits until there is room for all of them at the same time, and takes nothing before. n is 1 to the limit
/// gang_size_max. Throws
/// errc::no_such_resources, at once, when the members have not so much in all (and no process for a GPU is being started, and no node type would help), errc::timed_out, errc::bad_argument and `stopped`.
task<gang> make_gang(std::size_t n, gang_options options = {});

namespace detail {

template <class R>
task<result<R>> result_of(task<R> t, bool keeps_error = true) {
    result<R> ended;
    try {
        if constexpr (std::is_void_v<R>) {
            co_await std::move(t);
            ended = std::monostate{};
        } else {
            ended = co_await std::move(t);
        }
    } catch (const stopped&) {
        throw;
    } catch (...) {
        if (!keeps_error) throw;
        ended = std::current_exception();
    }
    co_return ended;
}

template <bool KeepsErrors, class F, class... Args>
auto call_each_place(const gang& g, const F& f, const Args&... args) {
    using value = remote_result<F, Args...>;
    std::vector<task<result<value>>> calls;
    for (std::size_t i = 0; i < g.size(); ++i) calls.push_back(detail::result_of<value>(remote(g.at(i), f, args...), KeepsErrors));
    return when_all(std::move(calls));
}

}  // namespace detail

/// `std::vector<result<R>> each = co_await on_every(g, f, args...)`: calls f once at each place, all at the same time. The first error
/// cancels the other calls, and is thrown. Where f is to know its place: `remote(g.at(i), f, i, args...)`.
template <class F, class... Args>
auto on_every(const gang& g, const F& f, const Args&... args) {
    return detail::call_each_place<false>(g, f, args...);
}
/// The same, but a call that fails has its error in its place, and the others go on.
template <class F, class... Args>
auto try_on_every(const gang& g, const F& f, const Args&... args) {
    return detail::call_each_place<true>(g, f, args...);
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/place/impl/teams/gang.ipp>
#endif
