#include <peerd/hosting/job_host.hpp>

#include <peerd/bundles/libraries.hpp>
#include <peerd/bundles/workspace.hpp>
#include <peerd/hosting/cgroup_tree.hpp>
#include <peerd/hosting/drain.hpp>
#include <peerd/hosting/host_faults.hpp>
#include <peerd/hosting/hosted_program.hpp>
#include <peerd/hosting/job_scaling.hpp>
#include <peerd/hosting/memory_watch.hpp>
#include <peerd/launch/job.hpp>
#include <peerd/launch/process_table.hpp>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <new>
#include <stdexcept>
#include <string_view>
#include <system_error>
#include <utility>

#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

namespace peerd {

namespace {

using steady = std::chrono::steady_clock;

constexpr std::uint32_t peers_max = 1024;
constexpr std::size_t first_error_bytes_max = 2000;

/// Returns nothing for a launcher that does not know about restarts.
std::optional<unsigned> max_restarts_of(const job_order& order) {
    const std::optional<std::string> limit = value_in(order.environment, max_restarts_variable);
    if (!limit) return std::nullopt;
    return static_cast<unsigned>(std::strtoul(limit->c_str(), nullptr, 10));
}

}  // namespace

// ---- hosted_job

hosted_job::hosted_job(job_order order, launch_options launch) : m_order(std::move(order)), m_launch(std::move(launch)) {
    m_pause.set_paused(false);
    m_order.environment.push_back(m_pause.variable());
    m_launch.adjustments.emplace_back([file = m_pause.file()](program& process, std::uint32_t) { process.named_fds.push_back(file); });
    m_launch.adjustments.insert(m_launch.adjustments.begin(), job_scaling::launch_step(m_order.job, m_launch.has_main));
    for (std::uint32_t i = 0; i < m_order.count; ++i) m_running.push_back(m_order.first + i);
}

job_part hosted_job::describe() const {
    job_part part;
    part.job = m_order.job;
    part.program = m_order.argv[0];
    part.by = m_order.by;
    part.since = std::chrono::duration_cast<std::chrono::seconds>(m_since.time_since_epoch()).count();
    part.peers = m_order.peers;
    const std::lock_guard lock(m_mutex);
    part.here = m_running;
    return part;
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
    if (!m_launch.output_filter) return add_filtered(std::move(what));
    for (happening& each : m_launch.output_filter(std::move(what))) add_filtered(std::move(each));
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

void hosted_job::forget(std::uint32_t peer) {
    {
        const std::lock_guard lock(m_mutex);
        std::erase(m_running, peer);
        m_has_ended = m_running.empty();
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
    job_roots now = m_roots;
    now.is_ending = m_wish != wish::go_on || m_has_ended;
    now.is_suspended = !now.is_ending && m_state == job_state::suspended;
    return now;
}

void hosted_job::update_roots(bool is_changing) {
    job_roots now{.is_changing = is_changing};
    for (const peer_process& each : m_processes) {
        const process_group& group = each.lifecycle.process();
        if (group.has_ended()) continue;
        now.leaders.push_back(group.pid());
        if (group.cgroup() != nullptr) now.cgroups.push_back(group.cgroup()->folder());
    }
    const std::lock_guard lock(m_mutex);
    m_roots = std::move(now);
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
        if (!job->m_launch.has_main && !job->m_launch.runs_ranks) end(*job, false, true);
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

std::shared_ptr<hosted_job> job_host::start(job_order order, launch_options launch) {
    if (order.argv.empty() || order.job.empty() || order.count == 0 || order.count > peers_max)
        throw std::runtime_error("a job without a program or peers, or with more than " + std::to_string(peers_max) + " on one machine");
    auto job = std::make_shared<hosted_job>(std::move(order), std::move(launch));
    {
        const std::lock_guard lock(m_mutex);
        if (m_is_closing) throw std::runtime_error("this machine's peerd is shutting down");
        m_jobs.push_back(job);
    }
    wake();
    return job;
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

void job_host::apply_state(hosted_job& job) {
    const std::lock_guard lock(job.m_mutex);
    for (const int number : std::exchange(job.m_signals, {})) {
        for (const auto& each : job.m_processes) each.lifecycle.process().signal_program(number);
    }
    const job_state state = job.m_wish == hosted_job::wish::go_on ? job.m_state : job_state::running;
    const job_state before = std::exchange(job.m_applied_state, state);
    if (state == before) return;
    job.m_pause.set_paused(state != job_state::running);
    if (state != job_state::suspended && before != job_state::suspended) return;
    for (const auto& each : job.m_processes) each.lifecycle.process().signal(state == job_state::suspended ? SIGSTOP : SIGCONT);
}

void job_host::say_stopped(hosted_job& job, const std::string& by) {
    happening h;
    h.kind = happening::what::stopped;
    h.text = by;
    job.add(std::move(h));
}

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
    m_pass_us = wall_clock_us();
    const std::vector<std::shared_ptr<hosted_job>> all = jobs();
    bool is_idle = true;
    for (const auto& job : all) {
        if (is_closing && job->m_done == hosted_job::wish::go_on) {
            job->m_is_evicted = true;
            end(*job, false, true);
        }
        if (!job->m_has_begun) begin(*job);
        heed_wish(*job);
        read_ready(*job);
        apply_state(*job);
        reap(*job);
        job->update_roots(false);
        is_idle = is_idle && job->m_processes.empty();
    }
    if (is_closing && is_idle) return false;
    if (m_memory && !is_idle && m_memory->is_nearly_full(steady::now())) free_memory(all);
    forget_oldest();
    wait_for_events(all);
    return true;
}

void job_host::begin(hosted_job& job) {
    job.m_has_begun = true;
    start_peers(job, job.m_launch.has_main ? 1 : job.m_order.count);
}

void job_host::open_rendezvous(hosted_job& job) {
    const std::string address = own_host_of(job.m_order) + ":" + std::to_string(job.m_rendezvous.emplace().number());
    add_rendezvous(job.m_order.environment, address);
    job.add({happening::what::listening, 0, 0, address});
}

void job_host::start_process(hosted_job& job, supervisor& lifecycle, std::uint32_t number) {
    const bool is_main = job.m_launch.has_main && number == 0;
    program p = describe_hosted_program(job.m_order, job.m_launch, number, job.m_key.get(), m_bound_host);
    if (m_cgroups) p.cgroup = m_cgroups->add(job.id(), number, p.limits);
    job.update_roots(true);
    lifecycle.start(std::move(p));
    job.m_monitor->on_start(number, lifecycle.process().pid());
    if (is_main) job.m_main_pid = lifecycle.process().pid();
}

void job_host::start_peers(hosted_job& job, std::uint32_t until) {
    const job_order& order = job.m_order;
    try {
        if (!job.m_key) job.m_key = secret_file(std::exchange(job.m_order.key, {}), secret::of_one_child);
        if (job.m_launch.runs_ranks && order.first == 0) open_rendezvous(job);
        for (; job.m_started < until; ++job.m_started) {
            const std::uint32_t number = order.first + job.m_started;
            const bool is_essential = job.m_launch.runs_ranks || (job.m_launch.has_main && number == 0);
            supervisor lifecycle(number, is_essential ? 0 : max_restarts_of(order).value_or(0));
            start_process(job, lifecycle, number);
            job.m_processes.push_back({number, std::move(lifecycle)});
        }
        return;
    } catch (const start_failure& failure) {
        job.m_has_host_fault = is_host_fault(failure.error);
        happening h{happening::what::failed, order.first + job.m_started, failure.exit_code, failure.what};
        job.add(std::move(h));
    } catch (const std::exception& failure) {
        job.m_has_host_fault = is_host_fault(failure);
        happening h{happening::what::failed, order.first + job.m_started, 1, failure.what()};
        job.add(std::move(h));
    }
    forget_unstarted(job);
    end(job, true, true);
}

void job_host::forget_unstarted(hosted_job& job) {
    for (; job.m_started < job.m_order.count; ++job.m_started) job.forget(job.m_order.first + job.m_started);
}

void job_host::read_ready(hosted_job& job) {
    if (job.m_processes.empty()) return;
    const std::string address = job.m_processes.front().lifecycle.process().read_address().value_or("");
    if (address.empty() || job.m_done != hosted_job::wish::go_on) return;
    job.m_order.environment.push_back("COVEY_JOIN=" + address);
    job.m_monitor->set_address(address);
    job.add({happening::what::listening, 0, 0, address});
    start_peers(job, job.m_order.count);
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
    for (auto& each : job.m_processes) {
        each.lifecycle.cancel_restart();
        if (wanted == hosted_job::wish::kill) each.lifecycle.process().kill();
        // Without its main peer a job has nowhere to move to.
        const bool may_drain = !job.m_launch.has_main && !job.m_launch.runs_ranks;
        each.lifecycle.process().stop(may_drain ? worker_grace(job.m_launch.stop_grace) : job.m_launch.stop_grace);
    }
}

void job_host::read_output(hosted_job& job, hosted_job::peer_process& of) {
    for (const bool is_error : {false, true}) {
        of.lifecycle.process().read_output(is_error, [&](std::string_view bytes) {
            if (is_error) of.has_open_error_line = !bytes.ends_with('\n');
            if (is_error) of.first_errors += bytes.substr(0, first_error_bytes_max - of.first_errors.size());
            job.add({is_error ? happening::what::error_output : happening::what::output, of.number, 0, std::string(bytes)});
        });
    }
}

void job_host::reap(hosted_job& job) {
    job.m_processes.remove_if([&](hosted_job::peer_process& each) {
        if (supervise(job, each)) return false;
        job.forget(each.number);
        if (job.m_launch.has_main && each.number == 0) {
            forget_unstarted(job);
            end(job, false, true);
        }
        return true;
    });
    if (!job.m_processes.empty()) return;
    job.m_launch.adjustments.clear();
    job.m_launch.wrappers.clear();
    job.m_launch.folder.reset();
    job.m_launch.scratch.reset();
    job.m_key.reset();
    job.m_rendezvous.reset();
    job.m_monitor->finish();
}

void job_host::on_peer_end(hosted_job& job, hosted_job::peer_process& peer) {
    const int status = peer.lifecycle.process().status();
    const bool may_restart = job.m_done == hosted_job::wish::go_on;
    const std::optional<crash_report> crash = peer.lifecycle.on_end(may_restart);
    const std::string refusal = status != 0 && !peer.lifecycle.has_run_peer() ? loader_message(peer.first_errors) : "";
    if (!refusal.empty() && may_restart) job.add({happening::what::failed, peer.number, exit_code_of(status), refusal});
    peer.why_ended = crash ? describe_crash(*crash) : describe_status(status);
    const bool was_killed_for_memory = crash && crash->cause == covey::crash_cause::out_of_memory;
    const bool is_explained = status != 0 && !peer.lifecycle.oom_explanation().empty();
    if (is_explained)
        peer.why_ended += (was_killed_for_memory ? ": " : ", after a child ran out of memory: ") + peer.lifecycle.oom_explanation();
    if (peer.number == 0) job.m_has_main_lacked_memory = was_killed_for_memory || is_explained;
    if (may_restart && status == 0) ++job.m_successes;
    if (may_restart && status != 0 && job.m_launch.runs_ranks) {
        job.add({happening::what::rank_failed, peer.number, status, rank_failure::of(status, m_pass_us, peer.why_ended).encode()});
        end(job, false, true);
    }
    if (!crash || job.m_launch.runs_ranks) return;
    if (peer.lifecycle.has_given_up()) peer.why_ended += ", and it has reached --max-restarts";
    const hosted_job::peer_process& main = job.m_processes.front();
    if (job.m_launch.has_main && main.number == 0 && peer.number != 0) main.lifecycle.notify(*crash);
    const bool was_killed_here = !may_restart && WIFSIGNALED(status) && (WTERMSIG(status) == SIGKILL || WTERMSIG(status) == SIGTERM);
    if (was_killed_here || !max_restarts_of(job.m_order)) return;
    covey::byte_buffer encoded;
    covey::wire::encode(encoded, *crash);
    job.add({happening::what::crashed, peer.number, status, std::string(covey::as_text(encoded.view()))});
}

/// The log ends with the main peer. A replica's folder may be used again.
void job_host::name_discarded_files(hosted_job& job, const hosted_job::peer_process& ended) {
    const auto is_left = [&ended](std::uint32_t number) { return number != ended.number; };
    const bool is_last = job.m_launch.has_main ? ended.number == 0 : std::ranges::none_of(job.describe().here, is_left);
    const bool is_later_batch = job.id().find('+') != std::string::npos && !job.id().ends_with("+1");
    const std::string names = is_last && !is_later_batch && !job.id().starts_with("app:") ? job.m_launch.folder->name_new_files() : "";
    if (names.empty()) return;
    job.add({happening::what::error_output, ended.number, 0,
             std::string(ended.has_open_error_line ? "\n" : "") + "peerd: warning: the working directory is discarded, with " + names +
                 "; `peerd submit` keeps files with --output PATH or --volume\n"});
}

bool job_host::supervise(hosted_job& job, hosted_job::peer_process& peer) {
    const bool has_just_ended = peer.lifecycle.process().update();
    // What it says before its end stands before that.
    if (has_just_ended || peer.lifecycle.process().has_ended() || !job.is_full()) read_output(job, peer);
    if (has_just_ended) on_peer_end(job, peer);
    try {
        if (peer.lifecycle.is_restart_due()) start_process(job, peer.lifecycle, peer.number);
    } catch (const start_failure& failure) {
        peer.why_ended = "it cannot be restarted: " + failure.what;
        peer.lifecycle.cancel_restart();
    } catch (const std::runtime_error& failure) {
        peer.why_ended = std::string("it cannot be restarted: ") + failure.what();
        peer.lifecycle.cancel_restart();
    }
    if (!peer.lifecycle.has_ended()) return true;
    if (peer.lifecycle.process().has_timed_out()) count_killed(1);
    name_discarded_files(job, peer);
    if (job.m_is_evicted && job.m_launch.runs_ranks) {
        job.add({happening::what::ended, peer.number, happening::lost_status, "its peerd has shut down"});
    } else {
        job.add({happening::what::ended, peer.number, peer.lifecycle.process().status(), peer.why_ended});
    }
    return false;
}

void job_host::free_memory(const std::vector<std::shared_ptr<hosted_job>>& all) {
    const process_table table;
    supervisor* victim = nullptr;
    std::int64_t max_excess = INT64_MIN;
    for (const auto& job : all) {
        for (auto& each : job->m_processes) {
            if (each.lifecycle.process().has_ended()) continue;
            if (!each.lifecycle.oom_explanation().empty()) return;  // its memory is about to be free
            const process_usage used = table.of_tree(each.lifecycle.process().pid());
            const auto excess = static_cast<std::int64_t>(std::max(used.resident_bytes, used.object_bytes)) -
                                (std::int64_t{job->m_launch.limits.memory_mib} << 20);
            if (excess > max_excess) victim = &each.lifecycle;
            max_excess = std::max(max_excess, excess);
        }
    }
    if (victim != nullptr) victim->kill_for_memory("its daemon's container was nearly full");
}

void job_host::forget_oldest() {
    const std::lock_guard lock(m_mutex);
    const auto has_ended = [](const std::shared_ptr<hosted_job>& job) { return job->m_has_begun && job->m_processes.empty(); };
    auto ended = static_cast<std::size_t>(std::count_if(m_jobs.begin(), m_jobs.end(), has_ended));
    std::erase_if(m_jobs, [&](const auto& job) { return ended > ended_max && has_ended(job) && ended-- > 0; });
}

void job_host::wait_for_events(const std::vector<std::shared_ptr<hosted_job>>& all) {
    std::vector<pollfd> fds{{m_wake.get(), POLLIN, 0}};
    steady::time_point wake_at = steady::time_point::max();
    for (const auto& job : all) {
        if (m_memory && !job->m_processes.empty()) wake_at = std::min(wake_at, m_memory->next_check());
        const bool has_room = !job->is_full();
        for (const auto& each : job->m_processes) wake_at = std::min(wake_at, each.lifecycle.watch(fds, has_room, has_room));
    }
    poll_until(fds, wake_at);
    std::uint64_t ignored = 0;
    static_cast<void>(!read(m_wake.get(), &ignored, sizeof ignored));
}

}  // namespace peerd
