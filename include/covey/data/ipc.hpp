// Record batches as Arrow IPC streams, which any Arrow library reads and writes in place.
#pragma once

#include <covey/data/detail/arrow_fwd.hpp>
#include <covey/object/buffer.hpp>

#include <cstdint>
#include <memory>
#include <span>

namespace covey::data {

/// Writes the columns and the rows into memory that `covey::put` shares without a copy. Call it on a peer.
buffer<std::uint8_t> to_ipc(const batch& rows);

/// Returns all rows of a stream. They may refer to its bytes, and keep `owner` for that long. Throws data_error if it is invalid.
batch from_ipc(std::span<const std::uint8_t> bytes, std::shared_ptr<const void> owner);

}  // namespace covey::data
