// Where the bytes lie that a call will read, so that it can go there instead of them coming to it.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/id.hpp>

#include <cstddef>
#include <cstdint>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::detail {

/// Peers, and how much of it each of them has.
class locality {
public:
    /// The others would hardly weigh more, whatever a call refers to.
    static constexpr std::size_t peers_max = 64;

    void add(peer_id who, std::uint64_t bytes);
    const std::vector<std::pair<peer_id, std::uint64_t>>& all() const noexcept { return m_all; }

private:
    std::vector<std::pair<peer_id, std::uint64_t>> m_all;
};

/// For arguments that only refer to bytes, specialised with `static void add(const T&, locality&)`; object/ does that.
template <class T>
struct bytes_of_handle;

template <class T>
concept handle_of_bytes = requires(const T& handle, locality& to) { bytes_of_handle<T>::add(handle, to); };

template <handle_of_bytes T, class A>
struct bytes_of_handle<std::vector<T, A>> {
    static void add(const std::vector<T, A>& handles, locality& to) {
        for (const T& each : handles) bytes_of_handle<T>::add(each, to);
    }
};

/// True for handles that can stand for their value, which the called peer then fetches. Specialized next to each such type.
template <class T>
inline constexpr bool is_stored_input = false;
template <class T>
inline constexpr bool is_stored_input<std::vector<T>> = is_stored_input<T>;

template <class Values>
inline constexpr bool has_handles = false;
template <class... Ts>
inline constexpr bool has_handles<std::tuple<Ts...>> = (handle_of_bytes<Ts> || ...);

/// Of a call's arguments.
template <class... Ts>
locality locality_of(const std::tuple<Ts...>& arguments) {
    locality all;
    if constexpr (has_handles<std::tuple<Ts...>>) {
        const auto add = [&all](const auto& each) {
            using type = std::decay_t<decltype(each)>;
            if constexpr (handle_of_bytes<type>) bytes_of_handle<type>::add(each, all);
        };
        std::apply([&add](const auto&... each) { (add(each), ...); }, arguments);
    }
    return all;
}

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/locality.ipp>
#endif
