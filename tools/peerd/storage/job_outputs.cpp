// The part of job_volumes that keeps what one start of a submitted job has written outside its volumes, and fails it if anything is lost.
#include <peerd/common/observer.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/jobs/task_batch.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/storage/job_volumes.hpp>
#include <peerd/storage/journals.hpp>
#include <peerd/storage/volume_retention.hpp>
#include <peerd/storage/written_files.hpp>

#include <covey/sched/blocking.hpp>

#include <algorithm>

namespace peerd {

namespace {

using namespace std::chrono_literals;

/// Returns the entries at and below a folder. The empty one is the whole volume.
volumes::file_set entries_within(const volumes::file_set& files, const std::string& folder) {
    if (folder.empty()) return files;
    return {files.lower_bound(folder + "/"), files.lower_bound(folder + "0")};  // the character after the slash
}

/// Stores the changes in one version. `base_of` is as for find_conflicts; without it, they replace whatever is there.
covey::task<void> upload_results(volumes::volume_store* to, volumes::local_changes changes, const volumes::base_finder* base_of) {
    volumes::transfer_progress progress;
    volumes::volume_upload upload(
        *to, std::move(changes), [to](const std::string& path) { return volumes::find_file(to->files(), path); }, progress);
    const std::function<void()> inspect = [&] {
        const std::vector<std::string> conflicts = volumes::find_conflicts(to->files(), upload.staged(), *base_of);
        if (!conflicts.empty())
            throw covey::storage::storage_error("another daemon has written another " + conflicts[0] +
                                                "; let only one process write each file");
    };
    co_await upload.stage();
    if (!upload.staged().empty()) co_await upload.publish(base_of != nullptr ? &inspect : nullptr);
}

}  // namespace

/// A volume for results. The batches of an array share one, so that each reads only what has been added since the last.
struct job_volumes::output_volume {
    covey::async_mutex busy;  ///< guards the next
    std::optional<volumes::volume_store> store;
};

/// Nothing is looked for or opened until the processes have ended, so a job that writes nothing needs no storage.
class job_volumes::outputs final : public job_companion {
public:
    /// It takes the place of the launch's companion, and finishes after that.
    outputs(job_volumes& owner, job_spec spec, const job_order& order, const launch_options& launch);

    /// Call it before the processes start.
    covey::task<void> prepare();
    void start(const std::shared_ptr<hosted_job>& processes) override;
    std::vector<std::string> take_log_lines() override;
    covey::task<std::string> finish() override;

private:
    bool is_named() const noexcept { return !m_spec.settings.outputs.empty(); }
    std::string own_volume() const;
    void find_files();
    void fail_task(std::uint32_t task, const std::string& cause);
    /// Returns why that has failed, or an empty text.
    covey::task<std::string> keep_files();
    covey::task<void> commit();
    covey::task<void> open(output_volume* which, std::string name);
    covey::task<void> merge_tasks(volumes::volume_store* merged, const volumes::file_set* by_task);
    /// Returns why the job fails, or an empty text.
    covey::task<std::string> check_other_daemons();

