#include <peerd/jobs/job_runner.hpp>

#include <peerd/jobs/host_faults.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/net/hello.hpp>
#include <covey/net/key.hpp>
#include <covey/sched/blocking.hpp>

#include <algorithm>
#include <cstdio>

#include <sys/wait.h>

namespace peerd {

namespace {

using attempt_outcome = attempt_report::outcome;

constexpr std::size_t attempt_reason_bytes_max = 2000;
constexpr std::size_t max_remembered_rank_starts = 1000;

/// Limits a peer to what the scheduler has given it, whatever the job's own environment says. A rank sees the GPUs of its whole share:
/// it selects its own by LOCAL_RANK, and NCCL needs the others for direct transfers.
void grant_resources(program& process, const job_resources& needs, const job_share& share, std::uint32_t number, bool is_rank) {
    std::string gpus;
    const std::size_t first = is_rank ? 0 : std::size_t{number - share.first} * needs.gpus;
    for (std::size_t i = 0; i < (is_rank ? share.gpus.size() : needs.gpus); ++i)
        gpus.append(i == 0 ? "" : ",").append(share.gpus.at(first + i));
    const auto set = [&process](const std::string& name, const std::string& value) {
        std::erase_if(process.environment, [prefix = name + "="](const std::string& each) { return each.starts_with(prefix); });
        process.environment.push_back(name + "=" + value);
    };
    set("CUDA_VISIBLE_DEVICES", gpus);
    set("COVEY_GPUS", std::to_string(needs.gpus));
    if (needs.memory_mib != 0) set("COVEY_MEMORY_MIB", std::to_string(needs.memory_mib));
    std::string custom;
    for (const auto& [name, count] : needs.custom)
        custom.append(custom.empty() ? "" : ",").append(name).append("=").append(std::to_string(count));
    if (!custom.empty()) set("COVEY_RESOURCES", custom);
}

std::optional<std::chrono::milliseconds> seconds_in_extra(const job_spec& spec, const char* key) {
    if (!spec.extras.contains(key)) return std::nullopt;
    return std::chrono::seconds(std::min<std::uint64_t>(number_extra(spec, key), UINT32_MAX));
}

std::string time_limit_reason(const job_spec& spec) {
    return "it reached its --time-limit of " + std::to_string(number_extra(spec, time_limit_extra)) + " s";
}

std::string own_log_line(const std::string& text) { return "peerd: " + covey::net::printable(text, attempt_reason_bytes_max) + "\n"; }

std::string crash_line(const std::string& encoded) {
    crash_report crash;
    covey::wire::decode_into(covey::as_bytes_view(encoded), crash);
    return own_log_line("this process was ended by " + describe_crash(crash));
}

}  // namespace

host_report job_runner::report() const {
    host_report report = m_setup.identity;
    const std::lock_guard lock(m_mutex);
    report.is_closing = report.is_closing || m_is_closing || m_is_draining;
    report.labels[ranks_label] = "yes";
    if (!m_fault.empty()) report.labels[fault_label] = "yes";
    for (const auto& each : m_attempts) {
        report.attempts.push_back(each->report);
        if (each->is_saving_log && !m_is_closing) report.attempts.back().state = attempt_outcome::running;
    }
    return report;
}

std::string job_runner::fault() const {
    const std::lock_guard lock(m_mutex);
    return m_fault;
}

covey::task<void> job_runner::check_disks() {
    const auto look = [this] {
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
    };
    co_await covey::blocking(look);
}

void job_runner::begin_draining() {
    const std::lock_guard lock(m_mutex);
    m_is_draining = true;
    for (const auto& each : m_attempts) {
        if (!each->is_essential()) end(*each, false);
    }
    m_setup.on_change();
}

bool job_runner::has_running_main() const {
    const std::lock_guard lock(m_mutex);
    return std::any_of(m_attempts.begin(), m_attempts.end(),
                       [](const auto& each) { return each->is_essential() && !each->is_over && !each->is_replica(); });
}

bool job_runner::is_idle() const {
    const std::lock_guard lock(m_mutex);
    return std::none_of(m_attempts.begin(), m_attempts.end(), [](const auto& each) { return each->is_essential(); });
}

std::vector<replica_attempt> job_runner::poll_replicas() {
    std::vector<replica_attempt> all;
    const std::lock_guard lock(m_mutex);
    for (const auto& each : m_attempts) {
        if (!each->is_replica() || std::exchange(each->is_polled_over, each->is_over)) continue;
        all.push_back({std::shared_ptr<const job_assignment>(each, &each->assignment), each->report,
                       each->processes ? each->processes->main_pid() : 0, each->is_dropped || each->is_stopping, each->is_over,
                       each->last_errors, each->stopped_by});
    }
    std::erase_if(m_attempts, [](const auto& each) { return each->is_local && each->is_polled_over; });
    return all;
}

void job_runner::start_local_replica(job_spec spec, std::uint64_t token) {
    const auto added = std::make_shared<attempt>();
    added->is_local = true;
    added->report.id = spec.id;
    added->report.token = added->assignment.token = token;
    added->assignment.spec = std::move(spec);
    added->assignment.share.count = 1;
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
        if (each->is_replica() && each->has_main() && each->processes) continue;
        if (!each->processes) settle(*each, attempt_outcome::lost, 0, "");
        end(*each, false);
    }
}

