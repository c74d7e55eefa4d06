// The type of map_options::progress.
#pragma once

#include <covey/core/config.hpp>

#include <array>
#include <cstddef>
#include <cstdint>
#include <new>
#include <string_view>
#include <type_traits>

namespace covey {

namespace detail {

/// As a default argument, this lives as long as the other temporaries of the call, so it tells whether they still exist. Thread-safe.
class expression_lifetime {
public:
    expression_lifetime();
    expression_lifetime(const expression_lifetime&) = delete;
    expression_lifetime& operator=(const expression_lifetime&) = delete;
    ~expression_lifetime();

    /// Throws errc::bad_argument if the object with this id has been destroyed.
    static void require(std::uint64_t id);

    const std::uint64_t id;
};

inline constexpr std::size_t max_stored_callback = 64;

template <class F>
concept stored_callback = std::is_trivially_copy_constructible_v<F> && std::is_trivially_destructible_v<F> &&
                          sizeof(F) <= max_stored_callback && alignof(F) <= alignof(void*);

}  // namespace detail

/// A callable `f(n)` that is told how many inputs are done. A named callable is referred to and must outlive the map. A temporary is
/// copied if it is small and trivially copyable, as `[&]` is. Any other temporary ends with its expression, and a map that calls it later
/// fails with errc::bad_argument.
class progress_callback {
public:
    progress_callback() noexcept = default;
    // NOLINTBEGIN(*-missing-std-forward): these overloads only tell temporaries from named callables
    /// Refers to `f`, or copies it. @{
    template <class F>
        requires(!std::is_same_v<std::remove_cv_t<F>, progress_callback> && std::is_invocable_v<F&, std::size_t>)
    progress_callback(F& f) noexcept {
        store([g = &f](std::size_t done) { (*g)(done); });
    }
    template <detail::stored_callback F>
        requires(std::is_object_v<F> && !std::is_same_v<std::remove_cv_t<F>, progress_callback> && std::is_invocable_v<F&, std::size_t>)
    progress_callback(F&& f) noexcept {
        store(f);
    }
    template <class F>
        requires(std::is_object_v<F> && !detail::stored_callback<F> && !std::is_same_v<std::remove_cv_t<F>, progress_callback> &&
                 std::is_invocable_v<F&, std::size_t>)
    progress_callback(F&& f, const detail::expression_lifetime& lifetime = detail::expression_lifetime()) noexcept {
        store([g = &f, id = lifetime.id](std::size_t done) {
            detail::expression_lifetime::require(id);
            (*g)(done);
        });
    }
    /// @}
    // NOLINTEND(*-missing-std-forward)

    /// Returns false if there is no callable.
    explicit operator bool() const noexcept { return m_call != nullptr; }
    /// Calls the callable, which must exist.
    void operator()(std::size_t done) const { m_call(m_bytes.data(), done); }

private:
    template <class F>
    void store(const F& f) noexcept {
        ::new (static_cast<void*>(m_bytes.data())) F(f);
        m_call = [](void* g, std::size_t done) { (*std::launder(static_cast<F*>(g)))(done); };
    }

    alignas(void*) mutable std::array<std::byte, detail::max_stored_callback> m_bytes{};
    void (*m_call)(void*, std::size_t) = nullptr;
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/impl/progress_callback.ipp>
#endif
