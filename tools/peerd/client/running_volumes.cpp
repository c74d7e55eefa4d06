#include <peerd/client/running_volumes.hpp>

#include <peerd/client/apps.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/launch/job_monitor.hpp>
#include <peerd/storage/volume_states.hpp>

#include <covey/core/hash.hpp>

#include <thread>

namespace peerd::client {

namespace {

using namespace std::chrono_literals;

constexpr covey::duration order_timeout = 2h;  // the calls of a function have one hour

std::vector<volume_state> read_old_states(observer& looking, const covey::member& daemon, const volume_order& order) {
    std::vector<volume_state> all = ask_daemon(looking, daemon.id(), records_deadline, tell_volume_states);
    std::erase_if(all, [&order](const volume_state& each) {
        return order.is_app ? !is_replica_id(each.job) || app_of_replica(each.job) != order.name : array_of_batch(each.job) != order.name;
    });
    return all;
}

volume_answer inspect_old_daemon(observer& looking, const covey::member& daemon, const volume_order& order) {
    volume_answer answer;
    for (const volume_state& each : read_old_states(looking, daemon, order)) {
        if (!each.has_ended) ++answer.running;
        if (each.has_ended && !each.failure.empty())
            answer.losses.push_back({loss_kind::failed_commit, each.failure, 0, covey::fnv1a(each.failure)});
        if (!each.warning.empty()) answer.losses.push_back({loss_kind::replaced_file, each.warning, 0, covey::fnv1a(each.warning)});
    }
    return answer;
}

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
    return std::ranges::any_of(app.versions, [](const app_version& each) {
        const job_settings settings = decode_settings(each.options.extras);
        return settings.volumes.size() > settings.read_only_volumes.size();
    });
}

void add_unrecorded_losses(observer& looking, job_record& job) try {
    if (job.spec.settings.volumes.empty()) return;
    const volume_order order{volume_action::inspect, job.spec.id};
    const std::map<std::string, std::string> used = daemons_used_by(job);
    for (const covey::member& daemon : state_daemons(looking)) {
        if (daemon.state() != covey::member_state::alive || !used.contains(std::to_string(daemon_id_of(daemon)))) continue;
        with_fallback([&] { ask_daemon(looking, daemon.id(), 3s, control_volumes, order); },
                      [&] {
                          for (const data_loss& each : inspect_old_daemon(looking, daemon, order).losses)
                              job.spec.settings.progress.losses[each.cause] = each.kind;
                      });
    }
} catch (const std::exception&) {
    // The job's log has them too, and a failed commit is in its exit code.
}

running_volumes::running_volumes(observer& looking, const job_record& job)
    : m_looking(looking),
      m_order{volume_action::inspect, job.spec.id, false, INT64_MAX / 2},
      m_began(steady_ms()),
      m_commit_every_s(job.spec.settings.commit_every_s) {
    if (job.phase != job_phase::running)
        throw_failure(failure_code::conflict, "job " + job.spec.id + " is not running", "`peerd wait` tells its outcome");
    for (const job_record& each : is_array(job.spec) ? list_submitted(looking, false) : std::vector<job_record>(1, job)) {
        if (each.phase != job_phase::running || array_of_batch(each.spec.id) != job.spec.id) continue;
        for (const job_share& share : each.shares) m_hosts[share.daemon] = share.name;
    }
}

running_volumes::running_volumes(observer& looking, std::string name, const app_definition& app, std::int64_t max_age_ms)
    : m_looking(looking),
      m_order{volume_action::inspect, std::move(name), true, max_age_ms},
      m_began(steady_ms()),
      m_commit_every_s(decode_settings(app.versions.at(0).options.extras).commit_every_s) {
    if (app.is_local()) m_hosts[app.gateways.at(0).daemon] = app.gateways[0].machine;
    for (job_record& each : list_submitted(looking, false)) {
        if (each.phase != job_phase::running || !is_replica_id(each.spec.id) || app_of_replica(each.spec.id) != m_order.name) continue;
        for (const job_share& share : each.shares) m_hosts[share.daemon] = share.name;
        m_replicas.push_back(std::move(each));
    }
}

volume_answer running_volumes::ask(const covey::member& daemon, volume_action action) {
    const volume_order order{action, m_order.name, m_order.is_app, m_order.max_age_ms + (steady_ms() - m_began + 1s).count()};
    const covey::duration timeout = action == volume_action::inspect ? 5s : order_timeout;
    return with_fallback([&] { return ask_daemon(m_looking, daemon.id(), timeout, control_volumes, order); },
                         [&] {
                             if (action == volume_action::inspect) return inspect_old_daemon(m_looking, daemon, order);
                             if (action == volume_action::update)
                                 throw_failure(failure_code::too_old,
                                               "daemon " + printable(daemon.name()) + " is too old to reload in place",
                                               "upgrade its peerd");
                             return action == volume_action::commit ? await_periodic_commit(daemon) : stop_replicas(daemon);
                         });
}

volume_answer running_volumes::await_periodic_commit(const covey::member& daemon) {
    const std::chrono::seconds period(m_commit_every_s.value_or(5));
    volume_answer answer;
    for (; period != 0s && period <= 1min && steady_ms() - m_began < order_timeout; std::this_thread::sleep_for(100ms)) {
        const std::chrono::milliseconds waited = steady_ms() - m_began;
        bool is_committed = true;
        for (const volume_state& each : read_old_states(m_looking, daemon, m_order)) {
            if (each.has_ended || !each.waits_for.empty() || each.commit_age_ms < waited.count()) continue;
            is_committed = false;
            if (waited > 2 * period && !each.failure.empty()) answer.failure = each.failure;
        }
        if (is_committed || !answer.failure.empty()) return answer;
    }
    throw_failure(failure_code::too_old, "daemon " + printable(daemon.name()) + " is too old to commit on demand", "upgrade its peerd");
}

volume_answer running_volumes::stop_replicas(const covey::member& daemon) {
    if (m_replicas.empty())
        m_outcome.has_stale_replica = m_looking.call(covey::on(daemon.id()), tell_app_details, m_order.name).status.state != "idle";
    for (const job_record& each : m_replicas) {
        if (each.shares.at(0).daemon != daemon_id_of(daemon)) continue;
        ask_daemon(m_looking, daemon.id(), records_deadline, stop_job, each.spec.id, own_name());
        for (;; std::this_thread::sleep_for(100ms)) {
            const std::optional<job_record> now = find_submitted(m_looking, each.spec.id);
            if (!now || now->stopped_by.empty() || now->token != each.token) break;
            if (steady_ms() - m_began > order_timeout)
                throw_failure(failure_code::timed_out, "a replica has not ended", "see `peerd app list`");
        }
    }
    return {};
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
            if (e.code() == covey::errc::unknown_function)
                throw_failure(failure_code::too_old, "daemon " + printable(name) + " is too old to commit on demand", "upgrade its peerd");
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
    m_outcome.losses = await_last_commits(std::chrono::duration<double>(order_timeout).count(), false);
    return m_outcome;
}

data_losses running_volumes::await_last_commits(double timeout_s, bool has_ended) {
    const std::function<bool()> is_late = timer_for(timeout_s);
    data_losses losses;
    std::map<daemon_id, std::string> open = m_hosts;
    for (const auto& [id, daemon] : daemons_by_id(m_looking)) {
        try {
            volume_answer answer = ask(daemon, volume_action::inspect);
            for (; answer.ending != 0 && !is_late(); answer = ask(daemon, volume_action::inspect)) std::this_thread::sleep_for(50ms);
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
