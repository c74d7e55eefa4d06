// borrowed(x): an argument that is read where it is, instead of being copied at the call.
#pragma once

#include <memory>
#include <span>
#include <type_traits>

namespace covey {

namespace detail {

/// See borrowed().
template <class T>
class borrowed_value {
public:
    explicit constexpr borrowed_value(const T& value) noexcept : m_value(std::addressof(value)) {}
    constexpr const T& get() const noexcept { return *m_value; }
    constexpr operator const T&() const noexcept { return *m_value; }

private:
    const T* m_value;
};

template <class T>
inline constexpr bool is_borrowed = false;
template <class T>
inline constexpr bool is_borrowed<borrowed_value<T>> = true;

/// The type of the value that an argument stands for.
template <class T>
struct unborrowed : std::type_identity<T> {};
template <class T>
struct unborrowed<borrowed_value<T>> : std::type_identity<T> {};

}  // namespace detail

/// `co_await remote(f, borrowed(samples))`, `co_await put(borrowed(weights))`: promises that the value stays alive and unchanged until the
/// call has ended. A span or string_view parameter and `put` then read it in place. The calls of a map that run on one peer share a
/// borrowed argument, so its const methods must be thread-safe. To be used in the same expression.
template <class T>
    requires std::is_object_v<T>
constexpr detail::borrowed_value<T> borrowed(const T& value) noexcept {
    return detail::borrowed_value<T>(value);
}
/// A temporary would end before the call. Pass it as it is, which moves it.
template <class T>
    requires(!std::ranges::borrowed_range<T>)
void borrowed(const T&& value) = delete;

}  // namespace covey
