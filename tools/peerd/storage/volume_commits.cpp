// The part of job_volumes that commits: while a job runs, jointly with other daemons, and at its end.
#include <peerd/storage/volume_share.hpp>

#include <peerd/bundles/named_files.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/hosting/job_freezer.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/storage/dangling_links.hpp>
#include <peerd/storage/volume_apps.hpp>
#include <peerd/storage/volume_moment.hpp>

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

namespace {

using namespace std::chrono_literals;

covey::task<void> until_set(covey::event& happened) { co_await happened.wait(); }

}  // namespace

covey::task<std::string> job_volumes::share::take_step(rank_commit_step step) {
    if (step == rank_commit_step::allow_last) m_may_commit_last = true;
    if (step != rank_commit_step::stage && step != rank_commit_step::publish) co_return std::string();
    const bool publishes = step == rank_commit_step::publish;
    const mounted_volume::steps which = publishes ? mounted_volume::steps::publish : mounted_volume::steps::stage;
    std::string failure = co_await commit_all(which, false);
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
        if (obstacle.empty()) {
            first_failure = co_await self->commit_all(mounted_volume::steps::both, true);
        } else {
            first_failure = "what the ranks wrote since their last joint commit is discarded: " + obstacle;
            self->log(first_failure);
        }
        co_await self->tell_of_others();
        const std::string output_failure = co_await self->commit_outputs();
        if (first_failure.empty()) first_failure = output_failure;
        if (self->m_leads && !self->m_is_alone && !self->m_commits_jointly) co_await self->finish_other_shares();
        const auto alone = co_await self->m_committing.lock();
        const std::function<void()> clean = [&self] {
            self->tell_of_temporary_targets();
            self->m_volumes.clear();
            self->m_outputs.clear();
            self->m_placed = placed_volumes();
            self->m_workspace.reset();
        };
        co_await covey::blocking(clean);
    } catch (const std::exception& e) {
        first_failure = "cannot commit the volumes: " + words_of(e);
        self->log(first_failure);
    }
    co_await release_locks(&self->m_locks);
    if (!first_failure.empty()) self->m_result->add_loss(loss_kind::failed_commit, first_failure);
    co_await self->record_losses();
    self->m_result->done_at = steady_ms();
    volume_state& last = self->m_result->last_state = self->state();
    {
        const std::lock_guard lock(self->m_state_mutex);
        if (!self->m_end_cause.empty()) first_failure = self->m_end_cause + (first_failure.empty() ? "" : "; " + first_failure);
    }
    last.has_ended = true;
    last.failure = first_failure;
    self->m_result->is_done.set();
}

covey::task<void> job_volumes::share::commit_while_running() {
    if (m_interval == 0s || (m_commits_jointly && !m_leads)) co_await m_has_ended.wait();
    while (!m_has_ended.is_set()) {
        time wait = m_interval;
        {
            const std::lock_guard lock(m_state_mutex);
            wait = std::max(wait, m_rest);
        }
        try {
            co_await covey::timeout(until_set(m_has_ended), wait);
            co_return;
        } catch (const covey::error& e) {
            if (e.code() != covey::errc::timed_out) throw;
        }
        co_await commit_once();
        co_await tell_of_others();
        co_await record_losses();
        if (is_replica_id(m_result->job)) co_await retire_if_outdated();
    }
}

