#include <peerd/storage/job_volumes.hpp>

#include <peerd/common/observer.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/remote/workspace.hpp>
#include <peerd/storage/folder_tracker.hpp>
#include <peerd/storage/journals.hpp>
#include <peerd/storage/volume_catalog.hpp>
#include <peerd/storage/volume_mounts.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/durable/error.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/util/backoff.hpp>

namespace peerd {

covey::task<std::string> finish_volumes(covey::context& ctx, std::string job, std::uint64_t token) {
    return for_daemon<job_volumes>(ctx).finish_workers(std::move(job), token);
}

namespace {

using namespace std::chrono_literals;

constexpr std::uint64_t default_commit_seconds = 5;
constexpr std::size_t max_kept_results = 1000;
constexpr covey::util::backoff commit_pauses{250ms, 8s};
/// The last commit waits about a minute for a daemon, which may be restarting. S3 has retries of its own.
constexpr unsigned max_retries_for_daemon = 12, max_retries_for_storage = 2;

std::uint64_t token_of(const job_order& order) {
    constexpr std::string_view variable = "COVEY_JOB_TOKEN=";
    for (const std::string& each : order.environment) {
        if (each.starts_with(variable)) return std::strtoull(each.c_str() + variable.size(), nullptr, 10);
    }
    return 0;
}

bool has_started_before(const job_spec& spec) {
    const auto next = spec.extras.lower_bound(std::string(earlier_daemon_extras));
    return next != spec.extras.end() && next->first.starts_with(earlier_daemon_extras);
}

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

covey::task<void> until_set(covey::event& happened) { co_await happened.wait(); }

/// One volume in a workspace.
class mounted_volume {
public:
    mounted_volume(std::string name, volume_store store) : m_name(std::move(name)), m_store(std::move(store)) {}

    const std::string& name() const noexcept { return m_name; }
    /// Returns whether it differs from the last one.
    bool is_new_failure(const std::string& failure) { return std::exchange(m_failure, failure) != failure; }

    /// `fences`: earlier starts of the job can commit nothing from now on.
    covey::task<void> download(std::string folder, bool fences) {
        co_await m_store.refresh();
        if (fences || m_store.version() == 0) co_await m_store.commit(&m_base, &m_base, true);
        m_base = m_store.files();
        local_files targets;
        for (const auto& each : m_base) targets[each.first] = folder + "/" + each.first;
        co_await download_files(m_store, targets);
        const std::function<void()> track = [&] { m_tracker.emplace(folder); };
        co_await covey::blocking(track);
    }

    /// Returns why that has failed, or an empty text. `scratch`: where to copy files while the program runs; null after its end.
    covey::task<std::string> commit(const std::string* scratch) {
        for (unsigned retry = 0;; ++retry) {
            try {
                co_await commit_once(scratch);
                co_return std::string();
            } catch (const std::exception& e) {
                const unsigned max_retries = dynamic_cast<const covey::error*>(&e) != nullptr                    ? max_retries_for_daemon
                                             : dynamic_cast<const covey::storage::storage_error*>(&e) != nullptr ? max_retries_for_storage
                                                                                                                 : 0;
                if (scratch != nullptr || retry >= max_retries) co_return "cannot commit the volume " + m_name + ": " + words_of(e);
            }
            co_await covey::schedule_after(commit_pauses.at(retry));
        }
    }

private:
    covey::task<void> commit_once(const std::string* scratch) {
        std::optional<scratch_directory> staging;
        folder_tracker::changes found;
        const std::function<void()> look = [&] {
            found = scratch != nullptr ? m_tracker->snapshot(staging.emplace(*scratch).path()) : m_tracker->final_changes();
        };
        co_await covey::blocking(look);
        if (!found.written.empty() || found.present.size() != m_base.size()) {
            file_set local = m_base;
            std::erase_if(local, [&found](const auto& each) { return !found.present.contains(each.first); });
            co_await upload_files(m_store, found.written, local);
            if (local != m_base) co_await m_store.commit(&m_base, &local);
            m_base = std::move(local);
        }
        m_tracker->accept(found);
        const std::function<void()> clean = [&staging] { staging.reset(); };
        co_await covey::blocking(clean);
        if (!found.unsupported.empty())
            throw std::runtime_error(found.unsupported + " is a link or a special file, so only the regular files were committed");
    }

