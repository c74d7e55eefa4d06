#include <peerd/launch/supervisor.hpp>

#include <peerd/launch/oom_kills.hpp>

#include <algorithm>

namespace peerd {

std::optional<crash_report> decode_crash(const std::string& text) try {
    return covey::wire::decode<crash_report>(covey::as_bytes_view(text));
} catch (const covey::error&) {
    return std::nullopt;
}

void supervisor::start(program what) {
    m_restart_time.reset();
    auto [own_end, other_end] = make_message_pair();
    m_socket = covey::detail::launcher_socket(std::move(own_end));
    what.launcher_fd = other_end.get();
    what.environment.push_back(std::string(covey::detail::launcher_socket::variable) + "=" + std::to_string(other_end.get()));
    m_oom_kills_at_start = count_oom_kills();
    m_oom_explanation.clear();
    m_started = clock::now();
    m_process = std::make_unique<process_group>(std::move(what));
}

std::optional<crash_report> supervisor::on_end(bool may_restart) {
    using covey::crash_cause;
    using type = covey::detail::launcher_message::type;
    constexpr int max_messages = 8;
    const int status = m_process->status();
    if (m_oom_explanation.empty() && m_process->cgroup() != nullptr) m_oom_explanation = m_process->cgroup()->explain_oom_kill();
    crash_report report;
    bool is_leaving = false;
    bool is_explained = false;
    const bool is_replacement = m_has_run_peer;
    for (int i = 0; i < max_messages; ++i) {
        const std::optional<covey::detail::launcher_message> message = m_socket.receive();
        if (!message) break;
        m_has_run_peer = is_replacement || message->kind != type::failed_to_start;
        if (message->kind == type::progressed) {
            m_restarts = 0;
            m_pauses = {};
        }
        is_leaving = is_leaving || message->kind == type::leaving;
        is_explained = is_explained || message->kind == type::crashed;
        if (message->kind == type::started || message->kind == type::crashed) report = message->report;
    }
    m_socket = covey::detail::launcher_socket();

    if (!is_explained && WIFEXITED(status)) {
        if (is_leaving || !m_has_run_peer) return std::nullopt;
        report.number = WEXITSTATUS(status);
        const bool was_asked_twice = report.number == 128 + SIGTERM || report.number == 128 + SIGINT;
        if (was_asked_twice) return std::nullopt;
        report.cause = crash_cause::exited;
    } else if (!is_explained) {
        report.number = WTERMSIG(status);
        if (report.number == SIGKILL) report.cause = was_out_of_memory() ? crash_cause::out_of_memory : crash_cause::killed;
    }
    if (may_restart && m_has_run_peer && !is_leaving) plan_restart(report.cause);
    report.worker = m_number;
    report.is_replaced = m_restart_time.has_value();
    return report;
}

void supervisor::kill_for_memory(std::string explanation) {
    m_oom_explanation = std::move(explanation);
    m_process->kill();
}

bool supervisor::was_out_of_memory() const {
    if (!m_oom_explanation.empty()) return true;
    static std::uint64_t explained = 0;  // each kill that the kernel counted explains one end
    const std::uint64_t known = std::max(explained, m_oom_kills_at_start);
    if (count_oom_kills() <= known) return false;
    explained = known + 1;
    return true;
}

void supervisor::plan_restart(covey::crash_cause cause) {
    constexpr covey::duration max_pause = std::chrono::seconds(2);
    // A program that kills a worker on purpose, as a test does, gets to see the smaller mesh.
    const covey::duration min_pause = std::chrono::seconds(cause == covey::crash_cause::killed ? 1 : 0);
    const covey::duration lifetime = clock::now() - m_started;
    if (lifetime >= covey::detail::restart_pauses::long_enough) m_restarts = 0;
    if (m_restarts == m_max_restarts) {
        m_has_given_up = m_max_restarts != 0;
        return;
    }
    ++m_restarts;
    m_restart_time = clock::now() + std::clamp(m_pauses.next(lifetime), min_pause, max_pause);
}

}  // namespace peerd