void job_runner::end(attempt& each, bool now) {
    if (each.processes) {
        m_host.end(*each.processes, now, true);
    } else {
        each.is_over = true;
    }
}

/// The first outcome counts.
void job_runner::settle(attempt& each, attempt_outcome state, int exit_code, std::string reason) {
    if (each.report.state != attempt_outcome::running) return;
    if (each.has_timed_out && state == attempt_outcome::exited && !each.has_ranks()) {
        exit_code = timed_out_exit_code;
        reason = time_limit_reason(each.assignment.spec);
    }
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

void job_runner::settle_failed_start(attempt& each, int exit_code, std::string reason, bool has_main_started) {
    const bool may_repeat = !has_main_started || each.assignment.spec.max_requeues != 0;
    if (!may_repeat || (m_fault.empty() && !names_host_fault(reason)))
        return settle(each, attempt_outcome::cannot_start, exit_code, std::move(reason));
    m_next_write_test = {};
    settle(each, attempt_outcome::lost, attempt_report::refused_exit_code, std::move(reason));
}

void job_runner::check_lease() {
    const std::lock_guard lock(m_mutex);
    if (steady_ms() >= m_lease_end) expire();
}

void job_runner::enforce_time_limits() {
    for (const auto& each : m_attempts) {
        if (each->is_over || steady_ms() < each->time_limit_end || std::exchange(each->has_timed_out, true)) continue;
        if (each->has_ranks()) note_rank_failure(*each, timed_out_exit_code, time_limit_reason(each->assignment.spec), wall_clock_us());
        end(*each, false);
    }
}

void job_runner::expire() {
    for (const auto& each : m_attempts) {
        if (each->is_over || each->is_replica()) continue;
        if (each->report.state == attempt_outcome::running)
            std::fprintf(stderr, "job %s: killed, because this daemon's lease has expired\n", each->report.id.c_str());
        settle(*each, attempt_outcome::lost, 0, "the lease of daemon " + m_setup.identity.name + " expired");
        each->is_dropped = each->is_dropped || !each->is_essential();  // workers start again if they are still assigned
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
        return each->report.id == assignment.spec.id || (shares_gpu && !each->is_over);
    };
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
        if (each->is_local) continue;
        if (each->is_replica() && (each->has_main() || found != assigned.end())) {
            each->is_dropped = each->is_dropped || found == assigned.end();
            each->is_stopping = each->is_dropped || !found->stopped_by.empty();
            each->stopped_by = each->is_dropped ? "" : found->stopped_by;
        } else if (found == assigned.end()) {
            each->is_dropped = true;
            end(*each, each->is_essential());
        } else if (!found->stopped_by.empty() && !std::exchange(each->is_stopping, true)) {
            if (!each->processes) settle(*each, attempt_outcome::exited, 128 + SIGTERM, "");
            end(*each, false);
        }
    }
    std::erase_if(m_attempts,
                  [](const auto& each) { return each->is_dropped && (each->is_replica() ? each->is_polled_over : each->is_over); });
    for (const job_assignment& assignment : assigned) {
        if (!may_start(assignment)) continue;
        const auto added = std::make_shared<attempt>();
        added->assignment = assignment;
        added->report.id = assignment.spec.id;
        added->report.token = assignment.token;
        m_attempts.push_back(added);
        const std::pair start(assignment.spec.id, assignment.token);
        if (added->is_essential() && assignment.share.boot != m_setup.identity.boot) {
            added->is_over = true;
            settle(*added, attempt_outcome::lost, 0, "daemon " + m_setup.identity.name + " was restored");
        } else if (std::find(m_started_ranks.begin(), m_started_ranks.end(), start) != m_started_ranks.end()) {
            added->is_over = true;
            settle(*added, attempt_outcome::lost, 0, "a leader whose peerd is too old for --ranks has ended them");
        } else if (assignment.stopped_by.empty()) {
            if (added->has_ranks()) m_started_ranks.push_back(start);
            if (m_started_ranks.size() > max_remembered_rank_starts) m_started_ranks.pop_front();
            m_tasks.spawn(run(added));
        } else {
            added->is_over = true;
            settle(*added, attempt_outcome::exited, 128 + SIGTERM, "");
        }
    }
}