    job_volumes& m_owner;
    const job_spec m_spec;
    const std::uint64_t m_token;
    const std::uint32_t m_first;                   // of its processes
    const bool m_is_alone;                         // no other daemon has a share
    const std::shared_ptr<job_companion> m_inner;  // may be null
    const std::shared_ptr<result> m_result = std::make_shared<result>();
    std::shared_ptr<const workspace> m_folder;
    std::shared_ptr<hosted_job> m_processes;
    std::shared_ptr<task_batch> m_batch;  // may be null
    std::optional<written_files> m_written;
    std::optional<volumes::file_set> m_earlier;  // what earlier runs of the batch's tasks have written, as TASK/PATH
    std::vector<std::string> m_lines;            // only the start's own task uses it
};

job_volumes::outputs::outputs(job_volumes& owner, job_spec spec, const job_order& order, const launch_options& launch)
    : m_owner(owner),
      m_spec(std::move(spec)),
      m_token(launch.token),
      m_first(order.first),
      m_is_alone(max_peers_of(m_spec) <= order.count),
      m_inner(launch.companion),
      m_folder(launch.folder) {
    m_result->job = m_result->last_state.job = m_spec.id;
    m_result->token = m_token;
}

/// Several daemons cannot each replace all that is there, so the first empties the volume before the others start.
covey::task<void> job_volumes::outputs::prepare() {
    if (m_is_alone || m_first != 0 || (!is_named() && m_spec.settings.history.daemons.empty())) co_return;
    const std::string name = output_volume_of(m_spec.id);
    if (!co_await may_have_volume(name)) co_return;
    output_volume own;
    co_await open(&own, name);
    volumes::local_changes removals;
    for (const auto& each : own.store.value().files()) removals[each.first] = {};
    co_await upload_results(&own.store.value(), std::move(removals), nullptr);
}

void job_volumes::outputs::start(const std::shared_ptr<hosted_job>& processes) {
    m_result->processes = m_processes = processes;
    m_batch = std::dynamic_pointer_cast<task_batch>(processes->filter());
    m_owner.add_result(m_result);
    if (m_inner) m_inner->start(processes);
}

std::vector<std::string> job_volumes::outputs::take_log_lines() {
    std::vector<std::string> all = m_inner ? m_inner->take_log_lines() : std::vector<std::string>();
    std::ranges::move(std::exchange(m_lines, {}), std::back_inserter(all));
    return all;
}

/// Returns the one that gets all its files.
std::string job_volumes::outputs::own_volume() const {
    return m_batch && is_named() ? task_volume_of(m_spec.id) : output_volume_of(m_spec.id);
}

void job_volumes::outputs::fail_task(std::uint32_t task, const std::string& cause) {
    if (m_batch->fail(task)) m_lines.push_back("task " + std::to_string(task) + " has failed: " + cause);
}

/// Blocks.
void job_volumes::outputs::find_files() {
    written_files& written = m_written.emplace(*m_folder, m_spec.settings);
    if (m_batch && is_named()) written.add_moved_outputs();
    written.add_working_directory(m_batch ? m_batch->last_started() : 0);
    if (!m_batch) return;
    for (const std::uint32_t task : m_batch->ended_tasks()) {
        if (is_named()) written.check(task);
        if (const std::string& gap = written.tasks()[task].gap; !gap.empty()) fail_task(task, gap);
    }
}

covey::task<std::string> job_volumes::outputs::finish() {
    std::string failure;
    if (m_inner) failure = co_await m_inner->finish();
    if (m_batch && !failure.empty()) m_batch->fail_all();
    const bool has_succeeded = has_ranks(m_spec) ? m_processes->has_succeeded() : m_processes->has_main_succeeded();
    std::string own;
    if (const std::string names = m_processes->stopped_processes(); !names.empty() && !m_spec.settings.has_helpers) {
        own = describe_orphans("it", names);
        if (m_batch) fail_task(m_batch->ended_tasks().empty() ? 0 : m_batch->ended_tasks().back(), std::exchange(own, {}));
    }
    try {
        std::string unkept = co_await keep_files();
        m_result->failure = m_result->last_state.failure = unkept;
        if (unkept.empty() && !m_batch && m_first == 0 && has_succeeded && is_named()) unkept = co_await check_other_daemons();
        if (!unkept.empty()) own = unkept;
    } catch (const std::exception& e) {
        own = "cannot keep what it has written: " + words_of(e);
    }
    if (!own.empty()) m_lines.push_back(own);
    m_result->last_state.has_ended = true;
    m_result->done_at = steady_ms();
    m_result->is_done.set();
    const std::function<void()> clean = [this] {
        m_written.reset();
        m_folder.reset();
    };
    try {
        co_await covey::blocking(clean);
    } catch (const std::exception&) {
        // The daemon is closing.
    }
    co_return failure.empty() ? own : failure;
}

covey::task<std::string> job_volumes::outputs::keep_files() {
    co_await covey::blocking([this] { find_files(); });
    const std::string name = output_volume_of(m_spec.id);
    const bool has_files = std::ranges::any_of(m_written.value().tasks(), [](const auto& each) { return !each.second.files.empty(); });
    const bool may_replace =
        m_batch ? m_spec.settings.array.repeats_tasks : m_is_alone && (is_named() || !m_spec.settings.history.daemons.empty());
    if (!has_files && !may_replace) co_return std::string();
    std::string failure;
    for (unsigned retry = 0;; ++retry) {
        unsigned max_retries = 0;
        try {
            bool is_needed = has_files;
            if (!has_files) is_needed = co_await may_have_volume(own_volume());
            if (is_needed) co_await commit();
            co_return std::string();
        } catch (const std::exception& e) {
            failure = "cannot commit the volume " + without_owner(name) + ": " + words_of(e);
            max_retries = retries_of_last_commit(e);
        }
        m_owner.close_output_volumes();
        if (retry >= max_retries || m_owner.m_host.is_closing()) break;
        co_await covey::schedule_after(commit_pauses.at(retry));
    }
    const std::function<void()> keep = [&] {
        const auto fill = [this](const std::string& to) { m_written.value().keep_in(to, m_batch != nullptr); };
        failure += "; the files are kept, fetch them with: peerd volume kept " + m_owner.m_kept.keep(m_spec.id, name, fill);
    };
    if (has_files) co_await covey::blocking(keep);
    co_return failure;
}

covey::task<void> job_volumes::outputs::open(output_volume* which, std::string name) {
    if (!which->store) {
        const storage_site site = co_await locate_results(name, !is_batch_id(m_spec.id));
        volumes::volume_writer writer{.by = "job " + array_of_batch(m_spec.id)};
        if (!is_batch_id(m_spec.id)) writer = {journal_name(m_spec), m_token, writer.by};
        volumes::volume_store store = m_owner.open_volume(site, name, std::move(writer));
        co_await store.refresh();
        co_await set_expiry(name, !is_named(), store.version() == 0);
        which->store.emplace(std::move(store));
    }
    co_await which->store.value().refresh();
}

covey::task<void> job_volumes::outputs::commit() {
    const std::optional<job_record> job = co_await m_owner.m_jobs.find(m_spec.id);
    if (!job || job->token != m_token) co_return;  // it was given up, and its work is done again
    const std::string merged = output_volume_of(m_spec.id), name = own_volume();
    const auto volume_for = [this](const std::string& each) {
        return m_batch ? m_owner.output_volume_for(each + " " + journal_name(m_spec)) : std::make_shared<output_volume>();
    };
    const std::shared_ptr<output_volume> own = volume_for(name);
    const auto alone = co_await own->busy.lock();
    co_await open(own.get(), name);
    volumes::volume_store& store = own->store.value();
    volumes::local_changes changes;
    volumes::file_set earlier;
    for (const auto& [task, results] : m_written.value().tasks()) {
        const std::string folder = m_batch ? std::to_string(task) : m_first != 0 && !is_named() ? "peer-" + std::to_string(m_first) : "";
        if (m_is_alone) earlier.merge(entries_within(store.files(), folder));
        for (const auto& [path, change] : results.files) changes.emplace(folder.empty() ? path : (folder + "/").append(path), change);
    }
    const bool has_files = !changes.empty();
    for (const auto& each : earlier) changes.try_emplace(each.first);
    if (!m_earlier) m_earlier = std::move(earlier);
    const volumes::base_finder nothing = [](const std::string&) -> const volumes::file_entry* { return nullptr; };
    const volumes::base_finder* const base_of = !m_is_alone && is_named() ? &nothing : nullptr;
    co_await upload_results(&store, std::move(changes), base_of);
    if (name != merged) {
        const std::shared_ptr<output_volume> common = volume_for(merged);
        co_await open(common.get(), merged);  // the lock of the first covers it
        co_await merge_tasks(&common->store.value(), &store.files());
    }
    if (!has_files) co_return;
    const std::string shown = without_owner(name);
    m_lines.push_back(std::string(is_named() ? "the output is kept" : "what it has written is kept for a week") +
                      (m_batch ? ", in a folder for each task" : "") + "; fetch it with: peerd volume get " + shown +
                      (is_named() ? "" : ", or keep it with: peerd volume retain " + shown + " --all"));
}

/// Adds the outputs of the tasks that have succeeded. One that would replace another's file fails instead.
covey::task<void> job_volumes::outputs::merge_tasks(volumes::volume_store* merged, const volumes::file_set* by_task) {
    volumes::local_changes changes;
    volumes::file_set taken, replaced;
    const volumes::base_finder nothing = [](const std::string&) -> const volumes::file_entry* { return nullptr; };
    const volumes::base_finder base_of = [&replaced](const std::string& path) { return volumes::find_file(replaced, path); };
    for (const std::uint32_t task : m_batch->succeeded_tasks()) {
        const std::string folder = std::to_string(task) + "/";
        const volumes::local_changes& files = m_written.value().tasks()[task].files;
        volumes::file_changes entries;
        for (const auto& each : files) {
            entries[each.first] = by_task->at(folder + each.first);
            const volumes::file_entry* const before = volumes::find_file(m_earlier.value(), folder + each.first);
            if (before != nullptr && before->has_contents_of(volumes::find_file(merged->files(), each.first)))
                replaced[each.first] = *before;
        }
        std::vector<std::string> conflicts = volumes::find_conflicts(merged->files(), entries, base_of);
        if (conflicts.empty()) conflicts = volumes::find_conflicts(taken, entries, nothing);
        if (!conflicts.empty()) {
            fail_task(task, "another task has written another " + conflicts[0] +
                                "; put {task} in its name, or leave out --output, which keeps each task's files apart");
            continue;
        }
        for (auto& [path, entry] : entries) taken.insert_or_assign(path, std::move(entry.value()));
        changes.insert(files.begin(), files.end());
    }
    co_await upload_results(merged, std::move(changes), &base_of);
}

/// An output may be on any daemon of the job.
covey::task<std::string> job_volumes::outputs::check_other_daemons() {
    const std::string& gap = m_written.value().tasks()[0].gap;
    if (m_is_alone) co_return gap;
    std::string failure;
    if (!has_ranks(m_spec)) failure = co_await m_owner.finish_other_shares(m_spec.id, m_token, true);
    if (!failure.empty() || !gap.starts_with("--output")) co_return failure.empty() ? gap : failure;
    for (bool waits = has_ranks(m_spec); waits && !m_owner.m_host.is_closing();) {
        const std::optional<job_record> job = co_await m_owner.m_jobs.find(m_spec.id);
        if (!job || job->token != m_token || job->phase != job_phase::running || !who_stops(*job).empty()) co_return std::string();
        waits = job->spec.settings.progress.finished_shares.size() + 1 < job->shares.size();
        if (waits) co_await covey::schedule_after(250ms);
    }
    output_volume own;
    co_await open(&own, output_volume_of(m_spec.id));
    const auto is_there = [&own](const auto& each) { return has_output(own.store.value().files(), each.first); };
    co_return std::ranges::all_of(m_spec.settings.outputs, is_there) ? std::string() : gap;
}

covey::task<void> job_volumes::keep_outputs(const job_spec& spec, const job_order& order, launch_options& launch) {
    if (is_replica_id(spec.id)) co_return;
    const auto added = std::make_shared<outputs>(*this, spec, order, launch);
    co_await added->prepare();
    launch.companion = added;
}

std::shared_ptr<job_volumes::output_volume> job_volumes::output_volume_for(const std::string& key) {
    const std::lock_guard lock(m_mutex);
    std::shared_ptr<output_volume>& found = m_output_volumes[key];
    if (!found) found = std::make_shared<output_volume>();
    return found;
}

void job_volumes::close_output_volumes() {
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_output_volumes, [](const auto& each) { return each.second.use_count() == 1; });
}

}  // namespace peerd
