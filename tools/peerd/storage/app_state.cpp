// The part of mounted_volume that keeps a job's commit from losing what an app has written.
#include <peerd/storage/mounted_volume.hpp>

#include <peerd/common/owners.hpp>
#include <peerd/storage/database_files.hpp>

#include <covey/durable/error.hpp>

#include <fcntl.h>

namespace peerd {

covey::task<void> mounted_volume::borrow_state() {
    if (!m_borrow || !m_staged) co_return;
    std::vector<std::string> paths;
    for (const auto& [path, entry] : *staged()) {
        const volumes::file_entry* const now = volumes::find_file(m_store.files(), path);
        if (entry ? !entry->has_contents_of(now) : now != nullptr) paths.push_back(path);
    }
    std::set<std::string> holders = volumes::find_state_holders(m_store.latest(), paths);
    if (holders.empty()) co_return;
    co_await check();  // no app is stopped for a commit that fails anyway
    co_await m_borrow(std::move(holders));
}

void mounted_volume::refuse_to_overrun_app(const std::vector<std::string>& contested) const {
    if (!m_borrow || contested.empty()) return;
    const auto is_database = [this](const std::string& path) {
        const folder_tracker::place& where = m_tracker.value().where();
        const covey::util::descriptor file = volumes::open_below(where.top, where.path + "/" + local_path_of(path), O_RDONLY | O_NONBLOCK);
        return file && is_database_file(file.get());
    };
    const std::string app = volumes::find_overrun_app(m_store.latest(), contested, m_seen_version.value_or(0), is_database);
    if (app.empty()) return;
    throw covey::durable::fenced("app " + without_owner(app.substr(app.find(' ') + 1)) + " has written " + shown_path_of(contested[0]) +
                                 " since this job started, and that stays; run the job again with :exclusive after the path " + m_how.path +
                                 ", which stops the app meanwhile, or with :ro if it only reads");
}

/// `left_out` gets the paths. Every later commit must consider them again, because the job may still write.
void mounted_volume::leave_out_read_databases(volumes::local_changes& changes, std::set<std::string>& left_out) {
    if (m_apps.empty() || !m_tree) return;
    std::set<std::string> databases;
    for (const auto& each : changes) {
        if (each.first.ends_with("-wal") || each.first.ends_with("-shm")) databases.insert(volumes::companions_of(each.first)[0]);
    }
    for (const std::string& database : databases) {
        const auto has_it = [&](const std::string& app) { return volumes::is_state_of(m_store.latest(), app, database); };
        if (std::ranges::none_of(m_apps, has_it) || !has_only_read(database, changes)) continue;
        for (const std::string& each : {database, database + "-wal", database + "-shm"}) {
            if (changes.erase(each) != 0) left_out.insert(each);
        }
    }
}

bool mounted_volume::has_only_read(const std::string& database, const volumes::local_changes& changes) const {
    const auto is_committed = [this](const std::string& path) { return m_committed.contains(path) || m_doubted.contains(path); };
    if (std::ranges::any_of(volumes::companions_of(database), is_committed)) return false;
    const covey::util::descriptor tree = volumes::open_folder(m_tree->folder);
    const auto at_start = [&](const std::string& path) {
        return volumes::open_below(tree.get(), local_path_of(path), O_RDONLY | O_NONBLOCK);
    };
    bool is_readable = true;
    const auto now = [&](const std::string& path) {
        const auto change = changes.find(path);
        if (change == changes.end()) return at_start(path);
        if (!change->second.entry) return covey::util::descriptor();
        covey::util::descriptor file;
        if (change->second.entry->kind == volumes::entry_kind::file)
            file = covey::util::descriptor(::open(change->second.source.c_str(), O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC));
        is_readable = is_readable && file;
        return file;
    };
    const sqlite_files before{at_start(database), at_start(database + "-wal")}, after{now(database), now(database + "-wal")};
    return is_readable && have_same_pages(before, after);
}

}  // namespace peerd
