// How the actors of a job finish their messages and run on_stop before its peers leave.
#pragma once

#include <covey/call/detail/actor_shutdown.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/quantity.hpp>
#include <covey/peer.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <atomic>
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

/// A peer service that says how the peer relates to its job.
struct job_membership {
    std::atomic<bool> follows_main{false};  ///< the peer ends when its main peer leaves
    std::atomic<bool> was_asked{false};     ///< the main peer has taken care of its actors
};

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
    const auto apply = actor_shutdown.load();
    if (answer.outlives_job || !main || apply == nullptr) co_return answer;
    membership.was_asked = true;
    answer.report = apply(calls, step);
    co_return answer;
}

/// Builds match it by name.
inline task<job_end_answer> job_end_step(context& about, shutdown_step step) { return serve_job_end(about.caller(), std::move(step)); }

/// Polls the peers of a job until no message is left, and then stops their actors. The newest goes first, because an actor usually refers
/// to older ones and may tell them something in `on_stop`. If that takes long, the rest stop one class at a time.
class job_end {
public:
    /// `others` are the peers that may end with this one. Messages get `limit`, and `on_stop` gets it again, or half of it if they needed all.
    job_end(call_service& calls, std::vector<peer_id> others, bool has_survivors, duration limit)
        : m_calls(&calls), m_others(std::move(others)), m_limit(limit) {
        m_step.has_survivors = has_survivors;
    }

    /// Needs actor_shutdown. Throws `stopped`.
    task<void> run() {
        co_await poll_until(&job_end::is_quiet, m_limit);
        m_step.discards = !m_last.is_quiet();
        if (m_step.discards) co_await poll_until(&job_end::has_no_messages, std::min<duration>(m_limit / 4, std::chrono::seconds(1)));
        const condition is_settled = m_step.discards ? &job_end::has_no_stops : &job_end::is_quiet;
        const time_point end = after(now(), m_step.discards ? m_limit / 2 : m_limit);
        const time_point end_of_single_stops = after(now(), m_limit / 5);
        while (m_last.unstopped != 0 && now() < end) {
            m_step.stop_since = now() < end_of_single_stops ? m_last.newest_time : 0;
            m_step.stop_class = m_last.newest_class;
            co_await poll_until(is_settled, (end - now()) / 2);  // one that hangs leaves time for the next classes
        }
        if (!is_settled(m_last)) co_await poll_until(is_settled, end - now());
        warn_of_losses();
    }
    /// After `run`.
    bool has_ended_all() const noexcept { return !m_step.discards && m_last.is_quiet() && m_last.unstopped == 0; }

private:
    using condition = bool (*)(const shutdown_report&);
    static bool is_quiet(const shutdown_report& all) { return all.is_quiet(); }
    static bool has_no_messages(const shutdown_report& all) { return all.queued == 0; }
    static bool has_no_stops(const shutdown_report& all) { return all.stopping == 0; }

    time_point now() const { return m_calls->env().now(); }

    task<job_end_answer> ask(peer_id other) {
        const call_options options = on(other, {.deadline = std::chrono::seconds(3)});
        task<job_end_answer> asking = remote(options, control_fn<job_end_step>(), m_step);
        job_end_answer none;
        try {
            co_return co_await std::move(asking);
        } catch (const error& e) {
            none.outlives_job = e.code() == errc::timed_out;  // it may; if not, it finishes its own actors later
        } catch (const std::exception& e) {
            m_calls->env().log(log_level::warning, concat({"peer ", to_string(other), " could not finish its actors: ", e.what()}));
        }
        co_return none;
    }

    task<void> poll() {
        std::vector<task<job_end_answer>> asked;
        asked.reserve(m_others.size());
        for (const peer_id each : m_others) asked.push_back(ask(each));
        const shutdown_report own = actor_shutdown.load()(*m_calls, m_step);
        const std::vector<job_end_answer> answers = co_await when_all(std::move(asked));
        m_last = own;
        std::vector<peer_id> remaining;
        for (std::size_t i = 0; i < answers.size(); ++i) {
            const job_end_answer& answer = answers[i];
            if (answer.outlives_job && !std::exchange(m_step.has_survivors, true)) m_last.was_active = true;  // ask again with that
            if (!answer.report) continue;
            m_last.add(*answer.report);
            remaining.push_back(m_others[i]);
        }
        m_others = std::move(remaining);
    }

    task<void> poll_until(condition is_done, duration limit) {
        constexpr duration max_pause = std::chrono::milliseconds(20);
        const time_point start = now();
        for (bool is_first = true;; is_first = false) {
            co_await poll();
            const duration elapsed = now() - start;
            if (is_done(m_last) || (!is_first && elapsed >= limit)) co_return;
            if (!is_first) co_await schedule_after(std::min(elapsed / 4, max_pause));
        }
    }

    void warn_of_losses() const {
        std::string losses;
        const auto add = [&](std::uint64_t count, const char* what) {
            if (count != 0) losses += concat({losses.empty() ? "" : ", ", what, ": ", count});
        };
        add(m_last.dropped + m_last.queued, "messages dropped");
        add(m_step.discards || m_last.stopping == 0 ? m_last.running : 0, "actors still in a method");
        add(m_last.stopping + m_last.unstopped, "actors that did not finish on_stop");
        if (losses.empty()) return;
        const bool ran_out_of_time = m_step.discards || m_last.stopping + m_last.unstopped != 0 || !m_last.is_quiet();
        m_calls->env().log(log_level::warning, concat({"the job ended before its actors had finished (", losses,
                                                       "); await their stop(), senders first, before the main coroutine returns",
                                                       ran_out_of_time ? concat({", or raise ", actor_end_timeout_variable}) : ""}));
    }

    call_service* m_calls;
    std::vector<peer_id> m_others;
    duration m_limit;
    shutdown_step m_step;
    shutdown_report m_last;
};

/// Blocks until it is over, or the peer is asked to stop.
template <class Result>
void run_job_end(peer& self, task<Result> ending) {
    try {
        if (!self.services().calls().is_closed() && !self.root_context().stop.stop_requested())
            static_cast<void>(sync_wait(self.services().control_context(), std::move(ending)));
    } catch (const stopped&) {
        return;  // that is no normal end
    }
}

/// For the main peer, after its coroutine has returned. Returns whether all actors have finished in time.
inline task<bool> end_job_actors(call_service* calls, duration limit) {
    if (actor_shutdown.load() == nullptr) co_return true;
    std::vector<peer_id> others = calls->in_reach();
    std::erase(others, calls->self());
    job_end ending(*calls, std::move(others), false, limit);
    co_await ending.run();
    co_return ending.has_ended_all();
}

/// For a serving peer whose main peer has left without doing that, as an embedded one does. Launchers wait only three seconds for it.
inline void finish_own_actors(peer& self) {
    if (actor_shutdown.load() == nullptr || self.services().get<job_membership>()->was_asked) return;
    job_end ending(self.services().calls(), {}, self.services().calls().in_reach().size() > 1, std::chrono::seconds(1));
    run_job_end(self, ending.run());
}

}  // namespace covey::detail
