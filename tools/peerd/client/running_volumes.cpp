#include <peerd/client/running_volumes.hpp>

#include <peerd/client/apps.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/launch/job_monitor.hpp>

#include <algorithm>
#include <thread>

namespace peerd::client {

namespace {

using namespace std::chrono_literals;

constexpr covey::duration order_timeout = 2h;  // the calls of a function have one hour

/// Returns each once, although one that has just restarted is listed twice.
std::map<daemon_id, covey::member> daemons_by_id(observer& looking) {
    std::map<daemon_id, covey::member> all;
    for (const covey::member& each : state_daemons(looking)) {
        if (each.is_live() && (each.state() == covey::member_state::alive || !all.contains(daemon_id_of(each))))
            all.insert_or_assign(daemon_id_of(each), each);
    }
    return all;
}

}  // namespace

bool may_write_volumes(const app_definition& app) {
    return std::ranges::any_of(app.versions, [](const app_version& each) { return writes_volumes(decode_settings(each.options.extras)); });
}

running_volumes::running_volumes(observer& looking, const job_record& job)
    : m_looking(looking), m_order{volume_action::inspect, job.spec.id, false, INT64_MAX / 2}, m_began(steady_ms()) {
    if (job.phase != job_phase::running)
        throw_failure(failure_code::conflict, "job " + job.spec.id + " is not running", "`peerd wait` tells its outcome");
    for (const job_record& each : is_array(job.spec) ? list_submitted(looking, false) : std::vector<job_record>(1, job)) {
        if (each.phase != job_phase::running || array_of_batch(each.spec.id) != job.spec.id) continue;
        for (const job_share& share : each.shares) m_hosts[share.daemon] = share.name;
    }
}

running_volumes::running_volumes(observer& looking, std::string name, const app_definition& app, std::int64_t max_age_ms)
    : m_looking(looking), m_order{volume_action::inspect, std::move(name), true, max_age_ms}, m_began(steady_ms()) {
    if (app.is_local()) m_hosts[app.gateways.at(0).daemon] = app.gateways[0].machine;
    for (const job_record& each : list_submitted(looking, false)) {
        if (each.phase != job_phase::running || !is_replica_id(each.spec.id) || app_of_replica(each.spec.id) != m_order.name) continue;
        for (const job_share& share : each.shares) m_hosts[share.daemon] = share.name;
    }
}

volume_answer running_volumes::ask(const covey::member& daemon, volume_action action) {
    const volume_order order{action, m_order.name, m_order.is_app, m_order.max_age_ms + (steady_ms() - m_began + 1s).count()};
    const covey::duration timeout = action == volume_action::inspect ? 5s : order_timeout;
    return ask_daemon(m_looking, daemon.id(), timeout, control_volumes, order);
}

/// A failure on one daemon does not keep the others from committing.
void running_volumes::order_all(volume_action action) {
    const std::map<daemon_id, covey::member> daemons = daemons_by_id(m_looking);
    std::string failure;
    for (const auto& [id, name] : m_hosts) {
        volume_answer answer;
        answer.failure = "daemon " + name + " has not confirmed the commit";
        try {
            if (daemons.contains(id)) answer = ask(daemons.at(id), action);
        } catch (const covey::error& e) {
            answer.failure.append(": ").append(e.what());
        }
        if (failure.empty()) failure = answer.failure;
        for (const auto& [volume, version] : answer.versions) m_outcome.versions[volume] = std::max(m_outcome.versions[volume], version);
    }
    if (!failure.empty() && action == volume_action::update)
        throw_failure(failure_code::conflict, failure, "reload again once that is resolved, or restart the program");
    if (!failure.empty()) throw_failure(failure_code::commit_failed, failure, "commit again once that is resolved");
}

/// A gateway's load includes the requests that have just ended.
bool running_volumes::has_requests() {
    for (const auto is_late = timer_for(3); !is_late(); std::this_thread::sleep_for(50ms)) {
        const std::vector<app_view> seen = view_apps(m_looking, m_order.name);
        if (seen.empty() || seen[0].survey.details.load == 0) return false;
    }
    return true;
}

commit_outcome running_volumes::commit(volume_action then) {
    if (then == volume_action::refresh && has_requests()) then = volume_action::reload;
    order_all(volume_action::commit);  // on all daemons first, because each successor must find the writes of all
    if (then != volume_action::inspect) order_all(then);
    m_outcome.losses = await_last_commits(std::chrono::duration<double>(order_timeout).count(), false, m_order.is_app);
    return m_outcome;
}

data_losses running_volumes::await_last_commits(double timeout_s, bool has_ended, bool commits_strays) {
    const std::function<bool()> is_late = timer_for(timeout_s);
    data_losses losses;
    std::map<daemon_id, std::string> open = m_hosts;
    for (const auto& [id, daemon] : daemons_by_id(m_looking)) {
        try {
            volume_answer answer = ask(daemon, volume_action::inspect);
            std::string failure;
            if (commits_strays && answer.running != 0 && !m_hosts.contains(id)) {
                open[id] = daemon.name();
                answer = ask(daemon, volume_action::commit);
                failure = answer.failure;
            }
            for (; answer.ending != 0 && !is_late(); answer = ask(daemon, volume_action::inspect)) std::this_thread::sleep_for(50ms);
            if (!failure.empty() && !std::ranges::contains(answer.losses, failure, &data_loss::cause))
                losses.push_back({loss_kind::failed_commit, failure, 0, random_id()});
            losses.insert(losses.end(), answer.losses.begin(), answer.losses.end());
            if (answer.ending == 0 && (answer.running == 0 || !has_ended)) open.erase(id);
        } catch (const std::exception&) {
            // It stays open if it had a process.
        }
    }
    for (const auto& [id, name] : open)
        losses.push_back({loss_kind::unconfirmed, "daemon " + name + " has not confirmed the last commit", 0, random_id()});
    return losses;
}

}  // namespace peerd::client
