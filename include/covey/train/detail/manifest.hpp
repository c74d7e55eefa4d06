// The stored form of checkpoints, and which of them to keep. No I/O.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/train/checkpoint.hpp>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace covey::train::detail {

inline constexpr std::uint32_t manifest_version = 1;

struct stored_value {
    std::string name;
    std::uint64_t size = 0;
};

/// A blob that holds its values back to back.
struct stored_blob {
    std::string key;  ///< within the checkpoint's folder
    std::vector<stored_value> values;
};

/// A checkpoint is complete once its manifest exists.
struct manifest {
    std::uint64_t step = 0;
    std::optional<double> score;
    std::vector<stored_blob> blobs;
};

std::vector<std::byte> encode_manifest(const manifest& what);
/// Throws storage::corrupt or storage::unsupported_version, naming `key`.
manifest decode_manifest(bytes_view bytes, const std::string& key);

/// Names sort from oldest to newest. A generation is one start of a team, and `number` counts its checkpoints.
std::string checkpoint_name(std::uint64_t generation, std::uint64_t number);
std::string generation_key(std::uint64_t generation);
/// Returns the generation of a generation marker or of a key in a checkpoint's folder, and 0 for any other key.
std::uint64_t generation_of(std::string_view key) noexcept;

/// The blob `ranking` in a checkpoint's folder. It is optional, and readers of format 1 need not know it.
struct ranking {
    bool maximize = false;
    std::uint32_t best = 0;  ///< how many its run kept
};

struct checkpoint_folder {
    std::string name;
    std::vector<std::string> keys;  ///< all but the manifest
    bool is_complete = false;
    std::optional<double> score;
    std::optional<ranking> ranked{};
};

/// Groups sorted keys by checkpoint, newest first. Ignores keys that are not ours.
std::vector<checkpoint_folder> group_by_checkpoint(std::span<const std::string> keys);
/// Returns the indices of the complete checkpoints that have a score, best first. Among equals the newest comes first.
std::vector<std::size_t> rank_by_score(std::span<const checkpoint_folder> newest_first, bool maximize);
/// Returns the checkpoints that `keep` does not cover, including all incomplete ones, except the best of those that are ranked the other way.
std::vector<checkpoint_folder> select_expired(std::vector<checkpoint_folder> newest_first, const retention& keep);

}  // namespace covey::train::detail
