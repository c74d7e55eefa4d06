// Finds what remains of a file's earlier version, so that a commit stores about what has changed.
#pragma once

#include <covey/durable/detail/volume_store.hpp>

#include <span>

namespace covey::durable::detail {

/// A large piece that has changed in part is cut into pieces of this size.
inline constexpr std::uint32_t edit_bytes = 32 << 10;

/// The new contents of a file. Its functions block, and may throw.
struct edited_file {
    std::uint64_t size = 0;
    std::function<void(std::uint64_t position, std::span<std::byte> to)> read;
    std::function<bool(std::uint64_t position, std::uint32_t size)> is_hole;
};

/// Returns the first pieces of the file. Those that the earlier version has are complete, and the others have only a size. Returns none
/// for a file that was rewritten. Arguments must outlive the task.
task<std::vector<file_piece>> match_earlier_pieces(const volume_store* volume, const file_entry* earlier, const edited_file* file);

}  // namespace covey::durable::detail
