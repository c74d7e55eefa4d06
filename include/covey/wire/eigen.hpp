// Serialization of Eigen's dense and sparse matrices. Optional: covey.hpp does not include it.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/wire/archive.hpp>

#include <Eigen/Core>
#include <Eigen/SparseCore>

#include <algorithm>
#include <cstdint>
#include <limits>
#include <span>
#include <utility>
#include <vector>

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

    /// Writes the start of what `save` writes, and returns the rest. Such a value equals its decoded copy.
    static bytes_view save_head(byte_buffer& head, const Dense& matrix)
        requires bulk<scalar>
    {
        native_output out(head);
        out.size(static_cast<std::size_t>(matrix.rows()));
        out.size(static_cast<std::size_t>(matrix.cols()));
        return std::as_bytes(std::span(matrix.data(), static_cast<std::size_t>(matrix.size())));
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

/// Rows, columns, the number of stored coefficients, and for each column (row, if row-major) its number of them, each after its index.
/// Indices ascend. Stored zeros are kept, and the matrix arrives compressed.
template <class Sparse>
struct sparse_layout {
    using scalar = typename Sparse::Scalar;
    using index = typename Sparse::StorageIndex;
    using parts = type_list<scalar>;

    template <class Out>
    static void save(Out& out, const Sparse& matrix) {
        const auto count = static_cast<std::size_t>(matrix.nonZeros());
        out.size(static_cast<std::size_t>(matrix.rows()));
        out.size(static_cast<std::size_t>(matrix.cols()));
        out.size(count);
        out.claim(count, sizeof(scalar) + sizeof(index));
        std::vector<std::pair<Eigen::Index, const scalar*>> line;
        for (Eigen::Index outer = 0; outer < matrix.outerSize(); ++outer) {
            line.clear();
            for (typename Sparse::InnerIterator each(matrix, outer); each; ++each) line.emplace_back(each.index(), &each.value());
            if (!std::is_sorted(line.begin(), line.end())) std::sort(line.begin(), line.end());  // some algorithms leave them unsorted
            out.size(line.size());
            Eigen::Index previous = -1;
            for (const auto& [inner, value] : line) {
                if (inner <= std::exchange(previous, inner) || inner >= matrix.innerSize()) {
                    throw error(errc::bad_argument, "a sparse matrix has an index twice or out of range: build it with setFromTriplets");
                }
                out.size(static_cast<std::size_t>(inner));
                out(*value);
            }
        }
    }

    template <class In>
    static void load(In& in, Sparse& matrix) {
        const std::uint64_t rows = in.varint();
        const std::uint64_t cols = in.varint();
        const std::uint64_t outer_size = Sparse::IsRowMajor ? rows : cols;
        const std::uint64_t inner_size = Sparse::IsRowMajor ? cols : rows;
        const std::size_t count = in.count(sizeof(scalar) + sizeof(index));
        constexpr auto max_index = static_cast<std::uint64_t>(std::numeric_limits<index>::max());
        if (rows > max_index || cols > max_index || count > max_index || outer_size > in.left() ||
            (Sparse::IsVectorAtCompileTime && outer_size != 1)) {
            throw error(errc::bad_message, covey::detail::concat({"a sparse ", rows, " x ", cols, " matrix does not fit its type or the ",
                                                                  in.left(), " bytes left"}));
        }
        Sparse result(static_cast<Eigen::Index>(rows), static_cast<Eigen::Index>(cols));
        result.reserve(static_cast<Eigen::Index>(count));
        std::uint64_t left = count;
        for (Eigen::Index outer = 0; outer < result.outerSize(); ++outer) {
            const std::uint64_t in_line = in.varint();
            if (in_line > left) throw error(errc::bad_message, "a sparse matrix has more coefficients than it declares");
            left -= in_line;
            result.startVec(outer);
            for (std::uint64_t i = 0, min_inner = 0; i < in_line; ++i) {
                const std::uint64_t inner = in.varint();
                if (inner < min_inner || inner >= inner_size) {
                    throw error(errc::bad_message, "an index of a sparse matrix is out of order or out of range");
                }
                min_inner = inner + 1;
                in(result.insertBackByOuterInner(outer, static_cast<Eigen::Index>(inner)));
            }
        }
        if (left != 0) throw error(errc::bad_message, "a sparse matrix has fewer coefficients than it declares");
        result.finalize();
        matrix.swap(result);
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
// A program that has cereal functions of its own for a sparse type keeps their format.
template <class Scalar, int Options, class Index>
    requires(!detail::mentions_cereal<Eigen::SparseMatrix<Scalar, Options, Index>>)
struct layout<Eigen::SparseMatrix<Scalar, Options, Index>> : detail::sparse_layout<Eigen::SparseMatrix<Scalar, Options, Index>> {};
template <class Scalar, int Options, class Index>
    requires(!detail::mentions_cereal<Eigen::SparseVector<Scalar, Options, Index>>)
struct layout<Eigen::SparseVector<Scalar, Options, Index>> : detail::sparse_layout<Eigen::SparseVector<Scalar, Options, Index>> {};
/// @endcond

}  // namespace covey::wire
