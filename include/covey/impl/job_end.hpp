// How a job finishes its one-way messages and runs its actors' on_stop before its peers leave.
#pragma once

#include <covey/call/detail/actor_shutdown.hpp>
#include <covey/call/detail/job_membership.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/quantity.hpp>
#include <covey/peer.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace covey::detail {

inline constexpr const char* actor_end_timeout_variable = "COVEY_ACTOR_END_TIMEOUT";

/// Throws errc::bad_argument.
inline duration actor_end_timeout_from_environment() {
    constexpr std::uint64_t max_ns = std::uint64_t{1} << 60;
    const char* const text = std::getenv(actor_end_timeout_variable);
    if (text == nullptr || *text == '\0') return std::chrono::seconds(10);
    return duration(std::min(parse_quantity(text, duration_quantity, actor_end_timeout_variable), max_ns));
}

/// Returns false if the program has neither actors nor one-way calls.
inline bool may_have_accepted_work() noexcept { return actor_shutdown.load() != nullptr || has_one_way_calls; }

/// One peer's part in a step. It runs no user code and does not wait.
inline shutdown_report apply_job_end_step(call_service& calls, const shutdown_step& step, bool is_for_main) {
    call_records& records = calls.records();
    records.is_job_ending = true;
    if (step.is_last) calls.services().get<job_membership>()->is_over = true;
    const auto apply_to_actors = actor_shutdown.load();
    shutdown_report report = apply_to_actors != nullptr ? apply_to_actors(calls, step) : shutdown_report();
    calls.count_sent_tells(report);
    report.queued += records.unanswered_tells + records.local_tells;
    report.early += records.early_tells;
    const work_loss lost = records.lost.total(!is_for_main);
    report.dropped = lost.messages;
    report.failed = lost.stops;
    // Last, so that it covers what an actor did just before it was seen idle.
    report.was_active = records.has_actor_traffic.exchange(false);
    return report;
}

struct job_end_answer {
    bool outlives_job = false;
    std::optional<shutdown_report> report{};  ///< only from a peer that ends with the caller
};

inline task<job_end_answer> serve_job_end(peer_id caller, shutdown_step step) {
    const task_context& here = co_await get_context();
    call_service& calls = calls_of(here);
    job_membership& membership = *calls.services().get<job_membership>();
    const std::optional<peer_id> main = here.peer->main_peer();
    job_end_answer answer;
    answer.outlives_job = !membership.follows_main || (main && *main != caller);
    if (answer.outlives_job) co_return answer;  // a short job can end before this peer has noted its main peer
    membership.was_asked = true;
    answer.report = apply_job_end_step(calls, step, true);
    co_return answer;
}

/// Builds match it by name.
inline task<job_end_answer> job_end_step(context& about, shutdown_step step) { return serve_job_end(about.caller(), std::move(step)); }

/// Polls the peers of a job until no message is left, and then stops their actors. The newest goes first, because an actor usually refers
/// to older ones and may tell them something in `on_stop`. If that takes long, the rest stop one class at a time.
class job_end {
public:
    /// `others` are the peers that may end with this one. Each phase gives up after `limit` without progress.
    job_end(call_service& calls, const std::vector<peer_id>& others, bool has_survivors, duration limit) : m_calls(&calls), m_limit(limit) {
        for (const peer_id each : others) m_others.push_back({each, {}});
        m_step.has_survivors = has_survivors;
    }

