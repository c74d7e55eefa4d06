// One rank's connection to the GPUs of the others, as NCCL has it.
#pragma once

#include <covey/gpu/device.hpp>

#include <nccl.h>

#include <atomic>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

namespace covey::gpu::detail {

/// Throws what a function of NCCL returned, unless that is success or that it is still at it.
void check_nccl(ncclResult_t result, std::string_view what);

/// Returns NCCL's description of a failure, and the remedy.
std::string describe_failure(ncclResult_t result);

/// What may block is done by threads of its own: its end, and the end of what the others do not take part in any more. Thread-safe.
class communicator {
public:
    /// All ranks need the same one.
    static ncclUniqueId make_id();

    /// Begins to connect; `state` is ncclInProgress until it is.
    communicator(device on, const ncclUniqueId& id, int ranks, int rank);
    ~communicator() { end(false); }

    /// Calls `f(ncclComm_t)`, which gives an ncclResult_t, and gives that; ncclRemoteError after `abort`.
    template <class F>
    ncclResult_t use(F&& f) const {
        const std::lock_guard lock(m_mutex);
        return m_handle != nullptr ? std::forward<F>(f)(m_handle) : ncclRemoteError;
    }
    /// How it is doing; ncclInProgress: what was begun last is not in a stream yet.
    ncclResult_t state() const;
    /// Devices leave off what they do for it.
    void abort() noexcept { end(true); }
    /// True once `abort` has been called, which tells the ncclRemoteError of `use` from NCCL's own.
    bool is_closed() const {
        const std::lock_guard lock(m_mutex);
        return m_handle == nullptr;
    }
    /// True once an abort has finished. Until then NCCL may still launch kernels.
    bool has_aborted() const noexcept { return m_has_aborted->load(); }
    /// The same as a flag that outlives the communicator.
    std::shared_ptr<const std::atomic<bool>> aborted_flag() const noexcept { return m_has_aborted; }

private:
    void end(bool at_once) noexcept;

    const device m_device;
    mutable std::mutex m_mutex;
    ncclComm_t m_handle = nullptr;
    const std::shared_ptr<std::atomic<bool>> m_has_aborted = std::make_shared<std::atomic<bool>>(false);
};

}  // namespace covey::gpu::detail

#ifndef COVEY_COMPILED
#include <covey/nccl/impl/communicator.ipp>
#endif
