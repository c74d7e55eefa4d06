// Recognizes the partitions of an interrupted write by their input, so that a change to one file leaves the others finished.
#pragma once

#include <covey/core/hash.hpp>

#include <algorithm>
#include <cstdint>
#include <locale>
#include <map>
#include <span>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>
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

/// Begins the name of a partition that tries failed rows again.
inline constexpr std::string_view retry_start = "again ";

/// The consecutive splits that one partition reads. Its text begins the name of that partition.
struct input_part {
    std::int64_t split_bytes = 0;  ///< at which the files were cut
    std::size_t splits = 0;
    std::uint64_t first = 0;  ///< the hash of the first split
    std::uint64_t all = 0;    ///< the hash of all of them
    std::uint32_t scan = 0;   ///< the id of the scan, of which a plan may have several

    /// Returns true if it is about files. Other partitions have only a number.
    bool reads_files() const noexcept { return split_bytes > 0; }

    std::string text() const {
        std::ostringstream words;
        words.imbue(std::locale::classic());
        words << split_bytes << ' ' << splits << ' ' << first << ' ' << all << ' ' << scan;
        return words.str();
    }
    /// Any other text gives a part without splits.
    static input_part parse(const std::string& text) {
        input_part part;
        std::istringstream words(text);
        if (!(words >> part.split_bytes >> part.splits >> part.first >> part.all >> part.scan) || part.split_bytes <= 0) return {};
        return part;
    }
};

/// The partitions of a scan.
struct arrangement {
    std::vector<std::size_t> ends{};  ///< of each one, among the splits
    part_names names{};
};

/// For a resumable write.
struct input_parts {
    std::vector<input_part> earlier{};  ///< the finished partitions of earlier runs

    /// Returns the size at which earlier runs have cut the files of a scan, or 0.
    std::int64_t split_bytes_of(std::uint32_t scan) const noexcept {
        const auto found = std::ranges::find_if(earlier, [scan](const input_part& each) { return each.splits != 0 && each.scan == scan; });
        return found == earlier.end() ? 0 : found->split_bytes;
    }

    /// Changes a scan's partitions, which have these `ends`, so that each earlier one whose splits are unchanged is a partition again.
    /// `splits` are their hashes, and `context` covers what they all depend on.
    arrangement arrange(std::uint32_t scan, std::uint64_t context, std::span<const std::uint64_t> splits, std::int64_t split_bytes,
                        const std::vector<std::size_t>& ends) const {
        std::multimap<std::uint64_t, const input_part*> by_first;
        for (const input_part& each : earlier) {
            if (each.scan == scan && each.splits != 0) by_first.emplace(each.first, &each);
        }
        const auto part_of = [&](std::size_t begin, std::size_t end) {
            input_part part{split_bytes, end - begin, begin == end ? 0 : splits[begin], context, scan};
            for (const std::uint64_t each : splits.subspan(begin, end - begin)) part.all = hash_combine(part.all, each);
            return part;
        };
        arrangement made;
        std::size_t begin = 0;
        const auto end_at = [&](std::size_t end) {
            made.names.push_back(part_of(std::exchange(begin, end), end).text());
            made.ends.push_back(end);
        };
        for (std::size_t i = 0; i < splits.size(); i = std::max(i + 1, begin)) {
            const auto [first, last] = by_first.equal_range(splits[i]);
            const auto same = std::find_if(first, last, [&](const auto& each) {
                return each.second->splits <= splits.size() - i && part_of(i, i + each.second->splits).all == each.second->all;
            });
            if (same != last) {
                if (begin != i) end_at(i);
                end_at(i + same->second->splits);
            } else if (std::ranges::binary_search(ends, i + 1)) {
                end_at(i + 1);
            }
        }
        if (begin != splits.size() || made.ends.empty()) end_at(splits.size());
        return made;
    }
};

}  // namespace covey::data::detail
