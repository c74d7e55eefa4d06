// The part of job_volumes that keeps jobs from filling the daemon's disk.
#include <peerd/storage/volume_share.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_agent.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>

#include <filesystem>

namespace peerd {

/// A remote function for daemons. Returns the size of the largest volume that a job could get here now.
covey::task<std::uint64_t> tell_volume_room(covey::context& ctx) {
    job_volumes& own = for_daemon<job_volumes>(ctx);
    if (state_service<job_agent>().runner.report().is_closing) co_return 0;
    co_return co_await covey::blocking([&own] { return own.room(); });
}

covey::task<void> job_volumes::refuse_start(const job_spec& spec, no_room cause) {
    const record_store& records = m_jobs.records();
    const std::vector<covey::member> daemons = records.daemons();
    for (const covey::member& each : daemons) {
        const auto has_label = [&each](const auto& wanted) {
            return wanted.first.ends_with('>') || each.label(wanted.first) == wanted.second;
        };
        const daemon_id id = daemon_id_of(each);
        if (id == records.id() || spec.settings.replica.is_local || spec.settings.progress.refused_at_ms.contains(id) ||
            !std::ranges::all_of(spec.where, has_label))
            continue;
        const covey::call_options there = covey::on(each.id(), {.deadline = std::chrono::seconds(5)});
        std::uint64_t its_room = UINT64_MAX;
        try {
            its_room = co_await covey::remote(there, tell_volume_room);
        } catch (const std::exception&) {
            // It may have room.
        }
        if (its_room >= cause.bytes) throw host_fault(cause.what());
    }
    throw_failure(failure_code::overloaded, cause.what(),
                  "no other daemon for this job has room either, so free some, or mount a part with NAME/FOLDER");
}

std::vector<std::string> job_volumes::share::folders_for(const hosted_job& processes) const {
    if (!m_has_started || m_result->processes.lock().get() != &processes) return {};
    std::vector<std::string> all = m_owner.m_folders.homes_of(*m_writer);
    all.push_back(m_folder);
    return all;
}

namespace {

/// Of the files that a job has written.
struct job_disk_use {
    std::uint64_t bytes = 0;
    std::uint64_t recent_bytes = 0;  ///< of those that it has changed in the last seconds
};

/// Returns those in which its processes can write.
std::set<std::string> workspaces_of_job(const hosted_job& job, const std::string& parent) {
    std::set<std::string> found;
    for (const running_process& each : job.processes()) {
        for (const std::string* const path : {&each.plan->base.directory, &each.plan->base.folder, &each.plan->base.temporary}) {
            if (path->starts_with(parent + "/")) found.insert(path->substr(0, path->find('/', parent.size() + 1)));
        }
    }
    return found;
}

void add_written_files(const std::string& workspace, std::int64_t started_ms, job_disk_use& used) {
    namespace fs = std::filesystem;
    constexpr std::int64_t recent_ms = 10'000;
    for (const char* const part : {"/work", "/mounts", "/tmp", "/home"}) {
        std::error_code failure;
        if (fs::is_symlink(workspace + part, failure)) continue;
        for (fs::recursive_directory_iterator at(workspace + part, fs::directory_options::skip_permission_denied, failure), end; at != end;
             at.increment(failure)) {
            struct stat status{};
            if (lstat(at->path().c_str(), &status) != 0) continue;
            // A program can set the other times back.
            const std::int64_t changed_ms = status.st_ctim.tv_sec * 1000 + status.st_ctim.tv_nsec / 1'000'000;
            const std::int64_t modified_ms = status.st_mtim.tv_sec * 1000 + status.st_mtim.tv_nsec / 1'000'000;
            if (changed_ms < started_ms + 1000 && (changed_ms < started_ms - 1000 || modified_ms != changed_ms)) continue;
            const std::uint64_t bytes = static_cast<std::uint64_t>(status.st_blocks) * 512;
            used.bytes += bytes;
            if (changed_ms > wall_clock_ms() - recent_ms) used.recent_bytes += std::max<std::uint64_t>(bytes, 1);
        }
    }
}

/// A job that adds little to a small part of the disk is not what fills it.
bool fills_disk(const job_disk_use& used, const disk_space& disk) {
    return used.recent_bytes > disk.reserve() / 4 || (used.recent_bytes != 0 && used.bytes > (disk.total - disk.free) / 4);
}

}  // namespace

/// A job can fill the disk between two calls. Once it has ended, its last commit frees the spare file for the records.
covey::task<void> job_volumes::guard_disk() {
    const std::vector<std::shared_ptr<share>> all = shares();
    std::vector<std::shared_ptr<hosted_job>> jobs = m_host.jobs();
    std::erase_if(jobs, [](const auto& each) { return each->roots().is_ending; });
    const std::function<void()> guard = [&] {
        const auto find_shortage = [this] {
            const std::optional<disk_space> disk = measure_disk(m_host.programs().directory());
            return disk && disk->free < disk->floor_for_jobs() ? disk : std::nullopt;
        };
        if (!find_shortage()) return;
        m_cache.trim(true);
        if (find_shortage()) m_folders.drop_copies();
        const std::optional<disk_space> disk = find_shortage();
        const auto is_left = [](const std::string& folder) { return covey::detail::images::type_of(folder) != 0; };
        if (!disk || (steady_ms() < m_culprit_until && std::ranges::any_of(m_culprit_folders, is_left))) return;
        std::function<void(const std::string&)> end_largest;
        std::uint64_t max_bytes = disk->reserve() / 4;
        for (const std::shared_ptr<hosted_job>& job : jobs) {
            std::set<std::string> folders = workspaces_of_job(*job, m_host.programs().workspaces());
            const auto own = std::ranges::find_if(all, [&job](const auto& each) { return !each->folders_for(*job).empty(); });
            for (const std::string& each : own != all.end() ? (*own)->folders_for(*job) : std::vector<std::string>()) folders.insert(each);
            job_disk_use used;
            for (const std::string& each : folders) add_written_files(each, job->describe().since * 1000, used);
            if (!fills_disk(used, *disk) || used.bytes <= max_bytes) continue;
            max_bytes = used.bytes;
            m_culprit_folders = folders;
            end_largest = [this, job, with = own != all.end() ? *own : nullptr](const std::string& cause) {
                with ? with->end_for(cause) : m_host.kill_for(*job, cause);
            };
        }
        if (!end_largest) return;
        m_culprit_until = steady_ms() + std::chrono::minutes(1);
        end_largest("it was ended because its files, " + bytes_text(max_bytes) + ", have left only " + bytes_text(disk->free) +
                    " free on the daemon's disk");
    };
    if (!jobs.empty() || !all.empty()) co_await covey::blocking(guard);
}

}  // namespace peerd

template struct covey::expose<peerd::tell_volume_room>;
