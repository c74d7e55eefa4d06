#include <peerd/job_service.hpp>

#include <peerd/job_files.hpp>
#include <peerd/job_runner.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/peer.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/sched/machine.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/timeout.hpp>

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <filesystem>

#include <malloc.h>

namespace peerd {

/// Returns nothing unless this daemon is confirmed as the leader.
covey::task<std::optional<std::vector<job_assignment>>> report_to_scheduler(covey::context& ctx, host_report report);
/// Asks a daemon to report now.
void wake_runner(covey::context& ctx);

namespace {

using namespace std::chrono_literals;

constexpr std::size_t active_jobs_max = 1000;
constexpr std::size_t ended_jobs_max = 1000;
constexpr int record_attempts_max = 20;

std::atomic<job_service*> service_here{nullptr};
std::atomic<job_service::state*> service_state_here{nullptr};

covey::task<void> wait_for_event(covey::event& happened) { co_await happened.wait(); }

/// Waits for the event or the time, and resets the event.
covey::task<void> pause_until(covey::event& happened, covey::duration limit) {
    try {
        co_await covey::timeout(wait_for_event(happened), limit);
    } catch (const covey::error& e) {
        if (e.code() != covey::errc::timed_out) throw;
    }
    happened.reset();
}

/// A failure of one task must not stop the others.
covey::task<void> keep_running(const std::function<covey::task<void>()>& make) {
    for (;;) {
        try {
            co_await make();
            co_return;
        } catch (const covey::stopped&) {
            co_return;
        } catch (const std::exception& e) {
            std::fprintf(stderr, "peerd: %s\n", e.what());
        }
        co_await covey::schedule_after(1s);
    }
}

/// Daemons compare the results.
std::string storage_of(const state_options& options) {
    std::string storage = options.storage.empty() ? options.directory + "/storage" : options.storage;
    if (options.storage.find("://") == std::string::npos) {
        std::filesystem::path normal;
        for (const std::filesystem::path& part : std::filesystem::absolute(storage)) {
            if (part != ".") normal /= part;
        }
        storage = normal;
    }
    if (storage.size() > 1 && storage.back() == '/') storage.pop_back();
    return storage;
}

/// A resumed job keeps its storage, its logs and the order of its tokens.
void inherit_job_history(job_record& job, const job_record& ended) {
    job.token = ended.token;
    job.shares = ended.shares;
    for (const auto& [key, value] : ended.spec.extras) {
        if (key.starts_with(history_extras)) job.spec.extras[key] = value;
    }
}

host_report identity_of(const up_options& options, const record_store& records, const covey::peer& self) {
    const std::vector<covey::member> members = self.members();
    const covey::member& own = members.front();
    host_report report;
    report.daemon = records.id();
    report.boot = records.boot();
    report.name = own.name();
    if (!options.state.storage.empty()) report.storage = storage_of(options.state);
    report.lease_ms = options.state.lease_s * 1000;
    report.capacity.cpus = options.state.cpus != 0 ? options.state.cpus : self.threads();
    report.capacity.memory_mib = options.memory_mib != 0 ? options.memory_mib : covey::machine_memory_mib();
    report.capacity.custom.insert(own.resources().begin(), own.resources().end());
    report.labels.insert(own.labels().begin(), own.labels().end());
    if (options.gpus != 0) report.gpus = covey::machine_gpus();
    if (report.gpus.empty()) {
        for (unsigned i = 0; i < options.gpus; ++i) report.gpus.push_back(std::to_string(i));
    }
    report.gpus.resize(std::min<std::size_t>(report.gpus.size(), options.gpus));
    return report;
}

/// A job's record under either prefix.
struct stored_job {
    std::uint64_t version = 0;
    std::optional<job_record> job;
};

covey::task<stored_job> read_job(record_store& records, const std::string& id) {
    check_job_id(id);
    record_request request;
    request.keys = {active_jobs_prefix + id, ended_jobs_prefix + id};
    const record_result result = co_await records.execute(std::move(request));
    stored_job found;
    for (const auto& [key, stored] : result.records) found = {stored.version, decode_job(stored.value)};
    co_return found;
}

}  // namespace

std::int64_t wall_ms() {
    return std::chrono::duration_cast<std::chrono::milliseconds>(std::chrono::system_clock::now().time_since_epoch()).count();
}

struct job_service::state {
    state(const up_options& its_options, job_host& its_host, covey::peer_config& config)
        : options(its_options), host(its_host), records(options.state, config) {}

