#pragma once

#include <covey/storage/error.hpp>
#include <covey/train/detail/manifest.hpp>

#include <algorithm>
#include <charconv>
#include <cmath>

namespace covey::train::detail {

inline constexpr std::size_t name_digits = 10;

inline std::string padded(std::uint64_t number) {
    const std::string digits = std::to_string(number);
    return std::string(name_digits - std::min(name_digits, digits.size()), '0') + digits;
}

/// Removes `prefix` and a padded number from `text`. Returns 0 if they are not there.
inline std::uint64_t take_number(std::string_view& text, std::string_view prefix) noexcept {
    if (!text.starts_with(prefix) || text.size() < prefix.size() + name_digits) return 0;
    const std::string_view digits = text.substr(prefix.size(), name_digits);
    std::uint64_t number = 0;
    if (std::from_chars(digits.data(), digits.data() + digits.size(), number).ptr != digits.data() + digits.size()) return 0;
    text.remove_prefix(prefix.size() + name_digits);
    return number;
}

COVEY_INLINE std::vector<std::byte> encode_manifest(const manifest& what) {
    byte_buffer bytes;
    wire::encode(bytes, manifest_version, what);
    return {bytes.data(), bytes.data() + bytes.size()};
}

inline manifest decode_format_1(bytes_view bytes) {
    using values = std::vector<std::pair<std::string, std::uint64_t>>;
    std::vector<std::pair<std::string, values>> blobs;
    manifest found;
    wire::decode_into(bytes, found.step, found.score, blobs);
    for (auto& blob : blobs) {
        found.blobs.push_back({std::move(blob.first), {}});
        for (auto& value : blob.second) found.blobs.back().values.push_back({std::move(value.first), value.second});
    }
    return found;
}

COVEY_INLINE manifest decode_manifest(bytes_view bytes, const std::string& key) {
    try {
        const auto version = wire::decode<std::uint32_t>(bytes.first(std::min(bytes.size(), sizeof(manifest_version))));
        if (version == 1) return decode_format_1(bytes.subspan(sizeof(manifest_version)));
        if (version != manifest_version)
            throw storage::unsupported_version(key + " has checkpoint format " + std::to_string(version) + "; upgrade covey to read it");
        return wire::decode<manifest>(bytes.subspan(sizeof(manifest_version)));
    } catch (const error& cause) {
        throw storage::corrupt(key + " is not a checkpoint manifest: " + cause.what());
    }
}

COVEY_INLINE std::string checkpoint_name(std::uint64_t generation, std::uint64_t number) {
    return "checkpoint-" + padded(generation) + "-" + padded(number);
}

COVEY_INLINE std::string generation_key(std::uint64_t generation) { return "generation-" + padded(generation); }

COVEY_INLINE std::uint64_t generation_of(std::string_view key) noexcept {
    if (const std::uint64_t marker = take_number(key, "generation-")) return key.empty() ? marker : 0;
    const std::uint64_t generation = take_number(key, "checkpoint-");
    return take_number(key, "-") != 0 && key.starts_with('/') ? generation : 0;
}

COVEY_INLINE std::vector<checkpoint_folder> group_by_checkpoint(std::span<const std::string> keys) {
    std::vector<checkpoint_folder> folders;
    for (const std::string& key : keys) {
        const std::size_t slash = key.find('/');
        if (slash == std::string::npos || generation_of(key) == 0) continue;
        const std::string name = key.substr(0, slash);
        if (folders.empty() || folders.back().name != name) folders.emplace_back().name = name;
        if (key.substr(slash) == "/manifest") {
            folders.back().is_complete = true;
        } else {
            folders.back().keys.push_back(key);
        }
    }
    std::reverse(folders.begin(), folders.end());
    return folders;
}

COVEY_INLINE std::vector<std::size_t> rank_by_score(std::span<const checkpoint_folder> newest_first, bool maximize) {
    const auto loss = [&](std::size_t i) { return newest_first[i].score.value_or(NAN) * (maximize ? -1 : 1); };
    std::vector<std::size_t> order;
    for (std::size_t i = 0; i < newest_first.size(); ++i) {
        if (newest_first[i].is_complete && !std::isnan(loss(i))) order.push_back(i);
    }
    std::sort(order.begin(), order.end(), [&](std::size_t a, std::size_t b) { return std::pair(loss(a), a) < std::pair(loss(b), b); });
    return order;
}

COVEY_INLINE std::optional<ranking> ranking_of(const retention& keep) noexcept {
    return keep.best != 0 || keep.maximize ? std::optional(ranking{keep.maximize, keep.best}) : std::nullopt;
}

/// Returns which checkpoints are kept for their scores.
inline std::vector<bool> select_best(std::span<const checkpoint_folder> newest_first, const retention& keep) {
    const std::optional<ranking> own = ranking_of(keep);
    std::vector<bool> is_best(newest_first.size());
    for (const bool maximize : {false, true}) {
        const bool is_own = own && own->maximize == maximize, has_own_count = is_own && own->best != 0;
        std::size_t among_all = 0, among_ranked = 0, among_unranked = 0;
        for (const std::size_t i : rank_by_score(newest_first, maximize)) {
            const std::optional<ranking>& ranked = newest_first[i].ranked;
            if (is_own && among_all++ < std::max(own->best, 1U)) is_best[i] = true;
            if (ranked && ranked->maximize == maximize && !has_own_count && among_ranked++ < std::max(ranked->best, 1U)) is_best[i] = true;
            if (!ranked && !own && among_unranked++ == 0) is_best[i] = true;
        }
    }
    return is_best;
}

COVEY_INLINE std::vector<checkpoint_folder> select_expired(std::vector<checkpoint_folder> newest_first, const retention& keep) {
    const std::vector<bool> is_best = select_best(newest_first, keep);
    std::vector<checkpoint_folder> expired;
    std::size_t complete = 0;
    for (std::size_t i = 0; i < newest_first.size(); ++i) {
        if (newest_first[i].is_complete) ++complete;
        const bool is_recent = newest_first[i].is_complete && complete <= keep.last;
        if (!is_recent && !is_best[i]) expired.push_back(std::move(newest_first[i]));
    }
    return expired;
}

}  // namespace covey::train::detail
