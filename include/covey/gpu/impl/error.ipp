#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/process_fault.hpp>
#include <covey/gpu/error.hpp>

#include <atomic>
#include <memory>
#include <string>

namespace covey::gpu {

COVEY_INLINE bool ends_context(cudaError_t result) noexcept {
    // Those of which the runtime's documentation says that the process must be ended, and faults of the hardware, after which the
    // contents of memory cannot be trusted.
    constexpr int contained = 226, tensor_memory_leak = 721;  // which CUDA before 12.8 has no names for
#if CUDART_VERSION >= 12080
    static_assert(contained == cudaErrorContained && tensor_memory_leak == cudaErrorTensorMemoryLeak);
#endif
    if (result == contained || result == tensor_memory_leak) return true;
    switch (result) {
        case cudaErrorECCUncorrectable:
        case cudaErrorNvlinkUncorrectable:
        case cudaErrorIllegalAddress:
        case cudaErrorLaunchTimeout:
        case cudaErrorAssert:
        case cudaErrorHardwareStackError:
        case cudaErrorIllegalInstruction:
        case cudaErrorMisalignedAddress:
        case cudaErrorInvalidAddressSpace:
        case cudaErrorInvalidPc:
        case cudaErrorLaunchFailure:
        case cudaErrorMpsClientTerminated:
        case cudaErrorExternalDevice: return true;
        default: return false;
    }
}

namespace detail {

struct fatal_error {
    cudaError_t result;
    std::string operation;  // that heard of it first
};

/// Never destroyed: it is asked for until the last moment.
inline std::atomic<const fatal_error*>& first_fatal_error() noexcept {
    static std::atomic<const fatal_error*> first{nullptr};
    return first;
}

COVEY_INLINE cudaError_t end_of_context() noexcept {
    const fatal_error* const first = first_fatal_error().load(std::memory_order_acquire);
    return first != nullptr ? first->result : cudaSuccess;
}

COVEY_INLINE void throw_failure(cudaError_t result, std::string_view what) {
    static_cast<void>(cudaGetLastError());  // it would be reported once more, to somebody whose fault it is not
    const std::string_view name = cudaGetErrorName(result), text = cudaGetErrorString(result);
    if (ends_context(result) && end_of_context() == cudaSuccess) {
        auto mine = std::make_unique<const fatal_error>(fatal_error{result, std::string(what)});
        const fatal_error* none = nullptr;
        if (first_fatal_error().compare_exchange_strong(none, mine.get(), std::memory_order_acq_rel)) {
            static_cast<void>(mine.release());
            covey::detail::report_process_fault(covey::detail::concat({what, ": ", name, ": ", text}));
        }
    }
    if (const fatal_error* const first = first_fatal_error().load(std::memory_order_acquire); first != nullptr) {
        const bool is_hardware = first->result == cudaErrorECCUncorrectable || first->result == cudaErrorNvlinkUncorrectable;
        const std::string_view remedy =
            is_hardware ? "the hardware has failed, so check it with nvidia-smi -q" : "compute-sanitizer finds the kernel that did it";
        throw error(errc::gpu_context_lost,
                    covey::detail::concat(
                        {what, ": ", name, "; since ", first->operation, " gave ", std::string_view(cudaGetErrorName(first->result)), " (",
                         std::string_view(cudaGetErrorString(first->result)), ") this process can use no GPU any more; ", remedy}));
    }
    switch (result) {
        case cudaErrorNoDevice:
        case cudaErrorInsufficientDriver:
        case cudaErrorInvalidDevice: throw error(errc::no_gpu, covey::detail::concat({what, ": ", text}));
        case cudaErrorMemoryAllocation:
            throw error(errc::overloaded, covey::detail::concat({what, ": ", text, "; free some of it, or ask for less"}));
        case cudaErrorInvalidValue:
        case cudaErrorInvalidConfiguration:
        case cudaErrorInvalidDeviceFunction:
        case cudaErrorInvalidResourceHandle: throw error(errc::bad_argument, covey::detail::concat({what, ": ", name, ": ", text}));
        case cudaErrorCudartUnloading: throw error(errc::shut_down, covey::detail::concat({what, ": the program is ending"}));
        default: throw error(errc::gpu_failed, covey::detail::concat({what, ": ", name, ": ", text}));
    }
}

}  // namespace detail

}  // namespace covey::gpu
