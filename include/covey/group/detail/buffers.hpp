// What a collective takes as a buffer: a contiguous range, or a dense matrix with the interface of Eigen's.
#pragma once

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

template <class R>
concept contiguous = span_range<R> || dense_matrix<R>;

/// Returns the elements in storage order. Precondition for reading them: the shape has no gaps.
template <contiguous R>
auto elements_of(R& all) noexcept {
    if constexpr (dense_matrix<R>) {
        return std::span(all.data(), static_cast<std::size_t>(all.innerSize() * all.outerSize()));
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
concept owning_temporary = !std::is_lvalue_reference_v<R> && ((!dense_matrix<R> && !std::ranges::borrowed_range<R>) ||
                                                              std::same_as<std::remove_cv_t<R>, typename R::PlainObject>);

struct buffer_shape {
    std::uint32_t key = 0;  ///< see matrix_key
    bool has_gaps = false;
};

/// Together with the number of elements, this gives the shape and storage order of a matrix. A range or a vector has the key 0.
constexpr std::uint32_t matrix_key(std::size_t inner_size, bool is_row_major) noexcept {
    return static_cast<std::uint32_t>(2 * (inner_size + 1) + (is_row_major ? 1 : 0));
}

template <contiguous R>
buffer_shape shape_of([[maybe_unused]] const R& all) noexcept {
    buffer_shape shape;
    if constexpr (dense_matrix<R>) {
        if constexpr (R::IsVectorAtCompileTime == 0) shape.key = matrix_key(static_cast<std::size_t>(all.innerSize()), R::IsRowMajor != 0);
        shape.has_gaps = all.innerSize() * all.outerSize() != 0 &&
                         ((all.innerSize() > 1 && all.innerStride() != 1) || (all.outerSize() > 1 && all.outerStride() != all.innerSize()));
    }
    return shape;
}

inline constexpr const char* matrix_has_gaps = "the elements of a matrix block or map are not contiguous; use a copy from eval()";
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
