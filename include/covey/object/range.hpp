// Access to large objects with little memory: spilling on request, and reading a part.
#pragma once

#include <covey/object/object.hpp>

#include <cstdint>
#include <memory>
#include <span>
#include <utility>
#include <vector>

namespace covey {

/// An object of plain bytes.
using byte_object = object<std::vector<std::uint8_t>>;

/// Moves this peer's copy of an object to disk now, instead of when the memory budget is reached. Returns false, and does nothing, if the
/// object is being read, is too small to spill or is not in this process's memory. Throws errc::out_of_memory if the disk is full.
task<bool> spill(byte_object data);

/// Copies `size` bytes, starting at `offset`, from the object's owner. The rest of the object is neither transferred nor loaded from disk,
/// unless the owner has gone. Throws errc::bad_argument for a range outside the object, and as `get`.
task<std::vector<std::uint8_t>> read_range(byte_object data, std::size_t offset, std::size_t size);

/// Some bytes of an object, and the caller's memory for them.
struct object_range {
    std::size_t offset = 0;   ///< in bytes
    std::span<std::byte> to;  ///< its size is that of the range
};

namespace detail {
task<void> read_ranges(std::shared_ptr<object_state> object, std::vector<object_range> ranges);
}

/// Copies many ranges of a vector or string into the caller's buffers, over RDMA if they are large enough together. The ranges may have any
/// order, and the buffers must not overlap. Only the ranges cross the network, unless the owner has gone.
///
/// It returns or throws only once no card can write to the buffers, even when it is cancelled. After an exception, their content is
/// unspecified. Throws errc::bad_argument for a range outside the object, before it writes anything, and as `get`.
template <class T>
    requires detail::object_form<T>::is_range
task<void> read_ranges(const object<T>& data, std::vector<object_range> ranges) {
    return detail::read_ranges(data.state(), std::move(ranges));
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/object/impl/range.ipp>
#endif
