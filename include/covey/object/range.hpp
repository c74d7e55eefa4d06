// Access to large objects with little memory: spilling on request, and reading a part.
#pragma once

#include <covey/object/object.hpp>

#include <cstdint>
#include <memory>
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

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/object/impl/range.ipp>
#endif
