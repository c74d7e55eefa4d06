// cpu_group: peers that compute together, each with its part, as MPI's ranks do; and that go on when one of them dies.
#pragma once

#include <covey/core/detail/process_limits.hpp>
#include <covey/group/detail/collectives.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/reduction.hpp>
#include <covey/task/moved.hpp>

#include <cstddef>
#include <memory>
#include <span>
#include <string>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {
/// Vectors, arrays, spans: elements in one piece.
template <class R>
concept contiguous = requires(std::remove_reference_t<R>& r) { std::span(r); };
}  // namespace detail

/// `cpu_group g = co_await cpu_group::join("train", 4);  co_await g.all_reduce(gradient, sum);`
///
/// All ranks call the same collective operations in the same order, and await each; any number of them may be under way. Elements are in memory of
/// the host and stay there, unchanged by others, until the operation has ended; where it failed they are undefined. Everything throws
/// errc::group_broken once a rank has died, has given up an operation, or has left while it is needed: `again` forms the group anew.
/// errc::bad_argument: the ranks are not at the same operation. `stopped` ends the operation and breaks the group.
/// Thread-safe but for `again`; movable. Its end tells the others that this rank has left.
class cpu_group {
    template <class R>
    using element = typename decltype(std::span(std::declval<std::remove_reference_t<R>&>()))::element_type;

public:
    /// Waits until so many peers of this program have joined the group of this name, each once. Throws errc::timed_out after `limit`,
    /// errc::bad_argument if others want another number of ranks.
    static task<cpu_group> join(std::string name, std::size_t ranks, duration limit = std::chrono::seconds(30)) {
        if (ranks == 0) throw error(errc::bad_argument, "a group needs at least 1 rank");
        if (ranks > detail::process_limits::group_size_max.get())
            throw error(errc::bad_argument, "the group has too many ranks" + detail::process_limits::group_size_max.hint());
        co_return cpu_group(co_await detail::form_group(std::move(name), static_cast<std::uint32_t>(ranks), nullptr, limit));
    }
    /// The next epoch: of all ranks that still live and have not left, each of which must await this, and of peers that are joining by then.
    /// `g = co_await g.again();` Ranks are numbered anew.
    task<cpu_group> again(duration limit = std::chrono::seconds(30)) const {
        co_return cpu_group(co_await detail::form_group(m_state->name(), 0, m_state, limit));
    }

    cpu_group() noexcept = default;
    cpu_group(cpu_group&&) noexcept = default;
    cpu_group& operator=(cpu_group&& other) noexcept {
        std::swap(m_state, other.m_state);
        return *this;
    }
    ~cpu_group() {
        if (m_state != nullptr) m_state->leave();
    }

    /// The number of this peer in the group, from 0 on.
    std::size_t rank() const noexcept { return m_state->rank(); }
    /// How many ranks there are.
    std::size_t size() const noexcept { return m_state->ranks(); }
    /// 1 for the first; each `again` counts one more.
    std::uint64_t epoch() const noexcept { return m_state->who().epoch; }
    /// By rank.
    std::span<const peer_id> members() const noexcept { return m_state->who().members; }
    /// For the library.
    const std::shared_ptr<detail::group_state>& state() const noexcept { return m_state; }

