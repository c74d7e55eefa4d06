#include <peerd/launch/job_controller.hpp>

#include <peerd/launch/job_processes.hpp>

#include <algorithm>

namespace peerd {

std::optional<int> job_controller::result() const {
    if (!m_actions.empty() || !have_all_ended()) return std::nullopt;
    return m_exit_code == 0 && m_has_cut_off_processes ? 1 : m_exit_code;
}

bool job_controller::have_all_ended() const {
    return std::ranges::all_of(m_processes, [](const auto& each) { return each.second.has_ended; });
}

std::string job_controller::name_of(std::uint32_t number) const {
    const process& it = m_processes.at(number);
    if (has_ranks()) return "rank " + std::to_string(number) + (it.machine.empty() ? "" : " on " + it.machine);
    return "peer " + std::to_string(number) + (it.machine.empty() ? " (pid " + std::to_string(it.pid) : " (on " + it.machine) + ")";
}

void job_controller::on_placed(std::uint32_t first, const std::vector<std::string>& machines) {
    for (const std::string& each : machines) m_processes[first++] = {each};
}

void job_controller::on_event(const happening& event, time now) {
    using what = happening::what;
    if (event.kind == what::stopped) {
        if (m_phase <= phase::running || has_ranks()) fail(128 + SIGTERM, "stopped by " + event.text, now);
    } else if (event.kind == what::started) {
        on_started(event.peer, event.status, now);
    } else if (event.kind == what::added) {
        on_placed(event.peer, {event.text});
        say("adding peer " + std::to_string(event.peer) + " on " + event.text);
    } else if (event.kind == what::failed) {
        on_failed_start(event, now);
    } else if (event.kind == what::listening && m_phase == phase::starting) {
        m_phase = phase::running;
        m_deadline = time::max();
        act(action::type::start_others, event.text);
    } else if (!m_processes.contains(event.peer) || m_processes[event.peer].has_ended) {
        // Its machine was given up.
    } else if (event.kind == what::crashed) {
        on_crash(event);
    } else if (event.kind == what::exited) {
        on_main_exit(event.status, now);
    } else if (event.kind == what::rank_failed) {
        const rank_failure failure = rank_failure::decode(event.text);
        note_trouble(
            {start_trouble::kind::failed, failure.at_us, exit_code_of(event.status), name_of(event.peer) + " ended with " + failure.how},
            now);
    } else if (event.kind == what::orphaned) {
        on_orphans(event);
    } else if (event.kind == what::ended) {
        on_end(event, now);
    }
}

void job_controller::on_started(std::uint32_t number, int pid, time now) {
    const bool is_replacement = m_processes.contains(number);
    m_processes[number] = {{}, pid};
    if (is_replacement) say("restarting " + name_of(number));
    if (m_phase == phase::starting && m_rules.ready_limit) m_deadline = now + *m_rules.ready_limit;
}

void job_controller::on_failed_start(const happening& event, time now) {
    std::string why = event.text;
    if (const auto known = m_processes.find(event.peer); known != m_processes.end()) {
        if (known->second.has_ended) return;
        why.insert(0, name_of(event.peer) + " cannot be started: ");
    } else if (event.status == 1 && has_ranks()) {
        why.insert(0, "cannot start the ranks: ");
    } else if (event.status == 1 && event.peer != 0) {
        why.insert(0, "cannot start peer " + std::to_string(event.peer) + " of " + std::to_string(m_rules.peers) + ": ");
    }
    m_exit_code && !has_ranks() ? say(why) : fail(event.status, why, now);
}

void job_controller::on_crash(const happening& event) {
    const std::optional<crash_report> decoded = decode_crash(event.text);
    if (!decoded || m_phase > phase::running) return;
    const crash_report& crash = *decoded;
    if (event.peer == 0) {
        if (!WIFSIGNALED(event.status)) return;
        const bool ran_call =
            !m_rules.is_isolated && !crash.function.empty() && crash.function != covey::detail::running_calls::call{}.name();
        return say("the main process was ended by " + describe_crash(crash) +
                   (ran_call ? "; peerd run --isolate keeps calls out of the main process" : ""));
    }
    process& it = m_processes[event.peer];
    if (!crash.is_replaced && event.status != 0) return;  // its end is reported next
    it.is_running = false;
    say_lost(event.peer, describe_crash(crash));
    // Another machine does not report the start.
    if (it.machine.empty() || !crash.is_replaced) return;
    it.is_running = true;
    say("restarting " + name_of(event.peer));
}

void job_controller::on_main_exit(int status, time now) {
    constexpr std::chrono::seconds time_to_notice{2};
    act(action::type::stop_spreading);
    if (m_phase > phase::running) return;
    m_exit_code = exit_code_of(status);
    if (WIFSIGNALED(status)) return end_all(phase::stopping, now);
    if (m_phase == phase::starting && m_rules.peers > 1)
        say(m_rules.program + " ended with " + describe_status(status) + " before it listened, so no other peer was started");
    m_phase = phase::ending;
    m_deadline = now + time_to_notice;
}

/// The other ranks go on to their own end.
void job_controller::on_orphans(const happening& event) {
    if (m_rules.has_helpers || m_exit_code.value_or(0) != 0 || m_trouble || std::exchange(m_has_cut_off_processes, true)) return;
    say(describe_orphans(has_ranks() ? name_of(event.peer) : m_rules.program, event.text));
}

void job_controller::on_end(const happening& event, time now) {
    process& it = m_processes[event.peer];
    it.is_running = false;
    it.has_ended = true;
    if (has_ranks()) {
        if (event.status == happening::lost_status)
            note_trouble({start_trouble::kind::lost, 0, 128 + SIGKILL, it.machine + " was lost: " + event.text}, now);
        if (event.status != 0 && m_phase == phase::running)
            note_trouble({start_trouble::kind::failed, INT64_MAX, exit_code_of(event.status), name_of(event.peer) + " was stopped"}, now);
        return end_start_of_ranks(now);
    }
    if (m_phase != phase::running) return;
    const bool has_given_up = event.text.ends_with(gave_up_suffix);
    if (!it.machine.empty() && event.status == W_EXITCODE(128 + SIGTERM, 0)) {
        say(name_of(event.peer) + " has left after SIGTERM");
    } else if (event.status != 0) {
        say_lost(event.peer, event.text.substr(0, event.text.size() - (has_given_up ? gave_up_suffix.size() : 0)));
    }
    if (has_given_up)
        say("not restarting peer " + std::to_string(event.peer) + ": it has reached --max-restarts " +
            std::to_string(m_rules.restarts.max_restarts));
}

void job_controller::say_lost(std::uint32_t number, const std::string& why) {
    const auto left = std::ranges::count_if(m_processes, [](const auto& each) { return each.second.is_running; });
    say(name_of(number) + " was lost: " + why + "; the job goes on with " + std::to_string(left) + (left == 1 ? " peer" : " peers"));
}

void job_controller::note_trouble(start_trouble trouble, time now) {
    if (!m_trouble || trouble < *m_trouble) m_trouble = std::move(trouble);
    end_all(phase::stopping, now);
}

/// The cause is chosen only when all ranks have ended, because the failures that a lost host causes are known before its loss.
void job_controller::end_start_of_ranks(time now) {
    if (!have_all_ended() || m_exit_code) return;
    const std::optional<start_trouble> cause = std::exchange(m_trouble, std::nullopt);
    if (!cause) {
        m_exit_code = 0;
        return;
    }
    restart_rules applied = m_rules.restarts;
    if (applied.is_only_for_losses && cause->what == start_trouble::kind::failed) applied.max_restarts = 0;
    const restart_verdict verdict = judge_failure(applied, cause->exit_code, cause->reason, m_restarts, m_first_failure);
    if (!verdict.pause) {
        say("the job has failed: " + verdict.reason);
        m_exit_code = cause->exit_code;
        return;
    }
    say(cause->reason + "; restart " + std::to_string(m_restarts) + " of " + std::to_string(m_rules.restarts.max_restarts));
    m_phase = phase::pausing;
    m_deadline = now + *verdict.pause;
}

void job_controller::on_signal(int number, time now) {
    const std::string all = has_ranks() ? " all ranks" : " all processes";
    if (m_exit_code && m_phase >= phase::stopping) {
        if (m_phase == phase::stopping) say("killing" + all);
        return end_all(phase::killing, now);
    }
    say(std::string(number == SIGINT ? "interrupted" : "asked to end") + "; stopping" + all);
    if (!m_exit_code) m_exit_code = 128 + number;
    end_all(phase::stopping, now);
}

void job_controller::fail(int exit_code, const std::string& why, time now) {
    if (m_exit_code) return;
    m_exit_code = exit_code;
    say(why);
    end_all(phase::stopping, now);
}

void job_controller::end_all(phase next, time now) {
    if (next <= m_phase) return;
    m_phase = next;
    m_deadline = now + (next == phase::killing ? grace : m_rules.stop_grace);
    act(next == phase::killing ? action::type::kill : action::type::stop);
}

void job_controller::on_deadline(time now, bool is_main_stopped) {
    m_deadline = time::max();
    const std::chrono::seconds ready_limit = m_rules.ready_limit.value_or(std::chrono::seconds());
    switch (m_phase) {
        case phase::starting:
            if (is_main_stopped) {
                m_deadline = now + ready_limit;
                return;
            }
            return fail(1,
                        m_rules.program + " did not start listening within " + std::to_string(ready_limit.count()) +
                            " s: is it a covey program, one whose main() calls covey::run() or uses peer_config::from_environment()?",
                        now);
        case phase::pausing:
            m_phase = phase::running;
            m_processes.clear();
            m_has_cut_off_processes = false;
            return act(action::type::start);
        case phase::running: return;
        case phase::ending: return end_all(phase::stopping, now);
        case phase::stopping:
            if (!have_all_ended())
                say(std::string("killing the ") + (has_ranks() ? "ranks" : "processes") + " that have not ended within --stop-grace");
            return end_all(phase::killing, now);
        case phase::killing:
            // A machine that does not say that they have ended is out of reach, and ends them itself.
            for (auto& [number, each] : m_processes) each.has_ended = each.has_ended || !each.machine.empty();
            if (has_ranks()) end_start_of_ranks(now);
    }
}

void job_controller::postpone(time::duration by) noexcept {
    if (m_deadline != time::max()) m_deadline += by;
}

}  // namespace peerd
