// Brings the volumes of a running job up to date, in place.
#include <peerd/storage/volume_share.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/hosting/job_freezer.hpp>

#include <covey/sched/blocking.hpp>

#include <fcntl.h>

namespace peerd {

volumes::file_set mounted_volume::base_files() const {
    volumes::file_set files = m_tree ? m_tree->files : volumes::file_set();
    for (const auto& [path, entry] : m_committed) {
        if (const std::string local = local_path_of(path); !local.empty()) volumes::apply_change(files, local, entry);
    }
    return files;
}

covey::task<std::unique_ptr<folder_update>> mounted_volume::prepare_reload(tree_cache* cache) {
    std::unique_ptr<folder_update> update;
    if (!lacks_commits()) co_return update;
    volumes::file_set files = volumes::files_below(m_store.files(), m_folder);
    const std::shared_ptr<const cached_tree> next = co_await get_tree(cache, std::move(files));
    const std::function<void()> copy = [&] {
        const volumes::file_set base = base_files();
        volumes::file_changes changes;
        const auto add = [&](const std::string& path) {
            for (std::size_t end = 0; end != std::string::npos;) {
                const std::string level = path.substr(0, end = path.find('/', end + 1));
                const volumes::file_entry* const entry = volumes::find_file(next->files, level);
                changes[level] = entry != nullptr ? std::optional(*entry) : std::nullopt;
            }
        };
        for (const auto& [path, entry] : next->files) {
            if (const volumes::file_entry* const known = volumes::find_file(base, path); known == nullptr || !known->is_same_as(entry))
                add(path);
        }
        for (const auto& each : base) {
            if (!next->files.contains(each.first)) add(each.first);
        }
        if (changes.empty()) return;
        if (m_inlet.top < 0)
            throw std::runtime_error("this host allows no overlay, which the read-only volume " + m_how.name + " needs for that");
        covey::util::descriptor folder = volumes::open_below(m_inlet.top, m_inlet.path, O_RDONLY | O_DIRECTORY);
        struct stat status{};
        if (!folder || fstat(folder.get(), &status) != 0) volumes::throw_file_error("open", m_how.path);
        update = std::make_unique<folder_update>(std::move(folder), std::move(changes), status.st_uid != geteuid() ? status.st_uid : 0,
                                                 m_inlet.is_write_protected);
        update->prepare(next->folder);
    };
    co_await covey::blocking(copy);
    co_return update;
}

void mounted_volume::check_reload(const folder_update& update, const folder_tracker::inode_finder& find_mapped) {
    if (!m_tracker) return;
    for (const std::string& path : m_tracker->written_paths(find_mapped, false)) {
        if (update.changes().contains(path))
            throw_failure(failure_code::conflict,
                          "another has changed " + shown_path_of(stored_path_of(path)) + ", which the program is writing");
    }
}

void mounted_volume::finish_reload(folder_update* update) {
    volumes::file_stamp youngest{};
    const auto adopt = [&](const std::string& path, std::optional<volumes::file_stamp> stamp) {
        m_committed.insert_or_assign(stored_path_of(path), stamp ? update->changes().at(path) : std::nullopt);
        if (m_tracker) m_tracker->adopt(path, stamp);
        youngest = stamp.value_or(youngest);
    };
    if (update != nullptr) update->apply(adopt);
    volumes::wait_for_next_tick(youngest);
    m_fetched_version = m_store.version();
    if (!m_how.version) m_seen_version = m_fetched_version;
    if (m_record && update != nullptr) m_record->add_commit(m_committed, m_committed);
    m_own_versions = 0;
}

/// The job is paused while the files get their names, so it finds all volumes changed at once.
covey::task<void> job_volumes::share::reload_in_place() {
    const auto between_commits = co_await m_round.lock();
    const auto alone = co_await m_committing.lock();
    std::vector<std::pair<mounted_volume*, std::unique_ptr<folder_update>>> updates;
    for (mounted_volume& each : m_volumes) co_await each.store().refresh();
    for (mounted_volume& each : m_volumes) {
        std::unique_ptr<folder_update> update = co_await each.prepare_reload(&m_owner.m_cache);
        updates.emplace_back(&each, std::move(update));
    }
    const std::function<void()> apply = [&] {
        std::optional<job_freezer> paused;
        for (const auto& [volume, update] : updates) {
            if (update && !paused) paused.emplace([this] { return roots(); }, std::chrono::seconds(3));
            if (update) volume->check_reload(*update, [this] { return mapped_inodes(roots()); });
        }
        for (const auto& [volume, update] : updates) volume->finish_reload(update.get());
        updates.clear();
    };
    co_await covey::blocking(apply);
}

}  // namespace peerd