    /// Every rank has, in each place, the sum (or what `how` makes) of what all had there: to the bit the same on all.
    template <detail::contiguous R, class Reduction>
    task<void> all_reduce(R&& all, Reduction&& how) const {
        static_assert(check_closure<Reduction>());
        return reduce<element<R>>(detail::collective::all_reduce, &detail::all_reduce, span_of(all), std::forward<Reduction>(how));
    }
    /// The part of `all` that belongs to this rank: all parts have the same size, or differ by one element.
    template <detail::contiguous R>
    std::span<element<R>> part(R&& all) const noexcept {
        const std::span<element<R>> s(all);
        const detail::share mine = detail::share_of(s.size(), rank(), size());
        return s.subspan(mine.first, mine.count);
    }
    /// As all_reduce, but only `part(all)` has the result; the other elements are undefined then.
    template <detail::contiguous R, class Reduction>
    task<void> reduce_scatter(R&& all, Reduction&& how) const {
        static_assert(check_closure<Reduction>());
        return reduce<element<R>>(detail::collective::reduce_scatter, &detail::reduce_scatter, span_of(all), std::forward<Reduction>(how));
    }
    /// Each rank gives its `part(all)`, and has all parts.
    template <detail::contiguous R>
    task<void> all_gather(R&& all) const {
        const std::span<element<R>> s = span_of(all);
        const detail::operation of = detail::operation_on<element<R>>(detail::collective::all_gather, s.size());
        return m_state->run(of, detail::all_gather(*m_state, m_state->next_collective(), of, elements_of(s)));
    }
    /// All ranks have what `root` had.
    template <detail::contiguous R>
    task<void> broadcast(R&& all, std::size_t root = 0) const {
        const std::span<element<R>> s = span_of(all);
        const auto from = static_cast<std::uint32_t>(check_rank(root));
        const detail::operation of = detail::operation_on<element<R>>(detail::collective::broadcast, s.size(), from);
        return m_state->run(of, detail::broadcast(*m_state, m_state->next_collective(), of, elements_of(s), from));
    }
    /// Ends once rank `to` has received it. Messages between two ranks are received in the order in which they were sent.
    template <detail::contiguous R>
    task<void> send(const R& all, std::size_t to) const {
        using T = std::remove_const_t<element<const R>>;
        const std::span<const T> s(all);
        const detail::operation of = detail::operation_on<T>(detail::collective::message, s.size());
        const auto there = static_cast<std::uint32_t>(check_rank(to));
        return m_state->run(of, detail::send_message(*m_state, m_state->next_message_to(there), of,
                                                     elements_of(std::span<T>(const_cast<T*>(s.data()), s.size())), there));
    }
    /// As many elements as `from` sends, or errc::bad_argument at one of the two.
    template <detail::contiguous R>
    task<void> receive(R&& all, std::size_t from) const {
        const std::span<element<R>> s = span_of(all);
        const detail::operation of = detail::operation_on<element<R>>(detail::collective::message, s.size());
        const auto there = static_cast<std::uint32_t>(check_rank(from));
        return m_state->run(of, detail::receive_message(*m_state, m_state->next_message_from(there), of, elements_of(s), there));
    }
    /// Ends once all ranks are here.
    task<void> barrier() const { return m_state->run({}, detail::all_arrive(*m_state, m_state->next_collective(), {})); }

private:
    explicit cpu_group(std::shared_ptr<detail::group_state> s) noexcept : m_state(std::move(s)) {}

    template <class R>
    static std::span<element<R>> span_of(R& all) noexcept {
        static_assert(!std::is_const_v<element<R>>, "covey: these elements are written to, so they must not be const");
        return std::span<element<R>>(all);
    }
    template <class T>
    static detail::elements elements_of(std::span<T> s) noexcept {
        static_assert(std::is_trivially_copyable_v<T> && alignof(T) <= 16, "covey: collectives need trivially copyable elements");
        return {reinterpret_cast<std::byte*>(s.data()), s.size(), sizeof(T)};
    }
    std::size_t check_rank(std::size_t rank) const {
        if (rank < size()) return rank;
        throw error(errc::bad_argument, "rank " + std::to_string(rank) + " of a group of " + std::to_string(size()));
    }
    using ring = task<void>(detail::group_state&, detail::place_in_line, detail::operation, detail::elements, detail::combination);
    template <class T, class Reduction>
    task<void> reduce(detail::collective what, ring* run, std::span<T> all, Reduction how) const {
        static_assert(std::is_invocable_r_v<T, const Reduction&, const T&, const T&>,
                      "covey: a reduction must be callable as T(const T&, const T&)");
        const detail::operation of = detail::operation_on<T, Reduction>(what, all.size());
        return m_state->run(of, reduce_with(m_state, m_state->next_collective(), of, run, all, std::move(how)));
    }
    /// Keeps `how`.
    template <class T, class Reduction>
    static task<void> reduce_with(std::shared_ptr<detail::group_state> state, detail::place_in_line place, detail::operation of, ring* run,
                                  std::span<T> all, Reduction how) {
        const auto combine = [](const void* f, std::byte* into, const std::byte* from, std::size_t bytes) {
            const Reduction& each = *static_cast<const Reduction*>(f);
            T* const to = reinterpret_cast<T*>(into);
            const T* const other = reinterpret_cast<const T*>(from);
            for (std::size_t i = 0; i < bytes / sizeof(T); ++i) to[i] = each(to[i], other[i]);
        };
        co_await run(*state, std::move(place), of, elements_of(all), {combine, &how});
    }

    std::shared_ptr<detail::group_state> m_state;
};

}  // namespace covey
