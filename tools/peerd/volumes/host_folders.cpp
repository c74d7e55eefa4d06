#include <peerd/volumes/host_folders.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/hosting/job_freezer.hpp>

#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <cstdio>
#include <ranges>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

bool has_writer_at(const host_folder& folder, const std::string& path) {
    return std::ranges::any_of(folder.writers, [&](const host_folders::writer& each) {
        return std::ranges::any_of(each->mounts, [&](const folder_writer::mount& mount) {
            return mount.folder.get() == &folder && volumes::folders_overlap(mount.how.folder, path);
        });
    });
}

/// Creates what is missing, and follows no link.
descriptor open_inner_folder(int top, const std::string& path, std::uint32_t owner) {
    descriptor folder = volumes::open_below(top, ".", O_PATH | O_DIRECTORY);
    for (const std::filesystem::path& name : std::filesystem::path(path)) {
        if (mkdirat(folder.get(), name.c_str(), 0755) == 0 && owner != 0 &&
            fchownat(folder.get(), name.c_str(), owner, owner, AT_SYMLINK_NOFOLLOW) != 0)
            volumes::throw_file_error("create", path);
        folder = volumes::open_below(folder.get(), name, O_PATH | O_DIRECTORY);
        if (!folder) throw_failure(failure_code::bad_argument, path + " is not a folder in the volume", "mount the folder around it");
    }
    return folder;
}

}  // namespace

std::vector<std::shared_ptr<host_folder>> folder_writer::folders() const {
    return mounts | std::views::transform(&mount::folder) | std::ranges::to<std::vector>();
}

job_roots host_folders::group::roots(bool insists) const {
    job_roots all{.is_changing = false, .is_suspended = true, .is_ending = !insists};
    for (const writer& each : writers) {
        const std::optional<job_roots> own = each->has_ended ? std::nullopt : each->roots();
        if (!own) continue;
        all.leaders.insert(all.leaders.end(), own->leaders.begin(), own->leaders.end());
        all.cgroups.insert(all.cgroups.end(), own->cgroups.begin(), own->cgroups.end());
        all.is_changing = all.is_changing || (own->is_changing && !own->is_ending);
        all.is_suspended = all.is_suspended && own->is_suspended;
        all.is_ending = all.is_ending && own->is_ending;
    }
    return all;
}

/// A folder of another kind or owner can only be that of a writer which was given up, and a fence keeps that from committing.
bool host_folders::try_attach(const writer& next) {
    const std::lock_guard lock(m_mutex);
    folder_list chosen;
    for (const folder_writer::mount& mount : next->mounts) {
        std::shared_ptr<host_folder>& found = chosen.emplace_back();
        for (const std::shared_ptr<host_folder>& each : m_folders) {
            if (next->is_spread || each->is_private || each->is_refused || each->now == host_folder::stage::committed ||
                each->how.name != mount.how.name || each->how.mode != mount.how.mode || each->owner != next->owner ||
                !has_writer_at(*each, mount.how.folder))
                continue;
            const bool covers_it = volumes::is_within(mount.how.folder, each->how.folder);
            if (!covers_it && mount.how.mode == mount_mode::shared) continue;
            if (!covers_it || each->now != host_folder::stage::open) return false;
            found = each;
        }
    }
    auto found = chosen.begin();
    for (folder_writer::mount& mount : next->mounts) {
        mount.folder = *found++;
        mount.is_joined = mount.folder != nullptr;
        if (!mount.is_joined) {
            mount.folder = m_folders.emplace_back(std::make_shared<host_folder>());
            mount.folder->how = mount.how;
            mount.folder->owner = next->owner;
            mount.folder->is_private = next->is_spread || mount.how.mode == mount_mode::exclusive;
        }
        mount.folder->writers.push_back(next);
    }
    return true;
}

covey::task<void> host_folders::attach(writer next) {
    using namespace std::chrono_literals;
    for (const folder_clock::time_point began = folder_clock::now(); !try_attach(next);) {
        const folder_clock::duration waited = folder_clock::now() - began;
        if (waited > 24h) throw covey::error(covey::errc::unreachable, "another job has been fetching or committing its volumes for a day");
        co_await covey::schedule_after(std::clamp<folder_clock::duration>(waited / 10, 2ms, 250ms));
    }
}

