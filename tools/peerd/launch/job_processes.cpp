#include <peerd/launch/job_processes.hpp>

#include <algorithm>

namespace peerd {

namespace {

/// Returns the line with which the dynamic loader or bubblewrap has refused a program, or an empty text.
std::string loader_message(std::string_view output) {
    for (const std::string_view mark : {"error while loading shared libraries: ", "symbol lookup error: ", "' not found (required by ",
                                        "Error loading shared library ", "Error relocating ", "bwrap: "}) {
        const std::size_t at = output.find(mark);
        if (at == std::string_view::npos) continue;
        const std::size_t start = output.rfind('\n', at) + 1;
        return std::string(output.substr(start, output.find('\n', at) - start));
    }
    return {};
}

}  // namespace

job_processes::job_processes(std::shared_ptr<const process_plan> plan, std::atomic<bool>* is_starting)
    : m_plan(std::move(plan)), m_is_starting(is_starting) {
    for (const std::string& each : m_plan->warnings) warn(each);
    start_until(m_plan->has_main() ? 1 : m_plan->order.count);
}

void job_processes::add(happening::what kind, std::uint32_t number, std::int32_t status, std::string text) {
    m_events.push_back({kind, number, status, std::move(text)});
}

void job_processes::warn(const std::string& text) {
    add(happening::what::error_output, m_plan->order.first, 0, "peerd: warning: " + text + "\n");
}

/// Many programs need none for their GPUs, so they start anyway. Those that write one folder do.
void job_processes::share_namespaces() try {
    if (m_plan->common_namespaces) m_namespaces = *m_plan->common_namespaces;
    if (m_namespaces) return;
    program holder = m_plan->namespace_holder.value();
    if (m_plan->add_cgroup) holder.cgroup = m_plan->add_cgroup(m_plan->order.job + "-namespaces", 0, holder.limits);
    m_namespaces = std::make_shared<shared_namespaces>(std::move(holder));
    if (m_plan->common_namespaces) *m_plan->common_namespaces = m_namespaces;
} catch (const std::runtime_error& failure) {
    if (m_plan->common_namespaces) throw;
    warn(std::string("the job's processes cannot exchange CUDA's IPC handles: ") + failure.what());
}

void job_processes::start_until(std::uint32_t count) {
    const job_order& order = m_plan->order;
    const bool are_ranks = m_plan->kind == process_kind::ranks;
    try {
        if (m_started == 0 && m_plan->namespace_holder) share_namespaces();
        if (are_ranks && order.first == 0) {
            m_meeting_point = m_plan->own_host() + ":" + std::to_string(m_rendezvous.emplace().number());
            add(happening::what::listening, 0, 0, m_meeting_point);
        }
        for (; m_started < count; ++m_started) {
            const std::uint32_t number = order.first + m_started;
            if (m_plan->is_main(number) && m_plan->attached_main >= 0) {
                attached_main& main = m_attached.emplace(m_plan->attached_main);
                add(happening::what::started, 0, m_plan->is_hosted ? 0 : main.introduce(describe_process(*m_plan, 0, {})));
                continue;
            }
            supervisor lifecycle(number, are_ranks || m_plan->is_main(number) ? 0 : m_plan->max_restarts);
            start(lifecycle, number);
            m_processes.push_back({number, std::move(lifecycle)});
        }
        return;
    } catch (const start_failure& failure) {
        m_start_error = std::current_exception();
        add(happening::what::failed, order.first + m_started, failure.exit_code, failure.what);
    } catch (const std::exception& failure) {
        m_start_error = std::current_exception();
        add(happening::what::failed, order.first + m_started, 1, failure.what());
    }
    m_may_start = false;
    if (m_started == 0) m_attached.reset();
}

void job_processes::start(supervisor& lifecycle, std::uint32_t number) {
    program what = describe_process(*m_plan, number, m_meeting_point);
    if (m_plan->add_cgroup) what.cgroup = m_plan->add_cgroup(m_plan->order.job, number, what.limits);
    if (m_namespaces) m_namespaces->admit(what);
    if (m_is_starting != nullptr) *m_is_starting = true;
    lifecycle.start(std::move(what));
    add(happening::what::started, number, lifecycle.process().pid());
}

job_processes::clock::time_point job_processes::watch(std::vector<pollfd>& fds, bool with_output, bool with_errors) const {
    clock::time_point wake_at = m_events.empty() ? clock::time_point::max() : clock::now();
    if (m_attached) m_attached->watch(fds);
    for (const process& each : m_processes)
        wake_at = std::min(wake_at, each.lifecycle.has_ended() ? clock::now() : each.lifecycle.watch(fds, with_output, with_errors));
    return wake_at;
}

std::vector<happening> job_processes::update(bool with_output, bool with_errors) {
    const std::int64_t now_us = wall_clock_us();
    if (std::optional<happening> told = m_attached ? m_attached->update() : std::nullopt) {
        told->kind == happening::what::ended ? end_attached(told->status, std::move(told->text)) : on_listening(std::move(told->text));
    }
    if (auto address = m_processes.empty() ? std::nullopt : m_processes.front().lifecycle.process().read_address())
        on_listening(std::move(*address));
    m_processes.remove_if([&](process& each) {
        const bool has_just_exited = each.lifecycle.process().update();
        // Its last output stands before the report of its end.
        const bool is_last = has_just_exited || each.lifecycle.process().has_ended();
        if (is_last || with_output) read_output(each, false);
        if (is_last || with_errors) read_output(each, true);
        if (has_just_exited) on_exit(each, now_us);
        if (!m_may_start) each.lifecycle.cancel_restart();
        if (each.lifecycle.is_restart_due()) restart(each);
        if (!each.lifecycle.has_ended()) return false;
        if (each.lifecycle.process().has_timed_out()) ++m_timeouts;
        const std::set<std::string>& orphans = each.lifecycle.process().stopped_orphans();
        if (!orphans.empty() && (m_plan->is_main(each.number) || m_plan->kind == process_kind::ranks))
            add(happening::what::orphaned, each.number, 0, join_with_commas({orphans.begin(), orphans.end()}));
        add(happening::what::ended, each.number, each.lifecycle.process().status(), each.why_ended);
        return true;
    });
    return std::exchange(m_events, {});
}

void job_processes::on_listening(std::string address) {
    if (!m_may_start || !m_meeting_point.empty()) return;
    m_meeting_point = std::move(address);
    add(happening::what::listening, 0, 0, m_meeting_point);
    start_until(m_plan->order.count);
}

void job_processes::read_output(process& of, bool is_error) {
    constexpr std::size_t max_first_error_bytes = 2000;
    of.lifecycle.process().read_output(is_error, [&](std::string_view bytes) {
        if (is_error) of.first_errors += bytes.substr(0, max_first_error_bytes - of.first_errors.size());
        add(is_error ? happening::what::error_output : happening::what::output, of.number, 0, std::string(bytes));
    });
}

void job_processes::on_exit(process& each, std::int64_t now_us) {
    const int status = each.lifecycle.process().status();
    const bool is_rank = m_plan->kind == process_kind::ranks, is_own_end = !m_was_asked_to_end;
    const std::optional<crash_report> crash = each.lifecycle.on_end(m_may_start);
    if (m_plan->is_hosted && is_own_end && status != 0 && !each.lifecycle.has_run_peer()) {
        std::string refusal = loader_message(each.first_errors);
        if (!refusal.empty()) add(happening::what::failed, each.number, exit_code_of(status), std::move(refusal));
    }
    each.why_ended = crash ? describe_crash(*crash) : describe_status(status);
    const bool was_killed_for_memory = crash && crash->cause == covey::crash_cause::out_of_memory;
    const bool is_explained = status != 0 && !each.lifecycle.oom_explanation().empty();
    if (is_explained)
        each.why_ended += (was_killed_for_memory ? ": " : ", after a child ran out of memory: ") + each.lifecycle.oom_explanation();
    if (each.number == 0) m_has_main_lacked_memory = was_killed_for_memory || is_explained;
    if (is_own_end && status == 0) ++m_successes;
    if (is_rank && is_own_end && status != 0)
        add(happening::what::rank_failed, each.number, status, rank_failure::of(status, now_us, each.why_ended).encode());
    if (is_rank) return;
    if (each.lifecycle.has_given_up()) each.why_ended += gave_up_suffix;
    const bool was_ended_here = !is_own_end && WIFSIGNALED(status) && (WTERMSIG(status) == SIGKILL || WTERMSIG(status) == SIGTERM);
    if (crash && !m_plan->is_main(each.number)) notify_main(*crash);
    if (crash && !was_ended_here) {
        covey::byte_buffer encoded;
        covey::wire::encode(encoded, *crash);
        add(happening::what::crashed, each.number, status, std::string(covey::as_text(encoded.view())));
    }
    if (m_plan->is_main(each.number)) on_main_exit(status);
}

void job_processes::on_main_exit(int status) {
    m_may_start = false;
    add(happening::what::exited, 0, status);
    for (const process& each : m_processes) {
        if (each.lifecycle.was_just_restarted()) each.lifecycle.process().stop();  // it would wait for the main peer
    }
}

void job_processes::end_attached(int status, std::string how) {
    m_attached.reset();
    on_main_exit(status);
    add(happening::what::ended, 0, status, std::move(how));
}

void job_processes::restart(process& each) {
    try {
        return start(each.lifecycle, each.number);
    } catch (const start_failure& failure) {
        each.why_ended = "it cannot be restarted: " + failure.what;
    } catch (const std::runtime_error& failure) {
        each.why_ended = std::string("it cannot be restarted: ") + failure.what();
    }
    each.lifecycle.cancel_restart();
    notify_main({.worker = each.number});
}

void job_processes::begin_ending() {
    m_may_start = false;
    m_was_asked_to_end = true;
    if (m_attached) end_attached(W_EXITCODE(0, SIGTERM), describe_status(W_EXITCODE(0, SIGTERM)));
    for (process& each : m_processes) each.lifecycle.cancel_restart();
}

void job_processes::stop(clock::duration limit) {
    begin_ending();
    for (const process& each : m_processes) each.lifecycle.process().stop(limit);
}

void job_processes::kill() {
    begin_ending();
    for (const process& each : m_processes) each.lifecycle.process().kill();
}

void job_processes::signal_programs(int number, bool only_main) const {
    for (const process& each : m_processes) {
        if (!only_main || m_plan->is_main(each.number)) each.lifecycle.process().signal_program(number);
    }
}

void job_processes::set_suspended(bool suspended, bool spares_main) const {
    for (const process& each : m_processes) {
        if (!spares_main || !m_plan->is_main(each.number)) each.lifecycle.process().signal(suspended ? SIGSTOP : SIGCONT);
    }
}

void job_processes::postpone(clock::duration by) const {
    for (const process& each : m_processes) each.lifecycle.process().postpone(by);
}

void job_processes::notify_main(const crash_report& crash) const {
    if (m_attached) m_attached->notify(crash);
    if (!m_processes.empty() && m_plan->is_main(m_processes.front().number)) m_processes.front().lifecycle.notify(crash);
}

std::vector<std::pair<std::uint32_t, supervisor*>> job_processes::running() {
    std::vector<std::pair<std::uint32_t, supervisor*>> all;
    for (process& each : m_processes) {
        if (!each.lifecycle.process().has_ended()) all.emplace_back(each.number, &each.lifecycle);
    }
    return all;
}

}  // namespace peerd
