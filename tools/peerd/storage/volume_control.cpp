// The part of job_volumes that takes a client's orders, and keeps track of losses.
#include <peerd/storage/volume_control.hpp>

#include <peerd/apps/app_service.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/hosting/host_faults.hpp>
#include <peerd/storage/volume_share.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/shield.hpp>

namespace peerd {

/// As control_volumes, for daemons.
covey::task<volume_answer> order_app_volumes(covey::context& ctx, volume_order order) {
    return for_daemon<job_volumes>(ctx).control(std::move(order));
}

namespace {

bool is_subject_of(const volume_order& order, const std::string& job) {
    return order.is_app ? is_replica_id(job) && app_of_replica(job) == order.name : array_of_batch(job) == order.name;
}

void note_version(volume_answer& answer, mounted_volume& volume) {
    std::uint64_t& known = answer.versions[volume.how().name];
    known = std::max(known, volume.store().version());
}

}  // namespace

void job_volumes::result::add_loss(const char* kind, const std::string& cause) {
    const auto is_alike = [kind](const auto& each) { return each.first.kind == kind; };
    const std::lock_guard lock(losses_mutex);
    if (std::ranges::count_if(losses, is_alike) >= max_losses_of_kind) losses.erase(std::ranges::find_if(losses, is_alike));
    losses.emplace_back(data_loss{kind, cause, 0, random_id()}, steady_ms());
}

data_losses job_volumes::result::losses_within(std::int64_t max_age_ms) const {
    data_losses found;
    const std::lock_guard lock(losses_mutex);
    for (const auto& [loss, at] : losses) {
        if (const std::int64_t age = (steady_ms() - at).count(); age <= max_age_ms) found.emplace_back(loss).age_ms = age;
    }
    return found;
}

void job_volumes::share::retire() {
    state_service<app_service>().replicas().retire(
        [this](const replica_report& each) { return each.has_main && each.id == m_result->job && each.token == m_token; });
}

covey::task<std::string> job_volumes::share::reload_in_place(volume_answer* answer) {
    try {
        co_await catch_up_with_apps();
    } catch (const std::exception& e) {
        co_return std::string("cannot reload the volumes: ") + e.what();
    }
    const auto alone = co_await m_round.lock();
    std::vector<mounted_volume*> others;
    for (std::optional<mounted_volume>& each : m_read_only) others.push_back(&each.value());
    try {
        if (!is_ending()) co_await m_owner.m_folders.update(m_writer, others);
    } catch (const std::exception& e) {
        if (!is_ending()) co_return std::string("cannot reload the volumes: ") + e.what();
    }
    for (mounted_volume* const each : others) {
        if (!each->how().version) note_version(*answer, *each);
    }
    co_return std::string();
}

covey::task<void> job_volumes::share::commit_now(volume_answer* answer, bool reloads) {
    using namespace std::chrono_literals;
    // One that is starting may have fetched an earlier version. Only the caller holds one whose start has failed.
    for (int waits = 0; reloads && !m_has_started && weak_from_this().use_count() > 1; ++waits) {
        if (waits == 3000) throw_failure(failure_code::conflict, "cannot reload the volumes: the program has not started", "try again");
        co_await covey::schedule_after(20ms);
    }
    if (!m_has_started) co_return;
    const folder_clock::time_point asked_at = folder_clock::now();
    for (int waits = 0; waits < 100 && roots().is_changing && !is_ending(); ++waits) co_await covey::schedule_after(20ms);
    // A client that leaves must not interrupt a change.
    std::string failure;
    if (reloads) {
        failure = co_await covey::shield(reload_in_place(answer));
    } else if (!is_ending() && (m_leads || !m_commits_jointly)) {
        failure = co_await covey::shield(commit_once(host_folders::occasion::order, asked_at));
    }
    if (is_ending() && !reloads) {
        co_await m_result->is_done.wait();
        failure = m_result->failure;
    }
    if (answer->failure.empty()) answer->failure = failure;
    const auto alone = co_await m_round.lock();
    for (const folder_writer::mount& each : m_writer->mounts) {
        if (!each.folder) continue;
        const auto unused = co_await each.folder->busy.lock();
        note_version(*answer, each.folder->files.value());
    }
}

covey::task<void> job_volumes::share::catch_up_with_apps() {
    std::set<std::string> names;
    for (const volume_mount& each : m_mounts) {
        if (each.is_read_only() && !each.version) names.insert(each.name);
    }
    if (names.empty()) co_return;
    record_store& records = m_owner.m_jobs.records();
    const record_map replicas = co_await records.list(active_jobs_prefix + std::string(app_job_prefix));
    std::map<std::pair<daemon_id, std::string>, std::string> writers;  // one of those volumes for each daemon and app
    for (const job_record& replica : decode_jobs(replicas)) {
        for (const volume_mount& each : mounts_of(replica.spec)) {
            if (replica.phase == job_phase::running && replica.spec.settings.commit_every_s != 0U && !each.is_read_only() &&
                names.contains(each.name))
                writers.emplace(std::pair(replica.shares.at(0).daemon, std::string(app_of_replica(replica.spec.id))), each.name);
        }
    }
    for (const auto& each : writers) {
        const covey::peer_id peer = peer_of_daemon(records.daemons(), each.first.first);
        const covey::call_options there = covey::on(peer, {.deadline = std::chrono::minutes(1)});
        const volume_order order{volume_action::commit, each.first.second, true};
        volume_answer answer;
        answer.failure = "its daemon does not answer";
        try {
            if (peer) answer = co_await covey::remote(there, order_app_volumes, order);
        } catch (const std::exception&) {
            // It is lost or cut off.
        }
        if (!answer.failure.empty())
            throw host_fault("an app has not committed its last writes to the volume " + each.second + ": " + answer.failure);
    }
}

covey::task<bool> job_volumes::share::differs_from_volumes() {
    if (!m_has_started) co_return true;
    const auto alone = co_await m_round.lock();
    if (m_has_ended.is_set()) co_return true;
    for (std::optional<mounted_volume>& each : m_read_only) {
        co_await each.value().store().refresh();
        if (each.value().lacks_commits()) co_return true;
    }
    co_return co_await m_owner.m_folders.differs_from_volumes(m_writer);
}

covey::task<void> job_volumes::share::await_last_commit(volume_answer* answer) {
    if (!m_has_started || !m_has_main) co_return;
    co_await m_result->is_done.wait();
    if (answer->failure.empty()) answer->failure = m_result->failure;
}

covey::task<volume_answer> job_volumes::control(volume_order order) {
    volume_answer answer;
    std::vector<std::shared_ptr<share>> chosen = shares(), retired;
    std::erase_if(chosen, [&order](const auto& each) { return each->is_done() || !is_subject_of(order, each->state().job); });
    for (const auto& each : chosen) {
        const bool reloads = order.action == volume_action::update;
        if (reloads || order.action == volume_action::commit) co_await each->commit_now(&answer, reloads);
        bool must_end = order.action == volume_action::reload;
        if (order.action == volume_action::refresh) must_end = co_await each->differs_from_volumes();
        if (must_end) retired.emplace_back(each)->retire();
    }
    for (const auto& each : retired) co_await each->await_last_commit(&answer);
    for (const auto& each : results()) {
        if (!is_subject_of(order, each->job)) continue;
        if (const std::shared_ptr<share> source = each->source.lock(); source && !source->is_done())
            ++(source->is_ending() ? answer.ending : answer.running);
        for (data_loss& loss : each->losses_within(order.max_age_ms)) answer.losses.push_back(std::move(loss));
    }
    co_return answer;
}

covey::task<volume_answer> control_volumes(covey::context& ctx, volume_order order) {
    const caller who = require_submitter(ctx);
    order.name = who.own(order.name);
    if (order.action > volume_action::commit && order.action != volume_action::update && !order.is_app)
        throw_failure(failure_code::bad_argument, "a job gets its volumes when it starts", "stop it, and use `peerd rerun`");
    if (order.action == volume_action::reload) {  // also those without volumes
        state_service<app_service>().replicas().retire(
            [&order](const replica_report& each) { return each.has_main && is_subject_of(order, each.id); });
    }
    volume_answer answer = co_await state_service<job_volumes>().control(order);
    for (const auto& [name, version] : std::exchange(answer.versions, {})) answer.versions[who.shown(name)] = version;
    co_return answer;
}

}  // namespace peerd

template struct covey::expose<peerd::control_volumes>;
template struct covey::expose<peerd::order_app_volumes>;
