// What the record store has of attachments beside the records of the jobs that hold them. The layouts are in docs/reference/formats.md.
#pragma once

#include <covey/durable/detail/volume_rules.hpp>

namespace peerd {

inline constexpr const char* attachments_prefix = "attachment/";
/// The name of a volume follows.
inline constexpr const char* lost_writers_prefix = "attachment/lost/";
/// A random number follows.
inline constexpr const char* volume_holds_prefix = "attachment/hold/";

/// Writers that the scheduler has given up although their daemon may go on.
struct lost_writers {
    std::string folder;
    bool is_shared = false;
    std::uint64_t token = 0;  ///< the highest

    friend bool operator==(const lost_writers&, const lost_writers&) = default;
};

/// It keeps one entry for each folder and kind, and only the latest 64.
void add_lost_writers(std::vector<lost_writers>& all, const lost_writers& added);
/// Returns what a new writer of that folder commits first. Shared writers leave each other alone, because some may be alive.
std::vector<covey::durable::detail::volume_fence> fences_for(const std::vector<lost_writers>& all, const std::string& folder,
                                                             bool is_shared);

/// A command that has a folder to itself, or waits for that.
struct volume_hold {
    std::string volume, folder;
    std::string name, owner, parent;  ///< as in claimant; the last is the job that runs it
    std::uint64_t renewals = 0;       ///< the scheduler removes a record in which this stands still
    // What the scheduler answers.
    std::uint64_t waiting_since_ms = 0;
    bool is_granted = false;
    bool is_refused = false;
    std::string reason{};
};

/// Decoding throws std::runtime_error for damage and for a later format. An empty value has no lost writers. @{
std::string encode_lost_writers(const std::vector<lost_writers>& all);
std::vector<lost_writers> decode_lost_writers(std::string_view value);
std::string encode_volume_hold(const volume_hold& hold);
volume_hold decode_volume_hold(std::string_view value);
/// @}

}  // namespace peerd
