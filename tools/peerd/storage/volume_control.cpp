// The part of job_volumes that takes a client's orders, and keeps track of losses.
#include <peerd/storage/volume_control.hpp>

#include <peerd/apps/app_service.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/storage/volume_share.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>

namespace peerd {

namespace {

bool is_subject_of(const volume_order& order, const std::string& job) {
    if (order.action == volume_action::catch_up) return is_replica_id(job);
    return order.is_app ? is_replica_id(job) && app_of_replica(job) == order.name : array_of_batch(job) == order.name;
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

covey::task<void> job_volumes::share::record_losses() {
    data_losses all = m_result->losses_within(INT64_MAX);
    const std::uint64_t latest = all.empty() ? 0 : all.back().id;
    if (std::exchange(m_recorded_loss, latest) == latest && !m_has_ended.is_set()) all.clear();
    return m_owner.m_jobs.add_losses(m_result->job, std::move(all));
}

void job_volumes::share::retire() {
    state_service<app_service>().replicas().retire(
        [this](const replica_report& each) { return each.has_main && each.id == m_result->job && each.token == m_token; });
}

covey::task<void> job_volumes::share::reload_in_place() {
    const auto alone = co_await m_round.lock();
    std::vector<mounted_volume*> others;
    for (std::optional<mounted_volume>& each : m_read_only) others.push_back(&each.value());
    if (!m_has_ended.is_set()) co_await m_owner.m_folders.update(m_writer, std::move(others));
}

covey::task<void> job_volumes::share::serve_commit(std::shared_ptr<share> self, std::shared_ptr<ordered_commit> order) {
    constexpr int max_waits = 100;
    const folder_clock::time_point asked_at = folder_clock::now();
    try {
        for (int i = 0; i < max_waits && self->roots().is_changing && !self->is_ending(); ++i)
            co_await covey::schedule_after(std::chrono::milliseconds(20));
        std::string failure;
        if (!self->is_ending() && order->reloads) {
            co_await self->reload_in_place();
        } else if (!self->is_ending() && (self->m_leads || !self->m_commits_jointly)) {
            failure = co_await self->commit_once(host_folders::occasion::order, asked_at);
        }
        if (self->is_ending() && !order->reloads) {
            co_await self->m_result->is_done.wait();
            failure = self->m_result->failure;
        }
        const auto alone = co_await self->m_round.lock();
        for (const folder_writer::mount& each : self->m_writer->mounts) {
            if (!each.folder) continue;
            const auto unused = co_await each.folder->busy.lock();
            order->versions[each.how.name] = each.folder->files.value().store().version();
        }
        for (std::optional<mounted_volume>& each : self->m_read_only) {
            if (order->reloads && !each.value().how().version) order->versions[each.value().how().name] = each.value().store().version();
        }
        order->failure = failure;
    } catch (const std::exception& e) {
        if (!order->reloads || !self->is_ending())
            order->failure = std::string(order->reloads ? "cannot reload the volumes: " : "cannot commit the volumes: ") + e.what();
    }
    order->is_done.set();
}

/// The commit is a task of the daemon, so that a client which leaves does not interrupt it.
covey::task<void> job_volumes::share::commit_now(volume_answer* answer, bool reloads) {
    // One that is starting may have fetched an earlier version. Only the caller holds one whose start has failed.
    for (int waits = 0; reloads && !m_has_started && weak_from_this().use_count() > 1; ++waits) {
        if (waits == 3000) throw_failure(failure_code::conflict, "cannot reload the volumes: the program has not started", "try again");
        co_await covey::schedule_after(std::chrono::milliseconds(20));
    }
    if (!m_has_started) co_return;
    const auto order = std::make_shared<ordered_commit>();
    order->reloads = reloads;
    m_tasks.spawn(serve_commit(shared_from_this(), order));
    co_await order->is_done.wait();
    if (answer->failure.empty()) answer->failure = order->failure;
    for (const auto& [name, version] : order->versions) answer->versions[name] = std::max(answer->versions[name], version);
}

bool job_volumes::share::commits_regularly(const std::string& volume) const {
    const auto writes_it = [&volume](const volume_mount& each) { return each.name == volume && !each.is_read_only(); };
    return (m_interval.count() != 0 || is_ending()) && std::ranges::any_of(m_mounts, writes_it);
}

/// An app that does not answer has its last commit in the volume all the same.
covey::task<void> job_volumes::share::catch_up_with_apps() {
    std::set<std::string> names;
    for (const volume_mount& each : m_mounts) {
        if (each.is_read_only() && !each.version) names.insert(each.name);
    }
    if (names.empty()) co_return;
    record_store& records = m_owner.m_jobs.records();
    const std::string prefix = active_jobs_prefix + std::string(app_job_prefix);
    const record_map replicas = co_await records.list(prefix);
    std::set<std::pair<daemon_id, std::string>> writers;
    for (const job_record& replica : decode_jobs(replicas)) {
        for (const volume_mount& each : mounts_of(replica.spec)) {
            if (replica.phase == job_phase::running && !each.is_read_only() && names.contains(each.name))
                writers.emplace(replica.shares.at(0).daemon, each.name);
        }
    }
    for (const auto& each : writers) {
        const covey::peer_id peer = peer_of_daemon(records.daemons(), each.first);
        const covey::call_options there = covey::on(peer, {.deadline = std::chrono::minutes(1)});
        const volume_order order{volume_action::catch_up, each.second};
        volume_answer answer;
        answer.failure = "its daemon does not answer";
        try {
            if (peer) answer = co_await covey::remote(there, order_app_volumes, order);
        } catch (const std::exception&) {
            // It is lost or cut off.
        }
        if (answer.failure.empty()) continue;
        const std::string line = "this job may lack an app's last writes to the volume " + each.second + ": " + answer.failure;
        m_result->add_loss(loss_kind::unconfirmed, line);
        warn(line);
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
        if (order.action == volume_action::commit) co_await each->commit_now(&answer, false);
        if (order.action == volume_action::catch_up && each->commits_regularly(order.name)) co_await each->commit_now(&answer, false);
        if (order.action == volume_action::update) co_await each->commit_now(&answer, true);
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

covey::task<volume_answer> order_app_volumes(covey::context& ctx, volume_order order) {
    return for_daemon<job_volumes>(ctx).control(std::move(order));
}

covey::task<volume_answer> control_volumes(covey::context& ctx, volume_order order) {
    const caller who = require_submitter(ctx);
    order.name = who.own(order.name);
    if (order.action > volume_action::update) throw_failure(failure_code::bad_argument, "only daemons give that order");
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
