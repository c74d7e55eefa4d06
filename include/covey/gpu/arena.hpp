// arena: device memory in one piece, which other processes and network cards can be given.
#pragma once

#include <covey/gpu/device.hpp>

#include <cstddef>
#include <map>
#include <memory>
#include <mutex>

namespace covey::gpu {

namespace detail {

/// First fit, in steps of `grain`. Thread-safe.
class region : public std::enable_shared_from_this<region> {
public:
    static constexpr std::size_t grain = 256;  // what CUDA aligns its own allocations to

    region(device on, std::size_t bytes);
    ~region();

    device on() const noexcept { return m_device; }
    std::byte* data() const noexcept { return m_data; }
    std::size_t size() const noexcept { return m_size; }
    std::size_t largest_free() const;

    /// It goes back with its last owner. Throws errc::overloaded.
    std::shared_ptr<std::byte> take(std::size_t bytes);

private:
    void give_back(std::size_t first) noexcept;

    const device m_device;
    const std::size_t m_size;
    std::byte* m_data = nullptr;
    mutable std::mutex m_mutex;
    std::map<std::size_t, std::size_t> m_taken;  // bytes by offset
};

}  // namespace detail

/// `gpu::arena a(std::size_t{1} << 30);  gpu::buffer<float> b = s.allocate<float>(n, a);`
///
/// The memory that `stream::allocate` gives otherwise comes from the driver's pool, which is quicker and cannot be exported. Making an arena takes
/// milliseconds. Its memory is freed in the background after its last copy and buffer. Thread-safe; copies are the same arena.
class arena {
public:
    /// Throws errc::overloaded where the device has no such piece, errc::no_gpu.
    explicit arena(std::size_t bytes, device on = {}) : m_region(std::make_shared<detail::region>(on, bytes)) {}

    /// Its device.
    device on() const noexcept { return m_region->on(); }
    /// Its first byte, which the host must not touch: what cudaIpcGetMemHandle and the registration of memory with a network take.
    void* data() const noexcept { return m_region->data(); }
    std::size_t size() const noexcept { return m_region->size(); }
    /// Bytes in one piece.
    std::size_t largest_free() const { return m_region->largest_free(); }

private:
    friend class stream;
    std::shared_ptr<detail::region> m_region;
};

}  // namespace covey::gpu

#ifndef COVEY_COMPILED
#include <covey/gpu/impl/arena.ipp>
#endif
