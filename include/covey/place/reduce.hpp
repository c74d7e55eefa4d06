// for_each, map_reduce, reduce: many inputs, of which little is kept.
#pragma once

#include <covey/call/map.hpp>

#include <cstddef>
#include <cstdint>
#include <map>
#include <mutex>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

/// `co_await for_each(inputs, f, shared...)`: calls f with each input, on any peer, as `map` does, and drops the results. The range may
/// have any length. @{
template <detail::map_inputs Range, class F = detail::overloaded_name, class... Shared>
task<void> for_each(Range&& inputs, F f, map_options options = {}, Shared&&... shared) {
    auto function = detail::map_function<detail::input_of<detail::map_argument<Range>>>(f, std::forward<Shared>(shared)...);
    const auto drop = [](std::size_t, const auto&) {};
    return detail::map_each<false>(detail::taken(std::forward<Range>(inputs)), detail::map_sink::drops, std::move(function), options, drop);
}
template <detail::map_inputs Range, class F = detail::overloaded_name, detail::shared_argument_type First, class... Shared>
task<void> for_each(Range&& inputs, F f, First&& first, Shared&&... shared) {
    return covey::for_each(std::forward<Range>(inputs), f, map_options{}, std::forward<First>(first), std::forward<Shared>(shared)...);
}
/// @}

namespace detail {

template <class Range, class Function, class T, class Combine>
task<T> map_and_combine(Range inputs, Function function, T initial, Combine combine, map_options options, std::string_view noun) {
    using value = map_value<Range, Function>;
    static_assert(!std::is_void_v<value>, "covey: map_reduce() needs a function that returns a value: use for_each()");
    call_service& calls = calls_of(co_await get_context());
    result_order order(calls);
    std::mutex mutex;                                              // guards `initial` and `early`
    std::map<std::size_t, std::pair<value, std::uint64_t>> early;  // with the bytes that each holds
    const auto use = [&](value& one, std::uint64_t bytes) {
        if constexpr (std::is_void_v<std::invoke_result_t<Combine&, T&, value>>) {
            combine(initial, std::move(one));
        } else {
            initial = combine(std::move(initial), std::move(one));
        }
        order.advance(bytes);
    };
    const auto add = [&](std::size_t index, result<value> one) {
        const std::lock_guard lock(mutex);
        if (index != order.next()) {
            constexpr std::uint64_t node_bytes = 64;
            const std::uint64_t bytes = node_bytes + size_in_memory(*one);
            early.try_emplace(index, std::move(*one), bytes);
            return order.hold(bytes);
        }
        use(*one, 0);
        while (!early.empty() && early.begin()->first == order.next()) {
            const auto held = early.extract(early.begin());
            use(held.mapped().first, held.mapped().second);
        }
    };
    co_await map_each<false>(std::move(inputs), map_sink::runs_user_code, std::move(function), options, add, noun, &order);
    co_return initial;
}

}  // namespace detail

/// `std::size_t words = co_await map_reduce(files, fn<count>, std::size_t{0}, add, shared...)`: calls f with each input, on any peer, and
/// combines the results here, in the order of the inputs: `add(sum, one)` changes `sum`, or returns the new one. It is called by one thread
/// at a time. Results that come early wait in memory, so a slow input does not hold up the others. The range may have any length. Throws as `map` does. @{
template <detail::map_inputs Range, class F, class T, class Combine, class... Shared>
task<T> map_reduce(Range&& inputs, F f, T initial, Combine&& combine, map_options options = {}, Shared&&... shared) {
    auto function = detail::map_function<detail::input_of<detail::map_argument<Range>>>(f, std::forward<Shared>(shared)...);
    return detail::map_and_combine(detail::taken(std::forward<Range>(inputs)), std::move(function), std::move(initial),
                                   std::forward<Combine>(combine), options, detail::map_input_noun);
}
template <detail::map_inputs Range, class F, class T, class Combine, detail::shared_argument_type First, class... Shared>
task<T> map_reduce(Range&& inputs, F f, T initial, Combine&& combine, First&& first, Shared&&... shared) {
    return covey::map_reduce(std::forward<Range>(inputs), f, std::move(initial), std::forward<Combine>(combine), map_options{},
                             std::forward<First>(first), std::forward<Shared>(shared)...);
}
/// @}

