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
    }

    bool exists() const noexcept { return !m_chain.empty(); }

    ledger contents() const {
        ledger all;
        for (auto each = m_chain.rbegin(); each != m_chain.rend(); ++each) all.add(each->second.added);
        return all;
    }

    /// Stores the segment of a commit, and returns its name. Unless it is the whole ledger, it takes in the latest segments that are no
    /// larger, so that a reader needs a logarithmic number.
    std::string prepare(std::int64_t version, const std::string& write_id, ledger added, bool is_whole) const {
        auto parent = is_whole ? m_chain.end() : m_chain.begin();
        for (; parent != m_chain.end() && parent->second.added.size() <= added.size(); ++parent) {
            ledger both = parent->second.added;
            both.add(added);
            added = std::move(both);
        }
        std::string name = "v" + commit_name(version).substr(0, 20) + "-" + write_id;
        create_folder(m_folder);
        store(m_folder / name, record_text(ledger_segment{parent == m_chain.end() ? "" : parent->first, std::move(added)}));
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

    /// Returns the last segment. A RESTORE takes the ledger back with the rows.
    std::string head_of(const delta_log& log, const std::map<std::int64_t, std::string>& committed) const {
        for (std::int64_t version = log.latest; committed.begin() != committed.upper_bound(version);) {
            const auto& [own, name] = *std::prev(committed.upper_bound(version));
            const auto commit = log.commits.find(version);
            if (own == version || commit == log.commits.end()) return name;
            const nlohmann::json info = commit_info(commit->second);
            if (json_member(info, "operation") != "RESTORE") {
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
};

}  // namespace covey::data::detail::io
