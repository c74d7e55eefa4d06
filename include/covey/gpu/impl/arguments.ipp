// Copies, fills and launches, as the driver takes them.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/gpu/detail/arguments.hpp>

#include <algorithm>
#include <cstring>
#include <utility>

namespace covey::gpu::detail {

/// Memory of a device's pool is to be copied while that one is chosen, whichever the stream's is.
inline device home_device(const stream_state& in, const memory& m) noexcept { return m.on.index >= 0 ? m.on : in.on(); }

COVEY_INLINE std::shared_ptr<std::byte> copy_in_order(stream_state& in, const memory& to, const memory& from) {
    using place = memory::place;
    if (from.bytes > to.bytes)
        throw error(errc::bad_argument, covey::detail::concat({"a copy of ", from.bytes, " bytes into a destination of ", to.bytes}));
    if (from.bytes == 0) return nullptr;
    if (in.is_captured() && (to.in == place::host || from.in == place::host))
        throw error(errc::bad_argument,
                    "a graph can copy only between device memory and gpu::pinned_buffers: other memory may be freed before it runs");
    const users<2> order(in, {to.home, from.home});
    void* target = to.data;
    const void* source = from.data;
    // Made before the copy is there: from then on nothing may fail.
    std::array<std::unique_ptr<kept>, 3> until_done;
    if (to.owner != nullptr) until_done[0] = std::make_unique<kept>(to.owner);
    if (from.owner != nullptr) until_done[1] = std::make_unique<kept>(from.owner);
    std::shared_ptr<std::byte> block;
    if (to.in == place::host || from.in == place::host) {
        block = pinned_blocks::of_process().take(from.bytes);
        if (to.in == place::host) {
            target = block.get();
        } else {
            source = std::memcpy(block.get(), from.data, from.bytes);
        }
        until_done[2] = std::make_unique<kept>(block);
    }
    const auto describe = [&] { return covey::detail::concat({"a copy of ", from.bytes, " bytes"}); };
    const device target_on = home_device(in, to), source_on = home_device(in, from);
    if (to.in == place::device && from.in == place::device && target_on != source_on) {
        check(cudaMemcpyPeerAsync(target, target_on.index, source, source_on.index, from.bytes, in.handle()), describe);
    } else {
        const device_guard guard(to.in == place::device ? target_on : source_on);
        check(cudaMemcpyAsync(target, source, from.bytes, cudaMemcpyDefault, in.handle()), describe);
    }
    for (std::unique_ptr<kept>& each : until_done) {
        if (each != nullptr) in.keep(std::move(each));
    }
    return to.in == place::host ? block : nullptr;
}

COVEY_INLINE void fill_in_order(stream_state& in, const memory& to, const void* value, std::size_t value_bytes) {
    if (to.bytes == 0) return;
    const users<1> order(in, {to.home});
    const device_guard guard(home_device(in, to));
    const auto* const bytes = static_cast<const unsigned char*>(value);
    if (std::all_of(bytes, bytes + value_bytes, [bytes](unsigned char b) { return b == bytes[0]; }))
        return check(cudaMemsetAsync(to.data, bytes[0], to.bytes, in.handle()), "filling a buffer");
    // Some of them come from the host; then the device copies what is there, twice as much each time.
    constexpr std::size_t from_host_most = 4096;
    std::size_t done = std::min(to.bytes, std::max<std::size_t>(1, from_host_most / value_bytes) * value_bytes);
    auto block = pinned_blocks::of_process().take(done);
    for (std::size_t at = 0; at < done; at += value_bytes) std::memcpy(block.get() + at, value, value_bytes);
    const void* const source = block.get();
    auto until_done = std::make_unique<kept>(std::move(block));
    check(cudaMemcpyAsync(to.data, source, done, cudaMemcpyDefault, in.handle()), "filling a buffer");
    in.keep(std::move(until_done));
    for (auto* const all = static_cast<std::byte*>(to.data); done < to.bytes;) {
        const std::size_t n = std::min(done, to.bytes - done);
        check(cudaMemcpyAsync(all + done, all, n, cudaMemcpyDeviceToDevice, in.handle()), "filling a buffer");
        done += n;
    }
}

COVEY_INLINE void check_home(const stream_state& in, device of_memory) {
    if (of_memory == in.on()) return;
    throw error(errc::bad_argument, covey::detail::concat({"a kernel on device ", in.on().index, " was given a buffer of device ",
                                                           of_memory.index, ": copy it to one of its own"}));
}

COVEY_INLINE void launch_in_order(stream_state& in, const void* kernel, dim3 blocks, dim3 threads, void** arguments,
                                  std::size_t shared_bytes) {
    const device_guard guard(in.on());
    check(cudaLaunchKernel(kernel, blocks, threads, arguments, shared_bytes, in.handle()), [&] {
        return covey::detail::concat({"launching a kernel with ", blocks.x, " x ", blocks.y, " x ", blocks.z, " blocks of ", threads.x,
                                      " x ", threads.y, " x ", threads.z, " threads"});
    });
}

}  // namespace covey::gpu::detail
