// Serialization of dense Eigen matrices and arrays. Optional: covey.hpp does not include it.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/wire/standard.hpp>

#include <Eigen/Core>

#include <cstdint>
#include <limits>

namespace covey::wire {

namespace detail {

/// Rows, columns, then the coefficients in storage order.
template <class Dense>
struct eigen_layout {
    using scalar = typename Dense::Scalar;
    using parts = type_list<scalar>;

    template <class Out>
    static void save(Out& out, const Dense& matrix) {
        const auto count = static_cast<std::size_t>(matrix.size());
        out.size(static_cast<std::size_t>(matrix.rows()));
        out.size(static_cast<std::size_t>(matrix.cols()));
        out.claim(count, sizeof(scalar));
        out.fixed(matrix.data(), count);
    }

    template <class In>
    static void load(In& in, Dense& matrix) {
        const std::uint64_t rows = in.varint();
        const std::uint64_t cols = in.varint();
        const std::size_t max_count = in.left() / (bulk<scalar> ? sizeof(scalar) : 1);
        if (!fits(rows, Dense::RowsAtCompileTime, Dense::MaxRowsAtCompileTime) ||
            !fits(cols, Dense::ColsAtCompileTime, Dense::MaxColsAtCompileTime) || (cols != 0 && rows > max_count / cols)) {
            throw error(errc::bad_message, covey::detail::concat({"a ", rows, " x ", cols, " matrix does not fit its type or the ",
                                                                  in.left(), " bytes left"}));
        }
        in.claim(rows * cols, sizeof(scalar));
        matrix.resize(static_cast<Eigen::Index>(rows), static_cast<Eigen::Index>(cols));
        in.fixed(matrix.data(), rows * cols);
    }

private:
    static bool fits(std::uint64_t extent, Eigen::Index exact, Eigen::Index max) noexcept {
        if (exact != Eigen::Dynamic) return extent == static_cast<std::uint64_t>(exact);
        return extent <= static_cast<std::uint64_t>(max != Eigen::Dynamic ? max : std::numeric_limits<Eigen::Index>::max());
    }
};

}  // namespace detail

/// @cond
template <class Scalar, int Rows, int Cols, int Options, int MaxRows, int MaxCols>
struct layout<Eigen::Matrix<Scalar, Rows, Cols, Options, MaxRows, MaxCols>>
    : detail::eigen_layout<Eigen::Matrix<Scalar, Rows, Cols, Options, MaxRows, MaxCols>> {};
template <class Scalar, int Rows, int Cols, int Options, int MaxRows, int MaxCols>
struct layout<Eigen::Array<Scalar, Rows, Cols, Options, MaxRows, MaxCols>>
    : detail::eigen_layout<Eigen::Array<Scalar, Rows, Cols, Options, MaxRows, MaxCols>> {};
/// @endcond

}  // namespace covey::wire
