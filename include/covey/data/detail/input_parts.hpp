// Recognizes the partitions of an interrupted write by their input, so that a change to one file leaves the others finished.
#pragma once

#include <covey/core/hash.hpp>

#include <cstdint>
#include <map>
#include <set>
#include <sstream>
#include <string>
#include <vector>

namespace covey::data::detail {

/// The consecutive splits that one partition reads. A write stores its text.
struct input_part {
    std::int64_t split_bytes = 0;  ///< at which the files were cut
    std::size_t splits = 0;
    std::uint64_t first = 0;  ///< the hash of the first split
    std::uint64_t all = 0;    ///< the hash of all of them

    std::string text() const {
        return std::to_string(split_bytes) + " " + std::to_string(splits) + " " + std::to_string(first) + " " + std::to_string(all);
    }
    /// Damaged text gives a part without splits.
    static input_part parse(const std::string& text) {
        input_part part;
        const bool is_valid =
            (std::istringstream(text) >> part.split_bytes >> part.splits >> part.first >> part.all) && part.split_bytes > 0;
        return is_valid ? part : input_part{};
    }
};

/// For a resumable write whose only input is one scan.
struct input_parts {
    std::vector<input_part> earlier{};   ///< the finished partitions of earlier runs
    std::vector<std::string> current{};  ///< the text of each partition of this run

    /// Moves the `ends` of the partitions so that each earlier one whose splits are unchanged is a partition again, and fills `current`.
    void arrange(const std::vector<std::uint64_t>& hashes, std::int64_t split_bytes, std::vector<std::size_t>& ends) {
        const auto part_at = [&](std::size_t begin, std::size_t count) {
            input_part part{split_bytes, count, count == 0 ? 0 : hashes[begin]};
            for (std::size_t i = begin; i < begin + count; ++i) part.all = hash_combine(part.all, hashes[i]);
            return part;
        };
        std::map<std::uint64_t, const input_part*> by_first;
        for (const input_part& each : earlier) by_first.emplace(each.first, &each);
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
        current.clear();
        for (std::size_t i = 0, begin = 0; i < ends.size(); begin = ends[i++]) current.push_back(part_at(begin, ends[i] - begin).text());
    }
};

}  // namespace covey::data::detail
