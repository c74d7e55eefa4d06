// Launches the trials of a study and records how they end.
#pragma once

#include <covey/call/crash.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>
#include <covey/tune/detail/launcher.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/detail/table.hpp>
#include <covey/tune/impl/errors.hpp>
#include <covey/tune/impl/files.hpp>
#include <covey/tune/impl/overdue.hpp>
#include <covey/tune/impl/placement.hpp>
#include <covey/tune/options.hpp>
#include <covey/tune/record.hpp>

#include <atomic>
#include <set>
#include <string>

namespace covey::tune::detail {

/// Runs until it is cancelled, and so holds the resources of its call.
inline task<void> hold_cores(std::uint64_t run) {
    study_registry::find(co_await get_context(), run)->cores_held.set();
    event never_set;
    co_await never_set.wait();
}

namespace {

/// Returns why the scheduler could not have acted on this complete trial, or nothing. A command's last report is its result.
std::string explain_idle_scheduler(const options& how, const trial_record& complete, bool is_command) {
    const scheduler& prune = how.prune;
    if (prune.kind == scheduler::method::none) return {};
    const std::string start = "`prune` has no effect on a trial such as " + std::to_string(complete.number) + ", which ";
    if (prune.kind == scheduler::method::pbt) return complete.checkpoint.empty() ? start + "never called commit()" : "";
    if (complete.reports.empty()) return start + "sent no report of the first objective; report that at each step";
    if (is_command && complete.reports.size() == 1) return start + "had only one report; report the first objective at each step";
    if (complete.reports.back().step < prune.first_step)
        return start + "sent its last report before the pruner's first step, " + std::to_string(prune.first_step);
    if (prune.kind == scheduler::method::median && prune.startup_trials >= trial_limit(how))
        return "`prune` has no effect, because it waits for " + std::to_string(prune.startup_trials) + " complete trials; raise `trials`";
    return {};
}

class driver {
public:
    driver(call_service& calls, const options& how, launcher starts, std::shared_ptr<coordinator> shared, std::uint64_t run)
        : m_calls(calls), m_how(how), m_starts(std::move(starts)), m_shared(std::move(shared)), m_run(run), m_placement(calls, how) {
        if (how.timeout != duration::zero() && !m_starts.start_program) m_watchdog.emplace(how.timeout);  // a command can be stopped
    }

    /// Runs trials until none is left. No attempt outlives the task, unless it ignores its timeout.
    task<void> run() {
        try {
            m_tasks.spawn(maintain());
            co_await dispatch();
        } catch (...) {
            m_shared->fail(std::current_exception());
        }
        m_tasks.request_stop();
        co_await m_tasks.join();
        co_await release_own_cores();
    }

private:
    static constexpr duration maintenance_interval = std::chrono::milliseconds(200);
    /// The study gives up when launches fail and no trial has run for this long.
    static constexpr duration launch_timeout = std::chrono::seconds(90);
    /// The study says why when no trial has run for this long.
    static constexpr duration stall_timeout = std::chrono::seconds(20);
    static constexpr std::size_t no_trial = SIZE_MAX;

    task<void> dispatch() {
        for (;;) {
            m_shared->wake.reset();
            m_shared->rethrow_failure();
            m_placement.refresh();
            if (m_placement.avoids_self()) m_has_had_workers = true;
            if (m_starts.start_team && m_placement.avoids_self()) {
                co_await reserve_own_cores();
            } else if (m_reservation) {
                co_await release_own_cores();
            }
            const bool is_late = m_how.time_limit != duration::zero() && m_calls.env().now() - m_start >= m_how.time_limit;
            if (is_late) m_shared->with_study([](study& state) { state.stop_growing(); });
            while (launch_one()) continue;
            if (m_shared->with_study([](study& state) { return state.is_done(); })) co_return;
            m_shared->with_study(refuse_common_failure);
            warn_of_common_failure();
            explain_stall();
            co_await m_shared->wake.wait();
        }
    }

    static void refuse_common_failure(const study& state) {
        if (!state.active().empty() || !state.gives_up()) return;
        const trial_record& failed = state[state.failures().back()];
        throw study_error(
            "tune::run: the first trials have all failed in the same way, so the study has stopped. Correct the cause and run "
            "it again with `resume`, or set `max_initial_failures` to 0. Trial " +
            std::to_string(failed.number) + " failed: " + failed.error);
    }

