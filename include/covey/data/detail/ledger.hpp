// The ledger of an output: the input files whose rows it has. No I/O.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

namespace covey::data::detail {

/// The hashes of a few distinct rows of a file, by which a compaction of it is recognized. Unused ones are 0.
using row_sample = std::array<std::uint64_t, 6>;

/// Hashes that identify an input file. Each is 0 if it is not known.
struct ledger_entry {
    std::uint64_t name = 0;     ///< its path within the source
    std::uint64_t content = 0;  ///< its bytes and Hive keys; if it was not read for that, its base name, size and time
    std::uint64_t place = 0;    ///< its real path, without the extension of a codec
    std::uint64_t stamp = 0;    ///< its path, size and time
    row_sample sample{};
    bool is_unsure = false;  ///< the output may lack some of its rows

    friend bool operator==(const ledger_entry&, const ledger_entry&) = default;
};

/// How far a Delta table has been read.
struct table_mark {
    std::uint64_t place = 0;
    std::int64_t version = -1;
    std::int64_t files = 0;  ///< of that version that are recorded

    friend bool operator==(const table_mark&, const table_mark&) = default;
};

struct file_list {
    std::map<std::pair<std::uint64_t, std::uint64_t>, ledger_entry> entries{};  ///< by name and content
    std::map<std::uint64_t, table_mark> tables{};                               ///< by a hash of their ids

    void add(const ledger_entry& entry) { entries[{entry.name, entry.content}] = entry; }
    void add(const file_list& later) {
        for (const auto& each : later.entries) add(each.second);
        for (const auto& each : later.tables) tables[each.first] = each.second;
    }
    void make_unsure() {
        for (auto& each : entries) each.second.is_unsure = true;
    }
    bool empty() const noexcept { return entries.empty() && tables.empty(); }

    friend bool operator==(const file_list&, const file_list&) = default;
};

/// Rows of some files for which a function has thrown. The next run tries them again.
struct row_gap {
    std::size_t source = 0;
    std::set<std::uint64_t> contents{};  ///< of the files
    std::size_t function = 0;            ///< its position among the functions that those rows pass
    std::vector<std::uint64_t> rows{};   ///< hashes of the values that it got

    friend bool operator==(const row_gap&, const row_gap&) = default;
};

struct feed_state {
    std::uint64_t plan = 0;  ///< 0 once the output has been overwritten
    std::string program{};   ///< see code_identity @{
    std::string functions{};
    /// @}
    std::map<std::size_t, std::string> columns{};  ///< saved; of all files of each source so far
    std::vector<row_gap> gaps{};

    friend bool operator==(const feed_state&, const feed_state&) = default;
};

/// The runs of an `append` with `resume`.
struct feed_record {
    feed_state state{};
    file_list files{};

    friend bool operator==(const feed_record&, const feed_record&) = default;
};

struct ledger {
    std::map<std::string, feed_record> feeds{};  ///< by name
    file_list loaded{};                          ///< by all other writes
    bool has_unrecorded_rows = false;

    bool empty() const noexcept { return feeds.empty() && loaded.empty() && !has_unrecorded_rows; }

    std::size_t size() const noexcept {
        std::size_t count = 1 + loaded.entries.size();
        for (const auto& each : feeds) count += each.second.files.entries.size();
        return count;
    }

    void add(const ledger& later) {
        for (const auto& [name, feed] : later.feeds) {
            feeds[name].state = feed.state;
            feeds[name].files.add(feed.files);
        }
        loaded.add(later.loaded);
        has_unrecorded_rows = has_unrecorded_rows || later.has_unrecorded_rows;
    }
};

/// What a commit does to the ledger.
struct ledger_change {
    ledger added{};
    bool replaces_rows = false;  ///< it is an overwrite that has not read the output

    /// The files from before an overwrite become unsure, because their rows may have come back through memory or a copy.
    ledger applied_to(ledger before, bool had_rows) const {
        if (replaces_rows) {
            for (auto& each : before.feeds) {
                each.second.state = {};
                each.second.files.make_unsure();
            }
            before.loaded.make_unsure();
            if (!added.empty()) before = {.feeds = std::move(before.feeds)};
        } else if (had_rows && before.empty()) {
            before.has_unrecorded_rows = true;
        }
        before.add(added);
        return before;
    }
};

/// A file that a run is about to read.
struct offered_file {
    std::string path{};
    ledger_entry entry{};
    std::uint64_t unread_content = 0;  ///< what stands for its content in the entry of a write that has not hashed it
    bool is_one_row = false;           ///< that has its path, so a copy beside it is another row
};

/// The files that a run finds.
struct present_files {
    std::set<std::uint64_t> places{};
    std::set<std::pair<std::uint64_t, std::uint64_t>> keys{};  ///< the name and content of those that it has hashed

    bool has(const ledger_entry& entry) const { return places.contains(entry.place) || keys.contains({entry.name, entry.content}); }
};

/// What a ledger says about a file. A later one takes precedence.
enum class standing : std::uint8_t {
    unknown,
    namesake,  ///< a file that is gone had its name, and other content
    copied,    ///< a file with another name had its content
    changed,
    unsure,
    known,
};

/// Looks files up in lists, which must outlive it.
class ledger_index {
public:
    void add(const file_list& list) {
        for (const auto& each : list.entries) {
            const ledger_entry& entry = each.second;
            m_has_names = m_has_names || entry.name != 0;
            for (const std::uint64_t hash : std::set{entry.name, entry.content, entry.place, entry.stamp}) {
                if (hash != 0) m_entries.emplace(hash, &entry);
            }
        }
    }

    bool empty() const noexcept { return m_entries.empty(); }
    /// Returns false if no entry could be recognized in another folder.
    bool has_names() const noexcept { return m_has_names; }

    /// Returns the entry of a file that has not been touched and whose rows are all there, or null.
    const ledger_entry* find_stamp(std::uint64_t stamp) const {
        const auto [first, last] = m_entries.equal_range(stamp);
        const ledger_entry* found = nullptr;
        for (auto each = first; each != last; ++each) {
            const ledger_entry* const entry = each->second;
            if (entry->stamp == stamp && !entry->is_unsure && (found == nullptr || entry->name != 0)) found = entry;
        }
        return found;
    }

    standing judge(const offered_file& file, const present_files& present) const {
        standing found = standing::unknown;
        for (const std::uint64_t hash : {file.entry.name, file.entry.content, file.entry.place, file.entry.stamp, file.unread_content}) {
            const auto [first, last] = m_entries.equal_range(hash);
            for (auto each = first; each != last; ++each) found = std::max(found, compare(file, *each->second, present));
        }
        return found;
    }

private:
    static standing compare(const offered_file& file, const ledger_entry& entry, const present_files& present) {
        const bool has_content = entry.content == file.entry.content || entry.content == file.unread_content;
        const bool is_in_place = entry.place == file.entry.place;
        const bool has_name = entry.name == file.entry.name;
        const bool has_moved = has_name && !present.places.contains(entry.place);
        if (entry.stamp == file.entry.stamp || (has_content && (is_in_place || has_moved)))
            return entry.is_unsure ? standing::unsure : standing::known;
        if (is_in_place) return entry.is_unsure ? standing::unsure : standing::changed;
        const bool is_gone = !present.has(entry);
        if (has_content && (is_gone || (!file.is_one_row && entry.content == file.entry.content))) return standing::copied;
        return has_name && is_gone ? standing::namesake : standing::unknown;
    }

    std::unordered_multimap<std::uint64_t, const ledger_entry*> m_entries;  // by each of their hashes
    bool m_has_names = false;
};

}  // namespace covey::data::detail
