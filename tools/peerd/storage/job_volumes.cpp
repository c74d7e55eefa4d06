#include <peerd/storage/job_volumes.hpp>

#include <peerd/bundles/workspace.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/task_set.hpp>
#include <peerd/storage/journals.hpp>
#include <peerd/storage/volume_catalog.hpp>
#include <peerd/storage/volume_sharing.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

namespace peerd {

covey::task<std::string> finish_volumes(covey::context& ctx, std::string job, std::uint64_t token) {
    return for_daemon<job_volumes>(ctx).finish_workers(std::move(job), token);
}

covey::task<std::string> step_rank_volumes(covey::context& ctx, std::string job, std::uint64_t token, std::uint64_t boot,
                                           rank_commit_step step) {
    return for_daemon<job_volumes>(ctx).take_step(std::move(job), token, boot, step);
}

namespace {

using namespace std::chrono_literals;

constexpr std::uint64_t default_commit_seconds = 5;
constexpr std::size_t max_kept_results = 1000;

/// Waits a while for a daemon that is away, so that the job does not use up its requeues at once.
covey::task<storage_site> locate_patiently(std::string name) {
    for (const std::chrono::milliseconds give_up = steady_ms() + 10s;;) {
        try {
            co_return co_await locate_volume(name, true);
        } catch (const covey::error& e) {
            if (e.code() != covey::errc::unreachable || steady_ms() >= give_up) throw;
        }
        co_await covey::schedule_after(500ms);
    }
}

/// Replicas and batches write side by side, so none fences another off.
bool has_fellow_writers(const job_spec& spec) { return is_replica_id(spec.id) || is_batch_id(spec.id); }

covey::task<void> until_set(covey::event& happened) { co_await happened.wait(); }

}  // namespace

/// The volumes of one start of a job on this daemon.
class job_volumes::share final : public job_companion, public std::enable_shared_from_this<share> {
public:
    share(job_volumes& owner, covey::scope& tasks, const job_spec& spec, const job_order& order, std::uint64_t token)
        : m_owner(owner),
          m_tasks(tasks),
          m_interval(std::min<std::uint64_t>(spec.settings.commit_every_s.value_or(default_commit_seconds), INT32_MAX)),
          m_leads(order.first == 0 && !has_fellow_writers(spec)),
          m_is_alone(max_peers_of(spec) <= order.count),
          m_commits_jointly(has_ranks(spec) && !m_is_alone) {
        m_result->job = spec.id;
        m_result->token = has_fellow_writers(spec) ? 0 : token;
    }

    covey::task<void> mount(const job_spec& spec, launch_options& launch) {
        m_early_log = launch.log;
        const std::vector<volume_mount> mounts = volume_mounts(spec.settings);
        std::vector<std::string> folders;
        const std::function<void()> make = [&] {
            program_store& programs = m_owner.m_host.programs();
            m_workspace = std::make_shared<workspace>(programs, spec.program, launch.layout);
            for (const volume_mount& each : mounts) folders.push_back(m_workspace->add_folder(programs, each.path));
            for (const auto& each : spec.settings.outputs) m_workspace->keep(programs, each.first);
        };
        co_await covey::blocking(make);
        if (is_replica_id(spec.id)) co_await commit_other_replicas(spec.id);
        for (const volume_mount& each : mounts) {
            co_await add_volume(m_volumes, each, spec);
            co_await m_volumes.back().fetch(&m_owner.m_cache, owner_of_volumes(spec), m_leads && !spec.settings.history.daemons.empty());
        }
        const mounted_volume::logger to_log = [this](const std::string& line) { log(line); };
        m_placed = co_await place_volumes(&m_volumes, folders, m_workspace.get(), launch.other_user, to_log);
        if (!spec.settings.outputs.empty()) co_await add_outputs(spec);
        launch.within = m_placed.mounts;
        launch.folder = m_workspace;
        m_early_log = nullptr;
    }

    void start(const std::shared_ptr<hosted_job>& processes) override {
        m_result->processes = processes;
        m_result->source = weak_from_this();
        {
            const std::lock_guard lock(m_owner.m_mutex);
            auto& all = m_owner.m_results;
            for (auto at = all.begin(); at != all.end();) {
                const bool is_useless = (*at)->is_done.is_set() && ((*at)->failure.empty() || all.size() > max_kept_results);
                at = is_useless ? all.erase(at) : std::next(at);
            }
            all.push_back(m_result);
        }
        m_tasks.spawn(run(shared_from_this()));
    }

    std::vector<std::string> take_log_lines() override {
        const std::lock_guard lock(m_lines_mutex);
        return std::exchange(m_lines, {});
    }

    covey::task<std::string> finish() override {
        const std::shared_ptr<hosted_job> processes = m_result->processes.lock();
        if (processes && processes->has_succeeded()) m_may_commit_last = true;
        m_has_ended.set();
        co_await m_result->is_done.wait();
        co_return m_result->failure;
    }

