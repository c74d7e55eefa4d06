// The ledger of a Delta table. Other tools drop commits and transaction ids, so it is in files of its own, in _delta_log/_covey_ledger:
//   vVERSION-WRITE            a ledger_segment, stored before the write tries to commit that version
//   vVERSION-WRITE.committed  an empty file, stored once it has
#pragma once

#include <covey/data/impl/io/delta.ipp>

namespace covey::data::detail::io {

/// Returns the `commitInfo` of a commit, or null.
inline nlohmann::json commit_info(const input_file& commit) {
    const std::string text = location_of(commit).read();
    for (const std::string_view line : arrow::internal::SplitString(text, '\n')) {
        if (line.find("\"commitInfo\"") == std::string_view::npos) continue;
        const nlohmann::json action = nlohmann::json::parse(line, nullptr, false);
        if (action.contains("commitInfo")) return action.at("commitInfo");
    }
    return {};
}

class delta_ledger {
public:
    /// Reads the ledger as of the latest version in the log. `snapshot` is that version, or null if there is none.
    delta_ledger(const location& table, const delta_log& log, const delta_snapshot* snapshot)
        : m_folder(table / delta_log_name / "_covey_ledger") {
        std::set<std::string> names;
        for (const arrow::fs::FileInfo& entry : m_folder.entries()) names.insert(entry.base_name());
        std::map<std::int64_t, std::string> committed;
        std::multimap<std::int64_t, std::string> undecided;
        for (const std::string& name : names) {
            const std::int64_t version = name.size() > id_start && name[0] == 'v' ? count_in(name.substr(1, 20), 20) : -1;
            if (version < 0 || version > log.latest || name.find('.') != std::string::npos) continue;
            if (names.contains(name + std::string(mark))) {
                committed.emplace(version, name);
            } else {
                undecided.emplace(version, name);
            }
        }
        for (const auto& [version, name] : undecided) {
            const bool is_committed = !committed.contains(version) && was_committed(log, *snapshot, version, name);
            settle(name, is_committed);
            if (is_committed) committed.emplace(version, name);
        }
        for (std::string name = head_of(log, committed); !name.empty();) {
            m_chain.emplace_back(name, read_record<ledger_segment>(m_folder / name));
            const std::string& parent = m_chain.back().second.parent;
            if (parent >= name) fail((m_folder / name).path, "the ledger is damaged; restore the file");
            name = parent;
        }
        // A compaction leaves newer files. Without any, a commit that the log has lost has taken the last write's rows.
        const auto is_recent = [this](const auto& each) { return each.second.modified / 1'000'000 >= m_chain[0].second.time; };
        if (m_lacks_commits && m_chain[0].second.time != 0 && std::ranges::none_of(snapshot->live_files(), is_recent)) m_is_replaced = true;
    }

    bool exists() const noexcept { return !m_chain.empty(); }
    /// Returns true if another tool has replaced the rows that the segments record.
    bool is_replaced() const noexcept { return m_is_replaced; }

    ledger contents() const {
        ledger all;
        for (auto each = m_chain.rbegin(); each != m_chain.rend(); ++each) all.add(each->second.added);
        if (m_is_replaced) all = ledger_change{.replaces_rows = true}.applied_to(std::move(all), true);
        all.has_unrecorded_rows = all.has_unrecorded_rows || m_is_replaced;
        return all;
    }

    /// Stores the segment of a commit, and returns its name. Unless it is the whole ledger, it takes in the latest segments that are no
    /// larger, so that a reader needs a logarithmic number. `time` is that of the commit's files, or 0 if it adds no rows.
    std::string prepare(std::int64_t version, const std::string& write_id, std::int64_t time, ledger added, bool is_whole) const {
        if (time == 0 && !is_whole) time = m_chain[0].second.time;
        auto parent = is_whole ? m_chain.end() : m_chain.begin();
        for (; parent != m_chain.end() && parent->second.added.size() <= added.size(); ++parent) {
            ledger both = parent->second.added;
            both.add(added);
            added = std::move(both);
        }
        std::string name = "v" + commit_name(version).substr(0, 20) + "-" + write_id;
        create_folder(m_folder);
        store(m_folder / name, record_text(ledger_segment{parent == m_chain.end() ? "" : parent->first, std::move(added), time}));
        return name;
    }

    void settle(const std::string& name, bool is_committed) const try {
        is_committed ? store(m_folder / (name + std::string(mark)), "") : remove_path(m_folder / name);
    } catch (const data_error&) {
        return;  // the next write finds it in the log
    }

private:
    static constexpr std::string_view mark = ".committed";
    static constexpr std::size_t id_start = 22;

    /// For a write that was killed between its segment and its mark.
    bool was_committed(const delta_log& log, const delta_snapshot& snapshot, std::int64_t version, const std::string& name) const {
        const std::string id = name.substr(id_start);
        if (const auto commit = log.commits.find(version); commit != log.commits.end()) {
            const nlohmann::json info = commit_info(commit->second);
            return json_member(json_member(info, "coveyWrite"), "id") == id;
        }
        if (std::ranges::any_of(snapshot.live_files(), [&id](const auto& each) { return each.first.find(id) != std::string::npos; }))
            return true;
        fail((m_folder / name).path, "a write was interrupted, and the Delta log no longer tells whether it made version " +
                                         std::to_string(version) + "; create an empty file with " + std::string(mark) +
                                         " after this name if the table has its rows, and otherwise remove this file");
    }

    /// Returns true if another tool's commit replaces all rows.
    static bool overwrites(const input_file& commit, const nlohmann::json& info) {
        const nlohmann::json& given = json_member(info, "operationParameters");
        const bool is_partial = given.contains("predicate") && !given.at("predicate").is_null() && given.at("predicate") != "[]";
        const bool replaces =
            json_member(given, "mode") == "Overwrite" || json_member(info, "operation").dump().find("REPLACE") != std::string::npos;
        return replaces && !is_partial && !info.contains("coveyWrite") && commit_effect(commit).changes_rows;
    }

    /// Returns the last segment, and notes what has happened since. A RESTORE takes the ledger back with the rows.
    std::string head_of(const delta_log& log, const std::map<std::int64_t, std::string>& committed) {
        for (std::int64_t version = log.latest; committed.begin() != committed.upper_bound(version);) {
            const auto& [own, name] = *std::prev(committed.upper_bound(version));
            const auto commit = log.commits.find(version);
            m_lacks_commits = own != version && commit == log.commits.end();
            if (own == version || m_lacks_commits) return name;
            const nlohmann::json info = commit_info(commit->second);
            if (json_member(info, "operation") != "RESTORE") {
                m_is_replaced = m_is_replaced || overwrites(commit->second, info);
                --version;
                continue;
            }
            const nlohmann::json& given = json_member(json_member(info, "operationParameters"), "version");
            const std::string text = given.is_string() ? given.get<std::string>() : given.dump();
            const std::int64_t restored = count_in(text);
            if (restored < 0 || restored >= version) {
                fail(commit->second.path,
                     "the table was restored to a time, so its ledger cannot follow; restore it again by the number of that version");
            }
            version = restored;
        }
        return {};
    }

    location m_folder;
    std::vector<std::pair<std::string, ledger_segment>> m_chain;  // by name, the latest first
    bool m_lacks_commits = false;                                 // the log has lost some after the last segment
    bool m_is_replaced = false;
};

}  // namespace covey::data::detail::io
