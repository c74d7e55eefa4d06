// Recognizes the partitions of an interrupted write by their input, so that a change to one file leaves the others finished.
#pragma once

#include <covey/core/hash.hpp>

#include <algorithm>
#include <cstdint>
#include <locale>
#include <map>
#include <optional>
#include <set>
#include <span>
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

struct split_identity {
    std::uint64_t hash = 0;
    std::int64_t modified = 0;  ///< of its file
    bool is_appended = false;   ///< all rows of its file are in the output
};

/// The splits that one partition reads. Its text begins the name of that partition.
struct input_part {
    /// Tells its splits from those of files that were added between them.
    struct bounds {
        std::uint64_t last = 0;  ///< the hash of the last split
        std::int64_t oldest = 0;
        std::int64_t newest = 0;
    };

    std::int64_t split_bytes = 0;  ///< at which the files were cut
    std::size_t splits = 0;
    std::uint64_t first = 0;         ///< the hash of the first split
    std::uint64_t all = 0;           ///< the hash of all of them
    std::uint32_t scan = 0;          ///< the id of the scan, of which a plan may have several
    std::optional<bounds> within{};  ///< without it, the splits are consecutive

    /// Returns true if it is about files. Other partitions have only a number.
    bool reads_files() const noexcept { return split_bytes > 0; }

    std::string text() const {
        std::ostringstream words;
        words.imbue(std::locale::classic());
        words << split_bytes << ' ' << splits << ' ' << first << ' ' << all << ' ' << scan;
        if (within) words << " to " << within->last << ' ' << within->oldest << ' ' << within->newest - within->oldest;
        return words.str();
    }
    /// Any other text gives a part without splits.
    static input_part parse(const std::string& text) {
        input_part part;
        std::istringstream words(text);
        if (!(words >> part.split_bytes >> part.splits >> part.first >> part.all >> part.scan) || part.split_bytes <= 0) return {};
        std::string word;
        bounds found;
        std::int64_t span = 0;
        const bool has_bounds = words >> word >> found.last >> found.oldest >> span && word == "to";
        if (has_bounds && !__builtin_add_overflow(found.oldest, span, &found.newest)) part.within = found;
        return part;
    }
};

/// The partitions of a scan.
struct arrangement {
    std::vector<std::size_t> order{};  ///< of the splits
    std::vector<std::size_t> ends{};   ///< of each partition, in that order
    part_names names{};
};

/// For a resumable write.
struct input_parts {
    std::vector<input_part> earlier{};  ///< the finished partitions of earlier runs
    part_names current{};               ///< of the last stage of this run
    std::size_t irreplaceable = 0;      ///< so many at the start of `earlier` are committed, and the write may not redo them
    int engine = 0;                     ///< that began the write. Its way to cut and name the partitions stays
    std::map<std::uint64_t, std::set<std::uint64_t>> appended{};  ///< see informed_transaction::appended_files
    std::map<std::uint64_t, std::set<std::uint64_t>> omitted{};   ///< those that the partitions leave out

    std::set<std::uint64_t> appended_by(std::uint64_t reading) const {
        const auto found = appended.find(appended.contains(0) ? 0 : reading);
        return found == appended.end() ? std::set<std::uint64_t>() : found->second;
    }

    /// Returns the size at which earlier runs have cut the files of a scan, or 0.
    std::int64_t split_bytes_of(std::uint32_t scan) const noexcept {
        const auto found = std::ranges::find_if(earlier, [scan](const input_part& each) { return each.splits != 0 && each.scan == scan; });
        return found == earlier.end() ? 0 : found->split_bytes;
    }

