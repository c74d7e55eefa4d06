// Decides which JSON records are the bad ones when they disagree about the kind of a value: those of the minority.
#pragma once

#include <covey/data/impl/io/json_maps.ipp>

#include <array>
#include <unordered_map>

namespace covey::data::detail::io {

/// Counts the kinds of value at each path, such as `a.b[]`. No I/O.
class json_votes {
public:
    void add(std::string_view record) {
        visit(record, [this](std::uint64_t path, kind found) {
            constexpr std::size_t paths_max = 200'000;  // the keys of a map are paths too
            if (m_paths.size() == paths_max && !m_paths.contains(path)) return;
            tally& at = m_paths.try_emplace(path, tally{.first = found}).first->second;
            ++at.counts.at(static_cast<std::size_t>(found));
        });
    }

    /// Returns true if another kind is more common than that of one of the record's values. In a tie, the first one wins.
    bool is_outvoted(std::string_view record) const {
        bool has_lost = false;
        visit(record, [&](std::uint64_t path, kind found) {
            const auto at = m_paths.find(path);
            has_lost = has_lost || (at != m_paths.end() && at->second.winner() != found);
        });
        return has_lost;
    }

private:
    enum class kind : std::uint8_t { boolean, number, text, array, object };

    struct tally {
        kind first{};
        std::array<std::int64_t, 5> counts{};

        kind winner() const {
            const auto* const most = std::ranges::max_element(counts);
            return *most == counts.at(static_cast<std::size_t>(first)) ? first : static_cast<kind>(most - counts.data());
        }
    };

    /// Calls `take` with a hash of the path of each value that is not null.
    template <class Take>
    static void visit(std::string_view line, Take take) {
        struct container {
            std::uint64_t own = 0;
            std::uint64_t next = 0;  // the path of the value that comes next
        };
        std::vector<container> open(1);
        for (std::size_t i = 0; i < line.size(); ++i) {
            const char c = line[i];
            const std::uint64_t path = open.back().next;
            if (c == '"') {
                const std::size_t first = std::exchange(i, json_string_end(line, i));
                if (is_json_key(line, i)) {
                    open.back().next = hash_combine(open.back().own, fnv1a(line.substr(first, i - first)));
                } else {
                    take(path, kind::text);
                }
            } else if (c == '{' || c == '[') {
                take(path, c == '{' ? kind::object : kind::array);
                open.push_back({path, hash_combine(path, 1)});
            } else if (c == '}' || c == ']') {
                if (open.size() > 1) open.pop_back();
            } else if (std::string_view(",: \t\r").find(c) == std::string_view::npos) {
                if (c != 'n') take(path, c == 't' || c == 'f' ? kind::boolean : kind::number);
                i = std::min(line.find_first_of(",]}", i), line.size()) - 1;
            }
        }
    }

    std::unordered_map<std::uint64_t, tally> m_paths;
};

}  // namespace covey::data::detail::io