job_order job_runner::order_of(const attempt& each) const {
    const job_assignment& assignment = each.assignment;
    const job_spec& spec = assignment.spec;
    const std::string token = std::to_string(assignment.token);
    job_order order;
    order.job = spec.id;
    order.program = spec.program;
    order.argv = spec.argv;
    order.environment.push_back(std::string(max_restarts_variable) + "=32");
    order.environment.insert(order.environment.end(), spec.environment.begin(), spec.environment.end());
    order.environment.insert(order.environment.end(), {"COVEY_CLUSTER=job-" + token, "COVEY_JOB_ID=" + spec.id, "COVEY_JOB_TOKEN=" + token,
                                                       "COVEY_JOB_STORAGE=" + m_setup.storage});
    if (const auto instance = spec.extras.find(instance_extra); instance != spec.extras.end()) {
        // A daemon of an earlier version keeps only the extra when it resumes a job.
        const std::string variable = instance_variable + ("=" + instance->second);
        if (std::count(spec.environment.begin(), spec.environment.end(), variable) == 0) order.environment.push_back(variable);
    }
    if (each.has_ranks()) {
        if (!each.has_main()) add_rendezvous(order.environment, assignment.main_address);
    } else {
        if (!each.has_main()) order.environment.push_back("COVEY_JOIN=" + assignment.main_address);
        order.key = each.has_main() ? covey::net::cluster_key::generate().to_text() : assignment.key;
    }
    order.bind = m_setup.address + ":0";
    order.by = spec.by;
    order.first = assignment.share.first;
    order.count = assignment.share.count;
    order.peers = spec.peers;
    order.threads = spec.needs.cpus;
    return order;
}

/// Blocks.
job_log_writer& job_runner::log_of(attempt& each) const {
    check_job_id(each.report.id);
    const log_start start{number_extra(each.assignment.spec, instance_extra), each.assignment.token, each.has_main()};
    return each.log ? *each.log : each.log.emplace(m_setup.log_directory, each.report.id, start);
}

/// Blocks. Takes the text of output.
void job_runner::write_to_log(attempt& each, happening& what) const {
    job_log_writer& log = log_of(each);
    const std::int64_t now = wall_clock_ms();
    if (each.is_replica() && what.peer == 0) {
        constexpr std::size_t max_error_bytes = 1000;
        std::unique_lock lock(m_mutex);
        if (what.kind == happening::what::error_output) each.last_errors += what.text;
        each.last_errors.erase(0, each.last_errors.size() - std::min(each.last_errors.size(), max_error_bytes));
        if (what.kind == happening::what::ended) {
            const std::string line = each.last_line.empty() ? "the program ended with " + what.text : each.last_line;
            lock.unlock();
            log.end_lines(0, now);
            log.append({now, 0, true, own_log_line(line)});
        }
    }
    if (what.kind == happening::what::output || what.kind == happening::what::error_output)
        return log.append({now, what.peer, what.kind == happening::what::error_output, std::move(what.text)});
    if (what.kind == happening::what::rank_failed) {
        log.end_lines(what.peer, now);
        log.append({now, what.peer, true,
                    own_log_line("rank " + std::to_string(what.peer) + " ended with " + rank_failure::decode(what.text).how)});
    }
    if (what.kind != happening::what::ended && what.kind != happening::what::crashed && what.kind != happening::what::failed) return;
    log.end_lines(what.peer, now);
    if (what.kind == happening::what::crashed && what.peer != 0) log.append({now, what.peer, true, crash_line(what.text)});
    if (what.kind == happening::what::failed) log.append({now, what.peer, true, own_log_line("cannot start: " + what.text)});
    if (each.has_ranks()) return;  // `save_log` ends the log
    const bool has_lacked_memory = what.kind == happening::what::ended && what.text.find(out_of_memory_text) != std::string::npos;
    if (has_lacked_memory && what.peer == 0 && !each.is_replica())
        log.append({now, 0, true, own_log_line("this process ended with " + what.text)});
    if (what.kind == happening::what::ended && what.peer == 0) log.finish(what.status != 0);
    if (what.kind == happening::what::failed) log.finish(false);
}

