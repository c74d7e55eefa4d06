#include <peerd/attach/channel_finder.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/jobs/job_client.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/task/timeout.hpp>

#include <thread>

namespace peerd {

namespace {

/// When the daemon at the command's address has gone, the observer still follows the others.
std::vector<covey::member> machines_still_known(observer& looking) try { return machines_of(looking); } catch (const covey::error&) {
    std::vector<covey::member> all = looking.self().mesh_members();
    std::erase_if(all, [](const covey::member& each) { return !each.label(deploy_label); });
    if (all.empty()) throw;
    return all;
}

/// The replica of a local app runs as app:NAME, and the first of another app as app:NAME:0. Each id stands for the other too.
std::string other_replica_id(const std::string& job) {
    if (!is_replica_id(job)) return {};
    if (std::ranges::count(job, ':') == 1) return job + ":0";
    return job.ends_with(":0") ? job.substr(0, job.size() - 2) : std::string();
}

}  // namespace

bool channel_finder::is_at(const covey::member& daemon, const std::string& job, std::uint32_t process, std::string& excuse) try {
    const channel_request probe{m_is_app ? channel_request::type::app : channel_request::type::probe, job, process};
    const auto ask = [](covey::peer_id there, channel_request request) -> covey::task<bool> {
        co_return (co_await open_channel_at(there, std::move(request))) != nullptr;
    };
    m_looking.wait_for(daemon.id());
    return m_looking.self().run(covey::timeout(ask(daemon.id(), probe), records_deadline));
} catch (const covey::error& e) {
    excuse = "; " + printable(daemon.name()) + ": " + words_of(e);
    return false;
}

bool channel_finder::search(const std::string& job, std::uint32_t process, std::string& excuse) {
    std::vector<covey::member> daemons = machines_still_known(m_looking);
    std::unique_lock lock(m_mutex);
    std::ranges::partition(daemons, [this](const covey::member& each) { return each.id() == m_daemon; });
    lock.unlock();
    for (const covey::member& each : daemons) {
        if (!each.is_live() || !is_at(each, job, process, excuse)) continue;
        lock.lock();
        m_daemon = each.id();
        m_found_job = job;
        m_process = process;
        return true;
    }
    return false;
}

void channel_finder::find() {
    using namespace std::chrono_literals;
    const std::string name = (m_is_app ? "app " : "job ") + printable(m_job);
    const std::string other = other_replica_id(m_job);
    std::string excuse;
    const auto missing = [&excuse](const std::string& what) { return std::runtime_error(what + excuse); };
    for (const std::chrono::milliseconds give_up = steady_ms() + 60s;; std::this_thread::sleep_for(100ms)) {
        excuse.clear();
        if (search(m_job, m_wanted.value_or(0), excuse)) return;
        if (!other.empty() && search(other, m_wanted.value_or(0), excuse)) return;
        if (m_is_app) throw missing("no gateway of an " + name + " is up; for a job, name the port too");
        // Jobs of `peerd run` need no majority.
        const bool may_be_direct = m_job.size() == 8 && m_job.find_first_not_of("0123456789abcdef") == std::string::npos;
        if (may_be_direct && !m_wanted && search(m_job, channel_request::any_process, excuse)) return;
        const bool names_only_app = is_replica_id(m_job) && std::ranges::count(m_job, ':') == 1;
        const std::optional<job_record> job = find_submitted(m_looking, names_only_app ? other : m_job);
        if (!job && is_replica_id(m_job))
            throw missing("no " + name + " is running; an idle app has no replica, and `peerd app scale NAME --min 1` keeps one");
        if (!job) throw missing("no " + name + " is running" + (m_wanted ? " that process" : "") + "; `peerd ps` lists the jobs");
        if (is_array(job->spec))
            throw_failure(failure_code::conflict, name + " is an array, whose tasks have no lasting process", "submit one task as a job");
        if (job->has_ended()) throw_failure(failure_code::conflict, name + " has ended");
        if (job->phase == job_phase::queued) throw std::runtime_error(name + " is queued: " + printable(job->reason));
        const bool is_attached = has_attached_main(job->spec);
        if (is_attached && !m_wanted && search(m_job, channel_request::any_process, excuse)) return;
        const auto has_it = [number = m_wanted.value_or(0) - (is_attached ? 1 : 0)](const job_share& each) {
            return number - each.first < each.count;
        };
        if (m_wanted && std::ranges::none_of(job->shares, has_it))
            throw_failure(failure_code::not_found, name + " has no process " + std::to_string(*m_wanted) + " on a daemon",
                          "see `peerd ps`");
        if (!excuse.empty() || steady_ms() >= give_up) throw missing(name + " has no such process that runs");
    }
}

covey::task<std::unique_ptr<remote_channel>> channel_finder::open(channel_request request) const {
    const std::lock_guard lock(m_mutex);
    request.job = m_found_job;
    request.process = m_process;
    return open_channel_at(m_daemon, std::move(request));
}

}  // namespace peerd
