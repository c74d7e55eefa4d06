#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/object/carrier.hpp>

#include <algorithm>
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

COVEY_INLINE task<void> carrier::read_slices(std::vector<std::byte> where, std::vector<slice> slices, const device_memory* device,
                                             std::shared_ptr<const void> keeper) {
    if (device != nullptr) throw error(errc::unreachable, detail::concat({name(), " cannot write to GPU memory"}));
    if (slices.size() == 1 && slices[0].offset == 0) co_return co_await read(std::move(where), slices[0].to, std::move(keeper));
    std::size_t end = 0;
    for (const slice& each : slices) end = std::max<std::size_t>(end, each.offset + each.to.size());
    const auto copy = std::make_shared<std::vector<std::byte>>(end);
    co_await read(std::move(where), *copy, copy);
    for (const slice& each : slices) std::copy_n(copy->data() + each.offset, each.to.size(), each.to.data());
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