/// Returns why that has failed, or an empty text.
covey::task<std::string> job_volumes::share::commit_once() {
    const auto alone = co_await m_round.lock();
    if (m_has_ended.is_set()) co_return std::string();  // the last commit has it all
    const time began = steady_ms();
    std::string failure;
    if (m_commits_jointly) {
        failure = co_await ask_shares(rank_commit_step::stage);
        if (failure.empty()) failure = co_await ask_shares(rank_commit_step::publish);
    } else {
        failure = co_await commit_all(mounted_volume::steps::both, false);
    }
    if (!roots().is_ending) note_commit(failure, began);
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

/// Returns the first failure.
covey::task<std::string> job_volumes::share::commit_all(mounted_volume::steps which, bool is_last) {
    const auto alone = co_await m_committing.lock();
    const std::string failure = co_await look_and_commit(which, is_last);
    m_borrowed.clear();
    co_await release_locks(&m_commit_locks);
    co_return failure;
}

covey::task<std::string> job_volumes::share::look_and_commit(mounted_volume::steps which, bool is_last) {
    constexpr int max_looks = 3;
    for (int look = 1;; ++look) {
        std::string failure;
        if (!is_last && which != mounted_volume::steps::publish) failure = co_await take_all();
        if (failure.empty()) failure = co_await check_still_assigned(is_last);
        if (!failure.empty()) co_return failure;
        failure = co_await commit_together(which, is_last);
        bool needs_look = false;
        for (mounted_volume& each : m_volumes) needs_look = each.take_need_for_look() || needs_look;
        if (failure.empty() || !needs_look || is_last || look == max_looks) co_return failure;
    }
}

/// No volume is published unless all can be. Returns the first failure.
covey::task<std::string> job_volumes::share::commit_together(mounted_volume::steps which, bool is_last) {
    using steps = mounted_volume::steps;
    std::vector<mounted_volume*> all;
    for (mounted_volume& each : m_volumes) {
        if (each.tracker() != nullptr) all.push_back(&each);
    }
    if (all.size() == 1 && is_last) co_return co_await commit_last(*all[0]);
    if (all.size() == 1) co_return co_await all[0]->commit(false, which);
    if (is_last) co_await free_spare_file();
    std::string failure;
    const mounted_volume* failed_volume = nullptr;
    for (std::size_t i = 0; which != steps::publish && failure.empty() && i < all.size(); ++i) {
        failure = co_await all[i]->commit(is_last, steps::stage);
        if (!failure.empty()) failed_volume = all[i];
    }
    if (which == steps::stage) co_return failure;
    std::vector<volumes::joint_commits::part> parts;
    for (std::size_t i = 0; failure.empty() && i < all.size(); ++i) {
        failure = co_await all[i]->commit(is_last, steps::check);
        if (!failure.empty()) failed_volume = all[i];
        if (all[i]->is_staged()) parts.push_back({&all[i]->store(), all[i]->staged()});
    }
    try {
        if (failure.empty()) co_await m_joint.announce(parts);
    } catch (const std::exception& e) {
        failure = "cannot commit the volumes: " + words_of(e);
    }
    std::size_t published = 0;
    while (failure.empty() && published < all.size()) {
        failure = co_await all[published]->commit(is_last, steps::publish);
        if (!failure.empty()) failed_volume = all[published];
        if (failure.empty()) ++published;
    }
    if (failure.empty()) co_await m_joint.finish();
    for (std::size_t i = published; i < all.size(); ++i) {
        const bool is_unchanged = all[i]->is_staged() && all[i]->staged()->empty();
        all[i]->unstage();
        if (is_last && !is_unchanged) failure = co_await keep_files(all[i], failure, all[i] == failed_volume);
    }
    if (is_last && !failure.empty()) log(failure);
    co_return failure;
}

/// Tells a job of the apps that go on without its commits: after its first, and at its end. Also tells of a history that grows fast.
covey::task<void> job_volumes::share::tell_of_others() {
    const auto alone = co_await m_committing.lock();
    for (mounted_volume& each : m_volumes) {
        if (each.committed().empty() || !m_owner.m_jobs.records().status().leader) continue;
        const std::string& name = each.how().name;
        try {
            if (const std::uint64_t stored = each.take_fast_growth(); stored != 0) {
                const std::optional<volume_retention> retention = co_await read_retention(name);
                if (!retention)
                    warn("the versions of the volume " + name + " have taken " + bytes_text(stored) +
                         " of storage since this start; limit them with: peerd volume retain " + without_owner(name) + " --for 1h");
            }
            if (!is_replica_id(m_result->job) && !each.how().is_exclusive && each.is_state_taken()) {
                const std::string line = "a job with :exclusive has changed the volume " + without_owner(name) +
                                         " while this one ran, so their changes are merged by file; give this job :exclusive too";
                if (m_told.insert(line).second) {
                    m_result->add_loss(loss_kind::unseen_commit, line);
                    warn(line);
                }
            }
            if (is_replica_id(m_result->job) || !(m_compared.insert(&each).second || m_has_ended.is_set())) continue;
            std::vector<volume_app> apps = co_await read_volume_apps(name, owner_in(m_result->job));
            for (volume_app& app : apps) app.is_running = app.is_running && !m_stopped_apps.contains(app.name);
            const std::vector<unseen_commit> found = co_await find_unseen_commits(&each.store(), &apps, &each.committed());
            for (const unseen_commit& one : found) {
                if (!m_told.insert(one.text).second) continue;
                if (one.is_warning) m_result->add_loss(loss_kind::unseen_commit, one.text);
                log((one.is_warning ? "warning: " : "") + one.text);
            }
        } catch (const std::exception& e) {
            log("warning: cannot tell whether an app uses the volume " + name + " too: " + words_of(e));
        }
    }
}

/// Takes all volumes at the same moment. Returns why that has failed, or an empty text.
covey::task<std::string> job_volumes::share::take_all() {
    // So a job is paused for at most a tenth of its time, and large open files do not keep a processor busy.
    constexpr int rest_per_pause = 9, rest_per_look = 2;
    std::string failure;
    const std::function<void()> take = [&] {
        std::vector<folder_tracker*> all;
        for (mounted_volume& each : m_volumes) {
            each.unstage();
            if (each.tracker() != nullptr) all.push_back(each.tracker());
        }
        const time began = steady_ms();
        std::chrono::microseconds pause{};
        try {
            take_moment(
                all, [this] { return roots(); }, m_owner.m_host.programs().workspaces(), pause);
        } catch (const job_in_transition& e) {
            failure = std::string("cannot commit the volumes: ") + e.what();
            pause = {};
        } catch (const std::exception& e) {
            failure = "cannot commit the volumes: " + words_of(e);
        }
        if (std::ranges::any_of(all, &folder_tracker::has_changes)) m_has_written = true;
        const std::lock_guard lock(m_state_mutex);
        m_state.pauses += pause != 0us ? 1U : 0U;
        m_state.paused_us += pause.count();
        m_rest = std::max(rest_per_pause * std::chrono::ceil<time>(pause), rest_per_look * (steady_ms() - began));
    };
    co_await covey::blocking(take);
    co_return failure;
}

covey::task<void> job_volumes::share::free_spare_file() {
    const std::function<void()> free_spare = [this] {
        const std::optional<disk_space> disk = measure_disk(m_owner.spare_file());
        if (disk && disk->free < disk->floor_for_logs()) shrink_spare_file(m_owner.spare_file(), UINT64_MAX);
    };
    co_await covey::blocking(free_spare);
}

/// Returns the failure, with where the files are.
covey::task<std::string> job_volumes::share::keep_files(mounted_volume* volume, std::string failure, bool is_its_failure) {
    const std::function<void()> keep = [&] {
        const auto fill = [volume](const std::string& folder) {
            volume->tracker()->keep_in(folder, volume->tree() != nullptr ? volume->tree()->folder : "");
        };
        const std::string& name = volume->how().name;
        const std::string& folder = volume->how().folder;
        std::string files = is_its_failure ? "; its files" : "; the files of " + name;
        if (!folder.empty()) files = "; the files of the folder " + folder + " in " + name;
        try {
            failure += files + " are kept, fetch them with: peerd volume kept " + m_owner.m_kept.keep(m_result->job, name, fill);
        } catch (const std::exception& e) {
            failure += files + " cannot be kept either: " + words_of(e);
        }
    };
    co_await covey::blocking(keep);
    co_return failure;
}

/// Keeps the files if it fails.
covey::task<std::string> job_volumes::share::commit_last(mounted_volume& volume) {
    co_await free_spare_file();
    std::string failure = co_await volume.commit(true);
    if (failure.empty()) co_return failure;
    failure = co_await keep_files(&volume, failure, true);
    log(failure);
    co_return failure;
}

/// Tells of the outputs that are missing, and of those that this start has not made. They may be wanted, so they stay.
void job_volumes::share::compare_outputs() {
    const bool is_task = is_batch_id(m_result->job);
    const auto tell = [this](const char* kind, const std::string& cause) {
        log("warning: " + cause);
        if (m_may_commit_last) m_result->add_loss(kind, cause);
    };
    for (const auto& each : m_output_paths) {
        if (!m_has_main || each.first == "." || m_outputs.back().committed().contains(each.first)) continue;
        const std::string cause =
            "--output " + each.first + " is not in the working directory" + (is_task ? " of a task" : "") + ", outside its volumes";
        m_is_alone ? tell(loss_kind::missing_output, cause) : log("warning: " + cause);  // another daemon may have it
    }
    const mounted_volume& own = m_outputs.front();
    std::erase_if(m_earlier_outputs, [&own](const std::string& path) { return own.committed().contains(path); });
    if (m_earlier_outputs.empty()) return;
    tell(loss_kind::stale_output, "the volume " + without_owner(own.how().name) +
                                      " also has files of an earlier start, which this one has not " +
                                      (m_is_alone ? "written: " : "written on its first daemon: ") + list_of_names(m_earlier_outputs, 5));
}

/// Returns why that has failed, or an empty text.
covey::task<std::string> job_volumes::share::commit_outputs() {
    if (m_outputs.empty()) co_return std::string();
    for (mounted_volume& each : m_outputs) {
        const std::string failure = co_await commit_last(each);
        if (!failure.empty()) co_return failure;
    }
    mounted_volume& outputs = m_outputs.back();
    compare_outputs();
    for (const auto& [path, entry] : outputs.committed()) {
        if (!entry || entry->kind != volumes::entry_kind::link || entry->target.starts_with('/')) continue;
        if (!outputs.store().files().contains(volumes::resolve_links(outputs.store().files(), path).value_or("")))
            warn_of_link("the output " + path + " is a link to a file that is not kept; name that with --output too");
    }
    if (outputs.committed().empty()) co_return std::string();
    const std::string merged = without_owner(outputs.how().name), own = without_owner(m_outputs.front().how().name);
    log(own == merged ? "the output is kept; fetch it with: peerd volume get " + own
                      : "the output is kept, in a folder for each task; fetch it with: peerd volume get " + own);
    if (own == merged && !m_is_alone && outputs.has_replaced_files()) {
        const std::string cause =
            "this replaces files that another daemon or an earlier start has put in " + merged + "; its history has those";
        log("warning: " + cause);
        m_result->add_loss(loss_kind::replaced_file, cause);
    }
    if (own != merged && outputs.has_replaced_files() && !m_outputs.front().has_replaced_files()) {
        const std::string cause = "tasks replace each other's files in " + merged + "; only " + own + " has them all";
        log(cause);
        m_result->add_loss(loss_kind::replaced_file, cause);
    }
    co_return std::string();
}

/// Names the first committed link of each volume whose target ends with the job.
void job_volumes::share::tell_of_temporary_targets() {
    const std::string& second_path = m_placed.plan.second_path;
    const std::string top = m_workspace->has_fixed_path() ? "/covey" : second_path.empty() ? m_folder : second_path;
    job_places places{top + "/work", {top + "/work/", m_folder + "/"}, {}};
    if (m_workspace->has_fixed_path()) places.temporary.emplace_back("/tmp/");
    for (const mounted_volume& each : m_volumes) places.mounts.push_back(each.how().path);
    const auto tell = [&](const mounted_volume& volume) {
        for (const auto& [path, entry] : volume.committed()) {
            // `commit_outputs` checks the relative links of outputs.
            if (!entry || entry->kind != volumes::entry_kind::link || (volume.how().path == "." && !entry->target.starts_with('/')))
                continue;
            const std::string shown = volume.shown_path_of(path);
            if (!leads_to_temporary_file(places, shown, entry->target)) continue;
            return warn_of_link(shown + " is kept as a link to " + entry->target + ", which ends with the job; copy that file instead");
        }
    };
    for (const mounted_volume& each : m_volumes) tell(each);
    if (!m_outputs.empty()) tell(m_outputs.back());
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

/// A job ends with its main peer, so that must wait for the commits of the workers on other daemons.
covey::task<void> job_volumes::share::finish_other_shares() {
    const record_store& records = m_owner.m_jobs.records();
    const std::optional<job_record> job = co_await m_owner.m_jobs.find(m_result->job);
    if (!job || job->token != m_result->token) co_return;
    for (const job_share& other : job->shares) {
        if (other.daemon == records.id()) continue;
        const covey::peer_id peer = peer_of_daemon(records.daemons(), other.daemon);
        std::optional<std::string> failure;
        try {
            if (peer) failure = co_await covey::remote(covey::on(peer, {.deadline = 24h}), finish_volumes, m_result->job, m_result->token);
        } catch (const covey::error&) {
            // Its host is lost or cut off.
        }
        if (!failure) {
            const std::string cause = "daemon " + other.name + " is lost, with what the workers there wrote since their last commit";
            log("warning: " + cause);
            m_result->add_loss(loss_kind::unconfirmed, cause);
        }
        if (failure && !failure->empty() && m_result->failure.empty()) m_result->failure = "on " + other.name + ": " + *failure;
    }
}

}  // namespace peerd

template struct covey::expose<peerd::finish_volumes>;
template struct covey::expose<peerd::step_rank_volumes>;
