// buffer: elements in memory that becomes an object without a copy.
#pragma once

#include <covey/core/error.hpp>

#include <cstddef>
#include <memory>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

struct block;
struct block_with_pages {
    std::shared_ptr<const block> all;
    std::byte* data;
};
/// In the memory of this process's objects. Throws errc::out_of_memory.
block_with_pages take_block(std::size_t bytes);

}  // namespace detail

/// `buffer<float> b = allocate<float>(n);`
///
/// A range of elements in one piece, in the memory of this process's objects: others of this machine can be shown it as it is. Owned by one; movable.
template <class T>
class buffer {
    static_assert(std::is_trivially_copyable_v<T> && !std::is_const_v<T>, "covey: a buffer needs trivially copyable, non-const elements");

public:
    using value_type = T;

    buffer() noexcept = default;
    buffer(buffer&& other) noexcept
        : m_block(std::move(other.m_block)), m_data(std::exchange(other.m_data, nullptr)), m_size(std::exchange(other.m_size, 0)) {}
    buffer& operator=(buffer&& other) noexcept {
        std::swap(m_block, other.m_block);
        std::swap(m_data, other.m_data);
        std::swap(m_size, other.m_size);
        return *this;
    }

    T* data() const noexcept { return m_data; }
    std::size_t size() const noexcept { return m_size; }
    bool empty() const noexcept { return m_size == 0; }
    T& operator[](std::size_t i) const noexcept { return data()[i]; }
    T* begin() const noexcept { return data(); }
    T* end() const noexcept { return data() + m_size; }

    /// For the library: its memory, with which it ends as a buffer.
    std::shared_ptr<const detail::block> release() && noexcept {
        m_data = nullptr;
        m_size = 0;
        return std::move(m_block);
    }

private:
    template <class U>
    friend buffer<U> allocate(std::size_t count);
    buffer(detail::block_with_pages b, std::size_t size) noexcept
        : m_block(std::move(b.all)), m_data(reinterpret_cast<T*>(b.data)), m_size(size) {}

    std::shared_ptr<const detail::block> m_block;
    T* m_data = nullptr;
    std::size_t m_size = 0;
};

/// Room for so many elements, which are not initialised: pages that were used before are not cleared, for that would take longer than to write
/// them. Where the objects of this process have no room left (COVEY_OBJECT_MEMORY) some are written to disk, and this thread waits so long. Throws
/// errc::out_of_memory where there is none either, or the machine has no memory.
template <class T>
buffer<T> allocate(std::size_t count) {
    if (count > static_cast<std::size_t>(-1) / 2 / sizeof(T)) throw error(errc::out_of_memory, "allocate: the element count is too large");
    return {detail::take_block(count * sizeof(T)), count};
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/object/impl/buffer.ipp>
#endif
