#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/object/carrier.hpp>

#include <mutex>

namespace covey {

struct carrier_of_process {
    std::mutex mutex;
    std::shared_ptr<carrier> now;

    static carrier_of_process& get() {
        static carrier_of_process one;
        return one;
    }
};

COVEY_INLINE carrier::shared carrier::share_device(const device_memory&) {
    throw error(errc::unreachable, detail::concat({name(), " cannot access GPU memory"}));
}

COVEY_INLINE std::shared_ptr<carrier> carrier::of_process() {
    carrier_of_process& all = carrier_of_process::get();
    const std::lock_guard lock(all.mutex);
    return all.now;
}

COVEY_INLINE void carrier::set(std::shared_ptr<carrier> all) {
    carrier_of_process& of = carrier_of_process::get();
    const std::lock_guard lock(of.mutex);
    of.now.swap(all);
}

}  // namespace covey
