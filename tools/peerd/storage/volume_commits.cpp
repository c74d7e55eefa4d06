// The part of job_volumes that commits: while a job runs, jointly with other daemons, and at its end.
#include <peerd/storage/volume_share.hpp>

#include <peerd/common/observer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_ranks.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

namespace peerd {

covey::task<std::string> finish_volumes(covey::context& ctx, std::string job, std::uint64_t token) {
    return for_daemon<job_volumes>(ctx).finish_workers(std::move(job), token);
}

covey::task<std::string> step_rank_volumes(covey::context& ctx, std::string job, std::uint64_t token, std::uint64_t boot,
                                           rank_commit_step step) {
    return for_daemon<job_volumes>(ctx).take_step(std::move(job), token, boot, step);
}

using namespace std::chrono_literals;

covey::task<std::string> job_volumes::share::take_step(rank_commit_step step) {
    if (step == rank_commit_step::allow_last) m_may_commit_last = true;
    if (step != rank_commit_step::stage && step != rank_commit_step::publish) co_return std::string();
    const bool publishes = step == rank_commit_step::publish;
    const mounted_volume::steps which = publishes ? mounted_volume::steps::publish : mounted_volume::steps::stage;
    const auto alone = co_await m_stepping.lock();
    std::string failure;
    if (!m_writer->has_ended && !m_writer->mounts.empty())
        failure = co_await m_owner.m_folders.commit(m_writer, host_folders::occasion::order, which, folder_clock::time_point::max());
    if (publishes && !m_leads && failure.empty()) note_commit(failure, steady_ms());
    co_return failure;
}

covey::task<void> job_volumes::share::run(std::shared_ptr<share> self) {
    std::string& first_failure = self->m_result->failure;
    try {
        co_await self->commit_while_running();
        const auto last_round = co_await self->m_round.lock();
        std::string obstacle;
        if (self->m_commits_jointly && !self->m_may_commit_last) obstacle = co_await self->agree_on_last_commit();
        const auto no_steps = co_await self->m_stepping.lock();
        co_await self->free_spare_file();
        if (obstacle.empty()) {
            first_failure = co_await self->m_owner.m_folders.finish(self->m_writer);
            if (first_failure.empty()) first_failure = co_await self->find_forbidden_write();
            if (!first_failure.empty()) self->log(first_failure);
        } else {
            self->m_writer->has_ended = true;
            first_failure = "what the ranks wrote since their last joint commit is discarded: " + obstacle;
            self->log(first_failure);
        }
        co_await self->tell_of_growth();
        if (self->m_leads && !self->m_is_alone && !self->m_commits_jointly) {
            const std::string of_others =
                co_await self->m_owner.finish_other_shares(self->m_result->job, self->m_token, !self->m_writer->mounts.empty());
            if (!of_others.empty()) self->log(of_others);
            if (first_failure.empty()) first_failure = of_others;
        }
        co_await covey::blocking([&self] {
            self->m_owner.m_folders.leave(self->m_writer);
            self->m_read_only.clear();
            self->m_placed.reset();
            self->m_workspace.reset();
        });
    } catch (const std::exception& e) {
        first_failure = "cannot commit the volumes: " + words_of(e);
        self->log(first_failure);
    }
    if (!first_failure.empty()) self->m_result->add_loss(loss_kind::failed_commit, first_failure);
    const data_losses losses = self->m_result->losses_within(INT64_MAX);
    if (first_failure.empty() && !losses.empty() && !is_replica_id(self->m_result->job)) first_failure = losses[0].cause;
    self->m_result->done_at = steady_ms();
    volume_state& last = self->m_result->last_state = self->state();
    {
        const std::lock_guard lock(self->m_state_mutex);
        if (!first_failure.starts_with(self->m_end_cause))
            first_failure = self->m_end_cause + (first_failure.empty() ? "" : "; " + first_failure);
    }
    last.has_ended = true;
    last.failure = first_failure;
    self->m_result->is_done.set();
}

covey::task<void> job_volumes::share::commit_while_running() {
    if (m_interval == 0s || (m_commits_jointly && !m_leads)) co_await m_has_ended.wait();
    while (!m_has_ended.is_set()) {
        const time wait = std::max<time>(m_interval, m_writer->rest);
        try {
            co_await covey::timeout(m_has_ended.wait(), wait);
            co_return;
        } catch (const covey::error& e) {
            if (e.code() != covey::errc::timed_out) throw;
        }
        co_await commit_once(host_folders::occasion::period, folder_clock::now() - wait);
    }
}

/// Returns why that has failed, or an empty text.
covey::task<std::string> job_volumes::share::commit_once(host_folders::occasion why, folder_clock::time_point not_before) {
    const auto alone = co_await m_round.lock();
    if (m_has_ended.is_set()) co_return std::string();  // the last commit has it all
    const time began = steady_ms();
    std::string failure;
    if (m_commits_jointly) {
        failure = co_await ask_shares(rank_commit_step::stage);
        if (failure.empty()) failure = co_await ask_shares(rank_commit_step::publish);
    } else {
        failure = co_await m_owner.m_folders.commit(m_writer, why, mounted_volume::steps::both, not_before);
    }
    if (!roots().is_ending) note_commit(failure, began);
    if (why != host_folders::occasion::period) co_return failure;
    const std::string forbidden = co_await find_forbidden_write();
    if (!forbidden.empty()) end_for(forbidden);
    co_await tell_of_growth();
    co_return failure;
}

/// While commits keep failing, the log tells so less and less often.
void job_volumes::share::note_commit(const std::string& failure, time began) {
    std::unique_lock lock(m_state_mutex);
    const bool has_failed_before = !std::exchange(m_state.failure, failure).empty();
    const time age = steady_ms() - m_committed_at;
    if (failure.empty()) m_committed_at = began;
    if (failure.empty() ? !has_failed_before : has_failed_before && steady_ms() < m_next_warning) return;
    m_next_warning = steady_ms() + std::clamp<time>(age, 1min, 1h);
    lock.unlock();
    log(failure.empty() ? "the volumes are committed again"
                        : "warning: " + failure + "; the last commit was " + std::to_string(age / 1s) + " s ago");
}

/// Where nothing can be mounted, root can write to a read-only copy. Returns the failure, or an empty text.
covey::task<std::string> job_volumes::share::find_forbidden_write() {
    for (std::optional<mounted_volume>& each : m_read_only) {
        mounted_volume& volume = each.value();
        if (volume.tracker() == nullptr) continue;
        const std::string path = co_await covey::blocking([&volume] { return volume.tracker()->find_touched_path(); });
        if (!path.empty())
            co_return "it has changed " + volume.how().path + "/" + path + ", but the volume " + volume.how().name +
                " is read-only; leave out :ro to keep what it writes";
    }
    co_return std::string();
}

/// Tells of a history that grows fast.
covey::task<void> job_volumes::share::tell_of_growth() {
    for (const folder_writer::mount& each : m_writer->mounts) {
        if (!m_owner.m_jobs.records().status().leader) co_return;
        covey::async_mutex::guard alone = co_await each.folder->busy.lock();
        const std::uint64_t stored = each.folder->files.value().take_fast_growth();
        alone.unlock();
        if (stored == 0) continue;
        std::optional<volume_retention> retention;
        try {
            retention = co_await read_retention(each.how.name);
        } catch (const std::exception&) {
            continue;  // the commits matter more
        }
        if (!retention)
            warn("the versions of the volume " + each.how.name + " have taken " + bytes_text(stored) +
                 " of storage since this start; limit them with: peerd volume retain " + without_owner(each.how.name) + " --for 1h");
    }
}

covey::task<void> job_volumes::share::free_spare_file() {
    co_await covey::blocking([this] {
        const std::optional<disk_space> disk = measure_disk(m_owner.spare_file());
        if (disk && disk->free < disk->floor_for_logs()) shrink_spare_file(m_owner.spare_file(), UINT64_MAX);
    });
}

/// For ranks that have not succeeded. Returns why they must not commit, or an empty text.
covey::task<std::string> job_volumes::share::agree_on_last_commit() {
    std::string obstacle = co_await ask_shares(m_leads ? rank_commit_step::check : rank_commit_step::await_end);
    if (m_leads && obstacle.empty()) co_await ask_shares(rank_commit_step::allow_last);
    if (m_may_commit_last) obstacle.clear();
    co_return obstacle;
}

/// The host of rank 0 asks all shares that have not finished, itself too, and the others ask it. Returns the first failure.
covey::task<std::string> job_volumes::share::ask_shares(rank_commit_step step) {
    std::optional<job_record> job;
    try {
        job = co_await m_owner.m_jobs.find(m_result->job);
    } catch (const std::exception& e) {
        co_return words_of(e);
    }
    if (!job || job->token != m_result->token) co_return "the job has started again";
    std::string failure;
    std::vector<covey::task<void>> calls;
    for (const job_share& each : job->shares) {
        if ((m_leads || each.first == 0) && find_finished_share(job->spec, each) == nullptr)
            calls.push_back(ask_share(each, step, failure));
    }
    co_await covey::when_all(std::move(calls));
    co_return failure;
}

covey::task<void> job_volumes::share::ask_share(const job_share& which, rank_commit_step step, std::string& first_failure) {
    const record_store& records = m_owner.m_jobs.records();
    const covey::peer_id peer = peer_of_daemon(records.daemons(), which.daemon);
    const bool is_quick = step == rank_commit_step::check || step == rank_commit_step::allow_last;
    const covey::call_options there = covey::on(peer, {.deadline = is_quick ? 10s : 24h});
    std::string failure = "it does not answer";
    try {
        if (which.daemon == records.id()) {
            failure = co_await take_step(step);
        } else if (peer) {
            failure = co_await covey::remote(there, step_rank_volumes, m_result->job, m_result->token, which.boot, step);
        }
    } catch (const std::exception&) {
        // Its host is lost or cut off.
    }
    const std::lock_guard lock(m_state_mutex);
    if (!failure.empty() && first_failure.empty()) first_failure = "daemon " + which.name + ": " + failure;
}

covey::task<std::string> job_volumes::finish_other_shares(std::string id, std::uint64_t token, bool has_writes) {
    const record_store& records = m_jobs.records();
    const std::optional<job_record> job = co_await m_jobs.find(id);
    std::string first_failure;
    if (!job || job->token != token) co_return first_failure;
    for (const job_share& other : job->shares) {
        if (other.daemon == records.id()) continue;
        const covey::peer_id peer = peer_of_daemon(records.daemons(), other.daemon);
        std::string failure = has_writes ? "that daemon is lost, with what the workers there wrote since their last commit" : "";
        try {
            if (peer) failure = co_await covey::remote(covey::on(peer, {.deadline = 24h}), finish_volumes, id, token);
        } catch (const covey::error&) {
            // Its host is lost or cut off.
        }
        if (!failure.empty() && first_failure.empty()) first_failure = "on " + other.name + ": " + failure;
    }
    co_return first_failure;
}

}  // namespace peerd

template struct covey::expose<peerd::finish_volumes>;
template struct covey::expose<peerd::step_rank_volumes>;