covey::task<void> job_runner::add_to_log(attempt& each, std::string line) {
    const auto append = [&] { log_of(each).append({wall_clock_ms(), each.assignment.share.first, true, own_log_line(line)}); };
    try {
        co_await covey::blocking(append);
    } catch (const std::exception&) {
        // The job does not depend on its log.
    }
}

/// Ends the log, makes it durable here and on another daemon, and then lets the outcome be reported.
covey::task<void> job_runner::save_log(attempt& each) {
    const auto sync = [&each]() -> std::optional<std::uint64_t> {
        if (!each.log) return std::nullopt;
        each.log->finish(each.has_ranks() && each.processes && !each.processes->has_succeeded());
        return each.log->sync();
    };
    try {
        const std::optional<std::uint64_t> first = co_await covey::blocking(sync);
        if (first && !each.is_local) co_await m_setup.copy_log(each.report.id, *first);
    } catch (const std::exception&) {
        // The job does not depend on its log.
    }
    const std::lock_guard lock(m_mutex);
    if (std::exchange(each.is_saving_log, false)) m_setup.on_change();
}

covey::task<void> job_runner::launch(attempt& each) {
    const job_spec& spec = each.assignment.spec;
    check_job_id(spec.id);
    job_order order = order_of(each);
    launch_options options;
    options.runs_ranks = each.has_ranks();
    options.has_main = each.has_main() && !options.runs_ranks;
    options.limits = {spec.needs.cpus, spec.needs.memory_mib};
    options.stop_grace = seconds_in_extra(spec, stop_grace_extra).value_or(options.stop_grace);
    options.adjustments.emplace_back(
        [needs = spec.needs, share = each.assignment.share, is_rank = options.runs_ranks](program& process, std::uint32_t number) {
            grant_resources(process, needs, share, number, is_rank);
        });
    for (const launch_step& step : m_setup.steps) co_await step(spec, order, options);
    if (const auto left = spec.extras.find(left_storage_extra); left != spec.extras.end() && each.has_main()) {
        std::string warning = "warning: the last start used the default storage of daemon " + left->second + ". Unless " +
                              m_setup.identity.name +
                              " now has that folder, its durable steps will RUN AGAIN; give all daemons the same --storage";
        co_await add_to_log(each, std::move(warning));
    }
    const auto look = [&] { return m_host.programs().find(spec.program); };
    std::optional<std::string> file = co_await covey::blocking(look);
    if (!file) throw std::runtime_error("the program was removed from the cache");
    const std::lock_guard lock(m_mutex);
    if (steady_ms() >= m_lease_end) expire();
    if (each.is_over) co_return;
    if (each.has_main() && max_peers_of(spec) > order.count) each.report.key = order.key;
    std::fprintf(stderr, "job %s of %s: %u of %u peers of %s\n", spec.id.c_str(), covey::net::printable(spec.by, 200).c_str(), order.count,
                 order.peers, covey::net::printable(spec.argv[0], 200).c_str());
    if (const auto limit = seconds_in_extra(spec, time_limit_extra); limit && each.is_essential())
        each.time_limit_end = steady_ms() + *limit;
    std::shared_ptr<job_companion> companion = std::move(options.companion);
    each.processes = m_host.start(std::move(order), std::move(*file), std::move(options));
    if (companion) companion->start(each.processes);
    each.companion = std::move(companion);
}