    void warn_of_common_failure() {
        constexpr std::uint32_t suspicious = 5;
        if (m_has_warned_of_failures) return;
        const std::string cause = m_shared->with_study([](const study& state) {
            return state.fails_alike(suspicious) && !state.gives_up() ? state[state.failures().back()].error : std::string();
        });
        m_has_warned_of_failures = !cause.empty();
        if (m_has_warned_of_failures)
            warn("the first trials have all failed in the same way; set `max_initial_failures` to stop such a study. The last: " + cause);
    }

    /// Judges by the first trial that this run completes.
    void warn_of_idle_scheduler(std::size_t trial) {
        warn_once(m_shared->with_study([&](const study& state) {
            const bool is_first = state[trial].state == trial_state::complete && !m_has_completed.exchange(true);
            return is_first ? explain_idle_scheduler(m_how, state[trial], state.runs_commands()) : std::string();
        }));
    }

    /// Prints each distinct line once.
    void warn_once(std::string_view lines) {
        constexpr std::size_t max_warnings = 64;
        const std::lock_guard lock(m_warning_mutex);
        while (!lines.empty() && m_warnings.size() < max_warnings) {
            const std::string line(lines.substr(0, lines.find('\n')));
            lines.remove_prefix(std::min(lines.size(), line.size() + 1));
            if (m_warnings.insert(line).second) warn(line);
        }
    }

    bool launch_one() {
        bool is_alone = false;
        const std::optional<attempt_id> next = m_shared->with_study([&](study& state) {
            const bool may_launch = state.active().size() < m_placement.capacity() && !state.gives_up();
            const std::optional<attempt_id> found = may_launch ? state.next() : std::nullopt;
            is_alone = found && state.should_run_alone(found->trial);
            return found;
        });
        if (!next) return false;
        const assignment what{m_calls.self(), m_run, *next, m_how.seed, m_how.checkpoints.empty() ? "" : m_shared->checkpoints(false)};
        task<outcome> call = start_attempt(what, is_alone);
        if (m_watchdog) {
            m_watchdog->add(*next);
            call = timeout_or_abandon(std::move(call), m_how.timeout);
        } else if (m_how.timeout != duration::zero()) {
            call = timeout(std::move(call), m_how.timeout);
        }
        m_tasks.spawn(supervise(*next, std::move(call)));
        return true;
    }

    task<outcome> start_attempt(const assignment& what, bool is_alone) {
        if (m_starts.start_team) return m_starts.start_team(team_of_trial(), what);
        const call_options where = m_placement.options_for(is_alone, what.attempt.launch);
        if (m_starts.start_call) return m_starts.start_call(where, what);
        const bool is_probe = m_shared->with_study([&](const study& state) { return state.is_probe(what.attempt); });
        return m_starts.start_program(where, what, m_shared->id(), is_probe);
    }

    team_options team_of_trial() const noexcept {
        return {.least = m_how.ranks,
                .most = m_how.ranks,
                .gpus = m_how.gpus,
                .cores = m_how.cores,
                .memory_mib = m_how.memory_mib,
                .resources = m_how.resources,
                .where = m_how.where};
    }

    task<void> supervise(attempt_id attempt, task<outcome> call) {
        const task_context& here = co_await get_context();
        const time_point start = m_calls.env().now();
        outcome how;
        std::exception_ptr thrown;
        try {
            how = co_await std::move(call);
        } catch (...) {
            thrown = std::current_exception();
        }
        if (m_watchdog) m_watchdog->remove(attempt);
        if (how.kind == outcome::type::returned || how.kind == outcome::type::stopped) warn_once(how.error);
        const time_point now = m_calls.env().now();
        const bool has_begun = m_shared->with_study([&](const study& state) { return state.has_begun(attempt); });
        if (now >= here.deadline)
            m_shared->fail(std::make_exception_ptr(error(errc::timed_out, "tune::run: the caller's deadline has passed")));
        if (thrown != nullptr && is_storage_outage(thrown)) m_shared->fail(thrown);
        if (thrown == nullptr && how.kind == outcome::type::interrupted)
            m_shared->fail(std::make_exception_ptr(
                study_error("tune::run: trial " + std::to_string(attempt.trial) + " has stopped the study: " + how.error)));
        const bool is_ending = here.stop.stop_requested() || m_shared->has_failed();
        if (has_begun) m_last_progress = now;
        if (has_begun) m_maybe_blocked = m_watchdog && thrown != nullptr && has_code(thrown, {errc::timed_out}) ? attempt.trial : no_trial;
        if (thrown != nullptr) how = classify(thrown, has_begun);
        if (is_ending && how.kind != outcome::type::returned) how.kind = outcome::type::interrupted;
        if (!has_begun && how.kind == outcome::type::lost) how.kind = outcome::type::interrupted;
        if (!is_ending && how.kind == outcome::type::interrupted) co_await back_off(thrown, how.error);

        const double seconds = std::chrono::duration<double>(now - start).count();
        const bool is_probe = m_shared->with_study([&](const study& state) { return state.is_probe(attempt); });
        m_shared->with_study([&](study& state) {
            state.end(attempt, std::move(how), seconds);
            if (!is_probe && m_starts.on_result && has_result(state[attempt.trial])) m_starts.on_result(state[attempt.trial]);
        });
        if (!is_probe) warn_of_idle_scheduler(attempt.trial);
        m_shared->wake.set();
        if (m_starts.start_program && !is_ending) co_await m_shared->flush();  // so that a kill does not cost the whole command
    }

