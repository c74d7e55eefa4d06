// Objects in the memory of GPUs: put there, and read there.
#pragma once

#include <covey/gpu/detail/device_content.hpp>
#include <covey/object/object.hpp>

#include <memory>
#include <utility>
#include <vector>

namespace covey {

/// `object<std::vector<float>> weights = co_await put(std::move(b))` with a gpu::buffer<float>: an object as any other, whose elements stay where they are. Who reads it on
/// that device sees them there; to others they come as they ask. Waits for what is in the buffer's stream. When the device has no memory left, objects that nobody
/// reads there go to the host. Throws as gpu/README.md says, and as `put`.
template <class T>
    requires detail::object_form<std::vector<T>>::is_range
task<object<std::vector<T>>> put(gpu::buffer<T> value, put_options options = {}) {
    std::shared_ptr<detail::object_state> made = co_await gpu::detail::put_on_device(std::move(value).to_bytes());
    if (options.replicas != 0) co_await detail::replicate(made, options.replicas, options.warns_of_few_hosts);
    co_return object<std::vector<T>>(std::move(made));
}

namespace gpu {

/// `gpu::constant_buffer<float> w = co_await gpu::get(weights, s.on());  s.launch(kernel, blocks, threads, w, ...)`: the elements of an object on this device, wherever
/// they are. Without GPUDirect they come in parts by way of pinned memory: out of a device, over the network and into this one at the same time; the host keeps none of it. All who have the
/// object on this device share one copy. Throws as object::get, and errc::overloaded where the device has no room.
template <class T>
    requires covey::detail::object_form<std::vector<T>>::is_range
task<constant_buffer<T>> get(object<std::vector<T>> of, device on = {}) {
    if (!of) throw error(errc::bad_argument, "empty object handle: it was default-constructed, released or moved from");
    std::shared_ptr<const detail::device_content> all = co_await detail::get_on_device(of.state(), on);
    const view<const T> elements{reinterpret_cast<const T*>(all->all().data), all->all().size / sizeof(T), on};
    // With the handle, so that others find this copy.
    using both = std::pair<object<std::vector<T>>, std::shared_ptr<const detail::device_content>>;
    auto owner = std::make_shared<both>(std::move(of), std::move(all));
    co_return constant_buffer<T>(std::move(owner), elements);
}

}  // namespace gpu

}  // namespace covey
