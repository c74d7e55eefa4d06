// What other writers have done to a Delta table since a commit.
#pragma once

#include <covey/data/impl/io/delta.ipp>
#include <covey/data/impl/io/destination.ipp>

namespace covey::data::detail::io {

/// So many of the latest commits are searched for a write.
inline constexpr std::size_t delta_commits_max = 1000;

inline constexpr std::string_view delta_file_ending = "-covey.parquet";

/// The file actions of one commit.
struct delta_commit {
    struct file {
        std::string path;
        bool changes_rows = true;  ///< a compaction does not
        bool has_deletions = false;
    };

    std::vector<file> added;
    std::vector<file> removed;
    bool is_own = false;
    bool is_coveys = false;

    /// It is the write's own if it has its id, or a receipt that starts with one of the keys. Reading the table reports a damaged line.
    delta_commit(const std::string& text, const std::string& id, const std::vector<std::string>& keys) {
        for (const std::string_view line : arrow::internal::SplitString(text, '\n')) {
            const nlohmann::json action = nlohmann::json::parse(line, nullptr, false);
            const nlohmann::json& receipt = json_member(json_member(action, "txn"), "appId");
            const auto has_key = [&receipt](const std::string& key) { return receipt.get_ref<const std::string&>().starts_with(key); };
            is_own = is_own || json_member(json_member(json_member(action, "commitInfo"), "coveyWrite"), "id") == id ||
                     (receipt.is_string() && std::ranges::any_of(keys, has_key));
            is_coveys = is_coveys || !json_member(json_member(action, "commitInfo"), "coveyWrite").is_null();
            note(json_member(action, "add"), added);
            note(json_member(action, "remove"), removed);
        }
    }

private:
    static void note(const nlohmann::json& action, std::vector<file>& to) {
        const nlohmann::json& path = json_member(action, "path");
        if (!path.is_string()) return;
        const nlohmann::json& changes_rows = json_member(action, "dataChange");
        to.push_back({arrow::util::UriUnescape(path.get<std::string>()), !changes_rows.is_boolean() || changes_rows.get<bool>(),
                      !json_member(action, "deletionVector").is_null()});
    }
};

/// Follows the files of a table through the commits after some version.
struct delta_difference {
    std::set<std::string> lost;     ///< the files whose older rows were removed or changed
    std::set<std::string> foreign;  ///< the files that have only rows of these commits

    void apply(const delta_commit& commit) {
        bool moves_old_rows = false;
        for (const delta_commit::file& each : commit.removed) {
            if (foreign.erase(each.path) != 0) continue;
            if (each.changes_rows) lost.insert(each.path);
            moves_old_rows = moves_old_rows || !each.changes_rows;
        }
        for (const delta_commit::file& each : commit.added) {
            const bool is_restored = !each.has_deletions && lost.erase(each.path) != 0;
            if (!is_restored && (each.changes_rows || !moves_old_rows)) foreign.insert(each.path);
        }
    }
};

/// Compares the table with its state after the last commit of a write. Finds nothing if the log no longer has that.
inline output_changes delta_changes(const location& table, const std::string& id, const std::vector<std::string>& keys) {
    const delta_log log(table / delta_log_name);
    std::vector<delta_commit> later;
    for (auto each = log.commits.rbegin(); later.empty() || !later.back().is_own; ++each) {
        if (each == log.commits.rend() || later.size() == delta_commits_max) return {};
        later.emplace_back(location_of(each->second).read(), id, keys);
    }
    delta_difference found;
    for (auto commit = later.rbegin() + 1; commit != later.rend(); ++commit) found.apply(*commit);
    return {.has_lost_rows = !found.lost.empty(), .has_other_rows = !found.foreign.empty()};
}

/// Returns the first version whose rows from covey the table may have lost since its receipts were last checked, or 0 if the log does not
/// tell. `next_removes` are the files whose rows the commit after the `latest` version is about to remove.
inline std::optional<std::int64_t> delta_lost_since(const location& table, const receipt_times& receipts, std::int64_t latest,
                                                    const std::vector<std::string>& next_removes = {}) {
    const auto checked = receipts.find(checked_receipt());
    if (checked == receipts.end() || (checked->second == latest && next_removes.empty())) return std::nullopt;
    const delta_log log(table / delta_log_name);
    const auto commit_at = [&log](std::int64_t version) -> std::optional<delta_commit> {
        const auto found = log.commits.find(version);
        if (found == log.commits.end()) return std::nullopt;
        return delta_commit(location_of(found->second).read(), {}, {});
    };
    delta_difference found;
    for (std::int64_t version = checked->second; version < latest; ++version) {
        const std::optional<delta_commit> commit = commit_at(version + 1);
        if (!commit) return 0;
        found.apply(*commit);
    }
    for (const std::string& path : next_removes) {
        if (!found.foreign.contains(path)) found.lost.insert(path);
    }
    std::optional<std::int64_t> first;
    for (std::int64_t version = latest; !found.lost.empty(); --version) {
        const std::optional<delta_commit> commit = commit_at(version);
        if (!commit || std::cmp_greater_equal(latest - version, delta_commits_max)) return 0;
        for (const delta_commit::file& each : commit->added) {
            if (found.lost.erase(each.path) == 0) continue;
            const bool is_restored = !commit->is_coveys && each.path.ends_with(delta_file_ending);
            if (is_restored || !commit->removed.empty()) return 0;  // the file may have rows of any earlier version
            if (commit->is_coveys) first = version;
        }
    }
    return first;
}

}  // namespace covey::data::detail::io
