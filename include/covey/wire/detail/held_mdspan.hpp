// How a std::mdspan argument travels: its extents, and then its elements in the order of the parameter's layout.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/throw_error.hpp>
#include <covey/wire/archive.hpp>
#include <covey/wire/held_view.hpp>

#include <algorithm>
#include <array>
#include <concepts>
#include <cstddef>
#include <limits>
#include <mdspan>
#include <optional>
#include <span>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::wire {

namespace detail {

inline bool has_count(std::span<const std::size_t> shape, std::size_t count) noexcept {
    if (std::ranges::count(shape, std::size_t{0}) != 0) return count == 0;
    std::size_t product = 1;
    return std::ranges::none_of(shape, [&](std::size_t extent) { return __builtin_mul_overflow(product, extent, &product); }) &&
           product == count;
}

/// A dynamic extent is a question mark.
inline std::string describe_shape(std::span<const std::size_t> shape) {
    std::string text;
    for (const std::size_t extent : shape)
        text += (text.empty() ? "" : " x ") + (extent == std::dynamic_extent ? "?" : std::to_string(extent));
    return "[" + text + "]";
}

template <class From, class View>
concept mdspan_like = requires(const From& from) { from.mapping(); } && From::rank() == View::rank() &&
                      std::same_as<typename From::value_type, typename View::value_type>;

/// Owns what a parameter of type View shows.
template <class View>
struct md_array {
    static constexpr std::size_t rank = View::rank();
    using order = std::conditional_t<std::is_same_v<typename View::layout_type, std::layout_left>, std::layout_left, std::layout_right>;
    using dense = std::mdspan<typename View::element_type, typename View::extents_type, order>;

    md_array() = default;
    template <mdspan_like<View> From>
    explicit md_array(const From& from) {
        std::size_t count = 1;
        for (std::size_t i = 0; i < rank; ++i) count *= shape[i] = static_cast<std::size_t>(from.extent(i));
        check(count, errc::bad_argument);
        if constexpr (std::is_same_v<typename From::layout_type, order> &&
                      std::is_same_v<typename From::accessor_type, std::default_accessor<typename From::element_type>>) {
            elements.assign(from.data_handle(), from.data_handle() + count);
        } else {
            elements.reserve(count);
            for (std::array<typename From::index_type, rank> at{}; elements.size() < count;) {
                elements.push_back(from[at]);
                for (std::size_t i = 0; i < rank; ++i) {
                    const std::size_t axis = std::is_same_v<order, std::layout_left> ? i : rank - 1 - i;
                    if (++at[axis] < from.extent(axis)) break;
                    at[axis] = 0;
                }
            }
        }
    }

    operator View() const noexcept { return View(dense(elements.data(), typename View::extents_type(shape))); }

    void check(std::size_t count, errc code) const {
        constexpr auto max_index = static_cast<std::size_t>(std::numeric_limits<typename View::index_type>::max());
        std::array<std::size_t, rank> wanted{};
        bool fits = has_count(shape, count) && count <= max_index;
        for (std::size_t i = 0; i < rank; ++i) {
            wanted[i] = View::static_extent(i);
            fits = fits && (wanted[i] == std::dynamic_extent ? shape[i] <= max_index : shape[i] == wanted[i]);
        }
        if (fits) return;
        covey::detail::throw_error(code, count, " elements in the shape ", describe_shape(shape), " do not fit a parameter of the shape ",
                                   describe_shape(wanted), ", whose indices end at ", max_index);
    }

    std::array<std::size_t, rank> shape{};
    std::vector<typename View::value_type> elements;
};

}  // namespace detail

template <class T, class Extents, class Layout>
struct owner_of<std::mdspan<T, Extents, Layout>> {
    static_assert(std::is_const_v<T> && !std::is_same_v<T, const bool>,
                  "covey: an mdspan parameter needs const elements (not bool): the caller would not see changes. Return a std::vector");
    using type = detail::md_array<std::mdspan<T, Extents, Layout>>;
};

/// Unlike other views it always owns its elements, because those of the argument may have gaps or another order.
template <class T, class Extents, class Layout>
class held_view<std::mdspan<T, Extents, Layout>> {
    using shown = std::mdspan<T, Extents, Layout>;

public:
    using owner_type = detail::md_array<shown>;

    held_view() = default;
    held_view(owner_type own) noexcept : m_own(std::move(own)) {}
    template <detail::mdspan_like<shown> From>
    held_view(const From& from) : m_own(from) {}
    template <detail::mdspan_like<shown> From>
    held_view(covey::detail::borrowed_value<From> from) : m_own(from.get()) {}

    std::span<T> view() const noexcept { return m_own.elements; }
    shown& keep_view() noexcept { return m_view.emplace(m_own); }
    void own() noexcept {}
    void own_unless_borrowed() noexcept {}
    owner_type& elements() noexcept { return m_own; }
    const owner_type& elements() const noexcept { return m_own; }

private:
    owner_type m_own;
    std::optional<shown> m_view;
};

template <class View>
struct layout<detail::md_array<View>> {
    using elements = std::vector<typename View::value_type>;
    using parts = type_list<typename View::value_type>;

    template <class Out>
    static void save(Out& out, const detail::md_array<View>& all) {
        for (const std::size_t extent : all.shape) out.size(extent);
        layout<elements>::save(out, all.elements);
    }
    template <class In>
    static void load(In& in, detail::md_array<View>& all) {
        for (std::size_t& extent : all.shape) extent = in.varint();
        // Large elements arrive later, so the vector does not show their number yet.
        all.check(in.next_size(), errc::bad_message);
        layout<elements>::load(in, all.elements);
    }
};
template <class View>
inline constexpr bool is_numbers<detail::md_array<View>> = is_numbers<std::vector<typename View::value_type>>;

template <class T, class Extents, class Layout>
struct layout<held_view<std::mdspan<T, Extents, Layout>>> {
    using held = held_view<std::mdspan<T, Extents, Layout>>;
    using of_owner = layout<typename held::owner_type>;
    using parts = typename of_owner::parts;

    template <class Out>
    static void save(Out& out, const held& all) {
        of_owner::save(out, all.elements());
    }
    template <class In>
    static void load(In& in, held& all) {
        of_owner::load(in, all.elements());
    }
};

}  // namespace covey::wire
