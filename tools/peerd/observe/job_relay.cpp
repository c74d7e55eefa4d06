#include <peerd/observe/job_relay.hpp>

#include <peerd/common/callers.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/services.hpp>
#include <peerd/jobs/job_record.hpp>
#include <peerd/launch/process.hpp>
#include <peerd/launch/process_table.hpp>

#include <covey/call/expose.hpp>
#include <covey/sched/blocking.hpp>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <stdexcept>

#include <malloc.h>
#include <unistd.h>

namespace peerd {

/// An observer in a job's mesh.
struct job_relay::inspection {
    explicit inspection(const job_monitor::mesh_access& access)
        : key(secret_file(access.key, secret::of_one_child)),
          reader({.address = access.address,
                  .key_file = "/proc/self/fd/" + std::to_string(key.get()),
                  .certificates = {},
                  .cluster = access.cluster.empty() ? "covey" : access.cluster,
                  .refuses_calls = true,
                  .is_of_job = true}) {}

    const descriptor key;
    std::timed_mutex in_use;
    mesh_reader reader;
    std::atomic<std::chrono::steady_clock::time_point> last_used{std::chrono::steady_clock::now()};
};

namespace {

using namespace std::chrono_literals;

constexpr auto inspection_idle_limit = 5s;
constexpr auto ended_job_shown_for = 10min;

job_relay& relay_here() {
    auto* const here = find_service<job_relay>();
    if (here == nullptr) throw_failure(failure_code::conflict, "this member is not a daemon", "ask one that runs `peerd up`");
    return *here;
}

daemon_report describe_jobs(launcher_reports& offers, const caller& who, bool with_logs) {
    const std::int64_t now_ms = wall_clock_ms();
    const process_table processes;
    daemon_report host{processes.of_process(getpid()), usable_cpus(), {}};
    if (who.is_user) {
        host.daemon = processes.of_tree(getpid());
        host.daemon.object_bytes = 0;
    }
    const std::int64_t oldest_end = now_ms - std::chrono::milliseconds(ended_job_shown_for).count();
    for (const auto& monitor : job_monitor::hosted()) {
        if (!who.owns(monitor->job())) continue;
        job_report report = monitor->report(processes);
        if (report.ended_ms != 0 && report.ended_ms < oldest_end) continue;
        for (peer_report& each : report.peers) {
            if (is_batch_id(report.job)) each.usage.measured_ns = (now_ms - report.since_ms) * 1'000'000;
        }
        if (std::optional<job_report> offered = offers.read(report)) host.jobs.push_back(std::move(*offered));
        host.jobs.push_back(std::move(report));
    }
    for (job_report& each : host.jobs) each.job = who.shown(each.job);
    if (!with_logs) std::for_each(host.jobs.begin(), host.jobs.end(), withhold_log);
    return host;
}

/// Returns f(reader), which may block.
template <class F>
covey::task<std::invoke_result_t<F, mesh_reader&>> inspect(std::string job, F f) {
    co_return co_await covey::blocking([&job, &f, &relay = relay_here()] {
        const std::shared_ptr<job_relay::inspection> found = relay.inspection_of(job);
        const std::unique_lock lock(found->in_use, 3s);
        if (!lock) throw std::runtime_error("the job's peers are slow to answer");
        auto result = f(found->reader);
        found->last_used = std::chrono::steady_clock::now();
        return result;
    });
}

}  // namespace

void job_relay::close() {
    {
        const std::lock_guard lock(m_mutex);
        m_is_closed = true;
        for (const auto& [monitor, each] : m_inspections) each->reader.stop();
    }
    m_changed.notify_all();
    if (m_reaper.joinable()) m_reaper.join();
}

std::shared_ptr<job_relay::inspection> job_relay::inspection_of(const std::string& job) {
    const auto hosted = job_monitor::hosted();
    for (auto monitor = hosted.rbegin(); monitor != hosted.rend(); ++monitor) {
        const std::optional<job_monitor::mesh_access> access = (*monitor)->job() == job ? (*monitor)->access() : std::nullopt;
        if (!access) continue;
        const std::lock_guard lock(m_mutex);
        if (m_is_closed) throw std::runtime_error("this daemon is shutting down");
        if (!m_reaper.joinable()) m_reaper = std::thread([this] { end_idle_inspections(); });
        if (!m_inspections.contains(*monitor)) m_inspections.emplace(*monitor, std::make_shared<inspection>(*access));
        m_changed.notify_all();
        return m_inspections.at(*monitor);
    }
    throw std::runtime_error("the job does not run on this daemon");
}

void job_relay::end_idle_inspections() {
    std::unique_lock lock(m_mutex);
    while (!m_is_closed) {
        m_changed.wait(lock, [this] { return m_is_closed || !m_inspections.empty(); });
        m_changed.wait_for(lock, 1s, [this] { return m_is_closed; });
        std::vector<std::shared_ptr<inspection>> idle;
        const auto unused_since = std::chrono::steady_clock::now() - inspection_idle_limit;
        for (auto& [monitor, each] : m_inspections) {
            if (each.use_count() == 1 && each->last_used.load() < unused_since) idle.push_back(std::move(each));
        }
        if (idle.empty()) continue;
        std::erase_if(m_inspections, [](const auto& each) { return each.second == nullptr; });
        lock.unlock();
        idle.clear();
#ifdef __GLIBC__
        malloc_trim(0);
#endif
        lock.lock();
    }
}

covey::task<daemon_report> describe_host(covey::context& ctx) {
    launcher_reports& offers = relay_here().offers();
    const caller who = caller_of(ctx);
    const bool with_logs = who.is_user || offers.may_deploy(ctx);
    co_return co_await covey::blocking([&] { return describe_jobs(offers, who, with_logs); });
}

covey::task<mesh_sample> inspect_job(covey::context& ctx, std::string job) {
    job = caller_of(ctx).own(job);
    return inspect(std::move(job), [](mesh_reader& reader) { return reader.sample(); });
}

covey::task<covey::span_list> spans_of_job(covey::context& ctx, std::string job, covey::peer_id member) {
    job = caller_of(ctx).own(job);
    return inspect(std::move(job), [member](mesh_reader& reader) { return reader.spans_of(member); });
}

covey::task<std::vector<covey::running_call>> calls_of_job(covey::context& ctx, std::string job, covey::peer_id member) {
    job = caller_of(ctx).own(job);
    return inspect(std::move(job), [member](mesh_reader& reader) { return reader.calls_of(member); });
}

covey::task<std::vector<failed_call>> failed_calls_of_job(covey::context& ctx, std::string job) {
    const caller who = caller_of(ctx);
    job = who.own(job);
    if (!who.is_user && !relay_here().offers().may_deploy(ctx)) co_return std::vector<failed_call>();
    co_return co_await inspect(std::move(job), [](mesh_reader& reader) { return reader.failed_calls(); });
}

}  // namespace peerd

template struct covey::expose<peerd::failed_calls_of_job>;
template struct covey::expose<peerd::describe_host>;
template struct covey::expose<peerd::inspect_job>;
template struct covey::expose<peerd::spans_of_job>;
template struct covey::expose<peerd::calls_of_job>;
