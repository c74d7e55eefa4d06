// Sums and vectors of a function's results, without the compile time of <ranges>.
#pragma once

#include <functional>
#include <iterator>
#include <type_traits>
#include <vector>

namespace covey::data::detail {

/// Returns the sum of `get(item)`, in the type of those values.
auto sum_of(const auto& items, auto get) {
    std::decay_t<decltype(std::invoke(get, *std::begin(items)))> sum{};
    for (const auto& each : items) sum += std::invoke(get, each);
    return sum;
}

/// Returns `get(item)` for each item, in order.
auto vector_of(const auto& items, auto get) {
    std::vector<std::decay_t<decltype(std::invoke(get, *std::begin(items)))>> all;
    all.reserve(std::size(items));
    for (const auto& each : items) all.push_back(std::invoke(get, each));
    return all;
}

}  // namespace covey::data::detail