    /// Does this daemon's part of a joint commit.
    covey::task<std::string> take_step(rank_commit_step step) {
        if (step == rank_commit_step::allow_last) m_may_commit_last = true;
        if (step != rank_commit_step::stage && step != rank_commit_step::publish) co_return std::string();
        co_return co_await commit_all(step == rank_commit_step::stage ? mounted_volume::steps::stage : mounted_volume::steps::publish,
                                      false);
    }

private:
    /// A replica that takes over from another, as in a rolling update, begins with what that has written.
    covey::task<void> commit_other_replicas(std::string id) {
        const auto all = m_owner.results();
        for (const auto& each : all) {
            const std::shared_ptr<share> other = each->source.lock();
            if (!other || !is_replica_id(each->job) || app_of_replica(each->job) != app_of_replica(id)) continue;
            if (other->m_has_ended.is_set()) {
                co_await each->is_done.wait();
            } else if (other->m_interval != 0s) {
                co_await other->commit_all(mounted_volume::steps::both, false);
            }
        }
    }

    covey::task<void> add_volume(std::list<mounted_volume>& to, const volume_mount& how, const job_spec& spec) {
        const storage_site site = co_await locate_patiently(how.name);
        const record_store& records = m_owner.m_jobs.records();
        const covey::storage::store storage(site.daemon != records.id()
                                                ? std::make_shared<remote_storage>(records.self(), site.daemon, site.name)
                                                : m_owner.m_storage.backend());
        const std::string owner = owner_of_volumes(spec);
        volumes::volume_store store(storage.sub(volume_folder(how.name)),
                                    {journal_name(spec), m_result->token, how.version ? owner : "",
                                     is_replica_id(spec.id) ? owner : "job " + array_of_batch(spec.id)});
        store.prefer_first_format(find_daemon_of_first_format(records.daemons()).has_value());
        to.emplace_back(how, std::move(store), [this](const std::string& line) { log(line); });
        m_result->volumes.push_back(how.name);
    }

    /// The outputs are a volume on the working directory that starts empty, and is committed once. A batch with outputs runs one task,
    /// which also keeps them where no other task can replace them.
    covey::task<void> add_outputs(const job_spec& spec) {
        if (const std::optional<std::string>& tasks = spec.settings.array.batch) {
            const volume_mount own{task_volume_of(spec.id), "."};
            co_await add_volume(m_outputs, own, spec);
            m_outputs.back().commit_below(task_set::parse(*tasks).take(1).text());
        }
        const volume_mount how{output_volume_of(spec.id), "."};
        co_await add_volume(m_outputs, how, spec);
        m_output_paths = spec.settings.outputs;
        const auto wants = [this, mounted = spec.settings.volumes](const std::string& path) {
            return !mounted.contains(path) && std::ranges::any_of(m_output_paths, [&path](const auto& each) {
                return each.first == "." || (path + "/").starts_with(each.first + "/") || each.first.starts_with(path + "/");
            });
        };
        for (mounted_volume& each : m_outputs)
            each.track({m_placed.top_as_seen(), "work", "", wants}, m_workspace->has_fixed_path() ? "" : m_workspace->path() + "/work");
    }

    /// Returns why that has failed, or an empty text.
    covey::task<std::string> commit_outputs() {
        if (m_outputs.empty()) co_return std::string();
        for (mounted_volume& each : m_outputs) {
            const std::string failure = co_await each.commit(nullptr);
            if (!failure.empty()) log(failure);
            if (!failure.empty()) co_return failure;
        }
        mounted_volume& outputs = m_outputs.back();
        for (const auto& each : m_output_paths) {
            if (m_leads && each.first != "." && !outputs.committed().contains(each.first))
                log("warning: --output " + each.first + " is not in the working directory, outside its volumes");
        }
        for (const auto& [path, entry] : outputs.committed()) {
            if (!entry || entry->kind != volumes::entry_kind::link || entry->target.starts_with('/')) continue;
            if (!outputs.store().files().contains(volumes::resolve_links(outputs.store().files(), path).value_or("")))
                log("warning: the output " + path + " is a link to a file that is not kept; name that with --output too");
        }
        if (outputs.committed().empty()) co_return std::string();
        const std::string merged = without_owner(outputs.how().name), own = without_owner(m_outputs.front().how().name);
        log(own == merged ? "the output is kept; fetch it with: peerd volume get " + own
                          : "the output is kept, in a folder for each task; fetch it with: peerd volume get " + own);
        if (own != merged && outputs.has_replaced_files() && !m_outputs.front().has_replaced_files())
            log("warning: tasks replace each other's files in " + merged + "; only " + own + " has them all");
        co_return std::string();
    }

