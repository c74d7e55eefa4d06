// Follows the rows of a Delta table that an append reads, through the commits that have moved them to other files.
#pragma once

#include <covey/data/impl/io/delta.ipp>

namespace covey::data::detail::io {

class rewrite_follower {
public:
    rewrite_follower(const location& table, function_ref<bool(const input_file&)> is_recorded)
        : m_table(table), m_log(table / delta_log_name), m_is_recorded(is_recorded) {}

    /// See follow_rewrites.
    std::vector<input_file> run(listing& live, const table_mark& last) && {
        const std::int64_t latest = live.table_version;
        const std::int64_t first = std::min(latest, std::max(last.version, oldest_version()));
        delta_snapshot snapshot = read_snapshot(m_table, m_log, first);
        if (last.version >= 0 && first != last.version) {
            const std::vector<input_file> files = snapshot.files().files;
            const bool has_lost_files = std::ranges::count_if(files, m_is_recorded) < last.files;
            for (const input_file& file : files) {
                if (has_lost_files && !m_is_recorded(file)) m_doubtful.insert(hash_file(file));
            }
        }
        for (std::int64_t version = first + 1; version <= latest; ++version) follow(snapshot, m_log.commits.at(version));
        std::erase_if(live.files, [this](const input_file& file) { return m_moved.contains(hash_file(file)); });
        for (input_file& file : m_unread) {
            if (!location_of(file).exists())
                refuse(file, "has been compacted together with appended rows, and removed before its own were");
            live.files.push_back(std::move(file));
        }
        for (const input_file& file : live.files) {
            if (m_doubtful.contains(hash_file(file))) {
                refuse(file,
                       "may have rows that were appended, because the table has been updated or overwritten, or compacted in a "
                       "commit that its log has lost");
            }
        }
        return vector_of(m_moved, [](const auto& each) { return each.second; });
    }

private:
    struct rewrite {
        std::vector<input_file> removed;
        std::vector<input_file> added;
    };

    [[noreturn]] static void refuse(const input_file& file, const std::string& cause) {
        fail(file.path, "cannot append, because this file of a Delta table " + cause +
                            "; write the whole table with `overwrite`, and then go on with `new_files_only`");
    }

    /// Returns the first version from which on the log has every change.
    std::int64_t oldest_version() const {
        std::int64_t version = m_log.latest;
        while (m_log.commits.contains(version)) --version;
        const auto checkpoint = m_log.checkpoints.lower_bound({version, 0});
        return version < 0 ? 0 : checkpoint == m_log.checkpoints.end() ? m_log.latest : checkpoint->first.first;
    }

    void follow(delta_snapshot& snapshot, const input_file& commit) {
        const auto [removes, changes_rows] = commit_effect(commit);
        std::map<std::uint64_t, input_file> before;
        for (input_file& file : removes ? snapshot.files().files : std::vector<input_file>()) before.emplace(hash_file(file), file);
        snapshot.apply_commit(commit);
        if (!removes) return;
        std::map<partition_list, rewrite> groups;  // a compaction keeps rows in their partition
        const auto group_of = [&](const input_file& file) { return &groups[changes_rows ? partition_list() : file.partition_values]; };
        const listing after = snapshot.files();
        for (const input_file& file : after.files) {
            if (before.erase(hash_file(file)) == 0 && !m_is_recorded(file)) group_of(file)->added.push_back(file);
        }
        for (const auto& each : before) group_of(each.second)->removed.push_back(each.second);
        for (const auto& each : groups) note(each.second, changes_rows);
    }

    void note(const rewrite& done, bool changes_rows) {
        const auto is_known = [this](const input_file& file) { return m_is_recorded(file) || m_moved.contains(hash_file(file)); };
        const auto is_doubtful = [this](const input_file& file) { return m_doubtful.contains(hash_file(file)); };
        const bool has_known_rows = std::ranges::any_of(done.removed, is_known);
        if ((has_known_rows && changes_rows) || std::ranges::any_of(done.removed, is_doubtful)) {
            for (const input_file& file : done.added) m_doubtful.insert(hash_file(file));
        } else if (has_known_rows && !done.added.empty()) {
            std::ranges::remove_copy_if(done.removed, std::back_inserter(m_unread), is_known);
            for (const input_file& file : done.added) m_moved.emplace(hash_file(file), file);
        }
    }

    location m_table;
    delta_log m_log;
    function_ref<bool(const input_file&)> m_is_recorded;
    std::map<std::uint64_t, input_file> m_moved;  // their rows are those of recorded files and of m_unread
    std::vector<input_file> m_unread;
    std::set<std::uint64_t> m_doubtful;
};

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE std::vector<input_file> follow_rewrites(const source& from, listing& live, const table_mark& last,
                                                     function_ref<bool(const input_file&)> is_recorded) {
    return io::rewrite_follower(io::locate(from.paths.at(0)), is_recorded).run(live, last);
}

}  // namespace covey::data::detail