    std::string m_name;
    volume_store m_store;
    file_set m_base;  // each file as it was last downloaded or committed
    std::optional<folder_tracker> m_tracker;
    std::string m_failure;
};

}  // namespace

/// The volumes of one start of a job on this daemon.
class job_volumes::share final : public job_companion, public std::enable_shared_from_this<share> {
public:
    share(job_volumes& owner, covey::scope& tasks, const job_spec& spec, const job_order& order)
        : m_owner(owner),
          m_tasks(tasks),
          m_interval(std::min<std::uint64_t>(number_extra(spec, commit_every_extra, default_commit_seconds), INT32_MAX)),
          m_leads(order.first == 0 && !is_replica_id(spec.id)),
          m_is_alone(max_peers_of(spec) <= order.count) {
        m_result->job = spec.id;
        m_result->token = is_replica_id(spec.id) ? 0 : token_of(order);
    }

    covey::task<void> mount(const job_spec& spec, launch_options& launch) {
        const std::vector<volume_mount> mounts = volume_mounts(spec.extras);
        std::vector<std::string> folders;
        const std::function<void()> make = [&] {
            m_workspace = std::make_shared<workspace>(m_owner.m_host.programs(), spec.program);
            for (const volume_mount& each : mounts) folders.push_back(m_workspace->add_folder(m_owner.m_host.programs(), each.path));
        };
        co_await covey::blocking(make);
        for (std::size_t i = 0; i < mounts.size(); ++i) {
            const std::string& name = mounts[i].name;
            const storage_site site = co_await locate_patiently(name);
            m_volumes.emplace_back(name, volume_store(storage_at(site).sub(volume_folder(name)), journal_name(spec), m_result->token));
            m_result->volumes.push_back(name);
            co_await m_volumes.back().download(folders[i], m_leads && has_started_before(spec));
        }
        launch.adjustments.emplace_back([folder = m_workspace](program& what, std::uint32_t) { folder->apply(what); });
    }

    void start(const std::shared_ptr<hosted_job>& processes) override {
        m_result->processes = processes;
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
        m_has_ended.set();
        co_await m_result->is_done.wait();
        co_return m_result->failure;
    }

private:
    covey::storage::store storage_at(const storage_site& site) const {
        const record_store& records = m_owner.m_jobs.records();
        if (site.daemon != records.id())
            return covey::storage::store(
                m_owner.m_cache.in_front_of(std::make_shared<remote_storage>(records.self(), site.daemon, site.name)));
        own_storage& own = m_owner.m_storage;
        return covey::storage::store(own.given().empty() ? own.backend() : m_owner.m_cache.in_front_of(own.backend()));
    }

    void log(std::string line) {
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
            for (mounted_volume& each : self->m_volumes) {
                const std::string failure = co_await each.commit(nullptr);
                if (!failure.empty()) self->log(failure);
                if (first_failure.empty()) first_failure = failure;
            }
            if (self->m_leads && !self->m_is_alone) co_await self->finish_other_shares();
            const std::function<void()> clean = [&self] { self->m_workspace.reset(); };
            co_await covey::blocking(clean);
        } catch (const std::exception& e) {
            first_failure = "cannot commit the volumes: " + words_of(e);
            self->log(first_failure);
        }
        self->m_result->is_done.set();
    }

    covey::task<void> commit_while_running() {
        if (m_interval == 0s) co_await m_has_ended.wait();
        const std::string scratch = m_owner.m_host.programs().workspaces();
        while (!m_has_ended.is_set()) {
            try {
                co_await covey::timeout(until_set(m_has_ended), m_interval);
                co_return;
            } catch (const covey::error& e) {
                if (e.code() != covey::errc::timed_out) throw;
            }
            for (mounted_volume& each : m_volumes) {
                const std::string failure = co_await each.commit(&scratch);
                if (each.is_new_failure(failure))
                    log(failure.empty() ? "the volume " + each.name() + " is committed again" : "warning: " + failure);
            }
        }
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
    const std::shared_ptr<result> m_result = std::make_shared<result>();
    std::shared_ptr<workspace> m_workspace;
    std::list<mounted_volume> m_volumes;
    covey::event m_has_ended;
    std::mutex m_lines_mutex;
    std::vector<std::string> m_lines;
};

covey::task<void> job_volumes::mount(const job_spec& spec, const job_order& order, launch_options& launch, covey::scope& tasks) {
    if (volume_mounts(spec.extras).empty()) co_return;
    const auto added = std::make_shared<share>(*this, tasks, spec, order);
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
