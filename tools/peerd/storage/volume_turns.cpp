// The part of job_volumes that lets a job and an app take turns at the app's state.
//
// A job with an exclusive mount takes the volume's lock, and stops the apps, before it starts. Any other job does so only for a commit
// that changes an app's state. Every start waits for the lock, and exists before it looks, so it either waits or is stopped.
#include <peerd/storage/volume_share.hpp>

#include <peerd/apps/app_service.hpp>
#include <peerd/common/callers.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/storage/volume_apps.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/when_all.hpp>

namespace peerd {

/// A remote function for daemons.
covey::task<volume_answer> order_app_volumes(covey::context& ctx, volume_order order) {
    return for_daemon<job_volumes>(ctx).control(std::move(order));
}

namespace {

using namespace std::chrono_literals;

struct order_outcome {
    std::string obstacle;  ///< why a replica may not have followed the order
    std::string failure;   ///< of a commit

    const std::string& cause() const { return failure.empty() ? obstacle : failure; }
};

covey::task<void> order_on_daemon(covey::member daemon, volume_order order, std::chrono::milliseconds limit, order_outcome* outcome) {
    const covey::call_options there = covey::on(daemon.id(), {.deadline = limit});
    try {
        const volume_answer answer = co_await covey::remote(there, order_app_volumes, order);
        outcome->failure = answer.failure;
    } catch (const covey::error& e) {
        outcome->obstacle = "daemon " + daemon.name() + ": " + words_of(e);
    }
}

covey::task<order_outcome> order_on_all_daemons(const record_store* records, volume_order order, std::chrono::milliseconds limit) {
    const std::vector<covey::member> daemons = records->daemons();
    std::vector<order_outcome> outcomes(daemons.size());
    std::vector<covey::task<void>> calls;
    for (std::size_t i = 0; i < daemons.size(); ++i) {
        const bool is_latest_run = peer_of_daemon(daemons, daemon_id_of(daemons[i])) == daemons[i].id();
        if (is_latest_run && daemons[i].state() == covey::member_state::alive)
            calls.push_back(order_on_daemon(daemons[i], order, limit, &outcomes[i]));
    }
    co_await covey::when_all(std::move(calls));
    order_outcome all;
    for (const order_outcome& each : outcomes) {
        if (all.obstacle.empty()) all.obstacle = each.obstacle;
        if (all.failure.empty()) all.failure = each.failure;
    }
    co_return all;
}

}  // namespace

/// Volumes are taken in the order of their names, so that no two starts wait for each other.
covey::task<void> job_volumes::share::await_turn(const job_spec& spec) {
    std::map<std::string, mounted_volume*> written;
    for (mounted_volume& each : m_volumes) {
        if (!each.how().is_read_only) written[each.how().name] = &each;
    }
    const bool is_job = !is_replica_id(spec.id);
    for (const auto& each : written) {
        const std::string name = each.first;
        const holder_notice tell = [this, &name](const std::string& holder) {
            const std::string what = "the volume " + name + ", which " + printable(holder) + " has to itself";
            set_waiting(what);
            log("waits for " + what);
        };
        if (!is_job || !each.second->how().is_exclusive) {
            co_await await_volume_lock(each.second->store().storage(), &tell);
            continue;
        }
        if (max_peers_of(spec) > 1)
            throw_failure(failure_code::bad_argument, "a job with an exclusive volume has one process", "leave out -n or :exclusive");
        const auto lock = std::make_shared<volume_lock>(each.second->store().storage(), "job " + spec.id);
        co_await lock->take(&tell);
        hold(m_locks, lock);
    }
    if (!is_job) co_return;
    for (mounted_volume& each : m_volumes) {
        const bool reads_latest = !each.how().version && !written.contains(each.how().name);
        if (!each.how().is_read_only || reads_latest) co_await prepare_apps(&each);
        if (each.how().is_exclusive) co_await warn_of_running_writers(&each, &spec);
    }
}

/// It does not wait for them, because they may never end, or be waiting for this job. One that has submitted it has committed for that.
covey::task<void> job_volumes::share::warn_of_running_writers(const mounted_volume* volume, const job_spec* spec) {
    const std::vector<writing_job> writers = co_await find_writing_jobs(volume->how().name);
    const caller viewer{owner_in(spec->id), !owner_in(spec->id).empty()};
    for (const writing_job& each : writers) {
        if (each.is_exclusive || std::ranges::count(spec->settings.ancestors, each.id) != 0) continue;
        const std::string line = "job " + viewer.shown(each.id) + " was already running with the volume " +
                                 viewer.shown(volume->how().name) +
                                 ", and may write it meanwhile; give that job :exclusive or :ro, or submit this one with --after-any";
        m_result->add_loss(loss_kind::unseen_commit, line);
        warn(line);
    }
}

void job_volumes::share::hold(std::list<volume_lock_guard>& to, const std::shared_ptr<volume_lock>& lock) {
    to.emplace_back(lock);
    m_tasks.spawn(volume_lock::keep(lock));
}

covey::task<void> job_volumes::share::release_locks(std::list<volume_lock_guard>* all) {
    for (; !all->empty(); all->pop_back()) co_await all->back()->release();
}

/// Makes the job start from all that the apps of the volume have written.
covey::task<void> job_volumes::share::prepare_apps(mounted_volume* volume) {
    const record_store& records = m_owner.m_jobs.records();
    const bool is_exclusive = volume->how().is_exclusive;
    if (!is_exclusive && !records.status().leader) co_return;
    std::vector<volume_app> apps;
    try {
        apps = co_await read_volume_apps(volume->how().name, owner_in(m_result->job));
    } catch (const std::runtime_error&) {
        if (is_exclusive) throw;
    }
    for (const volume_app& app : apps) {
        if (is_exclusive) {
            set_waiting("app " + app.shown + " to stop and commit");
            if (app.is_running) log("app " + app.shown + " stops, and its requests wait until this job has ended");
            co_await stop_app(&app, 2h);
        } else if (app.is_sole) {
            volume->add_app(owner_for_app(app.name));
            // An array would keep the app committing.
            if (!app.is_running || is_batch_id(m_result->job) || !m_has_main) continue;
            const volume_order order{volume_action::catch_up, app.name, true};
            const order_outcome outcome = co_await order_on_all_daemons(&records, order, 1min);
            warn_of_missing_writes(app, outcome.cause());
        }
    }
}

/// The volume must be locked. Returns when the replicas have made their last commits, or after `limit`.
covey::task<void> job_volumes::share::stop_app(const volume_app* app, time limit) {
    const volume_order order{volume_action::reload, app->name, true};
    const order_outcome outcome = co_await order_on_all_daemons(&m_owner.m_jobs.records(), order, limit);
    if (outcome.obstacle.empty()) {
        m_stopped_apps.insert(app->name);
    } else {
        m_stopped_apps.erase(app->name);
    }
    warn_of_missing_writes(*app, outcome.cause());
}

void job_volumes::share::warn_of_missing_writes(const volume_app& app, const std::string& cause) {
    const std::string line = "this job may lack the last writes of app " + app.shown + ": " + cause;
    if (cause.empty() || !m_told.insert(line).second) return;
    m_result->add_loss(loss_kind::unconfirmed, line);
    warn(line);
}

/// A replica that follows the latest version has its own copy by design, as a function has, and goes on.
covey::task<void> job_volumes::share::borrow_state(mounted_volume* volume, std::set<std::string> holders) {
    constexpr time max_wait = 15s;  // a request of the app may be waiting for this job
    const record_store& records = m_owner.m_jobs.records();
    if (!m_borrowed.insert(volume).second || !records.status().leader) co_return;
    std::vector<volume_app> apps = co_await read_volume_apps(volume->how().name, owner_in(m_result->job));
    std::erase_if(apps, [&holders](const volume_app& app) { return !app.version || !holders.contains(owner_for_app(app.name)); });
    if (apps.empty()) co_return;
    const auto lock = std::make_shared<volume_lock>(volume->store().storage(), "job " + m_result->job);
    const bool is_taken = co_await lock->try_take();
    if (is_taken) hold(m_commit_locks, lock);
    for (const volume_app& app : apps) {
        const std::string line = "app " + app.shown + " restarts, because this job changes its files in the volume " + volume->how().name;
        if (app.is_running && m_told.insert(line).second) log(line);
        co_await stop_app(&app, max_wait);
    }
}

}  // namespace peerd

template struct covey::expose<peerd::order_app_volumes>;