    /// Returns what was lost, in words, or nothing. After a signal or an exception, the job `is_aborted`, and messages get only a second.
    /// Throws `stopped`.
    task<std::string> run(bool is_aborted) {
        constexpr duration moment = std::chrono::seconds(1);
        m_step.is_last = is_aborted;
        co_await poll_until(&job_end::is_quiet, is_aborted ? std::min(m_limit, moment) : m_limit, !is_aborted);
        m_step.discards = !m_last.is_quiet();
        if (m_step.discards) co_await poll_until(&job_end::has_no_messages, std::min(m_limit, moment) / 4);
        co_await stop_actors(is_aborted ? std::min(m_limit, moment) / 2 : m_limit / 5);
        m_step.is_last = true;
        m_step.stop_class.clear();
        shutdown_report settled = m_last;  // background tasks may still start work, for which the job does not wait
        co_await poll();
        settled.failed = m_last.failed;
        if (settled.queued == 0) settled.dropped = m_last.dropped;
        m_last = std::move(settled);
        co_return losses();
    }

private:
    using condition = bool (*)(const shutdown_report&);
    static bool is_quiet(const shutdown_report& all) { return all.is_quiet(); }
    static bool has_no_messages(const shutdown_report& all) { return all.queued == 0; }
    static bool has_no_stops(const shutdown_report& all) { return all.stopping == 0; }

    struct other_peer {
        peer_id id;
        shutdown_report last;
    };
    struct reply {
        std::optional<job_end_answer> answer{};
        bool is_silent = false;
    };

    time_point now() const { return m_calls->env().now(); }

    /// The actors stop one at a time for `single_time`.
    task<void> stop_actors(duration single_time) {
        const condition is_settled = m_step.discards ? &job_end::has_no_stops : &job_end::is_quiet;
        const duration limit = m_step.discards ? m_limit / 2 : m_limit;
        const time_point end_of_single_stops = after(now(), single_time);
        m_progress_time = now();
        while (m_last.unstopped != 0 && now() < after(m_progress_time, limit)) {
            m_step.stop_since = now() < end_of_single_stops ? m_last.newest_time : 0;
            m_step.stop_class = m_last.newest_class;
            co_await poll_until(is_settled, limit / 2, true);  // one that hangs leaves time for the next classes
        }
        if (!is_settled(m_last)) co_await poll_until(is_settled, after(m_progress_time, limit) - now(), true);
    }

    task<reply> ask(peer_id other) {
        const call_options options = on(other, {.deadline = std::chrono::seconds(3)});
        task<job_end_answer> asking = remote(options, control_fn<job_end_step>(), m_step);
        reply said;
        try {
            said.answer = co_await std::move(asking);
        } catch (const error& e) {
            said.is_silent = e.code() == errc::timed_out;
        } catch (const std::exception& e) {
            m_calls->env().log(log_level::warning, concat({"peer ", to_string(other), " could not finish its actors: ", e.what()}));
        }
        co_return said;
    }

    /// Returns whether the peer must be asked again.
    bool take(other_peer& other, const reply& said) {
        if (said.answer && said.answer->report) other.last = *said.answer->report;
        const bool has_work = other.last.queued + other.last.stopping + other.last.unstopped != 0;
        if ((said.answer && said.answer->report) || (said.is_silent && has_work)) {
            m_last.add(other.last);
            return true;
        }
        // A silent peer may outlive the job. If not, it finishes its own actors later.
        const bool outlives_job = said.is_silent || (said.answer && said.answer->outlives_job);
        if (outlives_job && !std::exchange(m_step.has_survivors, true)) m_last.was_active = true;  // ask again with that
        const std::optional<member> known = m_calls->root_context().peer->find(other.id);
        const bool has_left = known && known->state() == member_state::left;  // after finishing its work
        m_gone.dropped += other.last.dropped + (has_left ? 0 : other.last.queued);
        m_gone.failed += other.last.failed + (has_left ? 0 : other.last.stopping);
        return false;
    }

    task<void> poll() {
        std::vector<task<reply>> asked;
        asked.reserve(m_others.size());
        for (const other_peer& each : m_others) asked.push_back(ask(each.id));
        const shutdown_report own = apply_job_end_step(*m_calls, m_step, false);
        const std::vector<reply> replies = co_await when_all(std::move(asked));
        m_last = own;
        std::vector<other_peer> remaining;
        for (std::size_t i = 0; i < replies.size(); ++i) {
            if (take(m_others[i], replies[i])) remaining.push_back(std::move(m_others[i]));
        }
        m_others = std::move(remaining);
        m_last.add(m_gone);
        // Only new minima count, so later messages and actors cannot keep the job alive.
        const std::uint64_t stops = m_last.stopping + m_last.unstopped;
        if (m_last.early < m_fewest_early || stops < m_fewest_stops) m_progress_time = now();
        m_fewest_early = std::min(m_fewest_early, m_last.early);
        m_fewest_stops = std::min(m_fewest_stops, stops);
    }

