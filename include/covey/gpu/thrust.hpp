// Thrust's vectors and ranges, without a copy.
#pragma once

#include <covey/gpu/stream.hpp>

#include <thrust/device_ptr.h>
#include <thrust/device_vector.h>

#include <cstddef>
#include <memory>
#include <utility>

namespace covey::gpu {

/// Turns a vector on the stream's device into a buffer of that stream. Thrust's work on it must have ended, as it has by default.
template <class T, class Allocator>
buffer<T> from_thrust(const stream& in, thrust::device_vector<T, Allocator>&& elements) {
    const auto owner = std::make_shared<thrust::device_vector<T, Allocator>>(std::move(elements));
    return in.adopt(view<T>{thrust::raw_pointer_cast(owner->data()), owner->size()}, owner);
}

/// A buffer with the iterators of a thrust::device_vector, which itself cannot take over memory.
template <class T>
struct thrust_range {
    buffer<T> elements;  ///< streams can go on using it, once Thrust's work has ended

    /// As those of a thrust::device_vector. @{
    thrust::device_ptr<T> data() const noexcept { return thrust::device_ptr<T>(elements.data()); }
    std::size_t size() const noexcept { return elements.size(); }
    thrust::device_ptr<T> begin() const noexcept { return data(); }
    thrust::device_ptr<T> end() const noexcept { return thrust::device_ptr<T>(elements.data() + size()); }
    /// @}
};

/// Waits for the work on a buffer, and hands it to Thrust's algorithms.
template <class T>
task<thrust_range<T>> to_thrust(buffer<T> elements) {
    if (elements.home() != nullptr) co_await enqueued(elements.home()->shared_from_this());
    co_return thrust_range<T>{std::move(elements)};
}

}  // namespace covey::gpu