    void log(std::string line) {
        if (m_early_log) return m_early_log(line);
        {
            const std::lock_guard lock(m_lines_mutex);
            m_lines.push_back(std::move(line));
        }
        if (const std::shared_ptr<hosted_job> processes = m_result->processes.lock()) processes->changed().set();
    }

    static covey::task<void> run(std::shared_ptr<share> self) {
        std::string& first_failure = self->m_result->failure;
        try {
            co_await self->commit_while_running();
            std::string obstacle;
            if (self->m_commits_jointly && !self->m_may_commit_last) obstacle = co_await self->agree_on_last_commit();
            if (obstacle.empty()) {
                first_failure = co_await self->commit_all(mounted_volume::steps::both, true);
            } else {
                first_failure = "what the ranks wrote since their last joint commit is discarded: " + obstacle;
                self->log(first_failure);
            }
            const std::string output_failure = co_await self->commit_outputs();
            if (first_failure.empty()) first_failure = output_failure;
            if (self->m_leads && !self->m_is_alone && !self->m_commits_jointly) co_await self->finish_other_shares();
            const auto alone = co_await self->m_committing.lock();
            const std::function<void()> clean = [&self] {
                self->m_volumes.clear();
                self->m_outputs.clear();
                self->m_placed = placed_volumes();
                self->m_workspace.reset();
            };
            co_await covey::blocking(clean);
        } catch (const std::exception& e) {
            first_failure = "cannot commit the volumes: " + words_of(e);
            self->log(first_failure);
        }
        self->m_result->is_done.set();
    }

    /// Returns the first failure.
    covey::task<std::string> commit_all(mounted_volume::steps which, bool is_last) {
        const auto alone = co_await m_committing.lock();
        const std::string scratch = m_owner.m_host.programs().workspaces();
        const std::string* const copies = is_last ? nullptr : &scratch;
        const bool has_old_daemon = find_daemon_of_first_format(m_owner.m_jobs.records().daemons()).has_value();
        std::string first_failure;
        for (mounted_volume& each : m_volumes) {
            each.store().prefer_first_format(has_old_daemon);
            const std::string failure = co_await each.commit(copies, which);
            if (is_last && !failure.empty()) log(failure);
            if (first_failure.empty()) first_failure = failure;
        }
        co_return first_failure;
    }

    covey::task<void> commit_while_running() {
        if (m_interval == 0s || (m_commits_jointly && !m_leads)) co_await m_has_ended.wait();
        std::string last_failure;
        while (!m_has_ended.is_set()) {
            try {
                co_await covey::timeout(until_set(m_has_ended), m_interval);
                co_return;
            } catch (const covey::error& e) {
                if (e.code() != covey::errc::timed_out) throw;
            }
            std::string failure;
            if (m_commits_jointly) {
                failure = co_await ask_shares(rank_commit_step::stage);
                if (failure.empty()) failure = co_await ask_shares(rank_commit_step::publish);
            } else {
                failure = co_await commit_all(mounted_volume::steps::both, false);
            }
            if (std::exchange(last_failure, failure) != failure)
                log(failure.empty() ? "the volumes are committed again" : "warning: " + failure);
        }
    }

    /// For ranks that have not succeeded. Returns why they must not commit, or an empty text.
    covey::task<std::string> agree_on_last_commit() {
        std::string obstacle = co_await ask_shares(m_leads ? rank_commit_step::check : rank_commit_step::await_end);
        if (m_leads && obstacle.empty()) co_await ask_shares(rank_commit_step::allow_last);
        if (m_may_commit_last) obstacle.clear();
        co_return obstacle;
    }

    /// The host of rank 0 asks all shares that have not finished, itself too, and the others ask it. Returns the first failure.
    covey::task<std::string> ask_shares(rank_commit_step step) {
        std::optional<job_record> job;
        try {
            job = co_await m_owner.m_jobs.find(m_result->job);
        } catch (const std::exception& e) {
            co_return words_of(e);
        }
        if (!job || job->token != m_result->token) co_return "the job has started again";
        std::string failure;
        std::vector<covey::task<void>> calls;
        for (const job_share& each : job->shares) {
            if ((m_leads || each.first == 0) && find_finished_share(job->spec, each) == nullptr)
                calls.push_back(ask_share(each, step, failure));
        }
        co_await covey::when_all(std::move(calls));
        co_return failure;
    }