    /// With `follows_progress`, the limit starts again whenever an early message or an `on_stop` has finished.
    task<void> poll_until(condition is_done, duration limit, bool follows_progress = false) {
        constexpr duration max_pause = std::chrono::milliseconds(20);
        const time_point start = now();
        for (bool is_first = true;; is_first = false) {
            co_await poll();
            const time_point since = follows_progress ? std::max(start, m_progress_time) : start;
            if (is_done(m_last) || (!is_first && now() - since >= limit)) co_return;
            if (!is_first) co_await schedule_after(std::min((now() - start) / 4, max_pause));
        }
    }

    std::string losses() const {
        std::string all;
        const auto add = [&](std::uint64_t count, const char* what) {
            if (count != 0) all += concat({all.empty() ? "" : ", ", what, ": ", count});
        };
        add(m_last.dropped + m_last.queued, "messages dropped");
        add(m_step.discards || m_last.stopping == 0 ? m_last.running : 0, "actors still in a method");
        add(m_last.stopping + m_last.unstopped, "actors that did not finish on_stop");
        add(m_last.failed, "failures of on_stop");
        if (all.empty()) return all;
        const bool ran_out_of_time = m_step.discards || m_last.stopping + m_last.unstopped + m_last.queued + m_last.running != 0;
        std::string remedy = "see the warnings above";
        if (m_last.dropped != 0)
            remedy =
                "stop senders before their receivers, use call() where an actor may have ended, and give it `replicas` against a crash";
        if (ran_out_of_time)
            remedy = concat(
                {"await the calls, or the actors' stop(), before the main coroutine returns, or raise ", actor_end_timeout_variable});
        return concat({"the job ended with unfinished work (", all, "); ", remedy});
    }

    call_service* m_calls;
    std::vector<other_peer> m_others;
    duration m_limit;
    shutdown_step m_step;
    shutdown_report m_last;
    shutdown_report m_gone;  // the losses of peers that are no longer asked
    std::uint64_t m_fewest_early = UINT64_MAX, m_fewest_stops = UINT64_MAX;
    time_point m_progress_time{};
};

/// Blocks until it is over or the peer closes, and logs what was lost. Returns true if nothing was.
inline bool run_job_end(peer& self, task<std::string> ending) {
    if (self.services().calls().is_closed()) return true;
    task_context context = self.services().control_context();
    context.stop = self.services().get<job_membership>()->closing.get_token();
    try {
        const std::string losses = sync_wait(context, std::move(ending));
        if (!losses.empty()) self.env().log(log_level::error, losses);
        return losses.empty();
    } catch (const stopped&) {
        return false;
    }
}

/// For the main peer, after its coroutine has ended. See job_end::run.
inline task<std::string> end_job(call_service* calls, duration limit, bool is_aborted) {
    if (!may_have_accepted_work()) co_return std::string();
    std::vector<peer_id> others = calls->in_reach();
    std::erase(others, calls->self());
    job_end ending(*calls, others, false, limit);
    co_return co_await ending.run(is_aborted);
}

/// For a serving peer whose main peer has left without doing that, as an embedded one does. Launchers wait only three seconds for it.
/// Returns true if nothing was lost.
inline bool finish_own_work(peer& self) {
    if (!may_have_accepted_work() || self.services().get<job_membership>()->was_asked) return true;
    job_end ending(self.services().calls(), {}, self.services().calls().in_reach().size() > 1, std::chrono::seconds(1));
    return run_job_end(self, ending.run(false));
}

}  // namespace covey::detail
