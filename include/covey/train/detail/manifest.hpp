// The stored form of checkpoints, and which of them to keep. No I/O.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/train/arguments.hpp>
#include <covey/train/checkpoint.hpp>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace covey::train::detail {

inline constexpr std::uint32_t manifest_version = 2;

struct stored_value {
    std::string name;
    std::uint64_t size = 0;
    std::optional<std::uint32_t> type{};  ///< among those of its blob; format 1 has none
};

/// A blob that holds its values back to back.
struct stored_blob {
    std::string key;  ///< within the checkpoint's folder
    std::vector<stored_value> values;
    std::vector<stored_type> types{};
};

/// A checkpoint is complete once its manifest exists.
struct manifest {
    std::uint64_t step = 0;
    std::optional<double> score;
    std::vector<stored_blob> blobs;
    std::uint64_t run = 0;           ///< the id of the run that saved it
    recorded_arguments arguments{};  ///< format 1 has none
};

std::vector<std::byte> encode_manifest(const manifest& what);
/// Throws storage::corrupt or storage::unsupported_version, naming `key`.
manifest decode_manifest(bytes_view bytes, const std::string& key);

/// Names sort from oldest to newest. A generation is one start of a team, and `number` counts its checkpoints.
std::string checkpoint_name(std::uint64_t generation, std::uint64_t number);
std::string generation_key(std::uint64_t generation);
/// Returns the generation of a generation marker or of a key in a checkpoint's folder, and 0 for any other key.
std::uint64_t generation_of(std::string_view key) noexcept;

/// The blob `ranking` in a checkpoint's folder. Only a run whose scores have a direction writes it.
struct ranking {
    bool maximize = false;
    std::uint32_t best = 0;  ///< how many its run kept
};

/// Returns nothing if the scores have no direction.
std::optional<ranking> ranking_of(const retention& keep) noexcept;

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
/// Returns the checkpoints that no rule of `retention` covers, including all incomplete ones.
std::vector<checkpoint_folder> select_expired(std::vector<checkpoint_folder> newest_first, const retention& keep);

}  // namespace covey::train::detail