    covey::task<void> ask_share(const job_share& which, rank_commit_step step, std::string& first_failure) {
        const record_store& records = m_owner.m_jobs.records();
        const covey::peer_id peer = peer_of_daemon(records.daemons(), which.daemon);
        const bool is_quick = step == rank_commit_step::check || step == rank_commit_step::allow_last;
        const covey::call_options there = covey::on(peer, {.deadline = is_quick ? 10s : 24h});
        std::string failure = "it does not answer";
        try {
            if (which.daemon == records.id()) {
                failure = co_await take_step(step);
            } else if (peer) {
                failure = co_await covey::remote(there, step_rank_volumes, m_result->job, m_result->token, which.boot, step);
            }
        } catch (const std::exception&) {
            // Its host is lost or cut off.
        }
        const std::lock_guard lock(m_lines_mutex);
        if (!failure.empty() && first_failure.empty()) first_failure = "daemon " + which.name + ": " + failure;
    }

    /// A job ends with its main peer, so that must wait for the commits of the workers on other daemons.
    covey::task<void> finish_other_shares() {
        const record_store& records = m_owner.m_jobs.records();
        const std::optional<job_record> job = co_await m_owner.m_jobs.find(m_result->job);
        if (!job || job->token != m_result->token) co_return;
        for (const job_share& other : job->shares) {
            if (other.daemon == records.id()) continue;
            const covey::peer_id peer = peer_of_daemon(records.daemons(), other.daemon);
            std::optional<std::string> failure;
            try {
                if (peer)
                    failure = co_await covey::remote(covey::on(peer, {.deadline = 24h}), finish_volumes, m_result->job, m_result->token);
            } catch (const covey::error& e) {
                if (e.code() == covey::errc::unknown_function) failure = "its peerd is too old for --volume";
            }
            if (!failure) log("warning: daemon " + other.name + " is lost, with what the workers there wrote since their last commit");
            if (failure && !failure->empty() && m_result->failure.empty()) m_result->failure = "on " + other.name + ": " + *failure;
        }
    }

    job_volumes& m_owner;
    covey::scope& m_tasks;
    const std::chrono::seconds m_interval;
    const bool m_leads;     // it has the main peer of a submitted job
    const bool m_is_alone;  // no other daemon has a share
    const bool m_commits_jointly;
    std::atomic<bool> m_may_commit_last{false};
    covey::async_mutex m_committing;  // guards the volumes once they are mounted
    const std::shared_ptr<result> m_result = std::make_shared<result>();
    std::shared_ptr<workspace> m_workspace;
    placed_volumes m_placed;
    std::list<mounted_volume> m_volumes, m_outputs;  // the second has at most one, or two in a batch
    std::map<std::string, std::uint64_t> m_output_paths;
    mounted_volume::logger m_early_log;  // until the processes start
    covey::event m_has_ended;
    std::mutex m_lines_mutex;
    std::vector<std::string> m_lines;
};

covey::task<void> job_volumes::mount(const job_spec& spec, const job_order& order, launch_options& launch, covey::scope& tasks) {
    if (spec.settings.volumes.empty() && spec.settings.outputs.empty()) co_return;
    const auto added = std::make_shared<share>(*this, tasks, spec, order, launch.token);
    launch.companion = added;
    co_await added->mount(spec, launch);
}

std::list<std::shared_ptr<job_volumes::result>> job_volumes::results() const {
    const std::lock_guard lock(m_mutex);
    return m_results;
}

std::vector<std::string> job_volumes::users_of(const std::string& volume) const {
    std::vector<std::string> users;
    for (const auto& each : results()) {
        if (!each->is_done.is_set() && std::count(each->volumes.begin(), each->volumes.end(), volume) != 0) users.push_back(each->job);
    }
    return users;
}

covey::task<std::string> job_volumes::finish_workers(std::string job, std::uint64_t token) {
    const auto all = results();
    std::string failure;
    for (const auto& each : all) {
        if (each->job != job || each->token != token) continue;
        if (const std::shared_ptr<hosted_job> processes = each->processes.lock()) m_host.end(*processes, false, true);
        co_await each->is_done.wait();
        if (failure.empty()) failure = each->failure;
    }
    co_return failure;
}

covey::task<std::string> job_volumes::take_step(std::string job, std::uint64_t token, std::uint64_t boot, rank_commit_step step) {
    if (boot != m_jobs.records().boot()) co_return "it has restarted";
    if (step == rank_commit_step::await_end) co_return co_await finish_workers(std::move(job), token);
    const auto all = results();
    for (const auto& each : all) {
        const std::shared_ptr<share> source = each->source.lock();
        if (source && each->job == job && each->token == token) co_return co_await source->take_step(step);
    }
    co_return std::string();  // its ranks have not started, or have ended
}

covey::task<void> job_volumes::trim_cache() {
    const std::function<void()> trim = [this] { m_cache.trim(); };
    co_await covey::blocking(trim);
}

covey::task<void> job_volumes::close() {
    const auto all = results();
    for (const auto& each : all) co_await each->is_done.wait();
}

}  // namespace peerd

template struct covey::expose<peerd::finish_volumes>;
template struct covey::expose<peerd::step_rank_volumes>;
