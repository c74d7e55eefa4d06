// The part of job_volumes that passes an app's volumes from one replica to the next.
//
// A new replica waits until the earlier ones that write have stopped and committed, and then fences off those that it could not reach. One
// that has never written serves on meanwhile. Should it write after all, it stops, and the new one starts again with that.
#include <peerd/storage/volume_share.hpp>

#include <peerd/apps/app_service.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/observer.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>

namespace peerd {

/// A remote function for daemons.
covey::task<release_answer> release_app_volumes(covey::context& ctx, release_request request) {
    return for_daemon<job_volumes>(ctx).release(std::move(request));
}

namespace {

using namespace std::chrono_literals;

/// Returns the daemons that may have earlier replicas. Those of scheduled ones are `true`: their records end if they stay silent.
covey::task<std::map<daemon_id, bool>> find_predecessor_daemons(record_store& records, std::string app, std::uint64_t token) {
    record_request request;
    request.prefixes = {active_jobs_prefix + std::string(app_job_prefix) + app + ":"};
    request.keys = {std::string(apps_prefix) + app, std::string(rollouts_prefix) + app};
    const record_result read = co_await records.execute(request);
    if (read.status != record_status::done)
        throw covey::error(covey::errc::unreachable, "the record store did not list the app's replicas");
    std::map<daemon_id, bool> found;
    for (const auto& [key, stored] : read.records) {
        if (!key.starts_with(active_jobs_prefix)) continue;
        const job_record job = decode_job(stored.value);
        if (job.phase != job_phase::running || job.token >= token) continue;
        for (const job_share& each : job.shares) found[each.daemon] = true;
    }
    for (const auto& [name, entry] : decode_catalog(read.records)) {
        for (const app_definition* const each : entry.definitions()) {
            if (each->is_local()) found.emplace(each->gateways.at(0).daemon, false);
        }
    }
    co_return found;
}

}  // namespace

/// Among several replicas, a new one begins with what the others on its daemon have written.
covey::task<void> job_volumes::share::commit_other_replicas() {
    const auto all = m_owner.shares();
    for (const auto& other : all) {
        if (!other->m_has_started || other->m_writer != m_writer) continue;
        if (other->m_has_ended.is_set()) {
            co_await other->m_result->is_done.wait();
        } else if (other->m_interval != 0s) {
            co_await other->commit_all(mounted_volume::steps::both, false);
        }
    }
}

bool job_volumes::share::has_app_written() {
    return std::ranges::any_of(m_volumes, [this](mounted_volume& each) {
        const volumes::manifest& latest = each.store().latest();
        return latest.token_of(m_writer) != 0 || latest.own_writes.contains(m_writer);
    });
}

covey::task<void> job_volumes::share::take_over() {
    constexpr time patience_with_gateway = 15s, max_wait = 2h;
    const time began = steady_ms();
    bool has_written = has_app_written(), has_waited = false;
    release_answer answer;
    for (;;) {
        const bool waits_for_silent = has_written && steady_ms() - began < patience_with_gateway;
        const std::optional<release_answer> found = co_await ask_predecessors(has_written, waits_for_silent);
        answer = found.value_or(release_answer());
        if (found && !answer.has_writer) break;
        if (steady_ms() - began > max_wait)
            throw_failure(failure_code::timed_out, "the replica before this one has not ended within two hours");
        has_written = has_written || answer.has_writer;
        if (answer.has_writer && !std::exchange(has_waited, true)) {
            set_waiting("the replica before it to stop and commit");
            log("this app writes to its volume, so this replica starts when the one before it has stopped and committed");
        }
        co_await covey::schedule_after(std::clamp<time>((steady_ms() - began) / 10, 10ms, 500ms));
    }
    if (!answer.failure.empty()) warn("this replica may lack the last writes of the one before it: " + answer.failure);
    for (mounted_volume& each : m_volumes) co_await each.store().refresh();
    const bool fences = m_replica.is_sole && (has_written || has_app_written());
    for (mounted_volume& each : m_volumes) co_await each.open(fences && each.store().latest().token_of(m_writer) != m_token);
    co_await fetch_together();  // which may publish the last commit of a predecessor
    bool is_first_start = false;
    for (mounted_volume& each : m_volumes) {
        co_await each.record_first_start();
        is_first_start = is_first_start || each.how().is_named;
    }
    if (is_first_start) co_await fetch_together();
    m_follows_reader = answer.has_reader && m_replica.is_sole;
}

/// `waits_for_silent`: also a gateway that does not answer counts as having a writer. Returns nothing if the records cannot be read.
covey::task<std::optional<release_answer>> job_volumes::share::ask_predecessors(bool has_written, bool waits_for_silent) {
    record_store& records = m_owner.m_jobs.records();
    release_request request{
        std::string(app_of_replica(m_result->job)), m_token, m_replica.version.value_or(0), {}, m_replica.is_sole, has_written};
    for (const volume_mount& each : m_mounts) request.volumes.push_back(each.name);
    release_answer all = co_await m_owner.release(request);
    std::map<daemon_id, bool> daemons;
    try {
        // A local app also starts without a majority.
        if (!m_replica.is_local || records.status().leader) daemons = co_await find_predecessor_daemons(records, request.app, m_token);
    } catch (const covey::error&) {
        if (!m_replica.is_local && m_replica.is_sole) co_return std::nullopt;
    }
    daemons.erase(records.id());
    for (const auto& [daemon, has_record] : daemons) {
        const covey::peer_id peer = peer_of_daemon(records.daemons(), daemon);
        const covey::call_options there = covey::on(peer, {.deadline = 3s});
        const bool may_write = m_replica.is_sole && has_written && (has_record || (peer && waits_for_silent));
        release_answer one{!may_write, may_write, {}};
        try {
            if (peer) one = co_await covey::remote(there, release_app_volumes, request);
        } catch (const std::exception&) {
            // It is starting or closing.
        }
        all.has_reader = all.has_reader || (one.has_reader && (has_record || peer));
        all.has_writer = all.has_writer || one.has_writer;
        if (all.failure.empty()) all.failure = one.failure;
    }
    co_return all;
}

covey::task<release_answer> job_volumes::release(release_request request) {
    release_answer answer;
    const auto all = shares();
    for (const auto& each : all) co_await each->release(request, answer);
    // Only the latest one counts.
    for (const auto& each : results()) {
        const bool is_of_app = is_replica_id(each->job) && app_of_replica(each->job) == request.app;
        if (is_of_app && request.is_sole && each->is_done.is_set() && steady_ms() - each->done_at < 1min) answer.failure = each->failure;
    }
    co_return answer;
}

covey::task<void> job_volumes::share::release(const release_request& request, release_answer& answer) {
    const auto is_wanted = [&](const volume_mount& each) {
        return !each.is_read_only && std::ranges::count(request.volumes, each.name) != 0;
    };
    if (m_writer != owner_for_app(request.app) || m_token >= request.token || is_done() || std::ranges::none_of(m_mounts, is_wanted))
        co_return;
    if (!request.is_sole && (!m_replica.is_sole || m_replica.version == request.version)) co_return;
    bool writes = request.has_written || m_has_written || m_is_retired;
    if (!m_has_started) {
        writes ? retire() : static_cast<void>(answer.has_reader = true);
        co_return;
    }
    if (!writes && !m_has_ended.is_set()) {
        const auto alone = co_await m_committing.lock();
        const std::function<void()> look = [&] { writes = has_open_writes(); };
        co_await covey::blocking(look);
        // A request that it has accepted may write long after the successor's first commit.
        for (mounted_volume& each : m_volumes) {
            if (!writes && m_replica.is_sole && request.is_sole) each.store().overlap_with(request.token);
        }
    }
    // A reader that ends is about to show whether it was one. A program may save its state only when it is asked to end.
    const bool is_asked_to_end = !m_result->processes.expired() && roots().is_ending;
    if (!writes && (m_has_ended.is_set() || is_asked_to_end)) co_await m_result->is_done.wait();
    if (writes) retire();
    if (writes || !is_done()) (writes ? answer.has_writer : answer.has_reader) = true;
}

void job_volumes::share::retire() {
    m_is_retired = true;
    state_service<app_service>().replicas().retire(
        [this](const replica_report& each) { return each.has_main && each.id == m_result->job && each.token == m_token; });
}

covey::task<void> job_volumes::share::watch_predecessors(std::shared_ptr<share> self) {
    try {
        while (!self->m_has_ended.is_set()) {
            co_await covey::schedule_after(250ms);
            const std::optional<release_answer> answer = co_await self->ask_predecessors(false, false);
            if (answer && answer->has_writer) self->m_is_outdated = true;
            if (answer && (answer->has_writer || !answer->has_reader)) break;
        }
        co_await self->retire_if_outdated();
    } catch (const std::exception&) {
        // Each commit checks that too.
    }
}

/// Returns true once another sole replica of the app has committed since this one has started.
bool job_volumes::share::is_outdated(mounted_volume& volume) {
    const std::uint64_t token = volume.store().latest().token_of(m_writer);
    if (token != 0 && token != m_token) m_is_outdated = true;
    return m_is_outdated;
}

/// Before an app's first commit, a successor leaves no token that could fence this replica off, so the records must tell. Returns why it
/// cannot commit now, or an empty text.
covey::task<std::string> job_volumes::share::check_still_assigned(bool is_last) {
    const auto lacks_own_token = [this](mounted_volume& each) {
        return each.tracker() != nullptr && each.store().latest().token_of(m_writer) != m_token;
    };
    if (!m_replica.is_sole || m_replica.is_local || !(is_last || m_has_written) || std::ranges::none_of(m_volumes, lacks_own_token))
        co_return std::string();
    try {
        const std::optional<job_record> own = co_await m_owner.m_jobs.find(m_result->job);
        if (!own || own->token != m_token) m_is_replaced = true;
    } catch (const std::exception& e) {
        if (!is_last) co_return "cannot commit the volumes: " + words_of(e);
    }
    co_return std::string();
}

std::string job_volumes::share::find_objection(mounted_volume& volume, const std::vector<std::string>& conflicts) {
    if (m_is_replaced) return "this replica was cut off, and has been replaced";
    if (!conflicts.empty() && volume.is_state_taken()) return "a job or an upload has changed " + conflicts[0] + " meanwhile";
    return is_outdated(volume) && !conflicts.empty() ? "another replica of this app has written " + conflicts[0] + " meanwhile" : "";
}

/// The batch that repeats these tasks leaves no token either. The record is read after the volume, so no repetition can come between.
std::string job_volumes::share::find_objection_to_batch(const std::vector<std::string>& conflicts) const {
    try {
        const std::optional<job_record> own = m_owner.m_jobs.records().self().run(m_owner.m_jobs.find(m_result->job));
        if (!own || own->has_ended() || own->token != m_token) return "these tasks were given up as lost, and have been queued again";
    } catch (const std::exception&) {
        if (!conflicts.empty()) throw;
    }
    return {};
}

covey::task<void> job_volumes::share::retire_if_outdated() {
    const auto alone = co_await m_committing.lock();
    std::string cause;
    for (mounted_volume& each : m_volumes) {
        if (each.how().is_read_only || m_is_outdated || m_is_retired) continue;
        try {
            co_await each.store().refresh();
            if (m_replica.is_sole) is_outdated(each);
            if (m_replica.is_sole && each.is_state_taken())
                cause = "a job or an upload has changed its files in the volume " + each.how().name;
            if (each.is_restored()) cause = "another version of the volume " + each.how().name + " has been restored";
        } catch (const std::exception&) {
            // A commit reports that.
        }
    }
    if (m_is_outdated) cause = "another replica of this app has written to its volume";
    if (cause.empty() || m_is_retired || m_has_ended.is_set()) co_return;
    log(cause + ", so this one ends");
    retire();
}

}  // namespace peerd

template struct covey::expose<peerd::release_app_volumes>;
