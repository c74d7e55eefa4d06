// What stands for a std::span<const T> or a std::string_view on its way: the sender's elements, or the receiver's own.
#pragma once

#include <covey/wire/borrowed.hpp>
#include <covey/wire/standard.hpp>

#include <concepts>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::wire {

/// The container that can own what a view shows; none for all other types.
template <class View>
struct owner_of {};
template <class T>
    requires(!std::same_as<T, bool>)  // std::vector<bool> has none
struct owner_of<std::span<const T>> {
    using type = std::vector<T>;
};
template <class C, class Traits>
struct owner_of<std::basic_string_view<C, Traits>> {
    using type = std::basic_string<C, Traits>;
};

/// A span or a string_view.
template <class T>
concept element_view = requires { typename owner_of<T>::type; };

/// Made of a container that stays where it is, or of another view, it refers to these elements, which must then be there as long as
/// it is. Of a container that is moved here it takes them. What was read it owns.
template <element_view View>
class held_view {
public:
    /// The container that such a view can be of.
    using owner_type = typename owner_of<View>::type;

    held_view() = default;
    /// See above: refers to the elements of `from`, or takes them if it is a container that is moved here.
    template <class From>
        requires(!std::same_as<std::remove_cvref_t<From>, held_view> && !covey::detail::is_borrowed<std::remove_cvref_t<From>> &&
                 std::is_convertible_v<From, View>)
    held_view(From&& from) {
        if constexpr (std::same_as<From, owner_type>) {
            m_own = std::move(from);
        } else {
            refer(from);
            if constexpr (std::ranges::range<From> && !std::ranges::borrowed_range<From>) own();
        }
    }
    /// Refers to elements that their owner has promised to keep as they are.
    template <class From>
        requires std::is_convertible_v<const From&, View>
    held_view(covey::detail::borrowed_value<From> from) noexcept : m_view(from.get()), m_refers(true), m_is_borrowed(true) {}

    /// What it shows now.
    View view() const noexcept { return m_refers ? m_view : View(m_own); }
    /// The same, which stays as long as this does and is not changed.
    View& keep_view() noexcept {
        m_view = view();
        return m_view;
    }
    /// From now on it refers to nobody's elements but its own.
    void own() {
        if (!m_refers) return;
        m_own.assign(m_view.begin(), m_view.end());
        m_refers = false;
    }
    /// The same, unless the elements are borrowed.
    void own_unless_borrowed() {
        if (!m_is_borrowed) own();
    }
    /// To be read into.
    owner_type& elements() noexcept {
        m_refers = false;
        return m_own;
    }

private:
    void refer(View view) noexcept {
        m_view = view;
        m_refers = true;
    }

    View m_view{};
    bool m_refers = false;
    bool m_is_borrowed = false;
    owner_type m_own;
};

/// See held_view::own; nothing for all other types. @{
template <class T>
void own_elements(T&) noexcept {}
template <class View>
void own_elements(held_view<View>& v) {
    v.own();
}
/// @}

/// The bytes are those of the container.
template <class View>
struct layout<held_view<View>> {
    using owner = typename owner_of<View>::type;
    using parts = typename layout<owner>::parts;

    template <class Out>
    static void save(Out& out, const held_view<View>& v) {
        const View all = v.view();
        if constexpr (is_numbers<owner>) {
            out.numbers(all.data(), all.size());
        } else {
            out.elements(all, all.size(), sizeof(typename owner::value_type));
        }
    }
    template <class In>
    static void load(In& in, held_view<View>& v) {
        layout<owner>::load(in, v.elements());
    }
};
/// As that of the container.
template <class View>
inline constexpr bool is_numbers<held_view<View>> = is_numbers<typename owner_of<View>::type>;

namespace detail {

template <class T>
void own_unless_borrowed(T&) noexcept {}
template <class View>
void own_unless_borrowed(held_view<View>& v) {
    v.own_unless_borrowed();
}

template <class T>
struct travelling_type {
    using type = T;
    using owner = T;
};
template <element_view T>
struct travelling_type<T> {
    using type = held_view<T>;
    using owner = typename owner_of<T>::type;
};

}  // namespace detail

/// What a parameter of type T (no reference, no const) is kept in on its way: T, but for a view.
template <class T>
using kept_t = typename detail::travelling_type<T>::type;
/// The type that writes the same bytes as T, to be named in schemas: T, but for a view.
template <class T>
using owned_t = typename detail::travelling_type<T>::owner;

}  // namespace covey::wire