    /// Changes a scan's partitions, which have these `ends`, so that each earlier one whose splits are unchanged is a partition again.
    /// Splits that were added within one come after it. `context` covers what all splits depend on. An irreplaceable partition may
    /// also have one of the `former_contexts`. Appended splits are left out, unless they are in such a partition.
    arrangement arrange(std::uint32_t scan, std::uint64_t context, const std::vector<split_identity>& splits, std::int64_t split_bytes,
                        const std::vector<std::size_t>& ends, std::span<const std::uint64_t> former_contexts = {}) const {
        std::multimap<std::uint64_t, const input_part*> by_first;
        for (const input_part& each : earlier) {
            if (each.scan == scan && each.splits != 0) by_first.emplace(each.first, &each);
        }
        split_finder finder(splits, {split_bytes, 0, 0, context, scan});
        arrangement made;
        std::vector<std::size_t> pending;
        const auto add = [&](const std::vector<std::size_t>& members, const input_part& part) {
            made.order.insert(made.order.end(), members.begin(), members.end());
            made.ends.push_back(made.order.size());
            made.names.push_back(part.text());
        };
        const auto add_pending = [&] {
            if (!pending.empty()) add(pending, finder.part_of(pending));
            pending.clear();
        };
        for (std::size_t i = 0; i < splits.size(); ++i) {
            const auto [begin, end] = by_first.equal_range(splits[i].hash);
            if (begin != end) add_pending();  // even if that part has changed, the name shows that its first split is read again
            for (auto each = begin; each != end && !finder.is_taken(i); ++each) {
                const bool must_stay = each->second < earlier.data() + irreplaceable;
                const std::vector<std::size_t> members =
                    finder.take(*each->second, i, former_contexts.first(must_stay ? former_contexts.size() : 0));
                if (!members.empty()) add(members, *each->second);
            }
            if (!finder.is_taken(i) && !splits[i].is_appended) pending.push_back(i);
            if (std::ranges::binary_search(ends, i + 1)) add_pending();
        }
        add_pending();
        if (made.ends.empty()) add({}, finder.part_of({}));
        return made;
    }

private:
    class split_finder {
    public:
        /// `empty` is the part without splits.
        split_finder(std::span<const split_identity> splits, const input_part& empty)
            : m_splits(splits), m_empty(empty), m_is_taken(splits.size()) {
            for (std::size_t i = 0; i < splits.size(); ++i) m_places.emplace_back(splits[i].hash, i);
            std::ranges::sort(m_places);
        }

        bool is_taken(std::size_t index) const { return m_is_taken[index]; }

        input_part part_of(const std::vector<std::size_t>& members) const {
            input_part part = m_empty;
            input_part::bounds within{0, INT64_MAX, INT64_MIN};
            for (const std::size_t index : members) {
                const split_identity& each = m_splits[index];
                if (part.splits++ == 0) part.first = each.hash;
                part.all = hash_combine(part.all, each.hash);
                within = {each.hash, std::min(within.oldest, each.modified), std::max(within.newest, each.modified)};
            }
            if (part.splits > 1) part.within = within;
            return part;
        }

        /// Returns the splits of a part that begins here, or nothing if they have changed.
        std::vector<std::size_t> take(const input_part& part, std::size_t begin, std::span<const std::uint64_t> other_contexts) {
            std::size_t end = begin + std::min(part.splits, m_splits.size() - begin);
            if (part.within) {
                const auto last = std::ranges::lower_bound(m_places, std::pair(part.within->last, end - 1));
                if (last == m_places.end() || last->first != part.within->last) return {};
                end = last->second + 1;
            }
            std::vector<std::size_t> members;
            for (std::size_t i = begin; i < end; ++i) {
                const std::int64_t modified = m_splits[i].modified;
                if (!m_is_taken[i] && (!part.within || (modified >= part.within->oldest && modified <= part.within->newest)))
                    members.push_back(i);
            }
            const auto matches = [&](std::uint64_t hash) {
                for (const std::size_t index : members) hash = hash_combine(hash, m_splits[index].hash);
                return hash == part.all;
            };
            if (members.size() != part.splits || !(matches(m_empty.all) || std::ranges::any_of(other_contexts, matches))) return {};
            for (const std::size_t index : members) m_is_taken[index] = true;
            return members;
        }

    private:
        std::span<const split_identity> m_splits;
        input_part m_empty;
        std::vector<bool> m_is_taken;
        std::vector<std::pair<std::uint64_t, std::size_t>> m_places;  // of each hash
    };
};

}  // namespace covey::data::detail