covey::task<joined_folder> host_folders::enter(folder_writer::mount* mount, std::uint32_t other_user, std::vector<std::string> paths) {
    host_folder& folder = *mount->folder;
    const group held = co_await lock(mount->folder);
    mounted_volume& files = folder.files.value();
    co_await files.store().refresh();
    if (files.is_fenced(mount->how.folder))
        refuse(folder, "cannot commit the volume " + folder.how.name + ": a later writer has gone on without this daemon");
    if (folder.is_refused) throw covey::error(covey::errc::unreachable, folder.failure);
    co_await absorb_into(&held);
    joined_folder found;
    co_await covey::blocking([&] {
        const folder_tracker::place& where = files.tracker()->where();
        const std::string inner = files.inner_folder(mount->how.folder);
        mount->top = volumes::open_below(where.top, where.path, O_PATH | O_DIRECTORY);
        if (!mount->top) throw_failure(failure_code::conflict, "another job has removed its folder of the volume " + folder.how.name);
        found.within = folder.place->has_own_view() ? folder.place->mounts : nullptr;
        found.path = folder.home->path() + "/" + where.path + (inner.empty() ? "" : "/" + inner);
        found.opened = std::make_shared<const descriptor>(open_inner_folder(mount->top.get(), inner, other_user));
        for (std::size_t i = 0; i < paths.size() && inner.empty(); ++i) {
            if (files.add_temporary_path(paths[i])) mount->paths.push_back(paths[i]);
        }
    });
    co_return found;
}

void host_folders::open(const writer& done, const std::shared_ptr<const workspace>& home,
                        const std::shared_ptr<const placed_volumes>& place) {
    const std::lock_guard lock(m_mutex);
    for (const folder_writer::mount& each : done->mounts) {
        if (each.is_joined) continue;
        each.folder->home = home;
        each.folder->place = place;
        each.folder->now = host_folder::stage::open;
    }
}

void host_folders::leave(const writer& done) noexcept {
    folder_list left, unused;
    {
        const std::lock_guard lock(m_mutex);
        for (folder_writer::mount& each : done->mounts) {
            if (!each.folder) continue;
            std::erase(each.folder->writers, done);
            if (each.folder->writers.empty() && std::erase(m_folders, each.folder) != 0) unused.push_back(each.folder);
            left.push_back(std::move(each.folder));
        }
    }
    // Its last writer has never started, so nobody has tried again.
    for (const std::shared_ptr<host_folder>& each : unused) {
        if (!each->busy.try_lock()) continue;
        const covey::async_mutex::guard alone(each->busy, std::adopt_lock);
        if (each->failure.empty() || std::exchange(each->is_kept, true) || !each->files) continue;
        std::fprintf(stderr, "job %s: %s\n", done->job.c_str(), keep_files(done->job, *each->files, each->failure).c_str());
    }
}

void host_folders::log(const host_folder& folder, const std::string& line) const {
    std::unique_lock lock(m_mutex);
    const std::vector<writer> all = folder.writers;
    lock.unlock();
    for (const writer& each : all) each->log(line);
}

void host_folders::refuse(host_folder& folder, const std::string& cause) {
    std::unique_lock lock(m_mutex);
    if (folder.is_refused.exchange(true)) return;
    folder.failure = cause;
    const std::vector<writer> all = folder.writers;
    lock.unlock();
    for (const writer& each : all) {
        if (!each->has_ended) each->stop(cause);
    }
}

/// An empty name stands for all volumes.
host_folders::folder_list host_folders::open_folders(const std::string& volume) const {
    const std::lock_guard lock(m_mutex);
    folder_list found = m_folders;
    std::erase_if(found, [&volume](const auto& each) {
        return (!volume.empty() && each->how.name != volume) || each->now != host_folder::stage::open || each->is_refused;
    });
    return found;
}

/// Call it with the mutex held.
host_folders::folder_list host_folders::connected_to(folder_list folders) const {
    for (std::size_t i = 0; i < folders.size(); ++i) {
        const std::shared_ptr<host_folder> next = folders[i];
        for (const writer& each : next->writers) {
            for (const folder_writer::mount& mount : each->mounts) {
                const bool is_usable = mount.folder->now != host_folder::stage::fetching && !mount.folder->is_refused;
                if (is_usable && std::ranges::count(folders, mount.folder) == 0) folders.push_back(mount.folder);
            }
        }
    }
    std::ranges::sort(folders);
    return folders;
}

/// All take their locks in one order. A writer that joins later starts only once it has had the lock.
covey::task<host_folders::group> host_folders::lock(folder_list folders, bool takes_neighbours) {
    std::ranges::sort(folders);
    for (;;) {
        group held;
        {
            const std::lock_guard guard(m_mutex);
            held.folders = takes_neighbours ? connected_to(folders) : folders;
        }
        for (const std::shared_ptr<host_folder>& each : held.folders) held.locks.push_back(co_await each->busy.lock());
        std::unique_lock guard(m_mutex);
        if (takes_neighbours && !std::ranges::includes(held.folders, connected_to(folders))) continue;
        std::set<writer> writers;
        for (const std::shared_ptr<host_folder>& each : held.folders) writers.insert(each->writers.begin(), each->writers.end());
        guard.unlock();
        held.writers.assign(writers.begin(), writers.end());
        co_return held;
    }
}

