#include <peerd/hosting/job_host.hpp>

#include <peerd/common/text.hpp>
#include <peerd/hosting/cgroup_tree.hpp>
#include <peerd/hosting/drain.hpp>
#include <peerd/hosting/host_faults.hpp>
#include <peerd/launch/process_table.hpp>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <new>
#include <stdexcept>
#include <system_error>
#include <utility>

#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

namespace peerd {

namespace {

using steady = std::chrono::steady_clock;

constexpr std::uint32_t peers_max = 1024;

job_part part_of_order(const job_order& order) {
    if (order.argv.empty() || order.job.empty() || order.count == 0 || order.count > peers_max + 1)  // with an attached main process
        throw std::runtime_error("a job without a program or peers, or with more than " + std::to_string(peers_max) + " on one machine");
    return {order.job, order.argv[0], order.by, wall_clock_ms() / 1000, order.peers, {}};
}

bool is_fault_of_this_host(const std::exception_ptr& error) try {
    if (error) std::rethrow_exception(error);
    return false;
} catch (const start_failure& failure) {
    return is_host_fault(failure.error);
} catch (const std::exception& failure) {
    return is_host_fault(failure);
}

}  // namespace

// ---- hosted_job

hosted_job::hosted_job(job_order order, const launch_options& launch)
    : m_part(part_of_order(order)),
      m_monitor(job_monitor::for_host(order.job, order.argv, order.environment, order.key, order.by)),
      m_has_main(launch.has_main),
      m_runs_ranks(launch.runs_ranks),
      m_is_direct(launch.token == 0),
      m_secrets(launch.secrets),
      m_stop_grace(launch.stop_grace),
      m_attachment(launch.attachment),
      m_folder(launch.folder) {
    m_pause.set_paused(false);
    for (std::uint32_t i = 0; i < order.count; ++i) m_running.push_back(order.first + i);
    m_plan = std::make_shared<process_plan>(make_plan(std::move(order), launch, m_pause));
}

job_part hosted_job::describe() const {
    job_part part = m_part;
    const std::lock_guard lock(m_mutex);
    part.here = m_running;
    return part;
}

std::vector<running_process> hosted_job::processes() const {
    const std::lock_guard lock(m_mutex);
    return m_published;
}

std::optional<happening> hosted_job::next() {
    const std::lock_guard lock(m_mutex);
    if (m_unread.empty()) {
        if (!m_has_ended) m_changed.reset();
        return std::nullopt;
    }
    happening first = std::move(m_unread.front());
    m_unread.pop_front();
    m_unread_bytes -= bytes_of(first);
    return first;
}

std::string hosted_job::stopped_processes() const {
    const std::lock_guard lock(m_mutex);
    return m_stopped_processes;
}

bool hosted_job::has_ended() const {
    const std::lock_guard lock(m_mutex);
    return m_has_ended && m_unread.empty();
}

std::optional<happening> hosted_job::logged(std::uint64_t& from) const {
    const std::lock_guard lock(m_mutex);
    from = std::max(from, m_log_first);
    if (from - m_log_first >= m_log.size()) return std::nullopt;
    return m_log[static_cast<std::size_t>(from++ - m_log_first)];
}

std::uint64_t hosted_job::log_end() const {
    const std::lock_guard lock(m_mutex);
    return m_log_first + m_log.size();
}

void hosted_job::add(happening what) {
    const bool is_output = what.kind == happening::what::output || what.kind == happening::what::error_output;
    if (m_secrets.empty() || (!is_output && what.kind != happening::what::ended)) return add_masked(std::move(what));
    for (const happening::what stream : {happening::what::output, happening::what::error_output}) {
        if (is_output && stream != what.kind) continue;
        secret_mask& mask = m_masks.try_emplace({what.peer, stream}, m_secrets).first->second;
        if (std::string text = is_output ? mask.pass(what.text) : mask.finish(); !text.empty())
            add_masked({stream, what.peer, 0, std::move(text)});
    }
    if (!is_output) add_masked(std::move(what));
}

void hosted_job::add_own_line(std::uint32_t number, const std::string& line) {
    add({happening::what::error_output, number, 0, (m_open_error_lines.erase(number) != 0 ? "\npeerd: " : "peerd: ") + line + "\n"});
}

void hosted_job::add_masked(happening what) {
    if (!m_filter) return add_filtered(std::move(what));
    for (happening& each : m_filter->filter(std::move(what))) add_filtered(std::move(each));
}

void hosted_job::add_filtered(happening what) {
    m_monitor->record(what);
    {
        const std::lock_guard lock(m_mutex);
        if (what.kind == happening::what::output || what.kind == happening::what::error_output) {
            m_log.push_back(what);
            m_log_bytes += bytes_of(what);
            cut_log();
        }
        if (m_is_read) {
            m_unread_bytes += bytes_of(what);
            m_unread.push_back(std::move(what));
        }
    }
    m_changed.set();
}

/// Forgets the oldest pieces, and with each of them the rest of its last line, which is in a later piece.
void hosted_job::cut_log() {
    while (m_log_bytes > log_bytes_max) {
        const happening gone = std::move(m_log.front());
        m_log.pop_front();
        ++m_log_first;
        m_log_bytes -= bytes_of(gone);
        if (gone.text.empty() || gone.text.back() == '\n') continue;
        for (happening& later : m_log) {
            if (later.peer != gone.peer || later.kind != gone.kind) continue;
            const std::size_t end = later.text.find('\n');
            const std::size_t cut = end == std::string::npos ? later.text.size() : end + 1;
            later.text.erase(0, cut);
            m_log_bytes -= cut;
            if (end != std::string::npos) break;
        }
    }
}

job_roots hosted_job::roots() const {
    const std::lock_guard lock(m_mutex);
    job_roots now{.is_changing = m_is_starting};
    for (const running_process& each : m_published) {
        now.leaders.push_back(each.group.leader);
        if (each.group.cgroup) now.cgroups.push_back(each.group.cgroup->folder());
    }
    now.is_ending = m_wish != wish::go_on || m_has_ended;
    now.is_suspended = !now.is_ending && m_state == job_state::suspended;
    return now;
}

void hosted_job::publish_processes() {
    std::vector<running_process> now;
    for (const auto& [number, lifecycle] : m_processes->running()) now.push_back({m_plan, number, lifecycle->process().membership()});
    const std::lock_guard lock(m_mutex);
    m_published.swap(now);
    m_is_starting = false;
}

bool hosted_job::is_full() const {
    const std::lock_guard lock(m_mutex);
    return m_unread_bytes >= unread_bytes_max;
}

// ---- job_host

job_host::job_host(std::string directory, std::uint64_t bytes_max, bool wants_certificate, std::string bound_host)
    : m_programs(std::move(directory), bytes_max),
      m_wants_certificate(wants_certificate),
      m_bound_host(std::move(bound_host)),
      m_cgroups(cgroup_tree::create()),
      m_memory(memory_watch::create(cgroup_of(getpid()))),  // none once the daemon has moved to a leaf
      m_wake(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
    if (!m_wake) throw std::system_error(errno, std::generic_category(), "eventfd");
    m_thread = std::thread([this] { run(); });
}

job_host::~job_host() { close(); }

void job_host::close() {
    {
        const std::lock_guard lock(m_mutex);
        m_is_closing = true;
    }
    wake();
    if (m_thread.joinable()) m_thread.join();
}

void job_host::end_workers() {
    for (const std::shared_ptr<hosted_job>& job : jobs()) {
        if (!job->m_has_main && !job->m_runs_ranks) end(*job, false, true);
    }
}

bool job_host::is_closing() const {
    const std::lock_guard lock(m_mutex);
    return m_is_closing;
}

void job_host::wake() noexcept {
    const std::uint64_t one = 1;
    static_cast<void>(!write(m_wake.get(), &one, sizeof one));
}

void job_host::start(const std::shared_ptr<hosted_job>& job) {
    job->m_plan->bound_host = m_bound_host;
    if (m_cgroups) job->m_plan->add_cgroup = std::bind_front(&cgroup_tree::add, m_cgroups.get());
    if (job->m_attachment) {
        job->m_attachment->own_host = job->m_plan->own_host();
        job->m_attachment->bound_host = m_bound_host.empty() ? job->m_plan->own_host() : m_bound_host;
    }
    {
        const std::lock_guard lock(m_mutex);
        if (m_is_closing) throw std::runtime_error("this machine's peerd is shutting down");
        m_jobs.push_back(job);
    }
    wake();
}

std::shared_ptr<hosted_job> job_host::find(const std::string& id) const {
    const std::lock_guard lock(m_mutex);
    const auto found = std::find_if(m_jobs.rbegin(), m_jobs.rend(), [&id](const auto& job) { return job->id() == id; });
    return found != m_jobs.rend() ? *found : nullptr;
}

std::vector<std::shared_ptr<hosted_job>> job_host::jobs() const {
    const std::lock_guard lock(m_mutex);
    return m_jobs;
}

void job_host::end(hosted_job& job, bool now, bool is_read) {
    {
        const std::lock_guard lock(job.m_mutex);
        job.m_wish = std::max(job.m_wish, now ? hosted_job::wish::kill : hosted_job::wish::end);
        if (!is_read) {
            job.m_is_read = false;
            job.m_unread.clear();
            job.m_unread_bytes = 0;
        }
    }
    wake();
}

void job_host::kill_for(hosted_job& job, const std::string& cause) {
    job.add_filtered({happening::what::error_output, 0, 0, "peerd: " + cause + "\n"});
    end(job, true, true);
}

void job_host::abandon(hosted_job& job) {
    job.m_is_abandoned = true;
    end(job, false, true);
}

void job_host::signal(hosted_job& job, int number) {
    const std::lock_guard lock(job.m_mutex);
    job.m_signals.insert(number);
    wake();
}

bool job_host::set_state(const std::string& id, job_state state, std::uint64_t sequence) {
    if (const std::shared_ptr<hosted_job> job = find(id)) {
        const std::lock_guard lock(job->m_mutex);
        if (sequence <= job->m_state_sequence) return false;
        job->m_state_sequence = sequence;
        job->m_state = state;
    }
    wake();
    return true;
}

void job_host::hold_clock(const std::string& id, std::chrono::milliseconds time) {
    if (const std::shared_ptr<hosted_job> job = find(id)) {
        const std::lock_guard lock(job->m_mutex);
        job->m_clock_held_until = steady::now() + time;
    }
    wake();
}

void job_host::apply_state(hosted_job& job) {
    const std::lock_guard lock(job.m_mutex);
    for (const int number : std::exchange(job.m_signals, {})) job.m_processes->signal_programs(number, false);
    const job_state state = job.m_wish == hosted_job::wish::go_on ? job.m_state : job_state::running;
    const job_state before = std::exchange(job.m_applied_state, state);
    const bool is_held = job.m_wish == hosted_job::wish::go_on && steady::now() < job.m_clock_held_until;
    if (std::exchange(job.m_is_clock_held, is_held) == is_held && state == before) return;
    job.m_pause.set_paused(is_held || state != job_state::running);
    if ((state == job_state::suspended) == (before == job_state::suspended)) return;
    job.m_processes->set_suspended(state == job_state::suspended);
}

void job_host::say_stopped(hosted_job& job, const std::string& by) { job.add({happening::what::stopped, 0, 0, by}); }

void job_host::run() {
    for (;;) {
        try {
            if (!look_around()) return;
        } catch (const std::bad_alloc&) {
            // A job has taken all memory; this thread is what ends it.
            std::this_thread::sleep_for(std::chrono::milliseconds(10));
        }
    }
}

bool job_host::look_around() {
    const bool is_closing = this->is_closing();
    const std::vector<std::shared_ptr<hosted_job>> all = jobs();
    bool is_idle = true;
    for (const auto& job : all) {
        if (is_closing && job->m_done == hosted_job::wish::go_on) {
            job->m_is_evicted = true;
            end(*job, false, true);
        }
        if (job->m_plan) supervise(*job);
        is_idle = is_idle && !job->m_plan;
    }
    if (is_closing && is_idle) return false;
    if (m_memory && !is_idle && m_memory->is_nearly_full(steady::now())) free_memory(all);
    forget_oldest();
    wait_for_events(all);
    return true;
}

void job_host::supervise(hosted_job& job) {
    if (!job.m_processes && job.m_attachment && !job.m_attachment->is_taken) {
        const bool is_late = steady::now() >= job.m_attach_by;
        if (const std::lock_guard lock(job.m_mutex); job.m_wish == hosted_job::wish::go_on && !is_late) return;
        job.add({happening::what::ended, 0, W_EXITCODE(0, SIGHUP), "the command that has submitted it has not attached"});
        return finish(job);
    }
    if (!job.m_processes) job.m_processes.emplace(job.m_plan, &job.m_is_starting);
    job_processes& processes = *job.m_processes;
    heed_wish(job);
    apply_state(job);
    const bool has_room = !job.is_full();
    std::vector<happening> events = processes.update(has_room, has_room);
    job.publish_processes();
    job.m_has_succeeded = processes.has_succeeded();
    job.m_has_main_lacked_memory = processes.has_main_lacked_memory();
    if (const std::size_t killed = processes.take_timeouts()) count_killed(killed);
    for (happening& each : events) take(job, std::move(each));
    if (processes.has_ended()) finish(job);
}

void job_host::heed_wish(hosted_job& job) {
    hosted_job::wish wanted;
    {
        const std::lock_guard lock(job.m_mutex);
        wanted = job.m_wish;
    }
    if (wanted <= job.m_done) return;
    job.m_done = wanted;
    job.m_monitor->on_stop();
    if (wanted == hosted_job::wish::kill) return job.m_processes->kill();
    // Without its main peer a job has nowhere to move to.
    const bool may_drain = !job.m_has_main && !job.m_runs_ranks;
    job.m_processes->stop(may_drain ? worker_grace(job.m_stop_grace) : job.m_stop_grace);
}

void job_host::take(hosted_job& job, happening event) {
    using what = happening::what;
    const std::uint32_t number = event.peer;
    const bool is_main = job.m_has_main && number == 0;
    if (event.kind == what::started) {
        job.m_monitor->record(event);
        if (is_main) job.m_main_pid = event.status;
        return;
    }
    if (event.kind == what::exited) return;
    if (event.kind == what::orphaned) {
        if (job.m_is_direct) return job.add({what::orphaned, number, 0, printable(event.text)});  // its launcher decides
        const std::lock_guard lock(job.m_mutex);
        job.m_stopped_processes = printable(event.text);
        return;
    }
    if (event.kind == what::error_output && event.text.ends_with('\n')) job.m_open_error_lines.erase(number);
    if (event.kind == what::error_output && !event.text.ends_with('\n')) job.m_open_error_lines.insert(number);
    if (event.kind == what::failed && job.m_processes->start_error()) {
        job.m_has_host_fault = is_fault_of_this_host(job.m_processes->start_error());
        end(job, true, true);
    }
    if (event.kind == what::rank_failed || (event.kind == what::ended && is_main)) end(job, false, true);
    if (event.kind == what::ended && is_main) job.m_has_main_succeeded = event.status == 0;
    if (event.kind == what::ended && job.m_is_direct) set_aside_results(job, number);
    if (event.kind == what::ended && job.m_is_evicted && job.m_runs_ranks)
        event = {what::ended, number, happening::lost_status, "its peerd has shut down"};
    if (event.kind == what::ended && is_main && job.m_is_abandoned)
        event = {what::ended, 0, W_EXITCODE(0, SIGHUP), "the connection to the command that gave it its input was lost"};
    const what kind = event.kind;
    job.add(std::move(event));
    const std::lock_guard lock(job.m_mutex);
    if (kind == what::ended) std::erase(job.m_running, number);
}

/// Such a job has no volumes, so its files stay on this host.
void job_host::set_aside_results(hosted_job& job, std::uint32_t ended) try {
    if (std::ranges::any_of(job.describe().here, [ended](std::uint32_t number) { return number != ended; })) return;
    if (const std::string folder = job.m_folder->set_aside_results(); !folder.empty())
        job.add_own_line(ended, "what was written in the working directory stays on this host for a week, in " + folder);
} catch (const std::runtime_error& e) {
    job.add_own_line(ended, std::string("cannot keep what was written in the working directory: ") + e.what());
}

void job_host::finish(hosted_job& job) {
    {
        const std::lock_guard lock(job.m_mutex);
        job.m_running.clear();
        job.m_has_ended = true;
    }
    job.m_changed.set();
    job.m_processes.reset();
    job.m_plan.reset();
    job.m_folder.reset();
    job.m_monitor->finish();
}

void job_host::free_memory(const std::vector<std::shared_ptr<hosted_job>>& all) {
    const process_table table;
    supervisor* victim = nullptr;
    std::int64_t max_excess = INT64_MIN;
    for (const auto& job : all) {
        if (!job->m_processes) continue;
        for (const auto& [number, lifecycle] : job->m_processes->running()) {
            if (!lifecycle->oom_explanation().empty()) return;  // its memory is about to be free
            const process_usage used = table.of_tree(lifecycle->process().pid());
            const auto excess = static_cast<std::int64_t>(std::max(used.resident_bytes, used.object_bytes)) -
                                (std::int64_t{job->m_plan->base.limits.memory_mib} << 20);
            if (excess > max_excess) victim = lifecycle;
            max_excess = std::max(max_excess, excess);
        }
    }
    if (victim != nullptr) victim->kill_for_memory("its daemon's container was nearly full");
}

void job_host::forget_oldest() {
    const std::lock_guard lock(m_mutex);
    const auto has_ended = [](const std::shared_ptr<hosted_job>& job) { return job->m_plan == nullptr; };
    auto ended = static_cast<std::size_t>(std::count_if(m_jobs.begin(), m_jobs.end(), has_ended));
    std::erase_if(m_jobs, [&](const auto& job) { return ended > ended_max && has_ended(job) && ended-- > 0; });
}

void job_host::wait_for_events(const std::vector<std::shared_ptr<hosted_job>>& all) {
    std::vector<pollfd> fds{{m_wake.get(), POLLIN, 0}};
    steady::time_point wake_at = steady::time_point::max();
    for (const auto& job : all) {
        if (job->m_plan && !job->m_processes) wake_at = std::min(wake_at, job->m_attach_by);
        if (!job->m_processes) continue;
        if (m_memory) wake_at = std::min(wake_at, m_memory->next_check());
        if (job->m_is_clock_held) wake_at = std::min(wake_at, steady::now() + std::chrono::milliseconds(250));
        const bool has_room = !job->is_full();
        wake_at = std::min(wake_at, job->m_processes->watch(fds, has_room, has_room));
    }
    poll_until(fds, wake_at);
    std::uint64_t ignored = 0;
    static_cast<void>(!read(m_wake.get(), &ignored, sizeof ignored));
}

}  // namespace peerd
