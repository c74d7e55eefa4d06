#include <peerd/jobs/job_runner.hpp>

#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_log.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/net/hello.hpp>
#include <covey/net/key.hpp>
#include <covey/sched/blocking.hpp>

#include <algorithm>
#include <cstdio>

namespace peerd {

namespace {

using attempt_outcome = attempt_report::outcome;

constexpr std::size_t attempt_reason_bytes_max = 2000;

/// Limits a peer to what the scheduler has given it, whatever the job's own environment says.
void grant_resources(program& process, const job_resources& needs, const job_share& share, std::uint32_t number) {
    std::string gpus;
    const std::size_t first = std::size_t{number - share.first} * needs.gpus;
    for (std::size_t i = 0; i < needs.gpus; ++i) gpus.append(i == 0 ? "" : ",").append(share.gpus.at(first + i));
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
    report.is_closing = m_is_closing;
    for (const auto& each : m_attempts) report.attempts.push_back(each->report);
    return report;
}

bool job_runner::is_idle() const {
    const std::lock_guard lock(m_mutex);
    return std::none_of(m_attempts.begin(), m_attempts.end(), [](const auto& each) { return each->has_main(); });
}

void job_runner::begin_closing() {
    const std::lock_guard lock(m_mutex);
    m_is_closing = true;
    for (const auto& each : m_attempts) {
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
    each.report.state = m_is_closing ? attempt_outcome::lost : state;
    each.report.exit_code = exit_code;
    each.report.reason = m_is_closing ? "daemon " + m_setup.identity.name + " shut down" : std::move(reason);
    each.report.reason.resize(std::min(each.report.reason.size(), attempt_reason_bytes_max));
    m_setup.on_change();
}

void job_runner::check_lease() {
    const std::lock_guard lock(m_mutex);
    if (steady_ms() >= m_lease_end) expire();
}

void job_runner::expire() {
    for (const auto& each : m_attempts) {
        if (each->is_over) continue;
        if (each->report.state == attempt_outcome::running)
            std::fprintf(stderr, "job %s: killed, because this daemon's lease has expired\n", each->report.id.c_str());
        settle(*each, attempt_outcome::lost, 0, "the lease of daemon " + m_setup.identity.name + " expired");
        each->is_dropped = each->is_dropped || !each->has_main();  // workers start again if they are still assigned
        end(*each, true);
    }
}

/// Processes of an earlier job may still be ending, and keep their GPUs until then.
bool job_runner::may_start(const job_assignment& assignment) const {
    const job_share& share = assignment.share;
    const bool is_ready = share.first == 0 ? share.boot == m_setup.identity.boot : !assignment.main_address.empty();
    const auto is_in_the_way = [&](const std::shared_ptr<attempt>& each) {
        const std::vector<std::string>& gpus = each->assignment.share.gpus;
        const bool shares_gpu = std::find_first_of(gpus.begin(), gpus.end(), share.gpus.begin(), share.gpus.end()) != gpus.end();
        return each->report.id == assignment.spec.id || (shares_gpu && !each->is_over);
    };
    return is_ready && !m_is_closing && std::none_of(m_attempts.begin(), m_attempts.end(), is_in_the_way);
}

void job_runner::apply(const std::vector<job_assignment>& assigned, std::chrono::milliseconds sent) {
    const std::lock_guard lock(m_mutex);
    if (steady_ms() >= m_lease_end) expire();
    m_lease_end = sent + std::chrono::milliseconds(m_setup.identity.lease_ms);
    if (steady_ms() >= m_lease_end) return;
    for (const auto& each : m_attempts) {
        const auto found = std::find_if(assigned.begin(), assigned.end(), [&](const job_assignment& a) {
            return a.spec.id == each->report.id && a.token == each->report.token;
        });
        if (found == assigned.end()) {
            each->is_dropped = true;
            end(*each, each->has_main());
        } else if (!found->stopped_by.empty() && !std::exchange(each->is_stopping, true)) {
            if (!each->processes) settle(*each, attempt_outcome::exited, 128 + SIGTERM, "");
            end(*each, false);
        }
    }
    std::erase_if(m_attempts, [](const auto& each) { return each->is_dropped && each->is_over; });
    for (const job_assignment& assignment : assigned) {
        if (!may_start(assignment)) continue;
        const auto added = std::make_shared<attempt>();
        added->assignment = assignment;
        added->report.id = assignment.spec.id;
        added->report.token = assignment.token;
        m_attempts.push_back(added);
        if (assignment.stopped_by.empty()) {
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
    if (!each.has_main()) order.environment.push_back("COVEY_JOIN=" + assignment.main_address);
    order.key = each.has_main() ? covey::net::cluster_key::generate().to_text() : assignment.key;
    order.bind = m_setup.address + ":0";
    order.by = spec.by;
    order.first = assignment.share.first;
    order.count = assignment.share.count;
    order.peers = spec.peers;
    order.threads = spec.needs.cpus;
    return order;
}

covey::task<void> job_runner::add_to_log(const attempt& each, std::string line) {
    const auto append = [&] {
        check_job_id(each.report.id);
        job_log_writer(m_setup.log_directory, each.report.id)
            .append({wall_clock_ms(), each.assignment.share.first, true, own_log_line(line)});
    };
    try {
        co_await covey::blocking(append);
    } catch (const std::exception&) {
        // The job does not depend on its log.
    }
}

covey::task<void> job_runner::launch(attempt& each) {
    const job_spec& spec = each.assignment.spec;
    check_job_id(spec.id);
    job_order order = order_of(each);
    launch_options options;
    options.has_main = each.has_main();
    options.adjustments.emplace_back([needs = spec.needs, share = each.assignment.share](program& process, std::uint32_t number) {
        grant_resources(process, needs, share, number);
    });
    for (const launch_step& step : m_setup.steps) co_await step(spec, order, options);
    if (const auto left = spec.extras.find(left_storage_extra); left != spec.extras.end() && each.has_main()) {
        std::string warning = "warning: this start on " + m_setup.identity.name + " cannot see the default storage of daemon " +
                              left->second +
                              ", so durable steps that were recorded there will RUN AGAIN; give all daemons the same --storage";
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
    each.processes = m_host.start(std::move(order), std::move(*file), std::move(options));
}

void job_runner::note(attempt& each, const happening& what) {
    const std::lock_guard lock(m_mutex);
    if (what.kind == happening::what::failed) {
        settle(each, attempt_outcome::cannot_start, what.status != 0 ? what.status : 1, what.text);
    } else if (what.kind == happening::what::ended && what.peer == 0) {
        settle(each, attempt_outcome::exited, exit_code_of(what.status), what.text);
    } else if (what.kind == happening::what::listening) {
        each.report.main_address = what.text;
        m_setup.on_change();
    }
}

covey::task<void> job_runner::follow(attempt& each) {
    hosted_job& processes = *each.processes;
    std::optional<job_log_writer> log;
    const auto drain = [&] {
        if (!log) log.emplace(m_setup.log_directory, each.report.id);
        for (std::optional<happening> next = processes.next(); next; next = processes.next()) {
            m_host.has_read();
            const bool is_output = next->kind == happening::what::output || next->kind == happening::what::error_output;
            if (is_output) log->append({wall_clock_ms(), next->peer, next->kind == happening::what::error_output, std::move(next->text)});
            if (next->kind == happening::what::crashed && next->peer != 0)
                log->append({wall_clock_ms(), next->peer, true, crash_line(next->text)});
            if (next->kind == happening::what::failed)
                log->append({wall_clock_ms(), next->peer, true, own_log_line("cannot start: " + next->text)});
            if (!is_output) note(each, *next);
        }
    };
    for (;;) {
        co_await covey::blocking(drain);
        if (processes.has_ended()) co_return;
        co_await processes.changed().wait();
    }
}

covey::task<void> job_runner::run(std::shared_ptr<attempt> each) {
    attempt_outcome state = attempt_outcome::cannot_start;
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
        if (e.code() == covey::errc::unreachable) state = attempt_outcome::lost;
    } catch (const std::exception& e) {
        failure = e.what();
    }
    if (!failure.empty() && state == attempt_outcome::cannot_start) {
        std::string line = "cannot start: " + failure;
        co_await add_to_log(*each, std::move(line));
    }
    const std::lock_guard lock(m_mutex);
    if (!failure.empty()) {
        if (state == attempt_outcome::lost && !each->has_main()) each->is_dropped = true;
        settle(*each, state, exit_code, std::move(failure));
        end(*each, true);
    }
    if (is_extra_share(each->assignment.spec, each->assignment.share)) settle(*each, attempt_outcome::exited, 0, "");
    each->is_over = true;
    m_setup.on_change();
}

}  // namespace peerd
