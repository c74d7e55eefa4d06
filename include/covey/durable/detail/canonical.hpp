// One encoding for equal values. An unordered container is encoded in the order of its buckets, and zero has two signs.
#pragma once

#include <covey/durable/detail/codec.hpp>

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

namespace covey::durable::detail {

template <class T>
concept unordered = wire::has_layout<T> && requires { typename T::hasher; };

template <class T>
struct has_several_encodings : std::bool_constant<std::is_floating_point_v<T> || unordered<T>> {};

template <class T>
void normalize(T& value);

/// Inserts the elements into a new container in the order of their encodings, which fixes the order of iteration.
template <class Container>
void normalize_associative(Container& container) {
    std::vector<typename Container::node_type> nodes;
    std::vector<std::pair<std::string, std::size_t>> order;
    while (!container.empty()) {
        auto& node = nodes.emplace_back(container.extract(container.begin()));
        if constexpr (requires { node.mapped(); }) {
            normalize(node.key());
            normalize(node.mapped());
            order.emplace_back(encode(node.key(), node.mapped()), order.size());
        } else {
            normalize(node.value());
            order.emplace_back(encode(node.value()), order.size());
        }
    }
    if constexpr (unordered<Container>) std::sort(order.begin(), order.end());
    Container rebuilt;
    for (const auto& each : order) rebuilt.insert(rebuilt.end(), std::move(nodes[each.second]));
    container.swap(rebuilt);
}

/// Changes a value into the one of its equals that is compared. Constants and what shared pointers refer to stay as they are.
template <class T>
void normalize([[maybe_unused]] T& value) {
    if constexpr (!std::is_const_v<T> && any_has_part<has_several_encodings>(wire::type_list<T>{})) {
        constexpr auto normalize_each = [](auto&... parts) { (normalize(parts), ...); };
        if constexpr (std::is_floating_point_v<T>) {
            if (value == 0) value = 0;
        } else if constexpr (std::is_class_v<T> && !wire::has_layout<T>) {
            wire::with_members(value, normalize_each);
        } else if constexpr (requires { typename T::node_type; }) {
            normalize_associative(value);
        } else if constexpr (wire::detail::is_a<T, std::optional> || wire::detail::is_a<T, std::unique_ptr>) {
            if (value) normalize(*value);
        } else if constexpr (wire::detail::is_a<T, std::variant>) {
            std::visit(normalize_each, value);
        } else if constexpr (wire::detail::is_a<T, std::tuple> || wire::detail::is_a<T, std::pair>) {
            std::apply(normalize_each, value);
        } else if constexpr (requires { normalize(*std::begin(value)); }) {
            for (auto& each : value) normalize(each);
        }
    }
}

/// Turns an encoding into the one that all equal values share.
using canonicalizer = std::string (*)(std::string_view encoded);

template <class... Ts>
std::string canonical(std::string_view encoded) {
    std::tuple<Ts...> values = wire::decode_tuple<Ts...>(as_bytes_view(encoded));
    normalize(values);
    return std::apply([](const Ts&... each) { return encode(each...); }, values);
}

/// Returns null if these types have one encoding for each value.
template <class... Ts>
constexpr canonicalizer canonicalizer_of() {
    if constexpr (any_has_part<has_several_encodings>(wire::type_list<Ts...>{})) {
        return &canonical<Ts...>;
    } else {
        return nullptr;
    }
}

}  // namespace covey::durable::detail
