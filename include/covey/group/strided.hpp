// strided: a buffer of a group's messages whose elements have gaps between them, such as a column of a grid.
#pragma once

#include <covey/core/error.hpp>

#include <cstddef>
#include <type_traits>

namespace covey {

/// Refers to `count` blocks of `length` elements each, whose beginnings are `stride` elements apart. Column x of a grid that is stored
/// row by row is `strided(&grid[x], rows, width)`. It matches any buffer with as many elements.
template <class T>
    requires std::is_trivially_copyable_v<T>
class strided {
public:
    /// Throws errc::bad_argument if the blocks would overlap.
    strided(T* first, std::size_t count, std::size_t stride, std::size_t length = 1)
        : m_first(first), m_count(count), m_stride(stride), m_length(length) {
        if (count > 1 && stride < length)
            throw error(errc::bad_argument, "strided: the blocks overlap; give a stride of at least their length, in elements");
    }

    /// The arguments of the constructor. @{
    T* first() const noexcept { return m_first; }
    std::size_t count() const noexcept { return m_count; }
    std::size_t stride() const noexcept { return m_stride; }
    std::size_t length() const noexcept { return m_length; }
    /// @}

private:
    T* m_first;
    std::size_t m_count, m_stride, m_length;
};

}  // namespace covey
