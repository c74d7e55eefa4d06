#include <peerd/jobs/job_runner.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/hosting/host_faults.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/sched/blocking.hpp>
#include <covey/sched/machine.hpp>

#include <algorithm>
#include <cstdio>

#include <unistd.h>

namespace peerd {

namespace {

std::string time_limit_reason(const job_spec& spec) {
    return "it reached its --time-limit of " + std::to_string(spec.settings.time_limit_s.value_or(0)) + " s";
}

}  // namespace

host_report job_runner::report() const {
    host_report report = m_setup.identity;
    const std::lock_guard lock(m_mutex);
    report.is_closing = report.is_closing || m_is_closing || m_is_draining;
    report.has_fault = !m_fault.empty();
    report.lent = lent();
    for (const auto& each : m_attempts) {
        report.attempts.push_back(each->report);
        if (each->stage == attempt_stage::preparing && each->report.state == attempt_outcome::running && each->report.reason.empty())
            report.attempts.back().reason = attempt_report::preparing;
        if (each->stage == attempt_stage::saving_log && !m_is_closing) report.attempts.back().state = attempt_outcome::running;
    }
    return report;
}

host_loan job_runner::lent() const {
    host_loan all;
    std::set<std::string> gpus;
    for (const auto& each : m_loans) {
        const std::shared_ptr<const host_loan> loan = each.lock();
        if (!loan) continue;
        all.cpus = std::min(all.cpus + loan->cpus, m_setup.identity.capacity.cpus);
        gpus.insert(loan->gpus.begin(), loan->gpus.end());
    }
    all.gpus.assign(gpus.begin(), gpus.end());
    return all;
}

/// A job has all the GPUs that are free, unless its variables say otherwise. As a submitted job does, it has CPUs only if it names a number.
std::shared_ptr<const host_loan> job_runner::lend(const job_order& order, bool runs_ranks) {
    const std::vector<std::string>& offered = m_setup.identity.gpus;
    std::vector<std::string> visible = covey::machine_gpus();
    if (visible.empty()) visible = offered;
    const std::optional<std::string> named = value_in(order.environment, "CUDA_VISIBLE_DEVICES");
    const bool wants_none = value_in(order.environment, "COVEY_GPUS") == "0";
    const auto is_wanted = [&](const std::string& gpu) {
        return named ? ("," + *named + ",").find("," + gpu + ",") != std::string::npos : !wants_none;
    };
    auto loan = std::make_shared<host_loan>();
    loan->cpus =
        static_cast<std::uint32_t>(std::min<std::uint64_t>(std::uint64_t{order.threads} * order.count, m_setup.identity.capacity.cpus));
    const std::lock_guard lock(m_mutex);
    const std::size_t all = visible.size();
    for (const std::string& gpu : offered) {
        const auto has_it = [&gpu](const auto& each) {
            return !each->is_over() && std::ranges::contains(each->assignment.share.gpus, gpu);
        };
        if (std::ranges::none_of(m_attempts, has_it)) {
            if (is_wanted(gpu)) loan->gpus.push_back(gpu);
        } else if (named && is_wanted(gpu)) {
            throw_failure(failure_code::conflict, "a submitted job has GPU " + gpu + "; with --gpus, this job waits for its own");
        } else {
            std::erase(visible, gpu);
        }
    }
    if (visible.size() != all && !named) {
        if (runs_ranks && !wants_none && visible.size() < order.count)
            throw_failure(failure_code::conflict, "submitted jobs leave only " + std::to_string(visible.size()) + " GPUs for " +
                                                      std::to_string(order.count) + " ranks; with --gpus 1, this job waits for its own");
        loan->visible_gpus = std::move(visible);
    }
    std::erase_if(m_loans, [](const auto& each) { return each.expired(); });
    m_loans.push_back(loan);
    m_setup.on_change();
    return loan;
}

std::string job_runner::fault() const {
    const std::lock_guard lock(m_mutex);
    return m_fault;
}

covey::task<void> job_runner::check_disks() {
    co_await covey::blocking([this] {
        std::unique_lock lock(m_mutex);
        const bool writes = !m_fault.empty() || steady_ms() >= m_next_write_test;
        if (writes) m_next_write_test = steady_ms() + std::chrono::minutes(1);
        lock.unlock();
        std::string found;
        for (std::size_t i = 0; i < m_setup.directories.size() && found.empty(); ++i)
            found = find_disk_fault(m_setup.directories[i], writes);
        lock.lock();
        if (std::exchange(m_fault, found) == found) return;
        std::fprintf(stderr, "peerd: this daemon takes %s%s\n", found.empty() ? "jobs again" : "no jobs: ", found.c_str());
        m_setup.on_change();
    });
}

void job_runner::begin_draining() {
    const std::lock_guard lock(m_mutex);
    m_is_draining = true;
    for (const auto& each : m_attempts) {
        if (!each->policy.is_essential) end(*each, false);
    }
    m_setup.on_change();
}

bool job_runner::has_running_main() const {
    const std::lock_guard lock(m_mutex);
    return std::any_of(m_attempts.begin(), m_attempts.end(),
                       [](const auto& each) { return each->policy.is_essential && !each->is_over() && !each->policy.is_replica; });
}

bool job_runner::is_idle() const {
    const std::lock_guard lock(m_mutex);
    return std::none_of(m_attempts.begin(), m_attempts.end(), [](const auto& each) { return each->policy.is_essential; });
}

std::vector<replica_attempt> job_runner::poll_replicas() {
    std::vector<replica_attempt> all;
    const std::lock_guard lock(m_mutex);
    for (const auto& each : m_attempts) {
        if (!each->policy.is_replica || each->stage == attempt_stage::polled) continue;
        if (each->is_over()) each->stage = attempt_stage::polled;
        all.push_back({std::shared_ptr<const job_assignment>(each, &each->assignment), each->report,
                       each->processes ? each->processes->main_pid() : 0, each->wish != attempt_wish::run, each->is_over(),
                       each->last_errors, each->stopped_by});
    }
    std::erase_if(m_attempts, [](const auto& each) { return !each->policy.is_scheduled && each->stage == attempt_stage::polled; });
    return all;
}

void job_runner::start_local_replica(job_spec spec, std::uint64_t token) {
    job_assignment assignment{std::move(spec), token, {}, {}, {}, {}};
    assignment.share.count = 1;
    const auto added = std::make_shared<attempt>(std::move(assignment), local_replica_policy);
    const std::lock_guard lock(m_mutex);
    if (m_is_closing) return;
    m_attempts.push_back(added);
    m_tasks.spawn(run(added));
}

void job_runner::end_replica(const std::string& id, std::uint64_t token, std::string failure) {
    const std::lock_guard lock(m_mutex);
    const auto is_it = [&](const auto& each) { return each->report.id == id && each->report.token == token; };
    const auto found = std::find_if(m_attempts.begin(), m_attempts.end(), is_it);
    if (found == m_attempts.end()) return;
    attempt& each = **found;
    each.last_line = std::move(failure);
    if (!each.processes) settle(each, attempt_outcome::exited, 128 + SIGTERM, "");
    end(each, false);
}

void job_runner::begin_closing() {
    const std::lock_guard lock(m_mutex);
    m_is_closing = true;
    for (const auto& each : m_attempts) {
        if (each->policy.is_ended_by_app() && each->processes) continue;
        if (!each->processes) settle(*each, attempt_outcome::lost, 0, "");
        end(*each, false);
    }
}

void job_runner::end(attempt& each, bool now) {
    if (each.processes) {
        m_host.end(*each.processes, now, true);
    } else {
        each.mark_over();
    }
}

/// The first outcome counts.
void job_runner::settle(attempt& each, attempt_outcome state, int exit_code, std::string reason) {
    if (each.report.state != attempt_outcome::running) return;
    if (each.has_timed_out && state == attempt_outcome::exited && !each.policy.runs_ranks) {
        exit_code = timed_out_exit_code;
        reason = time_limit_reason(each.assignment.spec);
    }
    check_journal(each);
    if (each.batch) each.report.key = encode_batch_outcome(each.batch->outcome());
    each.report.state = m_is_closing ? attempt_outcome::lost : state;
    each.report.exit_code = exit_code;
    each.report.reason = m_is_closing ? "daemon " + m_setup.identity.name + " shut down" : std::move(reason);
    each.report.reason.resize(std::min(each.report.reason.size(), attempt_reason_bytes_max));
    m_setup.on_change();
}

/// The earliest failure counts.
void job_runner::note_rank_failure(attempt& each, int exit_code, std::string reason, std::int64_t at_us) {
    if (each.report.state != attempt_outcome::running || at_us >= each.report.failure_time()) return;
    each.report.exit_code = exit_code;
    each.report.reason = std::move(reason);
    each.report.reason.resize(std::min(each.report.reason.size(), attempt_reason_bytes_max));
    each.report.set_failure_time(at_us);
    m_setup.on_change();
}

/// A rank that exits with 0 after a request to end has not finished its work.
void job_runner::settle_ranks(attempt& each) {
    if (each.report.exit_code != 0 || (each.processes && each.processes->has_succeeded()))
        return settle(each, attempt_outcome::exited, each.report.exit_code, each.report.reason);
    settle(each, attempt_outcome::exited, 128 + SIGTERM, "the ranks on " + m_setup.identity.name + " were stopped");
}

void job_runner::settle_failed_start(attempt& each, int exit_code, std::string reason, bool has_main_started, bool is_fault_of_host) {
    const bool may_repeat = !has_main_started || each.assignment.spec.max_requeues != 0;
    if (!may_repeat || (m_fault.empty() && !is_fault_of_host))
        return settle(each, attempt_outcome::cannot_start, exit_code, std::move(reason));
    m_next_write_test = {};
    settle(each, attempt_outcome::lost, attempt_report::refused_exit_code, std::move(reason));
}

void job_runner::check_lease() {
    const std::lock_guard lock(m_mutex);
    if (steady_ms() >= m_lease_end) expire();
}

void job_runner::check_journal(attempt& each) const {
    if (each.journal.empty() || each.report.has_journal || access(each.journal.c_str(), F_OK) != 0) return;
    each.report.has_journal = true;
    m_setup.on_change();
}

void job_runner::check_journals() {
    const std::lock_guard lock(m_mutex);
    for (const auto& each : m_attempts) check_journal(*each);
}

void job_runner::enforce_time_limits() {
    for (const auto& each : m_attempts) {
        // The limit applies to each task of a batch.
        if (const setting& limit = each->assignment.spec.settings.time_limit_s; limit && each->batch)
            each->time_limit_end = std::max<std::chrono::milliseconds>(
                each->time_limit_end, each->batch->last_end() + std::chrono::seconds(std::min<std::uint64_t>(*limit, UINT32_MAX)));
        if (each->is_over() || steady_ms() < each->time_limit_end || std::exchange(each->has_timed_out, true)) continue;
        if (each->policy.runs_ranks)
            note_rank_failure(*each, timed_out_exit_code, time_limit_reason(each->assignment.spec), wall_clock_us());
        end(*each, false);
    }
}

void job_runner::expire() {
    for (const auto& each : m_attempts) {
        if (each->is_over() || each->policy.is_replica) continue;
        if (each->report.state == attempt_outcome::running)
            std::fprintf(stderr, "job %s: killed, because this daemon's lease has expired\n", each->report.id.c_str());
        settle(*each, attempt_outcome::lost, 0, "the lease of daemon " + m_setup.identity.name + " expired");
        if (!each->policy.is_essential) each->wish = attempt_wish::drop;  // workers start again if they are still assigned
        end(*each, true);
    }
}

/// Processes of an earlier job may still be ending, and keep their GPUs until then.
bool job_runner::may_start(const job_assignment& assignment) const {
    const job_share& share = assignment.share;
    const bool is_ranks = has_ranks(assignment.spec);
    const bool is_ready = (share.first == 0 || !assignment.main_address.empty() || (is_ranks && !assignment.stopped_by.empty())) &&
                          (share.boot >= m_setup.identity.boot || (share.first != 0 && !is_ranks));
    const auto is_in_the_way = [&](const std::shared_ptr<attempt>& each) {
        const std::vector<std::string>& gpus = each->assignment.share.gpus;
        const bool shares_gpu = std::find_first_of(gpus.begin(), gpus.end(), share.gpus.begin(), share.gpus.end()) != gpus.end();
        return each->report.id == assignment.spec.id || (shares_gpu && !each->is_over());
    };
    const std::vector<std::string> lent_gpus = lent().gpus;
    if (std::ranges::find_first_of(lent_gpus, share.gpus) != lent_gpus.end() && assignment.stopped_by.empty()) return false;
    return is_ready && !m_is_closing && !m_is_draining && std::none_of(m_attempts.begin(), m_attempts.end(), is_in_the_way);
}

void job_runner::apply(const std::vector<job_assignment>& assigned, std::chrono::milliseconds sent) {
    const std::lock_guard lock(m_mutex);
    if (steady_ms() >= m_lease_end) expire();
    m_lease_end = sent + std::chrono::milliseconds(m_setup.identity.lease_ms);
    if (steady_ms() >= m_lease_end) return;
    enforce_time_limits();
    for (const auto& each : m_attempts) {
        const auto found = std::find_if(assigned.begin(), assigned.end(), [&](const job_assignment& a) {
            return a.spec.id == each->report.id && a.token == each->report.token;
        });
        if (!each->policy.is_scheduled) continue;
        const bool is_assigned = found != assigned.end();
        const attempt_wish before = each->wish;
        if (!is_assigned || !found->stopped_by.empty())
            each->wish = std::max(before, is_assigned ? attempt_wish::stop : attempt_wish::drop);
        if (each->policy.is_ended_by_app() || (each->policy.is_replica && is_assigned)) {
            each->stopped_by = each->wish == attempt_wish::drop ? "" : found->stopped_by;
        } else if (!is_assigned) {
            end(*each, each->policy.is_essential);
        } else if (each->wish != before) {
            if (!each->processes) settle(*each, attempt_outcome::exited, 128 + SIGTERM, "");
            end(*each, false);
        }
    }
    std::erase_if(m_attempts, [](const auto& each) {
        return each->wish == attempt_wish::drop && each->stage >= (each->policy.is_replica ? attempt_stage::polled : attempt_stage::over);
    });
    for (const job_assignment& assignment : assigned) {
        if (!may_start(assignment)) continue;
        const auto added = std::make_shared<attempt>(assignment, policy_for(assignment));
        m_attempts.push_back(added);
        if (added->policy.is_essential && assignment.share.boot != m_setup.identity.boot) {
            added->mark_over();
            settle(*added, attempt_outcome::lost, 0, "daemon " + m_setup.identity.name + " was restored");
        } else if (assignment.stopped_by.empty()) {
            m_tasks.spawn(run(added));
        } else {
            added->mark_over();
            settle(*added, attempt_outcome::exited, 128 + SIGTERM, "");
        }
    }
}

}  // namespace peerd
