#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/gpu/detail/driver.hpp>
#include <covey/gpu/direct.hpp>
#include <covey/gpu/stream.hpp>
#include <covey/object/detail/rdma_service.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/timeout.hpp>

#include <unistd.h>

#include <chrono>
#include <cstdint>
#include <vector>

namespace covey::gpu {

namespace detail {

COVEY_INLINE device_memory show_to_cards(view<std::byte> memory) {
    using function = int(CUDARTAPI*)(void* handle, unsigned long long first, std::size_t bytes, int type, unsigned long long flags);
    static const auto show = reinterpret_cast<function>(find_in_driver("cuMemGetHandleForAddressRange", 11070));
    if (show == nullptr) throw error(errc::gpu_failed, "the driver has no dma-bufs: it is older than CUDA 11.7");
    constexpr int as_dma_buf = 1;
    constexpr unsigned long long by_pcie = 1;  // where the host has a way of its own to that memory; drivers before 12.8 do not know it
    const auto page = static_cast<std::uintptr_t>(::sysconf(_SC_PAGESIZE)), at = reinterpret_cast<std::uintptr_t>(memory.data);
    const std::uintptr_t first = at / page * page, end = (at + memory.size + page - 1) / page * page;
    int fd = -1;
    const device_guard guard(memory.on);
    check(cudaSetDevice(memory.on.index), "asking the driver for a dma-buf");  // whose functions need a context on this thread
    int result = show(&fd, first, end - first, as_dma_buf, by_pcie);
    if (result != 0) result = show(&fd, first, end - first, as_dma_buf, 0);
    if (result != 0) {
        throw error(errc::gpu_failed, covey::detail::concat({"the driver gives no dma-buf of a GPU's memory (CUresult ", result,
                                                             "): that takes its open kernel modules and Linux 5.12 or later"}));
    }
    return {.bytes = {memory.data, memory.size}, .dma_buf = covey::detail::descriptor(fd), .first = at - first, .device = memory.on.index};
}

/// What came of the last one.
struct direct_trial {
    async_mutex turn;
    std::weak_ptr<carrier> of;
    std::string why;

    static direct_trial& of_process() {
        static direct_trial& one = *new direct_trial;
        return one;
    }
};

/// Has the card copy some memory of a GPU to the host, and to other memory of the GPU. Throws what goes wrong.
inline task<void> try_direct(carrier& by) {
    constexpr std::size_t bytes = 65536;
    std::vector<std::byte> sent(bytes);
    for (std::size_t i = 0; i < bytes; ++i) sent[i] = static_cast<std::byte>((i * 2654435761u) >> 16);
    const stream s;
    const arena all(std::size_t{2} << 20);  // which has pages of its own
    const buffer<std::byte> before = s.allocate<std::byte>(256, all),
                            there = s.allocate<std::byte>(bytes, all);  // so it begins within a page
    const buffer<std::byte> back = s.allocate<std::byte>(bytes, all);
    co_await s.copy(there, sent);
    carrier::shared shared = by.share_device(show_to_cards(there));
    const auto read = std::make_shared<std::vector<std::byte>>(bytes);
    co_await timeout(by.read(shared.where, *read, read), std::chrono::seconds(5));
    if (*read != sent) throw error(errc::gpu_failed, "GPUDirect self-test failed: the network card read wrong data");
    const device_memory target = show_to_cards(back);
    std::vector<carrier::slice> slices{{0, target.bytes}};
    co_await timeout(by.read_slices(shared.where, std::move(slices), &target, std::make_shared<arena>(all)), std::chrono::seconds(5));
    std::vector<std::byte> written(bytes);
    co_await s.copy(written, back);
    if (written != sent) throw error(errc::gpu_failed, "GPUDirect self-test failed: the network card wrote wrong data");
}

}  // namespace detail

COVEY_INLINE task<std::string> why_not_direct(std::shared_ptr<carrier> by) {
    detail::direct_trial& last = detail::direct_trial::of_process();
    const task_context& here = co_await get_context();
    if (by == nullptr && here.peer != nullptr) {
        const covey::detail::rdma_setup& setup = service_host::of(here).get<covey::detail::rdma_service>()->setup;
        if (!setup.reason.empty()) co_return setup.message;
        by = setup.transport;
    }
    if (by == nullptr) co_return "no RDMA transport is set: link covey::fabric, or see fabric::carry_objects";
    const async_mutex::guard turn = co_await last.turn.lock();
    if (last.of.lock() == by) co_return last.why;
    std::string why;
    try {
        co_await detail::try_direct(*by);
    } catch (const error& e) {
        why = covey::detail::concat({"tried with 64 KiB: ", e.what()});
        if (e.code() == errc::overloaded) co_return why;  // the GPU is full, and may not be next time
    }
    last.of = by;
    last.why = why;
    co_return why;
}

}  // namespace covey::gpu
