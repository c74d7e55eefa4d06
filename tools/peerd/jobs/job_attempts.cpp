// The part of job_runner that starts the processes of one attempt, follows them and writes their log.
#include <peerd/jobs/job_runner.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/starter.hpp>
#include <peerd/hosting/host_faults.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/net/hello.hpp>
#include <covey/net/key.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/sched/machine.hpp>
#include <covey/task/schedule.hpp>

#include <cstdio>

#include <sys/wait.h>

namespace peerd {

namespace {

/// Gives the GPUs that a local app sees, without reserving them.
void share_all_gpus(launch_options& launch, const std::vector<std::string>& offered) {
    const std::vector<std::string> visible = covey::machine_gpus();
    launch.assigned_gpus = visible.empty() ? offered : visible;
    launch.variables.push_back("COVEY_GPUS=" + std::to_string(launch.assigned_gpus->size()));
}

/// Limits the processes to what the scheduler has given them, whatever the job's own environment says.
void grant_resources(launch_options& launch, const job_resources& needs, const job_share& share) {
    launch.assigned_gpus = share.gpus;
    launch.variables.push_back("COVEY_GPUS=" + std::to_string(needs.gpus));
    if (needs.memory_mib != 0) launch.variables.push_back("COVEY_MEMORY_MIB=" + std::to_string(needs.memory_mib));
    std::vector<std::string> custom;
    custom.reserve(needs.custom.size());
    for (const auto& [name, count] : needs.custom) custom.push_back(name + "=" + std::to_string(count));
    if (!custom.empty()) launch.variables.push_back("COVEY_RESOURCES=" + join_with_commas(custom));
}

/// An attached main process has the number 0, and belongs to the first share.
void attach_client(const job_spec& spec, job_order& order, launch_options& launch) {
    const std::string held = spec.settings.attachment.value_or("connection");
    if (has_attached_main(spec)) {
        ++order.peers;
        ++(launch.has_main ? order.count : order.first);
    }
    if (!launch.has_main || held == "connection") return;
    launch.attachment = std::make_shared<job_attachment>(held == "main"    ? attached::main
                                                         : held == "input" ? attached::input
                                                                           : attached::terminal);
    if (!has_attached_main(spec)) return;
    launch.attachment->cluster = value_in(order.environment, "COVEY_CLUSTER").value_or("");
    launch.attachment->key = order.key;
}

std::chrono::milliseconds as_limit(std::uint64_t seconds) { return std::chrono::seconds(std::min<std::uint64_t>(seconds, UINT32_MAX)); }

/// For a main process that has ended. Returns why the others have not started, or an empty text.
std::string unstarted_peers(const job_attempt& each) {
    const job_spec& spec = each.assignment.spec;
    if (spec.peers == 1 || each.has_listened || has_attached_main(spec)) return "";
    return "the program has ended without listening as a covey peer, so only 1 of its " + std::to_string(spec.peers) +
           " processes has run; --ranks and --array start copies of any program";
}

std::string own_log_line(const std::string& text) { return "peerd: " + covey::net::printable(text, attempt_reason_bytes_max) + "\n"; }

}  // namespace

job_order job_runner::order_of(const attempt& each) const {
    const job_assignment& assignment = each.assignment;
    const job_spec& spec = assignment.spec;
    const std::string token = std::to_string(assignment.token);
    job_order order;
    order.job = spec.id;
    order.program = spec.program;
    order.argv = spec.argv;
    order.environment.push_back(std::string(max_restarts_variable) + "=32");
    order.environment.insert(order.environment.end(),
                             {"COVEY_CLUSTER=job-" + token, "COVEY_JOB_ID=" + without_owner(array_of_batch(spec.id)),
                              "COVEY_JOB_TOKEN=" + token, "COVEY_JOB_STORAGE=" + m_setup.storage});
    if (spec.settings.history.instance) order.environment.push_back(instance_variable + ("=" + *spec.settings.history.instance));
    std::string volumes;
    for (const auto& [path, name] : spec.settings.volumes) volumes += (volumes.empty() ? "" : "\n") + path;
    if (!volumes.empty()) order.environment.push_back("COVEY_JOB_VOLUMES=" + volumes);
    order.environment.insert(order.environment.end(), spec.environment.begin(), spec.environment.end());
    if (each.policy.runs_ranks) {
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
attempt_log& job_runner::log_of(attempt& each) const {
    constexpr std::size_t max_idle_array_logs = 16;
    if (each.log) return *each.log;
    check_job_id(each.report.id);
    const std::string id = array_of_batch(each.report.id);
    const std::uint64_t first = each.assignment.spec.settings.history.first_log_segment();
    if (id == each.report.id) {
        each.log = std::make_shared<attempt_log>(m_setup.log_directory, id, log_start{first, each.assignment.token, each.has_main()});
        return *each.log;
    }
    const std::uint64_t tasks = each.assignment.spec.settings.array.all_tasks.value_or(1);
    const std::lock_guard lock(m_array_logs_mutex);
    std::shared_ptr<attempt_log>& shared = m_array_logs[{id, first}];
    if (!shared) shared = std::make_shared<attempt_log>(m_setup.log_directory, id, log_start{.min_segment = first, .tasks = tasks});
    each.log = shared;
    if (m_array_logs.size() > max_idle_array_logs)
        std::erase_if(m_array_logs, [](const auto& open) { return open.second.use_count() <= 1; });
    return *each.log;
}

/// Blocks. Takes the text of output.
void job_runner::write_to_log(attempt& each, happening& what) const {
    const std::lock_guard writing(log_of(each).mutex);
    job_log_writer& log = each.log->writer;
    const std::int64_t now = wall_clock_ms();
    if (each.policy.is_replica && what.peer == 0) {
        constexpr std::size_t max_error_bytes = 1000;
        std::unique_lock lock(m_mutex);
        if (what.kind == happening::what::error_output) each.last_errors += what.text;
        each.last_errors.erase(0, each.last_errors.size() - std::min(each.last_errors.size(), max_error_bytes));
        if (what.kind == happening::what::ended) {
            std::string line = each.last_line.empty() ? "the program ended with " + what.text : each.last_line;
            if (!each.last_line.empty() && WIFSIGNALED(what.status) && WTERMSIG(what.status) == SIGKILL)
                line += "; it was killed because it did not end after SIGTERM (see peerd deploy --stop-grace)";
            lock.unlock();
            log.end_lines(0, now);
            log.append({now, 0, true, own_log_line(line)});
        }
    }
    if (what.kind == happening::what::output && what.status == task_batch::first_output) log.begin_task(what.peer);
    if (what.kind == happening::what::output || what.kind == happening::what::error_output)
        return log.append({now, what.peer, what.kind == happening::what::error_output, std::move(what.text)});
    if (what.kind == happening::what::rank_failed) {
        log.end_lines(what.peer, now);
        log.append({now, what.peer, true,
                    own_log_line("rank " + std::to_string(what.peer) + " ended with " + rank_failure::decode(what.text).how)});
    }
    if (what.kind != happening::what::ended && what.kind != happening::what::crashed && what.kind != happening::what::failed) return;
    log.end_lines(what.peer, now);
    if (const auto crash = what.kind == happening::what::crashed && what.peer != 0 ? decode_crash(what.text) : std::nullopt)
        log.append({now, what.peer, true, own_log_line("this process was ended by " + describe_crash(*crash))});
    if (what.kind == happening::what::failed) log.append({now, what.peer, true, own_log_line("cannot start: " + what.text)});
    if (each.policy.runs_ranks || each.batch) return;  // `save_log` ends the log of ranks
    const bool has_lacked_memory = what.kind == happening::what::ended && each.processes->has_main_lacked_memory();
    if (has_lacked_memory && what.peer == 0 && !each.policy.is_replica)
        log.append({now, 0, true, own_log_line("this process ended with " + what.text)});
    if (what.kind == happening::what::ended && what.peer == 0 && !WIFSIGNALED(what.status) && !unstarted_peers(each).empty())
        log.append({now, 0, true, own_log_line(unstarted_peers(each))});
    if (what.kind == happening::what::ended && what.peer == 0) log.finish(what.status != 0);
    if (what.kind == happening::what::failed) log.finish(false);
}

/// Blocks.
void job_runner::append_own_line(attempt& each, const std::string& line) const try {
    constexpr std::size_t max_remembered_lines = 1000;
    attempt_log& log = log_of(each);
    const std::lock_guard lock(log.mutex);
    if (log.own_lines.contains(line)) return;
    if (is_batch_id(each.report.id) && log.own_lines.size() < max_remembered_lines) log.own_lines.insert(line);
    log.writer.end_lines(each.assignment.share.first, wall_clock_ms());
    log.writer.append({wall_clock_ms(), each.assignment.share.first, true, own_log_line(line)});
} catch (const std::exception&) {
    // The job does not depend on its log.
}

/// Ends the log, makes it durable here and on another daemon, and then lets the outcome be reported.
covey::task<void> job_runner::save_log(attempt& each) {
    const auto sync = [&]() -> std::optional<std::uint64_t> {
        const std::lock_guard lock(each.log->mutex);
        if (!is_batch_id(each.report.id))
            each.log->writer.finish(each.policy.runs_ranks && each.processes && !each.processes->has_succeeded());
        return each.log->writer.sync();
    };
    const std::string id = array_of_batch(each.report.id);
    try {
        if (each.log) {
            const auto alone = co_await each.log->saving.lock();
            const std::optional<std::uint64_t> first = co_await covey::blocking(sync);
            if (first && each.policy.is_scheduled) co_await m_setup.copy_log(id, *first);
        }
    } catch (const std::exception&) {
        // The job does not depend on its log.
    }
    const std::lock_guard lock(m_mutex);
    if (each.stage != attempt_stage::saving_log) co_return;
    each.stage = attempt_stage::running;
    m_setup.on_change();
}

covey::task<void> job_runner::prepare_batch(attempt& each, hosted_job& processes, std::string folder) {
    const job_spec& spec = each.assignment.spec;
    std::shared_ptr<task_batch> batch;
    bool is_quiet = false;
    co_await covey::blocking([&] {
        const std::optional<std::string>& lines = spec.settings.array.lines;
        batch = std::make_shared<task_batch>(spec, each.assignment.token, lines ? require_blob(m_host.programs(), *lines) : "");
        if (batch->size() > 1) stamp_task_folder(folder, spec.settings);
        batch->prepare_outputs(processes.base_program(), folder);
        is_quiet = log_of(each).has_batch.exchange(true);
    });
    program& shell = processes.base_program();
    if (is_quiet) shell.environment.push_back(quiet_starter_variable + std::string("=1"));
    batch->wrap(shell, task_folder_check(shell, folder, spec.settings));
    processes.set_filter(batch);
    const std::lock_guard lock(m_mutex);
    each.batch = std::move(batch);
}

covey::task<void> job_runner::launch(attempt& each) {
    const job_spec& spec = each.assignment.spec;
    check_job_id(spec.id);
    job_order order = order_of(each);
    launch_options options;
    options.runs_ranks = each.policy.runs_ranks;
    options.has_main = each.has_main() && !options.runs_ranks;
    options.limits = {spec.needs.cpus, spec.needs.memory_mib};
    options.token = each.assignment.token;
    options.layout.starts_in_own_folder = !spec.settings.outputs.empty();
    if (spec.settings.stop_grace_s) options.stop_grace = as_limit(*spec.settings.stop_grace_s);
    if (each.policy.is_scheduled) grant_resources(options, spec.needs, each.assignment.share);
    if (spec.settings.replica.home || spec.settings.replica.gateway) share_all_gpus(options, m_setup.identity.gpus);
    options.log = [this, &each](const std::string& line) { append_own_line(each, line); };
    options.layout.is_confined = !owner_in(spec.id).empty();
    if (options.layout.is_confined || is_batch_id(spec.id)) options.layout.program_name = spec.argv.at(0);
    co_await m_setup.prepare(spec, order, options);
    options.log = nullptr;
    const bool needs_key = each.has_main() && max_peers_of(spec) > order.count;
    const std::string line = "job " + spec.id + " of " + covey::net::printable(spec.by, 200) + ": " + std::to_string(order.count) + " of " +
                             std::to_string(order.peers) + " peers of " + covey::net::printable(spec.argv[0], 200) + "\n";
    attach_client(spec, order, options);
    std::shared_ptr<hosted_job> processes;
    co_await covey::blocking([&] { processes = std::make_shared<hosted_job>(order, options); });
    if (is_batch_id(spec.id)) co_await prepare_batch(each, *processes, options.folder->path());
    const std::lock_guard lock(m_mutex);
    if (steady_ms() >= m_lease_end) expire();
    if (each.is_over()) co_return;
    if (m_setup.identity.storage.empty() && each.has_main() && !each.batch && !each.policy.is_replica) {
        const std::optional<std::string>& instance = spec.settings.history.instance;
        each.journal = value_in(options.variables, "COVEY_JOB_STORAGE").value_or(m_setup.storage) + "/jobs/" + without_owner(spec.id) +
                       (instance ? "@" + *instance : "");
    }
    if (needs_key) each.report.key = order.key;
    if (!each.batch) std::fputs(line.c_str(), stderr);
    if (spec.settings.time_limit_s && each.policy.is_essential) each.time_limit_end = steady_ms() + as_limit(*spec.settings.time_limit_s);
    std::shared_ptr<job_companion> companion = std::move(options.companion);
    m_host.start(processes);
    each.processes = std::move(processes);
    each.stage = attempt_stage::running;
    if (companion) companion->start(each.processes);
    each.companion = std::move(companion);
}

void job_runner::note(attempt& each, const happening& what) {
    const std::lock_guard lock(m_mutex);
    if (what.kind == happening::what::failed) {
        each.stage = attempt_stage::saving_log;
        settle_failed_start(each, what.status != 0 ? what.status : 1, what.text, each.has_main() && what.peer != 0,
                            each.processes->has_host_fault());
    } else if (what.kind == happening::what::rank_failed) {
        const rank_failure failure = rank_failure::decode(what.text);
        note_rank_failure(each, exit_code_of(what.status),
                          "rank " + std::to_string(what.peer) + " on " + m_setup.identity.name + " ended with " + failure.how,
                          failure.at_us);
    } else if (what.kind == happening::what::ended && what.peer == 0 && !each.policy.runs_ranks) {
        each.stage = attempt_stage::saving_log;
        settle(each, attempt_outcome::exited, exit_code_of(what.status), what.text);
    } else if (what.kind == happening::what::listening) {
        each.report.main_address = what.text;
        each.has_listened = true;
        m_setup.on_change();
    }
}

/// Blocks. A job that is to end waits for nobody.
bool job_runner::waits_for_reader(attempt& each) const {
    const std::optional<std::uint64_t> segment = m_log_holds.slowest(array_of_batch(each.assignment.spec.id));
    if (!segment) return false;
    if (const std::lock_guard writing(each.log->mutex); !each.log->writer.is_far_ahead_of(*segment)) return false;
    const std::lock_guard lock(m_mutex);
    return each.wish == attempt_wish::run && each.report.state == attempt_outcome::running && !each.has_timed_out && !m_is_closing;
}

covey::task<void> job_runner::follow(attempt& each) {
    hosted_job& processes = *each.processes;
    bool waits = false;
    const auto drain = [&] {
        log_of(each);
        // Only this task changes the stage of an attempt that has processes.
        while (each.stage != attempt_stage::saving_log) {
            waits = waits_for_reader(each);
            std::optional<happening> next = waits ? std::nullopt : processes.next();
            if (!next) break;
            m_host.has_read();
            if (each.companion && next->kind == happening::what::ended && next->peer == 0 && !each.policy.runs_ranks) {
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
        if (each.stage == attempt_stage::saving_log) {
            co_await save_log(each);
            continue;
        }
        if (processes.has_ended()) co_return;
        if (waits) {
            co_await covey::schedule_after(std::chrono::milliseconds(20));  // its processes wait once their pipes are full
        } else {
            co_await processes.changed().wait();
        }
    }
}

/// Blocks.
void job_runner::log_for_companion(attempt& each) const {
    for (const std::string& line : each.companion->take_log_lines()) append_own_line(each, line);
}

covey::task<void> job_runner::finish_companion(attempt& each) {
    m_host.end(*each.processes, true, true);  // they have ended, unless following them has failed
    std::string failure = co_await each.companion->finish();
    if (failure.empty() && each.main_end && each.main_end->status == 0 && !each.policy.is_replica) failure = unstarted_peers(each);
    if (each.policy.runs_ranks && !failure.empty()) {
        const std::lock_guard lock(m_mutex);
        note_rank_failure(each, 1, "on " + m_setup.identity.name + ": " + failure, INT64_MAX - 1);
    }
    std::optional<happening>& ended = each.main_end;
    if (each.batch && !failure.empty()) {
        each.batch->fail_all();
    } else if (ended && !failure.empty()) {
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
    bool is_lost = false, is_fault_of_host = false;
    std::string failure;
    int exit_code = 1;
    try {
        co_await launch(*each);
        if (each->processes) co_await follow(*each);
    } catch (const start_failure& e) {
        failure = e.what;
        exit_code = e.exit_code;
        is_fault_of_host = is_host_fault(e.error);
    } catch (const covey::error& e) {
        failure = e.what();
        is_lost = e.code() == covey::errc::unreachable;
    } catch (const std::exception& e) {
        failure = e.what();
        is_fault_of_host = is_host_fault(e);
    }
    // Storage reports a full disk as any other failure.
    if (!failure.empty() && !is_lost && !is_fault_of_host) co_await check_disks();
    if (each->policy.runs_ranks) {
        const std::lock_guard lock(m_mutex);
        each->time_limit_end = std::chrono::milliseconds::max();
    }
    if (each->companion) co_await finish_companion(*each);
    try {
        if (!failure.empty() && !is_lost) co_await covey::blocking([&] { append_own_line(*each, "cannot start: " + failure); });
    } catch (const std::exception&) {
        // The daemon is closing.
    }
    co_await save_log(*each);
    each->log.reset();
    const std::lock_guard lock(m_mutex);
    if (is_lost) {
        if (!each->policy.is_essential) each->wish = attempt_wish::drop;
        settle(*each, attempt_outcome::lost, exit_code, failure);
    } else if (!failure.empty()) {
        settle_failed_start(*each, exit_code, failure, each->has_main() && each->processes != nullptr, is_fault_of_host);
    }
    if (!failure.empty()) end(*each, true);
    if (each->policy.runs_ranks) settle_ranks(*each);
    if (is_extra_share(each->assignment.spec, each->assignment.share)) settle(*each, attempt_outcome::exited, 0, "");
    each->mark_over();
    m_setup.on_change();
}

}  // namespace peerd
