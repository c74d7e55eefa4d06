// The part of job_volumes that takes a client's orders, and keeps track of losses.
#include <peerd/storage/volume_control.hpp>

#include <peerd/apps/app_service.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/hosting/job_freezer.hpp>
#include <peerd/storage/volume_share.hpp>

#include <covey/call/expose.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>

namespace peerd {

namespace {

bool is_subject_of(const volume_order& order, const std::string& job) {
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

covey::task<void> job_volumes::share::serve_commit(std::shared_ptr<share> self, std::shared_ptr<ordered_commit> order) {
    constexpr int max_waits = 100;
    try {
        for (int i = 0; i < max_waits && self->roots().is_changing && !self->is_ending(); ++i)
            co_await covey::schedule_after(std::chrono::milliseconds(20));
        std::string failure;
        if (!self->is_ending() && order->reloads) {
            co_await self->reload_in_place();
        } else if (!self->is_ending() && (self->m_leads || !self->m_commits_jointly)) {
            failure = co_await self->commit_once();
        }
        if (self->is_ending() && !order->reloads) {
            co_await self->m_result->is_done.wait();
            failure = self->m_result->failure;
        }
        const auto alone = co_await self->m_committing.lock();
        for (mounted_volume& each : self->m_volumes) {
            if (order->reloads ? !each.how().version : each.tracker() != nullptr) order->versions[each.how().name] = each.store().version();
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

covey::task<void> job_volumes::share::catch_up(volume_answer* answer) {
    if (m_interval.count() != 0 || is_ending()) co_return co_await commit_now(answer, false);
    if (!m_has_started) co_return;
    const auto alone = co_await m_committing.lock();
    const std::function<bool()> look = [this] { return has_open_writes(); };
    const bool has_writes = co_await covey::blocking(look);
    if (has_writes) answer->failure = "with --commit-every 0, it commits only when it stops, as it does for a job with :exclusive";
}

covey::task<bool> job_volumes::share::differs_from_volumes() {
    if (!m_has_started) co_return true;
    const auto alone = co_await m_committing.lock();
    for (mounted_volume& each : m_volumes) {
        co_await each.store().refresh();
        if (each.lacks_commits()) co_return true;
    }
    const std::function<bool()> look = [this] { return has_open_writes(); };
    co_return co_await covey::blocking(look);
}

bool job_volumes::share::has_open_writes() {
    const folder_tracker::inode_finder find_mapped = [this] { return mapped_inodes(roots()); };
    return std::ranges::any_of(m_volumes,
                               [&](mounted_volume& each) { return each.tracker() != nullptr && each.tracker()->is_written(find_mapped); });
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
        if (order.action == volume_action::catch_up) co_await each->catch_up(&answer);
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

covey::task<volume_answer> control_volumes(covey::context& ctx, volume_order order) {
    const caller who = require_submitter(ctx);
    bool is_guest = order.is_app && order.action == volume_action::reload && !who.owns(who.stored(order.name));
    if (is_guest) is_guest = co_await shares_volume_with(who.name, who.stored(order.name));
    order.name = is_guest ? who.stored(order.name) : who.own(order.name);
    if (order.action > volume_action::update) throw_failure(failure_code::bad_argument, "only daemons give that order");
    if (order.action > volume_action::commit && order.action != volume_action::update && !order.is_app)
        throw_failure(failure_code::bad_argument, "a job gets its volumes when it starts", "stop it, and use `peerd rerun`");
    if (order.action == volume_action::reload) {  // also those without volumes
        state_service<app_service>().replicas().retire(
            [&order](const replica_report& each) { return each.has_main && is_subject_of(order, each.id); });
    }
    volume_answer answer = co_await state_service<job_volumes>().control(order);
    if (is_guest) answer = {answer.failure.empty() ? "" : "its last commit has failed", {}, {}};
    for (const auto& [name, version] : std::exchange(answer.versions, {})) answer.versions[who.shown(name)] = version;
    co_return answer;
}

}  // namespace peerd

template struct covey::expose<peerd::control_volumes>;
