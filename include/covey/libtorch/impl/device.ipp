#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>
#include <covey/libtorch/device.hpp>
#include <covey/place/team.hpp>
#include <covey/train/session.hpp>

#include <c10/core/impl/DeviceGuardImplInterface.h>

#include <bit>
#include <string>

namespace covey::libtorch {

namespace detail {

COVEY_INLINE int usable_gpus() {
    return c10::impl::hasDeviceGuardImpl(c10::kCUDA) ? c10::impl::getDeviceGuardImpl(c10::kCUDA)->deviceCount() : 0;
}

COVEY_INLINE c10::Device presumed_device(const train::session& run) {
    if (usable_gpus() == 0) return c10::kCPU;
    return run.team().call().gpus() != 0 ? device_of(run) : c10::impl::getDeviceGuardImpl(c10::kCUDA)->getDevice();
}

COVEY_INLINE void select_device(c10::Device device) {
    if (!device.is_cpu()) c10::impl::getDeviceGuardImpl(device.type())->setDevice(device);
}

}  // namespace detail

COVEY_INLINE c10::Device device_of(const train::session& run) {
    const std::uint64_t held = run.team().call().gpus();
    if (held == 0) return c10::kCPU;
    const int index = std::countr_zero(held);
    if (index >= detail::usable_gpus()) {
        throw error(errc::no_gpu, "device_of: this rank holds GPU " + std::to_string(index) + ", but libtorch finds " +
                                      std::to_string(detail::usable_gpus()) + " GPUs; link a libtorch with CUDA, and check the driver");
    }
    return {c10::kCUDA, static_cast<c10::DeviceIndex>(index)};
}

}  // namespace covey::libtorch