covey::task<void> host_folders::absorb_into(const group* held) {
    constexpr int max_attempts = 50;
    const mounted_volume::update_options how{[held] { return held->roots(true); }, m_scratch, true};
    const std::vector<mounted_volume*> only(1, &held->folders.at(0)->files.value());
    for (int tries = 1;; ++tries) {
        try {
            co_await mounted_volume::update_in_place(only, &how);
            co_return;
        } catch (const job_in_transition&) {
            if (tries == max_attempts) throw;
        } catch (const request_error& e) {
            if (e.code() != failure_code::conflict) throw;
            if (tries >= 3) co_return;  // the next commit reports it
        }
        co_await covey::schedule_after(std::chrono::milliseconds(20));
    }
}

covey::task<void> host_folders::absorb(std::string volume) {
    const auto is_fetching = [&] {
        const std::lock_guard lock(m_mutex);
        return std::ranges::any_of(m_folders,
                                   [&](const auto& each) { return each->how.name == volume && each->now == host_folder::stage::fetching; });
    };
    for (const folder_clock::time_point began = folder_clock::now();
         is_fetching() && folder_clock::now() - began < std::chrono::minutes(4);)
        co_await covey::schedule_after(std::chrono::milliseconds(20));
    const folder_list all = open_folders(volume);
    for (const std::shared_ptr<host_folder>& each : all) {
        if (each->is_private) continue;
        const group held = co_await lock(each);
        if (std::ranges::count(open_folders(volume), each) != 0) co_await absorb_into(&held);
    }
}

covey::task<void> host_folders::update(writer asking, std::vector<mounted_volume*> others) {
    group held = co_await lock(asking->folders(), false);
    if (held.writers.empty()) held.writers.push_back(asking);
    for (const std::shared_ptr<host_folder>& each : held.folders) others.push_back(&each->files.value());
    const mounted_volume::update_options how{[&held] { return held.roots(false); }, m_scratch};
    co_await mounted_volume::update_in_place(std::move(others), &how);
}

covey::task<std::optional<bool>> host_folders::add_files(std::string volume, volumes::file_changes added, std::string author) {
    const folder_list all = open_folders(volume);
    for (const std::shared_ptr<host_folder>& each : all) {
        const auto is_in_it = [&each](const auto& change) { return volumes::is_within(change.first, each->how.folder); };
        if (each->is_private || std::ranges::none_of(added, is_in_it)) continue;
        const group held = co_await lock(each);
        if (std::ranges::count(open_folders(volume), each) == 0) continue;
        const mounted_volume::update_options how{[&held] { return held.roots(true); }, m_scratch};
        each->files.value().store().set_author(author);
        for (int tries = 1;; ++tries) {
            try {
                co_return co_await each->files.value().add_files(added, &how);
            } catch (const job_in_transition&) {
                if (tries == 50) co_return false;
            }
            co_await covey::schedule_after(std::chrono::milliseconds(20));
        }
    }
    co_return std::nullopt;
}

covey::task<bool> host_folders::differs_from_volumes(writer asking) {
    const group held = co_await lock(asking->folders(), false);
    for (const std::shared_ptr<host_folder>& each : held.folders) {
        mounted_volume& files = each->files.value();
        co_await files.store().refresh();
        const std::function<bool()> look = [&] {
            const job_roots roots = asking->roots().value_or(job_roots());
            return files.lacks_commits() || files.tracker()->is_written([&roots] { return mapped_inodes(roots); });
        };
        if (co_await covey::blocking(look)) co_return true;
    }
    co_return false;
}

void host_folders::drop_copies() {
    for (const std::shared_ptr<host_folder>& each : open_folders({})) {
        if (!each->busy.try_lock()) continue;
        const covey::async_mutex::guard alone(each->busy, std::adopt_lock);
        if (mounted_volume& files = each->files.value(); !files.is_staged()) files.tracker()->drop_copies();
    }
}

std::vector<std::string> host_folders::homes_of(const folder_writer& asking) const {
    std::vector<std::string> all;
    const std::lock_guard lock(m_mutex);
    for (const folder_writer::mount& each : asking.mounts) {
        if (each.folder && each.folder->home) all.push_back(each.folder->home->path());
    }
    return all;
}

}  // namespace peerd
