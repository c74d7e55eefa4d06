#include <peerd/jobs/job_service.hpp>

#include <peerd/autoscale/autoscale_service.hpp>
#include <peerd/jobs/job_files.hpp>
#include <peerd/jobs/job_runner.hpp>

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

constexpr std::size_t ended_jobs_max = 1000;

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

}  // namespace

std::int64_t wall_ms() {
    return std::chrono::duration_cast<std::chrono::milliseconds>(std::chrono::system_clock::now().time_since_epoch()).count();
}

struct job_service::state {
    state(const up_options& its_options, job_host& its_host, covey::peer_config& config)
        : options(its_options), host(its_host), records(options.state, config) {}

    std::chrono::milliseconds lease() const { return std::chrono::seconds(options.state.lease_s); }
    std::string given_storage() const { return options.state.storage.empty() ? "" : storage_of(options.state); }
    std::string log_directory() const { return options.state.directory + "/logs"; }

    /// Runs `step` whenever the event is set, and at least once per `interval`. A step that fails is simply run again.
    covey::task<void> repeat(covey::task<void> (state::*step)(), covey::event& woken, covey::duration interval);
    covey::task<void> tick_records() { return records.tick(); }
    covey::task<void> report();
    covey::task<void> report_closing();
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
    if (assigned) pass_on_node_types(*assigned);
}

/// Without it, the leader would assign jobs to an idle daemon that has left, until its lease is half over.
covey::task<void> job_service::state::report_closing() {
    const covey::peer_id leader = records.status().leader;
    if (!leader) co_return;
    const covey::call_options to_leader = covey::on(leader, {.deadline = std::min<covey::duration>(lease() / 4, 10s)});
    host_report own = runner->report();
    try {
        co_await covey::remote(to_leader, report_to_scheduler, covey::moved(own));
    } catch (const std::exception&) {
        // The lease covers it.
    }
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
        scheduler.emplace(steady_ms(), given_storage());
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
        mark.append("/").append(std::to_string(job.shares.size()));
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
        show_autoscaler(*scheduler, records);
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
    co_await report_closing();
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

std::string job_service::storage() const { return m_state->given_storage(); }
std::string job_service::state_directory() const { return m_state->options.state.directory; }
std::string job_service::log_directory() const { return m_state->log_directory(); }

void job_service::announce_change() {
    m_state->wake_reports.set();  // a report makes the leader schedule
    m_state->wake_files.set();
}

covey::task<void> job_service::with_scheduler(const std::function<void(job_scheduler&)>& use) {
    state& s = *m_state;
    const auto alone = co_await s.scheduling.lock();
    const auto call = [&] { use(*s.scheduler); };
    if (s.lead()) co_await covey::blocking(call);
}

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

}  // namespace peerd

template struct covey::expose<peerd::report_to_scheduler>;
template struct covey::expose<peerd::wake_runner>;
