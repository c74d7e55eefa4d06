// std::mdspan as a parameter of a remote function, and as a view of an object. Needs C++23. Optional: covey.hpp does not include it.
#pragma once

#include <covey/core/detail/throw_error.hpp>
#include <covey/object/view.hpp>
#include <covey/wire/detail/held_mdspan.hpp>

#include <array>
#include <concepts>
#include <cstddef>
#include <mdspan>
#include <span>
#include <utility>

namespace covey {

/// `auto matrix = as_mdspan(buffer, rows, columns)`: views the elements of a contiguous range in a shape, without a copy. Throws
/// errc::bad_argument unless the shape has exactly as many elements.
template <class Layout = std::layout_right, class Range, std::integral... Extents>
    requires std::ranges::borrowed_range<Range> && requires(Range& all) { std::span(all); }
auto as_mdspan(Range&& elements, Extents... extents) {
    const std::span all(std::forward<Range>(elements));
    const std::array<std::size_t, sizeof...(Extents)> shape{static_cast<std::size_t>(extents)...};
    if (((extents < Extents{}) || ...) || !wire::detail::has_count(shape, all.size()))
        detail::throw_error(errc::bad_argument, "the shape ", wire::detail::describe_shape(shape), " does not have ", all.size(),
                            " elements");
    return std::mdspan<typename decltype(all)::element_type, std::dextents<std::size_t, sizeof...(Extents)>, Layout>(all.data(), shape);
}

/// The same for an object that holds a vector. The result is valid as long as the view. @{
template <class Layout = std::layout_right, class T, std::integral... Extents>
auto as_mdspan(const object_view<T>& view, Extents... extents) {
    return covey::as_mdspan<Layout>(*view, extents...);
}
template <class Layout = std::layout_right, class T, std::integral... Extents>
void as_mdspan(const object_view<T>&&, Extents...) = delete;
/// @}

}  // namespace covey
