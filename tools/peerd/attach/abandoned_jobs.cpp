#include <peerd/attach/abandoned_jobs.hpp>

#include <peerd/common/services.hpp>
#include <peerd/jobs/job_client.hpp>

#include <covey/call/expose.hpp>

#include <mutex>
#include <set>

namespace peerd {

/// A peer service.
struct job_hold::table {
    std::mutex mutex;  // guards the next
    std::multiset<std::string> ids;
};

/// A remote function for daemons.
std::vector<std::string> tell_held_jobs(covey::context& ctx) {
    for_daemon<job_service>(ctx);
    const std::shared_ptr<job_hold::table> table = peer_services().get<job_hold::table>();
    const std::lock_guard lock(table->mutex);
    return {table->ids.begin(), table->ids.end()};
}

namespace {

/// Other jobs that run have a channel to their command, and end with that.
bool depends_on_hold(const job_record& job) {
    const std::optional<std::string>& attachment = job.spec.settings.attachment;
    return attachment && (job.phase == job_phase::queued || (job.phase == job_phase::running && *attachment == "connection"));
}

/// Throws if a daemon does not answer.
covey::task<std::set<std::string>> ask_for_held_jobs(std::vector<covey::member> members) {
    std::set<std::string> held;
    for (const covey::member& each : members) {
        if (daemon_id_of(each) == 0 || !each.is_live()) continue;
        held.insert_range(co_await covey::remote(covey::on(each.id(), {.deadline = std::chrono::seconds(5)}), tell_held_jobs));
    }
    co_return held;
}

}  // namespace

job_hold::job_hold(std::string id) : m_table(peer_services().get<table>()), m_id(std::move(id)) {
    const std::lock_guard lock(m_table->mutex);
    m_table->ids.insert(m_id);
}

job_hold::~job_hold() {
    const std::lock_guard lock(m_table->mutex);
    m_table->ids.erase(m_table->ids.find(m_id));
}

covey::task<void> stop_abandoned_job(job_service* jobs, std::string id, std::uint64_t submission) {
    const std::optional<job_record> job = co_await jobs->find(id);
    if (!job || job->submission != submission || !job->spec.settings.attachment) co_return;
    if (job->spec.settings.attachment == "input" && job->phase != job_phase::queued) co_return;
    co_await jobs->stop(id, "the end of its command");
}

covey::task<void> abandoned_jobs::sweep() {
    const auto earlier = std::exchange(m_unheld_since, {});  // the wait begins again after a sweep that cannot tell
    if (!m_jobs.records().status().is_leader) co_return;
    std::vector<job_record> jobs = co_await m_jobs.list(false);
    std::erase_if(jobs, [](const job_record& each) { return !depends_on_hold(each); });
    if (jobs.empty()) co_return;
    const std::set<std::string> held = co_await ask_for_held_jobs(m_jobs.records().self().mesh_members());
    const auto now = std::chrono::steady_clock::now();
    for (const job_record& job : jobs) {
        if (held.contains(job.spec.id)) continue;
        const std::pair key(job.spec.id, job.submission);
        const auto since = m_unheld_since[key] = earlier.contains(key) ? earlier.at(key) : now;
        if (now - since <= reconnect_timeout()) continue;
        co_await stop_abandoned_job(&m_jobs, job.spec.id, job.submission);
    }
}

}  // namespace peerd

template struct covey::expose<peerd::tell_held_jobs>;