    std::chrono::milliseconds lease() const { return std::chrono::seconds(options.state.lease_s); }
    std::string log_directory() const { return options.state.directory + "/logs"; }

    /// Runs `step` whenever the event is set, and at least once per `interval`. A step that fails is simply run again.
    covey::task<void> repeat(covey::task<void> (state::*step)(), covey::event& woken, covey::duration interval);
    covey::task<void> tick_records() { return records.tick(); }
    covey::task<void> report();
    covey::task<void> watch_lease();
    covey::task<void> release_memory();
    covey::task<void> keep_files();
    covey::task<void> fetch_for_launch(std::vector<std::string> hashes);
    covey::task<void> shut_down();

    // On the leader.
    bool lead();
    covey::task<void> schedule();
    covey::task<void> forget_old_jobs();
    void wake_hosts(const std::vector<job_record>& jobs);
    covey::task<void> wake(covey::peer_id daemon);

    const up_options options;
    job_host& host;
    record_store records;
    std::vector<launch_step> steps;
    std::vector<std::function<covey::task<void>()>> background;
    std::optional<covey::scope> tasks;
    std::optional<job_runner> runner;
    covey::event wake_reports;
    covey::event wake_schedule;
    covey::event wake_files;
    covey::event never;

    covey::async_mutex scheduling;  // guards the rest
    std::optional<job_scheduler> scheduler;
    std::uint64_t term = 0;
    bool is_closed = false;
    std::map<std::string, std::string> announced;  // what the hosts of each job were last woken for
};

covey::task<void> job_service::state::repeat(covey::task<void> (state::*step)(), covey::event& woken, covey::duration interval) {
    for (;;) {
        try {
            co_await (this->*step)();
        } catch (const std::exception&) {
            // A stop request ends the pause below.
        }
        co_await pause_until(woken, interval);
    }
}

covey::task<void> job_service::state::report() {
    const covey::peer_id leader = records.status().leader;
    if (!leader) co_return;
    const std::chrono::milliseconds sent = steady_ms();
    const covey::call_options to_leader = covey::on(leader, {.deadline = lease() / 4});
    host_report own = runner->report();
    const std::optional<std::vector<job_assignment>> assigned = co_await covey::remote(to_leader, report_to_scheduler, covey::moved(own));
    if (assigned) runner->apply(*assigned, sent);
}

covey::task<void> job_service::state::watch_lease() {
    runner->check_lease();
    co_return;
}

/// glibc keeps what a burst of commands or output has freed, which would make an idle daemon large.
covey::task<void> job_service::state::release_memory() {
#ifdef __GLIBC__
    malloc_trim(0);
#endif
    co_return;
}

/// Pins the files of active jobs on a voter, and fetches those that it lacks.
covey::task<void> job_service::state::keep_files() {
    std::vector<std::string> missing;
    const auto look = [&] {
        const std::vector<daemon_id> voters = records.status().voters;
        std::set<std::string> hashes;
        if (std::count(voters.begin(), voters.end(), records.id()) != 0) hashes = pinned_files(records);
        for (const std::string& hash : hashes) {
            if (is_hash(hash) && !std::filesystem::exists(std::filesystem::path(host.programs().directory()) / hash))
                missing.push_back(hash);
        }
        host.programs().pin(std::move(hashes));
    };
    co_await covey::blocking(look);
    for (const std::string& hash : missing) {
        try {
            std::vector<std::string> one(1, hash);
            co_await fetch_files(records, host.programs(), std::move(one));
        } catch (const covey::error&) {
            // The daemons that have it may return.
        }
    }
}

covey::task<void> job_service::state::fetch_for_launch(std::vector<std::string> hashes) {
    for (int attempts_left = 30;; --attempts_left) {
        try {
            co_await fetch_files(records, host.programs(), hashes);
            co_return;
        } catch (const covey::error&) {
            if (attempts_left == 0) throw;
        }
        co_await covey::schedule_after(1s);
    }
}

/// Returns true if this daemon leads. Each term has its own scheduler.
bool job_service::state::lead() {
    if (is_closed) return false;
    const store_status status = records.status();
    if (!status.is_leader) {
        scheduler.reset();
    } else if (!scheduler || term != status.term) {
        scheduler.emplace(steady_ms());
        term = status.term;
        for (const covey::member& m : records.daemons()) tasks->spawn(wake(m.id()));
    }
    return status.is_leader;
}

covey::task<void> job_service::state::wake(covey::peer_id daemon) {
    try {
        co_await covey::remote(covey::on(daemon, {.deadline = 1s}), wake_runner);
    } catch (const std::exception&) {
        // It reports by itself as well.
    }
}

/// Wakes the daemons of jobs that have started, ended, are to stop, or whose main peer has begun to listen.
void job_service::state::wake_hosts(const std::vector<job_record>& jobs) {
    std::map<std::string, std::string> current;
    std::set<daemon_id> hosts;
    for (const job_record& job : jobs) {
        std::string mark = std::to_string(job.token);
        mark.append(phase_name(job.phase)).append(scheduler->main_address(job)).append(job.stopped_by);
        for (const job_share& share : job.shares) {
            if (announced[job.spec.id] != mark) hosts.insert(share.daemon);
        }
        current[job.spec.id] = std::move(mark);
    }
    announced = std::move(current);
    if (hosts.empty()) return;
    for (const covey::member& m : records.daemons()) {
        if (hosts.contains(daemon_id_of(m))) tasks->spawn(wake(m.id()));
    }
}

covey::task<void> job_service::state::schedule() {
    const auto alone = co_await scheduling.lock();
    if (!lead()) co_return;
    record_map active;
    job_scheduler::decision decided;
    const auto plan = [&] {
        active = records.local_copy(active_jobs_prefix);
        decided = scheduler->plan(active, steady_ms(), wall_ms());
    };
    co_await covey::blocking(plan);
    if (!decided.writes.empty()) {
        record_request request;
        request.writes = decided.writes;
        request.term = term;
        const record_result result = co_await records.execute_here(std::move(request));
        if (result.status == record_status::conflict) wake_schedule.set();
        if (result.status != record_status::done) co_return;
    }
    for (record_write& write : decided.writes) {
        if (write.value) {
            active[write.key].value = std::move(*write.value);
        } else {
            active.erase(write.key);
        }
    }
    wake_hosts(decode_jobs(active));
    if (decided.has_ended_jobs) co_await forget_old_jobs();
}

covey::task<void> job_service::state::forget_old_jobs() {
    record_request request;
    for (const auto& [key, stored] : records.local_copy(ended_jobs_prefix)) request.writes.push_back({key, stored.version, std::nullopt});
    if (request.writes.size() <= ended_jobs_max) co_return;
    std::sort(request.writes.begin(), request.writes.end(),
              [](const record_write& a, const record_write& b) { return a.expected_version < b.expected_version; });
    request.writes.resize(request.writes.size() - ended_jobs_max);
    co_await records.execute_here(std::move(request));
}

covey::task<void> job_service::state::shut_down() {
    // Handing the jobs back saves the scheduler from waiting for the lease.
    for (int i = 0; i < 40 && !runner->is_idle(); ++i) {
        wake_reports.set();
        co_await covey::schedule_after(50ms);
    }
    {
        const auto alone = co_await scheduling.lock();
        is_closed = true;  // so reports spawn no more tasks
    }
    tasks->request_stop();
    try {
        co_await tasks->join();
    } catch (...) {
        // They were asked to stop.
    }
    tasks.reset();  // it must not outlive the peer
    co_await records.close();
}

job_service::job_service(const up_options& options, job_host& host, covey::peer_config& config)
    : m_state(std::make_unique<state>(options, host, config)) {
    host.programs().pin(pinned_files(m_state->records));
    add_launch_step([s = m_state.get()](const job_spec& spec, job_order&, launch_options&) { return s->fetch_for_launch(files_of(spec)); });
}

job_service::~job_service() {
    service_here = nullptr;
    service_state_here = nullptr;
}

job_service& job_service::here() {
    job_service* const service = service_here;
    if (service == nullptr) throw covey::error(covey::errc::unreachable, "this daemon keeps no jobs; start `peerd up` with --state-dir");
    return *service;
}

job_service& job_service::for_deployer(const covey::context& ctx) {
    require_deploy_role(ctx);
    return here();
}

record_store& job_service::records() noexcept { return m_state->records; }
job_host& job_service::host() noexcept { return m_state->host; }
void job_service::add_launch_step(launch_step step) { m_state->steps.push_back(std::move(step)); }
void job_service::add_background_task(std::function<covey::task<void>()> make) { m_state->background.push_back(std::move(make)); }

void job_service::spawn(covey::task<void> work) { m_state->tasks->spawn(std::move(work)); }

void job_service::start(covey::peer& self) {
    state& s = *m_state;
    const std::string address = to_string(self.address());
    s.records.attach(self);
    s.tasks.emplace(self.root_context());
    s.runner.emplace(s.host, *s.tasks,
                     job_runner::setup{identity_of(s.options, s.records, self), address.substr(0, address.rfind(':')),
                                       storage_of(s.options.state), s.log_directory(), s.steps, [&s] { s.wake_reports.set(); }});
    service_state_here = &s;
    service_here = this;
    s.tasks->spawn(s.repeat(&state::tick_records, s.never, s.records.tick_interval()));
    s.tasks->spawn(s.repeat(&state::report, s.wake_reports, std::min<covey::duration>(1s, s.lease() / 10)));
    s.tasks->spawn(s.repeat(&state::watch_lease, s.never, s.lease() / 20));
    s.tasks->spawn(s.repeat(&state::schedule, s.wake_schedule, 250ms));
    s.tasks->spawn(s.repeat(&state::keep_files, s.wake_files, 1s));
    s.tasks->spawn(s.repeat(&state::release_memory, s.never, 10s));
    for (const auto& make : s.background) s.tasks->spawn(keep_running(make));
}

void job_service::close() {
    m_state->runner->begin_closing();
    m_state->host.close();
    m_state->records.self().run(m_state->shut_down());
}

covey::task<void> job_service::replicate(std::vector<std::string> hashes) { return replicate_files(m_state->records, std::move(hashes)); }

covey::task<void> job_service::fetch(std::vector<std::string> hashes) {
    return fetch_files(m_state->records, m_state->host.programs(), std::move(hashes));
}

covey::task<submission> job_service::submit(job_spec spec, bool resume) {
    check_job_spec(spec);
    submission made;
    made.job.spec = spec;
    made.job.submission = random_id();
    made.job.submitted_ms = wall_ms();
    co_await replicate(files_of(spec));
    for (int attempt = 0; attempt < record_attempts_max; ++attempt) {
        stored_job found = co_await read_job(records(), spec.id);
        made.is_new = !found.job || found.job->submission == made.job.submission;
        if (found.job && (made.is_new || !resume || !found.job->has_ended() || found.job->phase == job_phase::succeeded)) {
            made.job = std::move(*found.job);
            co_return made;
        }
        const record_map active = co_await records().list(active_jobs_prefix);
        if (active.size() >= active_jobs_max) throw std::runtime_error("1000 jobs are queued or running; wait for some to end");
        if (found.job) inherit_job_history(made.job, *found.job);
        record_request request;
        request.writes.push_back({active_jobs_prefix + spec.id, 0, encode_job(made.job)});
        request.writes.push_back({ended_jobs_prefix + spec.id, found.version, std::nullopt});
        const record_result result = co_await records().execute(std::move(request));
        if (result.status != record_status::done) continue;
        m_state->wake_reports.set();  // a report makes the leader schedule
        m_state->wake_files.set();
        made.is_new = true;
        co_return made;
    }
    throw std::runtime_error("the job may or may not have been recorded; submit it again with --id " + spec.id);
}

covey::task<std::optional<job_record>> job_service::find(std::string id) {
    stored_job found = co_await read_job(records(), id);
    co_return std::move(found.job);
}

covey::task<std::vector<job_record>> job_service::list(bool with_ended) {
    record_request request;
    request.prefixes.emplace_back(active_jobs_prefix);
    if (with_ended) request.prefixes.emplace_back(ended_jobs_prefix);
    const record_result result = co_await records().execute(std::move(request));
    co_return decode_jobs(result.records);
}

covey::task<std::optional<job_record>> job_service::stop(std::string id, std::string by) {
    for (int attempt = 0; attempt < record_attempts_max; ++attempt) {
        stored_job found = co_await read_job(records(), id);
        if (!found.job || found.job->has_ended()) co_return std::nullopt;
        found.job->stopped_by = by.empty() ? "an unnamed user" : by.substr(0, 200);
        const std::string key = active_jobs_prefix + id;
        const std::string value = encode_job(*found.job);
        const bool is_written = co_await records().put(key, found.version, value);
        m_state->wake_reports.set();
        if (is_written) co_return std::move(found.job);
    }
    throw std::runtime_error("job " + id + " keeps changing; try again");
}

covey::task<std::optional<std::vector<job_assignment>>> report_to_scheduler(covey::context& ctx, host_report report) {
    job_service::here().records().require_daemon(ctx);
    job_service::state& s = *service_state_here;
    const daemon_id daemon = report.daemon;
    record_request request;
    request.prefixes.emplace_back(active_jobs_prefix);
    {
        const auto alone = co_await s.scheduling.lock();
        if (!s.lead()) co_return std::nullopt;
        s.scheduler->hear(std::move(report), steady_ms());
        request.term = s.term;
    }
    s.wake_schedule.set();
    const record_result result = co_await s.records.execute_here(request);
    const auto alone = co_await s.scheduling.lock();
    if (result.status != record_status::done || !s.lead() || s.term != request.term) co_return std::nullopt;
    co_return s.scheduler->assignments(daemon, result.records);
}

void wake_runner(covey::context& ctx) {
    job_service::here().records().require_daemon(ctx);
    service_state_here.load()->wake_reports.set();
}

covey::task<submission> submit_job(covey::context& ctx, job_spec spec, bool resume) {
    co_return co_await job_service::for_deployer(ctx).submit(std::move(spec), resume);
}

covey::task<std::optional<job_record>> find_job(covey::context& ctx, std::string id) {
    co_return co_await job_service::for_deployer(ctx).find(std::move(id));
}

covey::task<std::optional<job_record>> stop_job(covey::context& ctx, std::string id, std::string by) {
    co_return co_await job_service::for_deployer(ctx).stop(std::move(id), std::move(by));
}

covey::task<std::vector<job_record>> list_jobs(covey::context&, bool with_ended) {
    std::vector<job_record> jobs = co_await job_service::here().list(with_ended);
    for (job_record& job : jobs) {
        job.spec.argv.resize(1);
        job.spec.environment.clear();
        job.spec.extras.clear();
        job.spec.blobs.clear();
        if (job.reason.starts_with("cannot start on "))
            job.reason.erase(std::min(job.reason.size(), job.reason.find(':'))).append("; its log has the cause");
    }
    co_return jobs;
}

std::string tell_job_storage(covey::context& ctx) {
    job_service::for_deployer(ctx);
    const state_options& options = service_state_here.load()->options.state;
    return options.storage.empty() ? "" : storage_of(options);
}

covey::task<log_page> tell_job_log(covey::context& ctx, std::string id, log_cursor from) {
    job_service::for_deployer(ctx);
    check_job_id(id);
    const auto read = [&] { return read_job_log(service_state_here.load()->log_directory(), id, from); };
    co_return co_await covey::blocking(read);
}

}  // namespace peerd

template struct covey::expose<peerd::report_to_scheduler>;
template struct covey::expose<peerd::wake_runner>;
template struct covey::expose<peerd::submit_job>;
template struct covey::expose<peerd::find_job>;
template struct covey::expose<peerd::stop_job>;
template struct covey::expose<peerd::list_jobs>;
template struct covey::expose<peerd::tell_job_log>;
template struct covey::expose<peerd::tell_job_storage>;