    /// Decides whom an exception of a trial's call is charged to.
    outcome classify(const std::exception_ptr& thrown, bool has_begun) const {
        outcome how{outcome::type::lost, {}, describe(thrown)};
        try {
            std::rethrow_exception(thrown);
        } catch (const crash_error& crash) {
            const crash_error::role role = crash.call_role();
            if (crash.signal() != 0) how.error = std::string(signal_prefix) + std::to_string(crash.signal()) + ": " + how.error;
            if (role == crash_error::role::culprit) how.kind = outcome::type::failed;
            if (role == crash_error::role::bystander && has_begun) how.kind = outcome::type::bystander;
        } catch (const stopped&) {
            how.error = "its peer shut down";
        } catch (...) {
            const bool is_late = m_how.timeout != duration::zero() && has_code(thrown, {errc::timed_out});
            if (is_late) how.error = timeout_error_text;
            if (has_begun && (is_late || !is_temporary(thrown))) how.kind = outcome::type::failed;
        }
        return how;
    }

    static bool is_temporary(const std::exception_ptr& thrown) noexcept {
        return is_loss(thrown) || has_code(thrown, {errc::no_such_resources, errc::overloaded, errc::timed_out});
    }

    /// Pauses after a launch that did not begin, or ends the study if another is unlikely to do better.
    task<void> back_off(std::exception_ptr thrown, std::string why) {
        const time_point now = m_calls.env().now();
        if (m_shared->with_study([](const study& state) { return state.count(trial_state::running) != 0; })) m_last_progress = now;
        const time_point last = m_last_progress;
        const bool is_impossible = thrown != nullptr && last == never && !m_has_had_workers && has_code(thrown, {errc::no_such_resources});
        if (is_impossible || (thrown != nullptr && !is_temporary(thrown) && !is_of_type<stopped>(thrown))) {
            m_shared->fail(thrown);
        } else if (now - (last != never ? last : m_start) > launch_timeout) {
            m_shared->fail(std::make_exception_ptr(error(errc::no_such_resources, "tune::run: no trial can start: " + why)));
        } else {
            co_await schedule_after(maintenance_interval);
        }
    }

    /// Deletes the checkpoints that were replaced, and lets the driver notice changes of the membership.
    task<void> maintain() {
        for (;;) {
            co_await schedule_after(maintenance_interval);
            m_shared->wake.set();
            co_await remove_checkpoints(m_shared->checkpoints(false), m_shared->take_garbage());
        }
    }

    /// Ends the study or warns, if no trial has run for long.
    void explain_stall() {
        const time_point now = m_calls.env().now();
        if (m_shared->with_study([](const study& state) { return state.is_busy(); })) m_last_progress = now;
        const time_point progress = m_last_progress;
        const time_point last = progress != never ? progress : m_start;
        if (now - last < stall_timeout) return;
        const std::size_t blocked = m_maybe_blocked;
        const bool expects_workers = m_placement.capacity() == 0;
        if (blocked != no_trial && !expects_workers)
            throw error(errc::no_such_resources, "tune::run: no trial can start: " + describe_blocked(blocked));
        if (std::exchange(m_explained_stall, last) == last) return;
        warn(expects_workers ? "no trial can start, because the workers are lost; waiting for their replacements"
                             : "no trial has started for 20 s, because the cores, GPUs or other resources that each needs are taken or "
                               "missing; `peerd why` shows who holds them");
    }

    /// A team cannot be told which peers to use, so this peer's cores are taken to keep ranks away.
    task<void> reserve_own_cores() {
        if (m_reservation) co_return;
        m_reservation.emplace(co_await get_context());
        const std::shared_ptr<const mesh::view> view = m_calls.members();
        const double cores = view->members.front().threads();
        if (cores == 0) co_return;
        m_shared->cores_held.reset();
        m_reservation->spawn(remote(on(m_calls.self(), {.cores = cores}), fn<hold_cores>, m_run));
        // Other calls, such as those of another study, may keep the cores for long.
        static_cast<void>(co_await when_any(m_shared->cores_held.wait(), schedule_after(std::chrono::seconds(10))));
    }

