// How a value lies in an object: as it is, or as it would travel.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/wire/codec.hpp>

#include <cstddef>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

namespace covey::detail {

/// Values whose bytes mean the same in another process. Only a class with cereal functions can hide a pointer, which put() refuses.
template <class T>
inline constexpr bool is_plain = std::is_trivially_copyable_v<T> && wire::serializable<T> && alignof(T) <= 64;

/// Any value: its bytes on the wire. Who reads it decodes them once.
template <class T>
struct object_form {
    static constexpr bool is_encoded = !is_plain<T>;
    static constexpr bool is_range = false;
    using element = std::byte;
    using seen = T;

    static bytes_view bytes(const T& value) noexcept { return std::as_bytes(std::span<const T>(&value, 1)); }
    static encoded_value encode(const T& value) {
        const writing_handles inner;
        encoded_value all;
        wire::encode(all.bytes, value);
        all.inner = inner.written();
        return all;
    }
    /// The value stays as long as the pointer.
    static std::shared_ptr<const T> see(object_state& state, const std::shared_ptr<const content>& all) {
        if constexpr (!is_encoded) {
            if (detail::see(*all).size() != sizeof(T)) throw error(errc::bad_message, "an object's size does not match its type");
            return {all, reinterpret_cast<const T*>(detail::see(*all).data())};
        } else {
            if (std::shared_ptr<const void> made = value_of(state)) return std::static_pointer_cast<const T>(std::move(made));
            const reading_handles inner(all);
            std::shared_ptr<T> value(new T(wire::make_placeholder<T>()));
            wire::decode_into(detail::see(*all), *value);
            set_value(state, value);
            return value;
        }
    }
};

/// Elements in one piece, which are seen where they lie.
template <class T, class Seen>
struct range_form {
    static constexpr bool is_encoded = false;
    static constexpr bool is_range = true;
    using element = std::remove_const_t<typename Seen::value_type>;
    using seen = Seen;

    static bytes_view bytes(const T& value) noexcept { return std::as_bytes(std::span<const element>(value.data(), value.size())); }
    static Seen see(const std::shared_ptr<const content>& all) noexcept {
        return Seen(reinterpret_cast<const element*>(detail::see(*all).data()), detail::see(*all).size() / sizeof(element));
    }
};
template <class E, class A>
    requires(is_plain<E> && !std::is_same_v<E, bool>)
struct object_form<std::vector<E, A>> : range_form<std::vector<E, A>, std::span<const E>> {};
template <class C, class Traits, class A>
struct object_form<std::basic_string<C, Traits, A>> : range_form<std::basic_string<C, Traits, A>, std::basic_string_view<C, Traits>> {};

}  // namespace covey::detail
