#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/gpu/detail/cleanup_threads.hpp>
#include <covey/nccl/detail/communicator.hpp>

#include <atomic>
#include <chrono>
#include <thread>

namespace covey::gpu::detail {

COVEY_INLINE std::string describe_failure(ncclResult_t result) {
    const std::string_view remedy =
        result == ncclRemoteError ? "; the connection to another rank failed, so check the network, firewalls and NCCL_SOCKET_IFNAME" : "";
    return covey::detail::concat({"NCCL: ", std::string_view(ncclGetErrorString(result)), ": ", std::string_view(ncclGetLastError(nullptr)),
                                  remedy, " (NCCL_DEBUG=WARN tells more)"});
}

COVEY_INLINE void check_nccl(ncclResult_t result, std::string_view what) {
    if (result == ncclSuccess || result == ncclInProgress) return;
    throw error(result == ncclInvalidArgument ? errc::bad_argument : errc::gpu_failed, std::string(what) + ": " + describe_failure(result));
}

/// Before 2.27 a pending job lives in the calling thread, where another communicator on the same worker would overwrite it.
inline void check_nccl_version() {
    int version = 0;
    check_nccl(ncclGetVersion(&version), "reading the version");
    if (version >= NCCL_VERSION(2, 27, 0)) return;
    throw error(errc::gpu_failed, covey::detail::concat({"connecting GPUs: NCCL ", version / 10000, ".", version / 100 % 100,
                                                         " cannot share threads between groups; install NCCL 2.27 or later"}));
}

COVEY_INLINE ncclUniqueId communicator::make_id() {
    ncclUniqueId id{};
    check_nccl(ncclGetUniqueId(&id), "naming a group");
    return id;
}

COVEY_INLINE communicator::communicator(device on, const ncclUniqueId& id, int ranks, int rank) : m_device(on) {
    check_nccl_version();
    const device_guard guard(on);
    cleanup_threads<communicator>::wait_at_exit();
    ncclConfig_t config = NCCL_CONFIG_INITIALIZER;
    config.blocking = 0;
    check_nccl(ncclCommInitRankConfig(&m_handle, ranks, id, rank, &config), "connecting GPUs");
}

COVEY_INLINE ncclResult_t communicator::state() const {
    return use([](ncclComm_t handle) {
        ncclResult_t now = ncclSuccess;
        const ncclResult_t asked = ncclCommGetAsyncError(handle, &now);
        return asked != ncclSuccess ? asked : now;
    });
}

COVEY_INLINE void communicator::end(bool at_once) noexcept {
    ncclComm_t handle = nullptr;
    {
        const std::lock_guard lock(m_mutex);
        handle = std::exchange(m_handle, nullptr);
    }
    if (handle == nullptr) return;
    cleanup_threads<communicator>::start([handle, at_once, on = m_device, has_aborted = m_has_aborted] {
        static_cast<void>(cudaSetDevice(on.index));
        if (!at_once) {
            // The others may still need what this rank has promised. If they are gone that would never end.
            ncclResult_t now = ncclCommFinalize(handle);
            const auto limit = std::chrono::steady_clock::now() + cleanup_threads<communicator>::max_wait / 2;
            while (now == ncclInProgress && std::chrono::steady_clock::now() < limit) {
                std::this_thread::sleep_for(std::chrono::milliseconds(1));
                if (ncclCommGetAsyncError(handle, &now) != ncclSuccess) break;
            }
            if (now == ncclSuccess) {
                static_cast<void>(ncclCommDestroy(handle));
                return;
            }
        }
        static_cast<void>(ncclCommAbort(handle));
        has_aborted->store(true);
    });
}

}  // namespace covey::gpu::detail