    task<void> release_own_cores() {
        if (!m_reservation) co_return;
        m_reservation->request_stop();
        try {
            co_await m_reservation->join();
        } catch (const std::exception&) {
            // The trials do not depend on the reservation.
        }
        m_reservation.reset();
    }

    call_service& m_calls;
    const options& m_how;
    launcher m_starts;
    std::shared_ptr<coordinator> m_shared;
    std::uint64_t m_run;
    placement m_placement;
    time_point m_start = m_calls.env().now();
    std::atomic<time_point> m_last_progress{never};  // when a trial was last known to run
    std::atomic<bool> m_has_had_workers{false};
    std::atomic<bool> m_has_completed{false};
    std::atomic<std::size_t> m_maybe_blocked{no_trial};  // the trial that ended last, if it timed out
    time_point m_explained_stall = never;
    bool m_has_warned_of_failures = false;
    std::mutex m_warning_mutex;
    std::set<std::string> m_warnings;
    std::optional<watchdog> m_watchdog;
    scope m_tasks;
    std::optional<scope> m_reservation;
};

/// Says why a study may have fewer trials than the user expects.
void explain_end(const options& how, const study& ended, std::size_t earlier_trials) {
    const std::string remedy = "set `find_appended`, which runs earlier trials again, or start a new study";
    const bool is_stuck = ended.size() == earlier_trials && earlier_trials < trial_limit(how) && how.time_limit == duration::zero();
    if (ended.enqueued() != 0)
        warn("the study has ended before it could try " + std::to_string(ended.enqueued()) + " of the configurations in `enqueue`");
    if (how.sample.kind == sampler::method::grid && ended.size() != 0 && ended.has_untried()) {
        warn("the grid is not finished after " + std::to_string(ended.size()) + " trials, so its best point may be untried; raise " +
             (ended.size() < trial_limit(how) ? "`time_limit`" : "`trials`"));
    }
    if (ended.has_missed_change()) {
        warn("a parameter was appended or removed, and earlier trials still count as tried. To search their values again, " + remedy);
    } else if (is_stuck && !how.quiet && !how.find_appended && !how.find_appended_late) {
        warn("the grid has no untried configuration. If you have appended a parameter, or changed one that follows a report, " + remedy);
    }
}

task<results> drive_study(const options how, std::unique_ptr<launcher> starts) {
    check_options(how);
    if (how.ranks != 1 && !starts->start_team)
        throw error(errc::bad_argument, "tune::run: with `ranks` above 1, the function must take a team& after its trial&");
    service_host& host = service_host::of(co_await get_context());
    const std::uint64_t run = host.calls().env().random();
    const std::string report(how.report);
    const std::shared_ptr<coordinator> shared = co_await blocking([&] {
        if (!report.empty()) check_report_path(report, how.study);
        auto opened = std::make_shared<coordinator>(how, run, starts->description);
        if (starts->on_open) starts->on_open(opened->id());
        return opened;
    });
    host.get<study_registry>()->add(run, shared);

    const std::size_t earlier_trials = shared->with_study([](const study& state) { return state.size(); });
    const std::vector<std::string> metrics = starts->description.metrics;
    const auto fill_table = [&shared, &metrics] {
        table_contents contents = shared->with_study(table_contents::of);
        contents.metrics = metrics;
        return contents;
    };
    std::optional<live_table> table;
    driver trials(host.calls(), how, std::move(*starts), shared, run);
    const auto close = [&] {
        shared->close();
        table.reset();
    };
    try {
        co_await sweep_checkpoints(shared, true);
        if (!how.quiet) table.emplace(how, fill_table);
        co_await trials.run();
        co_await shared->flush();
        shared->rethrow_failure();
        if (table) table->set_done();
    } catch (...) {
        close();  // on this thread, because blocking() refuses work after a stop request
        throw;
    }
    try {
        co_await sweep_checkpoints(shared, false);
    } catch (const std::exception&) {
        // The next run sweeps again.
    }
    co_await blocking(close);
    shared->rethrow_failure();
    shared->with_study([&](const study& state) { explain_end(how, state, earlier_trials); });
    results found;
    co_await blocking([&] {
        found = shared->to_results();
        if (!report.empty()) write_report(report, found);
    });
    co_return found;
}

}  // namespace

task<results> run_study(const options& how, launcher starts) { return drive_study(how, std::make_unique<launcher>(std::move(starts))); }

}  // namespace covey::tune::detail