void job_runner::note(attempt& each, const happening& what) {
    const std::lock_guard lock(m_mutex);
    if (what.kind == happening::what::failed) {
        each.is_saving_log = true;
        settle_failed_start(each, what.status != 0 ? what.status : 1, what.text, each.has_main() && what.peer != 0);
    } else if (what.kind == happening::what::rank_failed) {
        const rank_failure failure = rank_failure::decode(what.text);
        note_rank_failure(each, exit_code_of(what.status),
                          "rank " + std::to_string(what.peer) + " on " + m_setup.identity.name + " ended with " + failure.how,
                          failure.at_us);
    } else if (what.kind == happening::what::ended && what.peer == 0 && !each.has_ranks()) {
        each.is_saving_log = true;
        settle(each, attempt_outcome::exited, exit_code_of(what.status), what.text);
    } else if (what.kind == happening::what::listening) {
        each.report.main_address = what.text;
        m_setup.on_change();
    }
}

covey::task<void> job_runner::follow(attempt& each) {
    hosted_job& processes = *each.processes;
    const auto drain = [&] {
        log_of(each);
        // Only this task changes is_saving_log.
        for (std::optional<happening> next; !each.is_saving_log && (next = processes.next());) {
            m_host.has_read();
            if (each.companion && next->kind == happening::what::ended && next->peer == 0 && !each.has_ranks()) {
                const std::lock_guard lock(m_mutex);
                each.time_limit_end = std::chrono::milliseconds::max();
                each.main_end = next;
                continue;
            }
            write_to_log(each, *next);
            note(each, *next);
        }
        if (each.companion) log_for_companion(each);
    };
    for (;;) {
        co_await covey::blocking(drain);
        if (each.is_saving_log) {
            co_await save_log(each);
            continue;
        }
        if (processes.has_ended()) co_return;
        co_await processes.changed().wait();
    }
}

/// Blocks.
void job_runner::log_for_companion(attempt& each) const {
    for (const std::string& line : each.companion->take_log_lines()) {
        log_of(each).end_lines(each.assignment.share.first, wall_clock_ms());
        log_of(each).append({wall_clock_ms(), each.assignment.share.first, true, own_log_line(line)});
    }
}

covey::task<void> job_runner::finish_companion(attempt& each) {
    m_host.end(*each.processes, true, true);  // they have ended, unless following them has failed
    const std::string failure = co_await each.companion->finish();
    if (each.has_ranks() && !failure.empty()) {
        const std::lock_guard lock(m_mutex);
        note_rank_failure(each, 1, "on " + m_setup.identity.name + ": " + failure, INT64_MAX - 1);
    }
    std::optional<happening>& ended = each.main_end;
    if (ended && !failure.empty()) {
        ended->text = ended->status == 0 ? failure : ended->text + "; " + failure;
        if (ended->status == 0) ended->status = W_EXITCODE(1, 0);
    }
    const auto write = [&] {
        log_for_companion(each);
        if (ended) write_to_log(each, *ended);
    };
    try {
        co_await covey::blocking(write);
    } catch (const std::exception&) {
        // The job does not depend on its log.
    }
    if (ended) note(each, *ended);
    each.companion.reset();
}

covey::task<void> job_runner::run(std::shared_ptr<attempt> each) {
    bool is_lost = false;
    std::string failure;
    int exit_code = 1;
    try {
        co_await launch(*each);
        if (each->processes) co_await follow(*each);
    } catch (const start_failure& e) {
        failure = e.what;
        exit_code = e.exit_code;
    } catch (const covey::error& e) {
        failure = e.what();
        is_lost = e.code() == covey::errc::unreachable;
    } catch (const std::exception& e) {
        failure = e.what();
    }
    if (each->has_ranks()) {
        const std::lock_guard lock(m_mutex);
        each->time_limit_end = std::chrono::milliseconds::max();
    }
    if (each->companion) co_await finish_companion(*each);
    if (!failure.empty() && !is_lost) {
        std::string line = "cannot start: " + failure;
        co_await add_to_log(*each, std::move(line));
    }
    co_await save_log(*each);
    each->log.reset();
    const std::lock_guard lock(m_mutex);
    if (is_lost) {
        each->is_dropped = each->is_dropped || !each->is_essential();
        settle(*each, attempt_outcome::lost, exit_code, failure);
    } else if (!failure.empty()) {
        settle_failed_start(*each, exit_code, failure, each->has_main() && each->processes != nullptr);
    }
    if (!failure.empty()) end(*each, true);
    if (each->has_ranks()) settle_ranks(*each);
    if (is_extra_share(each->assignment.spec, each->assignment.share)) settle(*each, attempt_outcome::exited, 0, "");
    each->is_over = true;
    m_setup.on_change();
}

}  // namespace peerd
