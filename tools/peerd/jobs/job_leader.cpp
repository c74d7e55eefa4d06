#include <peerd/jobs/job_leader.hpp>

#include <peerd/jobs/job_agent.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/volumes/attachment_records.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/peer.hpp>
#include <covey/sched/blocking.hpp>

namespace peerd {

namespace {

covey::task<void> wake_daemon(covey::peer_id daemon) {
    try {
        co_await covey::remote(covey::on(daemon, {.deadline = std::chrono::seconds(1)}), wake_runner);
    } catch (const std::exception&) {
        // It reports by itself as well.
    }
}

}  // namespace

void job_leader::wake(covey::peer_id daemon) { m_records.self().services().spawn(wake_daemon(daemon)); }

/// Returns true if this daemon leads. Each term has its own scheduler.
bool job_leader::lead() {
    if (m_is_closed) return false;
    const store_status status = m_records.status();
    if (!status.is_leader) {
        m_scheduler.reset();
    } else if (!m_scheduler || m_term != status.term) {
        m_scheduler.emplace(steady_ms(), m_storage);
        m_term = status.term;
        m_may_have_ended_jobs = true;
        for (const covey::member& m : m_records.daemons()) wake(m.id());
    }
    return status.is_leader;
}

/// Wakes the daemons of jobs that have started, ended, are to stop, or whose main peer has begun to listen.
void job_leader::wake_hosts(const std::vector<job_record>& jobs) {
    std::map<std::string, std::string> current;
    std::set<daemon_id> hosts;
    for (const job_record& job : jobs) {
        std::string mark = std::to_string(job.token);
        mark.append(phase_name(job.phase)).append(m_scheduler->main_address(job)).append(who_stops(job));
        mark.append("/").append(std::to_string(job.shares.size()));
        for (const job_share& share : job.shares) {
            if (m_announced[job.spec.id] != mark) hosts.insert(share.daemon);
        }
        current[job.spec.id] = std::move(mark);
    }
    m_announced = std::move(current);
    if (hosts.empty()) return;
    for (const covey::member& m : m_records.daemons()) {
        if (hosts.contains(daemon_id_of(m))) wake(m.id());
    }
}

covey::task<void> job_leader::schedule() {
    const auto alone = co_await m_scheduling.lock();
    if (!lead()) co_return;
    record_map active;
    job_scheduler::decision decided;
    co_await covey::blocking([&] {
        m_before_plan(*m_scheduler);
        m_scheduler->see_quotas(m_records.local_copy(quotas_prefix));
        m_scheduler->see_attachments(m_records.local_copy(attachments_prefix), steady_ms());
        if (std::exchange(m_may_have_ended_jobs, false)) m_scheduler->see_ended_jobs(m_records.local_copy(ended_jobs_prefix));
        active = m_records.local_copy(active_jobs_prefix);
        decided = m_scheduler->plan(active, steady_ms(), wall_clock_ms());
    });
    m_may_have_ended_jobs = decided.has_ended_jobs;
    if (!decided.writes.empty()) {
        record_request request;
        request.writes = decided.writes;
        request.term = m_term;
        const record_result result = co_await m_records.execute_here(std::move(request));
        if (result.status == record_status::conflict) m_has_news.set();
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

covey::task<void> job_leader::forget_old_jobs() {
    record_request request;
    m_scheduler->see_ended_jobs(m_records.local_copy(ended_jobs_prefix));
    m_may_have_ended_jobs = false;
    request.writes = forget_oldest_jobs(m_scheduler->ended());
    if (request.writes.empty()) co_return;
    co_await m_records.execute_here(std::move(request));
}

covey::task<std::optional<std::vector<job_assignment>>> job_leader::answer(host_report report) {
    const daemon_id daemon = report.daemon;
    record_request request;
    request.prefixes.emplace_back(active_jobs_prefix);
    {
        const auto alone = co_await m_scheduling.lock();
        if (!lead()) co_return std::nullopt;
        m_scheduler->hear(std::move(report), steady_ms());
        request.term = m_term;
    }
    m_has_news.set();
    const record_result result = co_await m_records.execute_here(request);
    const auto alone = co_await m_scheduling.lock();
    if (result.status != record_status::done || !lead() || m_term != request.term) co_return std::nullopt;
    co_return m_scheduler->assignments(daemon, result.records);
}

covey::task<void> job_leader::with_scheduler(const visitor& use) {
    const auto alone = co_await m_scheduling.lock();
    if (lead()) co_await covey::blocking([&] { use(*m_scheduler); });
}

covey::task<void> job_leader::close() {
    const auto alone = co_await m_scheduling.lock();
    m_is_closed = true;
}

covey::task<std::optional<std::vector<job_assignment>>> report_to_scheduler(covey::context& ctx, host_report report) {
    return for_daemon<job_leader>(ctx).answer(std::move(report));
}

}  // namespace peerd

template struct covey::expose<peerd::report_to_scheduler>;
