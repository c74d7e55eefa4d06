// The part of host_folders that commits.
#include <peerd/volumes/host_folders.hpp>

#include <peerd/common/disk_space.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/hosting/job_freezer.hpp>
#include <peerd/hosting/job_roots.hpp>
#include <peerd/volumes/folder_tracker.hpp>

#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>

#include <fcntl.h>

#include <algorithm>

namespace peerd {

struct host_folders::attempt {
    folder_writer& asking;
    const group& held;
    occasion why;
    mounted_volume::steps which;
    std::vector<host_folder*> pending{};
    std::set<const host_folder*> still{};  ///< nobody writes these
    std::optional<job_freezer> paused{};   ///< for the whole commit
};

namespace {

/// A writer's last commit takes as long as its neighbours make it.
constexpr std::chrono::seconds max_last_pause = std::chrono::hours(1);

struct moment_options {
    std::function<job_roots()> roots;  ///< of all that write the folders
    std::string scratch;               ///< as in look_options, as are the next two
    bool skips_unfinished = false;
    bool is_last = false;
    std::chrono::seconds max_pause{3};  ///< the peers of a job on other hosts must not take it for dead
};

constexpr int max_running_looks = 3;

folder_tracker::sighting look_at_all(const std::vector<folder_tracker*>& all, const folder_tracker::look_options& how) {
    folder_tracker::sighting seen;
    for (folder_tracker* const each : all) each->look(how, seen);
    return seen;
}

void look_while_paused(const std::vector<folder_tracker*>& all, const moment_options& how) {
    const job_freezer paused(how.roots, how.max_pause);
    const folder_tracker::sighting seen =
        look_at_all(all, {how.scratch, {}, [&paused] { paused.check_time(); }, how.skips_unfinished, how.is_last});
    paused.verify();
    if (!seen.is_whole) throw_failure(failure_code::conflict, "a process outside the job writes to its folder");
}

/// Takes the state of folders that are in use at one moment, as a power cut would leave it.
/// Leaves that state in the trackers, unless they have no changes. It copies while the writers run, until a look finds nothing new. If
/// none does, it pauses them for one more, and sets `pause`, also if it then fails. Blocks. Throws std::runtime_error if there is no such
/// state to be had.
///
/// A look that finds all as the one before it shows that the files were like that between the two, if the stamps of the first were old
/// enough to show any change. Only mapped files can change and change back unseen.
void take_moment(const std::vector<folder_tracker*>& all, const moment_options& how, std::chrono::microseconds& pause) {
    const folder_tracker::look_options running{
        how.scratch, [&how] { return mapped_inodes(how.roots()); }, {}, how.skips_unfinished, how.is_last};
    bool may_confirm = false;
    for (int i = 0; i < max_running_looks; ++i) {
        const folder_tracker::sighting seen = look_at_all(all, running);
        if (std::ranges::none_of(all, &folder_tracker::has_changes)) return;
        if (may_confirm && seen.is_whole && !seen.has_moved && !seen.has_mapped) return;
        may_confirm = seen.is_whole && !seen.youngest;
        if (seen.youngest) volumes::wait_for_next_tick(*seen.youngest);
    }
    const auto began = std::chrono::steady_clock::now();
    std::exception_ptr failure;
    try {
        look_while_paused(all, how);
    } catch (const std::exception&) {
        failure = std::current_exception();
    }
    pause = std::chrono::ceil<std::chrono::microseconds>(std::chrono::steady_clock::now() - began);
    if (failure) std::rethrow_exception(failure);
}

}  // namespace

/// Returns why that has failed, or an empty text.
covey::task<std::string> host_folders::take_moment_of(attempt* now) {
    using namespace std::chrono_literals;
    // So writers are paused for at most a tenth of their time, and large open files do not keep a processor busy.
    constexpr int rest_per_pause = 9, rest_per_look = 2;
    const bool is_last = now->why == occasion::end;
    moment_options how{[now, is_last] { return now->held.roots(is_last); }, m_scratch};
    how.is_last = is_last;
    if (is_last) how.max_pause = max_last_pause;
    how.skips_unfinished = now->why == occasion::period;
    std::vector<folder_tracker*> trackers;
    for (host_folder* const each : now->pending) {
        each->files.value().unstage();
        if (!now->still.contains(each)) trackers.push_back(each->files.value().tracker());
        how.skips_unfinished = how.skips_unfinished && each->how.mode == mount_mode::shared;
    }
    std::string failure;
    bool may_pass = false, lacks_room = false;
    const std::function<void()> take = [&] {
        const folder_clock::time_point began = folder_clock::now();
        std::chrono::microseconds pause{};
        failure.clear();
        try {
            if (!lacks_room) take_moment(trackers, how, pause);
            if (lacks_room) now->paused.emplace(how.roots, how.max_pause);
            if (lacks_room) now->still.insert(now->pending.begin(), now->pending.end());
        } catch (const std::exception& e) {
            failure = "cannot commit the volumes: " + words_of(e);
            const bool is_transition = dynamic_cast<const job_in_transition*>(&e) != nullptr;
            may_pass = is_last || (is_transition && !how.roots().is_ending);
            lacks_room = lacks_room || dynamic_cast<const no_room*>(&e) != nullptr;
            if (is_transition) pause = {};
        }
        for (host_folder* const each : now->pending) each->rests_until = folder_clock::now() + rest_per_pause * pause;
        for (const writer& each : now->held.writers) {
            each->pauses += pause != 0us ? 1U : 0U;
            each->paused_us += pause.count();
            each->rest = std::chrono::ceil<std::chrono::milliseconds>(
                std::max<folder_clock::duration>(rest_per_pause * pause, rest_per_look * (folder_clock::now() - began)));
        }
    };
    for (const folder_clock::time_point began = folder_clock::now(); !trackers.empty();) {
        co_await covey::blocking(take);
        const folder_clock::duration waited = folder_clock::now() - began;
        if (failure.empty() || !may_pass || waited > (is_last ? 5min : 2s)) break;
        co_await covey::schedule_after(std::clamp<folder_clock::duration>(waited / 4, 10ms, 5s));
    }
    co_return failure;
}

/// No volume is published unless all can be. Returns the first failure.
covey::task<std::string> host_folders::publish_together(attempt* now) {
    using steps = mounted_volume::steps;
    const std::vector<host_folder*>& all = now->pending;
    const auto take_step = [now](host_folder* folder, steps which) {
        folder->files.value().store().set_author(now->asking.author);
        return folder->files.value().commit({which, now->still.contains(folder), now->why == occasion::end});
    };
    if (all.size() == 1) co_return co_await take_step(all[0], now->which);
    std::string failure;
    for (std::size_t i = 0; now->which != steps::publish && failure.empty() && i < all.size(); ++i)
        failure = co_await take_step(all[i], steps::stage);
    if (now->which == steps::stage) co_return failure;
    std::vector<volumes::joint_commits::part> parts;
    for (std::size_t i = 0; failure.empty() && i < all.size(); ++i) {
        failure = co_await take_step(all[i], steps::check);
        if (mounted_volume& files = all[i]->files.value(); files.is_staged()) parts.push_back({&files.store(), files.staged()});
    }
    try {
        if (failure.empty()) co_await now->asking.announced.announce(parts);
    } catch (const std::exception& e) {
        failure = "cannot commit the volumes: " + words_of(e);
    }
    for (std::size_t i = 0; failure.empty() && i < all.size(); ++i) failure = co_await take_step(all[i], steps::publish);
    if (failure.empty()) co_await now->asking.announced.finish();
    for (host_folder* const each : all) each->files.value().unstage();
    co_return failure;
}

covey::task<std::string> host_folders::commit_group(attempt* now) {
    const folder_clock::time_point began = folder_clock::now();
    const auto has_ended = [](const writer& each) { return each->has_ended.load(); };
    {
        const std::lock_guard lock(m_mutex);
        for (const std::shared_ptr<host_folder>& each : now->held.folders) {
            if (each->is_refused || each->now == host_folder::stage::committed) continue;
            if (now->why == occasion::end && std::ranges::all_of(each->writers, has_ended)) each->now = host_folder::stage::closing;
            if (each->now == host_folder::stage::closing) now->still.insert(each.get());
            now->pending.push_back(each.get());
        }
    }
    std::ranges::sort(now->pending, {}, [](const host_folder* each) { return std::tie(each->how.name, each->how.folder); });
    std::string failure;
    if (now->which != mounted_volume::steps::publish) failure = co_await take_moment_of(now);
    if (failure.empty()) failure = co_await publish_together(now);
    if (now->paused) co_await covey::blocking([now] { now->paused.reset(); });
    for (host_folder* const each : now->pending) {
        if (each->files.value().is_refused()) refuse(*each, failure);
        if (now->which == mounted_volume::steps::stage || each->files.value().is_refused()) continue;
        each->failure = failure;
        if (!failure.empty()) continue;
        const bool has_skipped = now->why == occasion::period && each->how.mode == mount_mode::shared;
        if (now->which == mounted_volume::steps::both && !has_skipped) each->committed_at = began;
        const std::lock_guard lock(m_mutex);
        if (each->now == host_folder::stage::closing) each->now = host_folder::stage::committed;
    }
    co_return failure;
}

covey::task<std::string> host_folders::commit(writer asking, occasion why, mounted_volume::steps which,
                                              folder_clock::time_point not_before) {
    const folder_list own = asking->folders();
    // If it fails with the other volumes of its neighbours, it goes on without those.
    for (bool takes_neighbours = true;; takes_neighbours = false) {
        const group held = co_await lock(own, takes_neighbours);
        for (const std::shared_ptr<host_folder>& each : own) {
            if (each->is_refused) co_return each->failure;
        }
        if (std::ranges::all_of(own, [not_before](const auto& each) { return each->committed_at > not_before; })) co_return std::string();
        attempt now{*asking, held, why, which};
        std::string failure = co_await commit_group(&now);
        if (failure.empty() || held.folders.size() == own.size()) co_return failure;
    }
}

covey::task<std::string> host_folders::finish(writer done) {
    using namespace std::chrono_literals;
    const folder_clock::time_point ended_at = folder_clock::now();
    done->has_ended = true;
    const auto has_neighbours = [this](const host_folder& folder) {
        const std::lock_guard lock(m_mutex);
        return std::ranges::any_of(folder.writers, [](const writer& each) { return !each->has_ended; });
    };
    const folder_list own = done->folders();
    for (const std::shared_ptr<host_folder>& each : own) {
        const folder_clock::duration rest = std::min<folder_clock::duration>(each->rests_until.load() - folder_clock::now(), 5s);
        if (rest > 0s && has_neighbours(*each)) co_await covey::schedule_after(rest);
    }
    std::string failure = co_await commit(done, occasion::end, mounted_volume::steps::both, ended_at);
    // Neighbours that were stopped for the same cause end in a moment, and then all can say where the files are.
    for (const std::shared_ptr<host_folder>& each : own) {
        while (each->is_refused && has_neighbours(*each) && folder_clock::now() - ended_at < 30s) co_await covey::schedule_after(20ms);
    }
    const group held = co_await lock(own, false);
    const auto is_abandoned = [this](const host_folder& folder) {
        const std::lock_guard lock(m_mutex);
        return std::ranges::all_of(folder.writers,
                                   [&](const writer& each) { return (folder.is_refused ? each->has_ended : each->is_done).load(); });
    };
    const std::function<void()> conclude = [&] {
        done->is_done = true;
        for (folder_writer::mount& each : done->mounts) {
            host_folder& folder = *each.folder;
            mounted_volume& files = folder.files.value();
            const folder_tracker::place& where = files.tracker()->where();
            for (const std::string& path : each.paths) files.remove_temporary_path(path);
            const descriptor top = volumes::open_below(where.top, where.path, O_PATH | O_DIRECTORY);
            if (failure.empty() && (!top || (each.is_joined && !is_same_file(each.top.get(), top.get()))))
                failure = "the folder of the volume " + folder.how.name + " was removed or replaced; change only the files in it";
            if (failure.empty() && !files.loss().empty())
                failure = "the volume " + folder.how.name + " lacks a file, because " + files.loss() + "; write it elsewhere, or remove it";
            if (failure.empty() || folder.committed_at > ended_at || !is_abandoned(folder)) continue;
            if (!std::exchange(folder.is_kept, true)) {
                refuse(folder, failure);
                folder.kept_note = keep_files(done->job, files, {});
            }
            failure += folder.kept_note;
        }
    };
    co_await covey::blocking(conclude);
    co_return failure;
}

std::string host_folders::keep_files(const std::string& job, mounted_volume& volume, const std::string& failure) const {
    const auto fill = [&volume](const std::string& to) { volume.tracker()->keep_in(to, volume.tree() ? volume.tree()->folder : ""); };
    const volume_mount& how = volume.how();
    const std::string files = failure + "; the files of " + (how.folder.empty() ? "" : "the folder " + how.folder + " in ") + how.name;
    try {
        return files + " are kept, fetch them with: peerd volume kept " + m_kept.keep(job, how.name, fill);
    } catch (const std::exception& e) {
        return files + " cannot be kept either: " + words_of(e);
    }
}

}  // namespace peerd
