// for_each, map_reduce, reduce: many inputs, of which little is kept.
#pragma once

#include <covey/call/map.hpp>

#include <cstddef>
#include <mutex>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

/// `co_await for_each(inputs, f)`: calls f with each input, on any peer, as `map` does, and drops what it gives. The range is read as calls are
/// made, so it may be of any length, and computed: only `in_flight` inputs are kept.
template <class Range, class F = detail::overloaded_name>
task<void> for_each(Range inputs, F f, map_options options = {}) {
    using value = remote_result<F, detail::input_of<Range>>;
    const auto drop = [](std::size_t, const result<value>&) {};
    return detail::map_each<false, value>(std::move(inputs), detail::map_sink::drops, std::move(f), options, drop);
}

/// `std::size_t words = co_await map_reduce(files, fn<count>, std::size_t{0}, add)`: calls f with each input, on any peer, and combines what it gives
/// here, as it comes: `add(sum, one)` changes `sum`, or gives the new one. So the order is any, and `add` has to bear that; it is called by one thread
/// at a time. The range may be of any length, as for `for_each`. Throws as `map` does.
template <class Range, class F, class T, class Combine>
task<T> map_reduce(Range inputs, F f, T initial, Combine combine, map_options options = {}) {
    using value = remote_result<F, detail::input_of<Range>>;
    static_assert(!std::is_void_v<value>, "covey: map_reduce() needs a function that returns a value: use for_each()");
    std::mutex mutex;
    const auto add = [&](std::size_t, result<value> one) {
        const std::lock_guard lock(mutex);
        if constexpr (std::is_void_v<std::invoke_result_t<Combine&, T&, value>>) {
            combine(initial, std::move(*one));
        } else {
            initial = combine(std::move(initial), std::move(*one));
        }
    };
    co_await detail::map_each<false, value>(std::move(inputs), detail::map_sink::runs_user_code, std::move(f), options, add);
    co_return initial;
}

namespace detail {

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
            while (m_from->m_piece.size() < m_from->m_size) {
                auto one = m_from->m_all.next();
                if (!one) break;
                m_from->m_piece.push_back(std::move(one->second));
            }
            return *this;
        }
        bool operator==(end_of_all) const noexcept { return m_from->m_piece.empty(); }

    private:
        in_pieces* m_from;
    };

    in_pieces(input_queue<Range>& all, std::size_t size, std::optional<std::uint64_t> elements) noexcept
        : m_all(all), m_size(size), m_elements(elements) {}
    in_pieces(in_pieces&&) noexcept = default;
    iterator begin() { return iterator(*this); }
    end_of_all end() const noexcept { return {}; }
    /// Returns the number of pieces, if the number of elements is known.
    friend std::optional<std::uint64_t> known_size(in_pieces& pieces) noexcept {
        if (!pieces.m_elements) return std::nullopt;
        return *pieces.m_elements / pieces.m_size + (*pieces.m_elements % pieces.m_size != 0 ? 1 : 0);
    }

private:
    input_queue<Range>& m_all;
    const std::size_t m_size;
    const std::optional<std::uint64_t> m_elements;
    std::vector<input_of<Range>> m_piece;
};

/// The same for a stream.
template <class T>
stream<std::vector<T>> stream_pieces(stream<T> values, std::size_t size) {
    std::vector<T> piece;
    while (std::optional<T> each = co_await values.next()) {
        piece.push_back(std::move(*each));
        if (piece.size() >= size) co_yield std::exchange(piece, std::vector<T>());
    }
    if (!piece.empty()) co_yield std::move(piece);
}

}  // namespace detail

/// `double sum = co_await reduce(values, 0.0, std::plus{})`: combines all elements of a range with `combine(a, b)`, which gives a value of the type of
/// `initial`, on all peers: `pieces_of` elements at a time go to one, and what that gives is combined here. `combine` is associative and commutative, and a
/// function object without state or with plain values. For elements that take long to combine, or are many; `parallel_reduce` is for this machine.
/// Progress is counted in pieces.
template <class Range, class T, class Combine>
task<T> reduce(Range values, T initial, Combine combine, map_options options = {}, std::size_t pieces_of = 4096) {
    using element = detail::input_of<Range>;
    const auto fold = [combine](std::vector<element> some) {
        T all_of_them(std::move(some.front()));
        for (std::size_t i = 1; i < some.size(); ++i) all_of_them = combine(std::move(all_of_them), std::move(some[i]));
        return all_of_them;
    };
    if constexpr (detail::is_stream<Range>) {
        co_return co_await map_reduce(detail::stream_pieces(std::move(values), pieces_of), fold, std::move(initial), combine, options);
    } else {
        const std::optional<std::uint64_t> elements = options.show_progress ? detail::known_size(values) : std::nullopt;
        detail::input_queue<Range> all(std::move(values));
        detail::in_pieces<Range> pieces(all, pieces_of != 0 ? pieces_of : 1, elements);
        co_return co_await map_reduce(std::move(pieces), fold, std::move(initial), combine, options);
    }
}

}  // namespace covey
