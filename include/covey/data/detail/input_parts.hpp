// Recognizes the partitions of an interrupted write by their input, so that a change to one file leaves the others finished.
#pragma once

#include <covey/core/hash.hpp>

#include <algorithm>
#include <cstdint>
#include <map>
#include <set>
#include <sstream>
#include <string>
#include <vector>

namespace covey::data::detail {

/// A text for each partition, which covers all that its rows depend on apart from the plan. A write stores it with the partition.
using part_names = std::vector<std::string>;

/// For partitions that each depend on all of an input with this hash. They are kept or redone together.
inline part_names numbered_parts(std::uint64_t input, std::size_t count) {
    part_names names;
    names.reserve(count);
    for (std::size_t i = 0; i < count; ++i) names.push_back(std::to_string(input) + ":" + std::to_string(i) + "/" + std::to_string(count));
    return names;
}

inline void add_dependency(part_names& names, std::uint64_t input) {
    for (std::string& each : names) each += " " + std::to_string(input);
}

/// The consecutive splits that one partition reads. Its text begins the name of that partition.
struct input_part {
    std::int64_t split_bytes = 0;  ///< at which the files were cut
    std::size_t splits = 0;
    std::uint64_t first = 0;  ///< the hash of the first split
    std::uint64_t all = 0;    ///< the hash of all of them
    std::uint32_t scan = 0;   ///< the id of the scan, of which a plan may have several

    std::string text() const {
        return std::to_string(split_bytes) + " " + std::to_string(splits) + " " + std::to_string(first) + " " + std::to_string(all) + " " +
               std::to_string(scan);
    }
    /// Any other text gives a part without splits.
    static input_part parse(const std::string& text) {
        input_part part;
        const bool is_valid =
            (std::istringstream(text) >> part.split_bytes >> part.splits >> part.first >> part.all >> part.scan) && part.split_bytes > 0;
        return is_valid ? part : input_part{};
    }
};

/// For a resumable write.
struct input_parts {
    std::vector<input_part> earlier{};  ///< the finished partitions of earlier runs
    part_names current{};               ///< of the last stage of this run

    /// Returns the size at which earlier runs have cut the files of a scan, or 0.
    std::int64_t split_bytes_of(std::uint32_t scan) const noexcept {
        const auto found = std::ranges::find_if(earlier, [scan](const input_part& each) { return each.splits != 0 && each.scan == scan; });
        return found == earlier.end() ? 0 : found->split_bytes;
    }

    /// Moves the `ends` of a scan's partitions so that each earlier one whose splits are unchanged is a partition again, and names them.
    /// `context` covers what all splits depend on.
    part_names arrange(std::uint32_t scan, std::uint64_t context, const std::vector<std::uint64_t>& hashes, std::int64_t split_bytes,
                       std::vector<std::size_t>& ends) const {
        const auto part_at = [&](std::size_t begin, std::size_t count) {
            input_part part{split_bytes, count, count == 0 ? 0 : hashes[begin], context, scan};
            for (std::size_t i = begin; i < begin + count; ++i) part.all = hash_combine(part.all, hashes[i]);
            return part;
        };
        std::map<std::uint64_t, const input_part*> by_first;
        for (const input_part& each : earlier) {
            if (each.scan == scan) by_first.emplace(each.first, &each);
        }
        std::set<std::size_t> borders(ends.begin(), ends.end());
        for (std::size_t begin = 0; begin < hashes.size(); ++begin) {
            const auto found = by_first.find(hashes[begin]);
            const std::size_t count = found == by_first.end() ? 0 : found->second->splits;
            if (count == 0 || count > hashes.size() - begin || part_at(begin, count).all != found->second->all) continue;
            borders.erase(borders.upper_bound(begin), borders.lower_bound(begin + count));
            borders.insert({begin == 0 ? count : begin, begin + count});
            begin += count - 1;
        }
        ends.assign(borders.begin(), borders.end());
        part_names names;
        for (std::size_t i = 0, begin = 0; i < ends.size(); begin = ends[i++]) names.push_back(part_at(begin, ends[i] - begin).text());
        return names;
    }
};

}  // namespace covey::data::detail