namespace detail {

/// A piece ends early once its elements have so many bytes.
inline constexpr std::size_t max_piece_bytes = std::size_t{4} << 20;

/// Elements of a range, so many at a time.
template <class Range>
class in_pieces {
public:
    struct end_of_all {};
    class iterator {
    public:
        explicit iterator(in_pieces& from) : m_from(&from) { ++*this; }
        std::vector<input_of<Range>>& operator*() const noexcept { return m_from->m_piece; }
        iterator& operator++() {
            m_from->m_piece.clear();
            for (std::size_t bytes = 0; m_from->m_piece.size() < m_from->m_size && bytes < max_piece_bytes;) {
                auto one = m_from->m_all.next();
                if (!one) break;
                bytes += size_in_memory(one->second);
                m_from->m_piece.push_back(std::move(one->second));
            }
            return *this;
        }
        bool operator==(end_of_all) const noexcept { return m_from->m_piece.empty(); }

    private:
        in_pieces* m_from;
    };

    in_pieces(input_queue<Range>& all, std::size_t size, std::uint64_t elements) noexcept
        : m_all(all), m_size(size), m_elements(elements) {}
    in_pieces(in_pieces&&) noexcept = default;
    iterator begin() { return iterator(*this); }
    end_of_all end() const noexcept { return {}; }
    /// Returns the number of pieces, if the number of elements is known.
    friend std::uint64_t known_size(in_pieces& pieces) noexcept {
        if (pieces.m_elements == UINT64_MAX) return UINT64_MAX;
        return pieces.m_elements / pieces.m_size + (pieces.m_elements % pieces.m_size != 0 ? 1 : 0);
    }

private:
    input_queue<Range>& m_all;
    const std::size_t m_size;
    const std::uint64_t m_elements;
    std::vector<input_of<Range>> m_piece;
};

/// The same for a stream.
template <class T>
stream<std::vector<T>> stream_pieces(stream<T> values, std::size_t size) {
    std::vector<T> piece;
    std::size_t bytes = 0;
    while (std::optional<T> each = co_await values.next()) {
        bytes += size_in_memory(*each);
        piece.push_back(std::move(*each));
        if (piece.size() < size && bytes < max_piece_bytes) continue;
        bytes = 0;
        co_yield std::exchange(piece, std::vector<T>());
    }
    if (!piece.empty()) co_yield std::move(piece);
}

template <class Range, class T, class Combine>
task<T> reduce_in_pieces(Range values, T initial, Combine combine, map_options options, std::size_t pieces_of) {
    using element = input_of<Range>;
    const auto fold = [combine](std::vector<element> some) {
        T all_of_them(std::move(some.front()));
        for (std::size_t i = 1; i < some.size(); ++i) all_of_them = combine(std::move(all_of_them), std::move(some[i]));
        return all_of_them;
    };
    const auto start = [&](auto pieces) {
        return map_and_combine(std::move(pieces), map_function<std::vector<element>>(fold), std::move(initial), combine, options,
                               "piece of a reduction");
    };
    if constexpr (is_stream<Range>) {
        co_return co_await start(stream_pieces(std::move(values), pieces_of));
    } else {
        const std::uint64_t elements = options.show_progress ? known_size(values) : UINT64_MAX;
        input_queue<Range> all(std::move(values));
        co_return co_await start(in_pieces<Range>(all, pieces_of != 0 ? pieces_of : 1, elements));
    }
}

}  // namespace detail

/// `double sum = co_await reduce(values, 0.0, std::plus{})`: combines all elements of a range with `combine(a, b)`, which gives a value of the type of
/// `initial`, on all peers: `pieces_of` elements at a time go to one, and what that gives is combined here. `combine` is associative, and a
/// function object without state or with plain values. For elements that take long to combine, or are many; `parallel_reduce` is for this machine.
/// A piece also ends at 4 MiB. Progress is counted in pieces.
template <detail::map_inputs Range, class T, class Combine>
task<T> reduce(Range&& values, T initial, Combine combine, map_options options = {}, std::size_t pieces_of = 4096) {
    return detail::reduce_in_pieces(detail::taken(std::forward<Range>(values)), std::move(initial), combine, options, pieces_of);
}

}  // namespace covey
