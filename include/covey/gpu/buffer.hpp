// Device memory, and host memory that devices reach.
#pragma once

#include <covey/gpu/detail/pinned.hpp>
#include <covey/gpu/detail/stream_state.hpp>

#include <cstddef>
#include <memory>
#include <type_traits>
#include <utility>

namespace covey::gpu {

class stream;
namespace detail {
class device_content;
}

/// Elements in the memory of a device, somebody else's. The host must not touch them.
template <class T>
struct view {
    T* data = nullptr;
    std::size_t size = 0;
    device on{-1};  ///< whose memory it is; -1: that of the stream it is given to
};

/// Elements in the memory of a device, not initialised. They are there from their place in a stream on, and go behind all that is in it when
/// this is destroyed, which never waits. Other streams that use them: `stream::copy`, `fill` and `launch`, given the buffer itself, see to the
/// order between streams; for bare pointers `stream::wait_for` does. Movable.
template <class T>
class buffer {
    static_assert(std::is_trivially_copyable_v<T> && !std::is_const_v<T>, "covey: a gpu::buffer needs trivially copyable elements");

public:
    buffer() noexcept = default;
    buffer(buffer&& other) noexcept
        : m_home(std::move(other.m_home)), m_block(std::move(other.m_block)), m_all(std::exchange(other.m_all, {})) {}
    buffer& operator=(buffer&& other) noexcept {
        std::swap(m_home, other.m_home);
        std::swap(m_block, other.m_block);
        std::swap(m_all, other.m_all);
        return *this;
    }
    ~buffer() {
        if (m_block != nullptr) {
            detail::free_in_order(*m_home, std::move(m_block), bytes());
        } else if (m_all.data != nullptr) {
            detail::free_in_order(*m_home, m_all.data, bytes());
        }
    }

    T* data() const noexcept { return m_all.data; }
    std::size_t size() const noexcept { return m_all.size; }
    /// Of all elements together.
    std::size_t bytes() const noexcept { return m_all.size * sizeof(T); }
    operator view<T>() const noexcept { return part(0, m_all.size); }  // NOLINT(google-explicit-constructor)
    /// For the library: the stream in whose order its memory comes and goes.
    detail::stream_state* home() const noexcept { return m_home.get(); }
    /// The same memory as bytes.
    buffer<std::byte> to_bytes() && noexcept {
        buffer<std::byte> all;
        all.m_home = std::move(m_home);
        all.m_block = std::move(m_block);
        all.m_all = {reinterpret_cast<std::byte*>(m_all.data), bytes(), {}};
        m_all = {};
        return all;
    }
    /// Precondition: there are so many from `first` on.
    view<T> part(std::size_t first, std::size_t count) const noexcept {
        return {m_all.data + first, count, m_home != nullptr ? m_home->on() : device{-1}};
    }

private:
    friend class stream;
    template <class>
    friend class buffer;
    friend class detail::device_content;
    /// It goes in the order of that stream from now on. Nothing that concerns it is left in the one before.
    void move_to(std::shared_ptr<detail::stream_state> home) noexcept {
        if (m_block == nullptr && m_home != nullptr) m_home->discharge(bytes());
        m_home = std::move(home);
    }
    buffer(std::shared_ptr<detail::stream_state> home, std::size_t size)
        : m_home(std::move(home)), m_all{static_cast<T*>(detail::allocate_in_order(*m_home, size, sizeof(T))), size} {}

    buffer(std::shared_ptr<detail::stream_state> home, std::size_t size, std::shared_ptr<std::byte> block) noexcept
        : m_home(std::move(home)), m_block(std::move(block)), m_all{reinterpret_cast<T*>(m_block.get()), size} {}

    std::shared_ptr<detail::stream_state> m_home;
    std::shared_ptr<std::byte> m_block;  // of an arena
    view<T> m_all;
};

/// Elements in the memory of a device that do not change any more, as those of an object (object.hpp). Copies share them, and they stay as long as there is
/// one. Streams that are given one keep it for as long as they need it. Thread-safe as a shared_ptr is.
template <class T>
class constant_buffer {
public:
    constant_buffer() noexcept = default;
    /// For the library: `owner` keeps them.
    constant_buffer(std::shared_ptr<const void> owner, view<const T> all) noexcept : m_owner(std::move(owner)), m_all(all) {}

    const T* data() const noexcept { return m_all.data; }
    std::size_t size() const noexcept { return m_all.size; }
    /// Of all elements together.
    std::size_t bytes() const noexcept { return m_all.size * sizeof(T); }
    /// Its device.
    device on() const noexcept { return m_all.on; }
    /// For the library: keeps them.
    const std::shared_ptr<const void>& owner() const noexcept { return m_owner; }

private:
    std::shared_ptr<const void> m_owner;
    view<const T> m_all;
};

/// Elements in host memory that devices read and write by themselves: copies to and from it run while nobody waits. To make one is slow the
/// first time; its memory is used again, and kept until the process ends. Streams keep what they copy from and to for as long as they need it.
/// Copies of this object, and its parts, are the same memory.
template <class T>
class pinned_buffer {
    static_assert(std::is_trivially_copyable_v<T>, "covey: a gpu::pinned_buffer needs trivially copyable elements");

public:
    pinned_buffer() noexcept = default;
    /// Not initialised. Throws errc::overloaded where the host has no memory for it, errc::no_gpu.
    explicit pinned_buffer(std::size_t size)
        : m_memory(detail::pinned_blocks::of_process().take(detail::bytes_of(size, sizeof(T)))), m_size(size) {}

    T* data() const noexcept { return reinterpret_cast<T*>(m_memory.get()); }
    std::size_t size() const noexcept { return m_size; }
    T& operator[](std::size_t i) const noexcept { return data()[i]; }
    T* begin() const noexcept { return data(); }
    T* end() const noexcept { return data() + m_size; }
    /// Precondition: there are so many from `first` on.
    pinned_buffer part(std::size_t first, std::size_t count) const noexcept {
        pinned_buffer some;
        some.m_memory = std::shared_ptr<std::byte>(m_memory, m_memory.get() + first * sizeof(T));
        some.m_size = count;
        return some;
    }
    /// Keeps the memory, also when this is gone.
    std::shared_ptr<const void> owner() const noexcept { return m_memory; }

private:
    std::shared_ptr<std::byte> m_memory;
    std::size_t m_size = 0;
};

}  // namespace covey::gpu
