// What a collective takes as a buffer: a contiguous range, an mdspan, or a dense matrix with the interface of Eigen's.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/wire/detail/addresses.hpp>
#include <covey/wire/detail/cannot_send.hpp>

#include <array>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <optional>
#include <ranges>
#include <span>
#include <type_traits>

namespace covey::detail {

/// Vectors, arrays, spans: elements in one piece.
template <class R>
concept span_range = requires(std::remove_reference_t<R>& r) { std::span(r); };

/// Matrices, arrays, maps and blocks. Whether their elements are in one piece is known only at run time.
template <class R>
concept dense_matrix = requires(std::remove_reference_t<R>& r) {
    requires std::is_pointer_v<decltype(r.data())>;
    r.innerSize() * r.innerStride() + r.outerSize() * r.outerStride();
    std::remove_cvref_t<R>::IsRowMajor;
    std::remove_cvref_t<R>::IsVectorAtCompileTime;
};

/// An mdspan of the standard library, Kokkos or CUDA, with plain access to its elements.
template <class R>
concept md_span = requires(std::remove_reference_t<R>& r) {
    requires std::is_pointer_v<typename std::remove_cvref_t<R>::data_handle_type>;
    requires std::is_lvalue_reference_v<typename std::remove_cvref_t<R>::reference>;
    requires std::remove_cvref_t<R>::is_always_strided();
    r.mapping();
};

template <class R>
concept shaped = dense_matrix<R> || md_span<R>;

template <class R>
concept contiguous = span_range<R> || shaped<R>;

/// Returns the elements in storage order. Precondition for reading them: the shape has no gaps.
template <contiguous R>
auto elements_of(R& all) noexcept {
    if constexpr (dense_matrix<R>) {
        return std::span(all.data(), static_cast<std::size_t>(all.innerSize() * all.outerSize()));
    } else if constexpr (md_span<R>) {
        return std::span(all.data_handle(), static_cast<std::size_t>(all.size()));
    } else {
        return std::span(all);
    }
}

template <contiguous R>
using element_of = std::remove_const_t<typename decltype(detail::elements_of(std::declval<std::remove_reference_t<R>&>()))::element_type>;

/// A contiguous range with the element type of another.
template <class R, class Other>
concept contiguous_like = contiguous<R> && contiguous<Other> && std::same_as<element_of<R>, element_of<Other>>;

/// For a forwarding reference: the argument is a temporary that owns its elements, and so cannot be borrowed.
template <class R>
concept owning_temporary = !std::is_lvalue_reference_v<R> &&
                           ((!shaped<R> && !std::ranges::borrowed_range<R>) || std::same_as<std::remove_cv_t<R>, typename R::PlainObject>);

struct buffer_shape {
    std::uint32_t key = 0;  ///< see matrix_key
    bool has_gaps = false;
};

/// Together with the number of elements, this gives the shape and storage order of a matrix. A range or a vector has the key 0.
constexpr std::uint32_t matrix_key(std::size_t inner_size, bool is_row_major) noexcept {
    return static_cast<std::uint32_t>(2 * (inner_size + 1) + (is_row_major ? 1 : 0));
}

/// Marks the key of more than two dimensions, which is a hash.
inline constexpr std::uint32_t hashed_shape = 0x8000'0000;

template <template <class, std::size_t...> class Extents, class Index, std::size_t... Sizes>
Extents<Index, (Sizes | std::dynamic_extent)...> all_dynamic(Extents<Index, Sizes...>);

/// Strides cannot tell the order where extents are 1, so a layout that fixes them is asked with other extents.
template <md_span R>
bool is_row_major(const R& all) noexcept {
    using dynamic_mapping = typename R::layout_type::template mapping<decltype(detail::all_dynamic(all.extents()))>;
    if constexpr (R::rank() < 2) {
        return true;
    } else if constexpr (R::is_always_exhaustive()) {
        std::array<typename R::index_type, R::rank()> twos{};
        twos.fill(2);
        return dynamic_mapping(typename dynamic_mapping::extents_type(twos)).stride(0) != 1;
    } else {
        return all.stride(0) >= all.stride(R::rank() - 1);
    }
}

/// As that of a matrix, its key leaves out the outermost extent, along which collectives split and join buffers.
template <md_span R>
buffer_shape dense_shape(const R& all) noexcept {
    const bool is_row_major = detail::is_row_major(all);
    buffer_shape shape;
    std::size_t step = 1;
    std::uint64_t inner = is_row_major ? 1 : 0;
    for (std::size_t i = 0; i != R::rank(); ++i) {
        const std::size_t axis = is_row_major ? R::rank() - 1 - i : i;
        const auto extent = static_cast<std::size_t>(all.extent(axis));
        if constexpr (R::rank() != 0) shape.has_gaps |= !all.empty() && extent > 1 && static_cast<std::size_t>(all.stride(axis)) != step;
        if (i + 1 == R::rank()) break;
        step *= extent;
        inner = hash_combine(inner, extent);
        shape.key = i == 0 ? matrix_key(extent, is_row_major) : static_cast<std::uint32_t>(inner) | hashed_shape;
    }
    return shape;
}

template <contiguous R>
buffer_shape shape_of([[maybe_unused]] const R& all) noexcept {
    buffer_shape shape;
    if constexpr (dense_matrix<R>) {
        if constexpr (R::IsVectorAtCompileTime == 0) shape.key = matrix_key(static_cast<std::size_t>(all.innerSize()), R::IsRowMajor != 0);
        shape.has_gaps = all.innerSize() * all.outerSize() != 0 &&
                         ((all.innerSize() > 1 && all.innerStride() != 1) || (all.outerSize() > 1 && all.outerStride() != all.innerSize()));
    } else if constexpr (md_span<R>) {
        shape = detail::dense_shape(all);
    }
    return shape;
}

inline constexpr const char* matrix_has_gaps =
    "the elements of a matrix block, map or mdspan are not contiguous; use a copy, as from eval()";
inline constexpr const char* matrices_differ =
    "the input and output matrices differ in storage order, or in the length of their columns (rows, if row-major)";

/// True for the types that are known to consist of addresses. Others are examined at run time.
template <class T>
inline constexpr bool is_address = std::is_pointer_v<T> || wire::detail::is_span<T> || wire::detail::is_a<T, std::basic_string_view> ||
                                   wire::detail::is_a<T, std::reference_wrapper> || std::forward_iterator<T>;
template <class T, std::size_t N>
inline constexpr bool is_address<std::array<T, N>> = is_address<T>;
template <class T>
inline constexpr bool is_address<std::optional<T>> = is_address<T>;

/// Refuses elements that hold addresses.
template <class T, std::size_t Extent>
void check_sent_elements(std::span<T, Extent> sent) {
    static_assert(!is_address<std::remove_const_t<T>>,
                  "covey: these elements are pointers, views or iterators, whose addresses are invalid on another peer: send the values "
                  "that they refer to, for example a std::vector<std::string> with broadcast_value()");
    wire::detail::check_addresses<std::remove_const_t<T>>(sent.data(), sent.size(), "by a collective");
}

}  // namespace covey::detail
