// The elements of a range, which several coroutines take one by one.
#pragma once

#include <covey/task/async_mutex.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/detail/slicing.hpp>

#include <cstddef>
#include <iterator>
#include <mutex>
#include <optional>
#include <type_traits>
#include <utility>

namespace covey::detail {

/// Finds `begin` and `end` as a range-based for loop does, also where they are free functions.
namespace range_access {
using std::begin;
using std::end;
template <class Range>
auto first(Range& all) -> decltype(begin(all)) {
    return begin(all);
}
template <class Range>
auto last(Range& all) -> decltype(end(all)) {
    return end(all);
}
}  // namespace range_access

template <class Range>
std::decay<decltype(*range_access::first(std::declval<Range&>()))> input_type(Range&);
template <class T>
std::decay<T> input_type(stream<T>&);
template <class Range>
using input_of = typename decltype(detail::input_type(std::declval<Range&>()))::type;

/// Whether its elements go with it. Those of a view are somebody else's, and are copied.
template <class Range>
inline constexpr bool owns_elements = !std::ranges::enable_view<std::remove_cvref_t<Range>> && !std::is_lvalue_reference_v<Range>;

/// Thread-safe; the range is read by one at a time, and no further than what was taken, so it may be as long as it likes, or computed.
template <class Range>
class input_queue {
public:
    using input = input_of<Range>;

    explicit input_queue(Range all) : m_all(std::move(all)), m_next(range_access::first(m_all)) {}

    /// The next one and its place; none: there are no more.
    std::optional<std::pair<std::size_t, input>> next() {
        const std::lock_guard lock(m_mutex);
        if (!advance()) return std::nullopt;
        std::optional<std::pair<std::size_t, input>> one;
        if constexpr (wire::detail::sliceable<input> && std::is_reference_v<decltype(*m_next)>) {
            m_is_taken = true;
            auto&& element = *m_next;
            wire::detail::refuse_sliced<input>(element);
            if constexpr (owns_elements<Range>) {
                one.emplace(m_count++, std::move(element));
            } else {
                one.emplace(m_count++, static_cast<decltype(element)>(element));
            }
        } else if constexpr (owns_elements<Range>) {
            one.emplace(m_count++, std::move(*m_next));
        } else {
            one.emplace(m_count++, *m_next);
        }
        m_is_taken = true;
        return one;
    }
    /// Returns how many have been taken.
    std::size_t taken() {
        const std::lock_guard lock(m_mutex);
        return m_count;
    }
    /// Returns true if `holds(input)` for all that are left. It reads them, so the range must allow several passes.
    template <class Predicate>
    bool all_left(Predicate holds) {
        const std::lock_guard lock(m_mutex);
        if (!advance()) return true;
        auto each = m_next;
        while (each != range_access::last(m_all) && holds(*each)) ++each;
        return each == range_access::last(m_all);
    }

private:
    /// Returns false at the end. An increment may block or throw, so it waits until the next input is wanted.
    bool advance() {
        if (std::exchange(m_is_taken, false)) {
            m_is_broken = true;
            ++m_next;
            m_is_broken = false;
        }
        return !m_is_broken && !(m_next == range_access::last(m_all));
    }

    std::mutex m_mutex;
    Range m_all;
    decltype(range_access::first(std::declval<Range&>())) m_next;
    std::size_t m_count = 0;
    bool m_is_taken = false;   // the element at m_next
    bool m_is_broken = false;  // an increment has thrown
};

/// The same for a stream, whose `next` is awaited.
template <class T>
class input_queue<stream<T>> {
public:
    explicit input_queue(stream<T> all) noexcept : m_all(std::move(all)) {}

    task<std::optional<std::pair<std::size_t, T>>> next() {
        const async_mutex::guard lock = co_await m_mutex.lock();
        std::optional<T> item = co_await m_all.next();
        std::optional<std::pair<std::size_t, T>> one;
        if (item) one.emplace(m_count++, std::move(*item));
        co_return one;
    }

private:
    async_mutex m_mutex;
    stream<T> m_all;
    std::size_t m_count = 0;
};

/// `co_await next_input(queue)` takes the next input of a range or a stream. @{
template <class Range>
auto next_input(input_queue<Range>& queue) noexcept {
    struct ready : std::suspend_never {
        explicit ready(input_queue<Range>& q) noexcept : from(&q) {}
        auto await_resume() const { return from->next(); }
        input_queue<Range>* from;
    };
    return ready(queue);
}
template <class T>
auto next_input(input_queue<stream<T>>& queue) {
    return queue.next();
}
/// @}

}  // namespace covey::detail
