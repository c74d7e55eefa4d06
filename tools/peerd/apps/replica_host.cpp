#include <peerd/apps/replica_host.hpp>

#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/bundles/workspace.hpp>
#include <peerd/common/services.hpp>
#include <peerd/hosting/confinement.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/jobs/volume_queue.hpp>
#include <peerd/relay/replica_ports.hpp>
#include <peerd/volumes/shared_mounts.hpp>

#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <fstream>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr std::chrono::milliseconds long_drain_timeout = 1h;  // unless a successor waits
constexpr std::chrono::milliseconds unasked_silence_timeout = 10min;
constexpr auto stream_drain_timeout = 10s;  // while the requests of all others wait
constexpr auto failure_report_time = 10s;
constexpr auto min_suspension = 4s;  // longer than a commit of its volumes pauses a replica
constexpr const char* read_only_advice =
    "a replica's folder is read-only; write to a --volume or to $TMPDIR, or deploy with --disposable-files if the files may be lost";

void fill_in_port(std::vector<std::string>& texts, const std::string& port) {
    constexpr std::string_view placeholder = "{port}";
    for (std::string& each : texts) {
        for (std::size_t at = each.find(placeholder); at != std::string::npos; at = each.find(placeholder, at + 1)) {
            if (at == 0 || each[at - 1] != '$') each.replace(at, placeholder.size(), port);  // ${port} is the program's own variable
        }
    }
}

/// Returns true if a signal has suspended the process.
bool is_suspended(std::int32_t pid) {
    std::string line;
    std::getline(std::ifstream("/proc/" + std::to_string(pid) + "/stat"), line);
    return line.compare(std::min(line.size(), line.rfind(')')), 3, ") T") == 0;
}

std::string with_last_errors(const std::string& cause, std::string errors) {
    errors.erase(errors.find_last_not_of('\n') + 1);
    if (errors.empty() || cause.find(errors) != std::string::npos) return cause;
    return cause + (errors.find('\n') == std::string::npos ? ": " : "; its error output ends with: ...") + errors;
}

/// It only decides whether advice is added to a program's own error.
bool mentions_failed_write(std::string_view errors) {
    const auto words = {"ead-only", "readonly", "ermission denied", "unable to open database"};
    return std::ranges::any_of(words, [errors](const char* each) { return errors.find(each) != errors.npos; });
}

/// Sets the variables with the app's token, or removes them. Returns the token that the program gets.
std::string give_token(const job_spec& spec, launch_options& launch) {
    const auto value_of = [&](const std::string& name) {
        return value_in(launch.variables, name).value_or(value_in(spec.environment, name).value_or(""));
    };
    const std::string variable = spec.settings.gateway.token_secret.value_or(token_secret);
    const std::vector<std::string> tokens = tokens_in(value_of(variable));
    if (spec.settings.replica.hides_token) launch.variables.push_back(variable);
    if (spec.settings.replica.hides_token || tokens.empty()) return {};
    launch.variables.push_back(token_secret + ("=" + tokens[0]));
    for (const char* const name : {"LLAMA_API_KEY", "VLLM_API_KEY"}) {
        if (value_of(name).empty()) launch.variables.push_back(name + ("=" + tokens[0]));
    }
    return tokens[0];
}

/// Returns true if the app's only machine serves it to anyone at all addresses, so that a replica's own port adds nothing.
bool is_open_to_all(const app_definition& app) {
    const app_version& version = app.versions.at(0);
    return app.is_plain() && !version.has_token() && covey::endpoint::parse(app.gateways[0].listen).is_unspecified() &&
           !reads_requests(decode_settings(version.options.extras).gateway);
}

}  // namespace

job_spec replica_spec(std::string id, const app_definition& app, std::uint64_t rollout) {
    const auto& [build, options] = app.versions.front();
    job_spec spec;
    spec.id = std::move(id);
    spec.program = build.program;
    spec.blobs = build.blobs;
    spec.argv = build.argv;
    spec.environment = build.environment;
    spec.environment.push_back("COVEY_APP=" + without_owner(app_of_replica(spec.id)));
    if (rollout != 0) spec.environment.emplace_back("COVEY_APP_TRIAL=1");
    spec.by = build.by;
    spec.peers = options.peers;
    spec.needs = {options.cpus, options.gpus, options.memory_mib, options.resources};
    spec.where = options.where;
    spec.max_requeues = 0;
    spec.settings = decode_settings(options.extras);
    spec.settings.secrets = build.secrets;
    replica_settings& own = spec.settings.replica;
    const bool has_engine = options.route_by == "model" || options.route_by == "prompt" || !spec.settings.gateway.models.empty();
    const bool need_only_listen = app.is_plain() && !has_engine && !own.health_timeout_s;
    if (need_only_listen || !options.health.empty()) own.health_path = options.health == no_health_check ? "" : options.health;
    own.is_watched = own.health_timeout_s || options.health_timeout_s != replica_options().health_timeout_s;
    own.waits_for_loading = options.health.empty();
    own.hides_token = app.versions.front().has_token() && !spec.settings.gateway.passes_token;
    own.is_read_only = !own.has_disposable_files;
    own.excluded.clear();
    own.version = app.version_id;
    own.build = build.number;
    own.rollout = rollout;
    own.ready_limit_s = build.ready_limit_s;
    own.health_timeout_s = options.health_timeout_s;
    own.is_local = app.is_local();
    own.is_open = is_open_to_all(app);
    for (const gateway_address& each : app.gateways) {
        const covey::endpoint at = covey::endpoint::parse(each.listen);
        if (!own.address && !at.is_loopback() && !at.is_unspecified()) own.address = each.listen;
    }
    own.has_sessions = route_key_has_sessions(options.route_by);
    if (own.shares_gateway_gpus) own.home = app.gateways.at(0).daemon;
    if (app.is_plain() && !app.is_local()) own.gateway = app.gateways.at(0).daemon;
    own.is_sole = options.max == 1 && writes_volumes(spec.settings);
    own.is_permanent = (options.min != 0 || build.idle_s == 0) && writes_volumes(spec.settings);
    return spec;
}

std::shared_ptr<replica_host::replica> replica_host::replica_for(const job_spec& spec, std::uint64_t token, bool has_main) {
    std::shared_ptr<replica>& each = m_replicas[{spec.id, token}];
    if (each != nullptr && each->report.state != replica_state::ended) return each;
    each = std::make_shared<replica>();
    const replica_settings& own = spec.settings.replica;
    each->report.id = spec.id;
    each->report.token = token;
    each->report.version = own.version.value_or(0);
    each->report.build = own.build.value_or(0);
    each->report.rollout = own.rollout.value_or(0);
    each->report.has_main = has_main;
    each->report.is_local = own.is_local;
    each->lacks_mesh = spec.peers > 1;
    each->ready_limit = std::chrono::seconds(own.ready_limit_s.value_or(0));
    each->health_timeout = std::chrono::seconds(own.health_timeout_s.value_or(0));
    each->drain_timeout = std::chrono::seconds(own.drain_timeout_s.value_or(default_replica_drain_s));
    each->has_drain_timeout = own.drain_timeout_s.has_value();
    each->is_read_only = own.is_read_only;
    each->health = replica_health(own, spec.settings.gateway);
    each->has_sessions = own.has_sessions;
    each->may_linger = !own.is_sole;
    each->cuts_streams = writes_volumes(spec.settings) && !own.drain_timeout_s;
    return each;
}

void replica_host::add_port(const job_spec& spec, job_order& order, launch_options& launch) {
    const std::lock_guard lock(m_mutex);
    replica& each = *replica_for(spec, launch.token, launch.has_main);
    each.health.check().port = reserve_replica_port(each.reservation);
    const std::string port = std::to_string(each.health.check().port);
    std::vector<std::string> given = spec.environment;
    for (std::vector<std::string>* const texts : {&order.argv, &order.environment, &given}) fill_in_port(*texts, port);
    if (each.report.is_local || spec.settings.replica.gateway) {
        order.job = spec.id.substr(0, spec.id.rfind(':'));
        std::erase(order.environment, "COVEY_CLUSTER=job-" + std::to_string(each.report.token));
        // It has no share of the machine and no workers, so it sees all GPUs, and its mesh stays on loopback.
        launch.is_standalone = true;
        for (const char* const kept : {"COVEY_JOB_STORAGE", "COVEY_APPS_FILE"})
            launch.variables.push_back(kept + ("=" + value_in(order.environment, kept).value_or("")));
        launch.variables.insert(launch.variables.end(), given.begin(), given.end());
    }
    if (spec.peers == 1 && !launch.is_standalone)
        launch.variables.insert(launch.variables.end(), {"COVEY_BIND=127.0.0.1:0", "COVEY_ADVERTISE"});  // no worker must reach its mesh
    // Replicas reuse their ids, so they have no journal.
    launch.variables.insert(launch.variables.end(), {"COVEY_JOB_ID", "COVEY_JOB_TOKEN", "PORT=" + port});
}

covey::task<void> replica_host::add_files(const job_spec& spec, launch_options& launch) {
    const replica_settings& own = spec.settings.replica;
    std::shared_ptr<replica> each;
    const auto open = [&] {
        std::unique_lock lock(m_mutex);
        each = replica_for(spec, launch.token, launch.has_main);
        if (launch.folder) return;  // a replica with volumes has its workspace already
        const std::pair key(std::string(app_of_replica(spec.id)), each->report.version);
        if (const auto kept = m_workspaces.find(key); kept != m_workspaces.end()) launch.folder = kept->second;
        launch.layout.is_reused = each->report.is_local;
        lock.unlock();
        if (!launch.folder) launch.folder = std::make_shared<const workspace>(m_programs, spec.program, launch.layout);
        lock.lock();
        if (each->report.is_local) m_workspaces[key] = launch.folder;
    };
    co_await covey::blocking([&] {
        open();
        if (!own.is_read_only || launch.folder->is_in_host_folder()) return;
        if (own.rollout.value_or(0) != 0 && launch.has_main) launch.log(read_only_advice);
        // Without a mount, the files lose their write modes, and so would their copies.
        if (!launch.within && !launching::is_full_root() && !launch.folder->has_fixed_path())
            launch.within = make_mount_namespace(launch.folder->path(), {}, mount_privilege::user);
    });
    if (own.is_read_only) {
        launch.read_only_except.emplace();
        for (const auto& [path, name] : spec.settings.volumes) launch.read_only_except->push_back(path);
    }
    const bool has_token = !find_token_secret(spec.settings.secrets, spec.settings.gateway.token_secret.value_or(token_secret)).empty();
    port_guard::setup guarded{0, own.is_open, spec.peers > 1, has_token && find_service<job_confinement>() != nullptr};
    {
        const std::lock_guard lock(m_mutex);
        each->health.check().token = give_token(spec, launch);
        guarded.port = each->health.check().port;
        each->guard = std::make_shared<port_guard>(guarded, m_changed);
        launch.restricted = each->guard->restriction();
        launch.resources.push_back(each->guard);
    }
    if (launch.has_main) m_tasks.spawn(keep_checking(each));
    if (launch.has_main) m_tasks.spawn(watch_listener(each, guarded.port));
}

void replica_host::keep_workspaces(const std::set<std::pair<std::string, std::uint64_t>>& versions) {
    std::vector<std::shared_ptr<const workspace>> unused;  // their files are removed after the mutex is released
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_workspaces, [&](const auto& each) {
        if (versions.contains(each.first)) return false;
        unused.push_back(each.second);
        return true;
    });
}

covey::task<void> replica_host::keep_checking(std::shared_ptr<replica> each) {
    for (const time began = steady_ms();;) {
        health_check check;
        time pause{};
        std::shared_ptr<port_guard> guard;
        {
            const std::lock_guard lock(m_mutex);
            check = each->health.check();
            if (!each->report.was_ready) guard = each->guard;
            pause = each->report.was_ready ? each->health.period().value_or(1s) : std::clamp<time>((steady_ms() - began) / 25, 2ms, 250ms);
        }
        co_await covey::schedule_after(pause);
        {
            const std::lock_guard lock(m_mutex);
            each->checked_since = steady_ms();
        }
        health_result found = co_await m_relay.probe(check);
        if (guard && found.has_connected) co_await covey::blocking([&guard] { guard->look(); });
        if (!note_check(*each, std::move(found))) co_return;
    }
}

/// A server may die while the script that has started it lives on.
covey::task<void> replica_host::watch_listener(std::shared_ptr<replica> each, std::uint16_t port) {
    health_check connection;
    connection.port = port;
    for (bool was_ready = false;;) {
        co_await covey::schedule_after(1s);
        bool listens = !was_ready || may_have_listener(port);
        if (!listens) {
            const health_result found = co_await m_relay.probe(connection);  // a firewall rule may forward the port
            listens = found.has_connected;
        }
        const std::lock_guard lock(m_mutex);
        if (each->report.state >= replica_state::stopping || each->health.is_asked_for()) co_return;
        was_ready = each->report.was_ready;
        const bool is_closed = !listens && m_relay.users(each->report.address()) == 0;
        if (each->closed_since && !each->health.period()) enter(*each, is_closed ? replica_state::unhealthy : replica_state::ready);
        if (!is_closed) each->closed_since.reset();
        if (is_closed && !each->closed_since) each->closed_since = steady_ms();
    }
}

/// Returns false if no further check is needed.
bool replica_host::note_check(replica& each, health_result found) {
    const std::lock_guard lock(m_mutex);
    each.checked_since = time::max();
    if (each.report.state >= replica_state::stopping || !each.guard->failure().empty()) return false;
    const replica_health::verdict verdict = each.health.judge(std::move(found));
    each.wrong_since = verdict == replica_health::verdict::wrong ? each.wrong_since.value_or(steady_ms()) : std::optional<time>();
    if (verdict == replica_health::verdict::healthy && !each.lacks_mesh) {
        enter(each, replica_state::ready);
    } else if (each.report.was_ready && verdict == replica_health::verdict::unhealthy && each.health.period()) {
        enter(each, replica_state::unhealthy);
    }
    return !each.report.was_ready || each.health.period();
}

/// A replica of covey::app answers with status 423 while it runs spawned calls, and starts no more while it is being asked.
covey::task<void> replica_host::wait_for_calls(std::shared_ptr<replica> each, health_check question) {
    bool has_calls = false;
    do {
        co_await covey::schedule_after(has_calls ? 250ms : 1ms);
        const health_result found = co_await m_relay.probe(question);
        has_calls = found.status == 423 || (has_calls && found.has_timed_out);
        const std::lock_guard lock(m_mutex);
        each->has_calls = has_calls = has_calls && each->report.state == replica_state::stopping;
    } while (has_calls);
    m_changed.set();
}

void replica_host::enter(replica& each, replica_state state) {
    const replica_state before = std::exchange(each.report.state, state);
    if (before == state) return;
    each.deadline = steady_ms();
    const bool was_offered = before == replica_state::ready || each.unready_since;
    const bool goes_on = state == replica_state::unhealthy || (state == replica_state::stopping && before == replica_state::ready);
    each.unready_since.reset();
    if (was_offered && each.has_sessions && goes_on && each.report.failure.empty()) {
        each.unready_since = each.deadline;
    } else if (was_offered && state != replica_state::ready) {
        m_relay.withdraw(each.report.address());
    }
    if (state == replica_state::ready) {
        m_relay.offer(each.report.address(), each.health.check().port, each.health.facts());
        each.report.was_ready = true;
        each.deadline = time::max();
    } else if (state == replica_state::unhealthy) {
        each.deadline += each.health_timeout;
    } else if (state != replica_state::stopping) {
        each.reservation.reset();
        if (!each.report.failure.empty()) each.deadline += failure_report_time;
    }
    m_changed.set();
}

/// Returns why a replica that is starting or unhealthy must end, or an empty text.
std::string replica_host::check_deadline(replica& each, time now) {
    const replica_health& health = each.health;
    const std::string complaint = health.last().complaint + (health.has_own_path() ? "" : " (--health changes this check)");
    if (each.wrong_since && now - *each.wrong_since >= each.ready_limit / 10) {
        const char* const remedy = health.last().status == 0 ? "; if it speaks TLS or another protocol than HTTP, deploy it with --tcp"
                                   : health.has_own_path()   ? "; give --health a path that answers 2xx"
                                                             : " (--health changes this check)";
        return "the program does not answer properly: " + health.last().complaint + remedy;
    }
    if (each.report.was_ready) {
        if (each.closed_since && now - *each.closed_since >= each.ready_limit)
            return "the program stopped listening, and did not listen again within --ready-limit";
        if (!health.period()) return {};
        // A program that works may be unable to answer: during a request, or in work that has outlasted one.
        const bool may_be_silent = !health.is_asked_for() && each.report.state == replica_state::unhealthy;
        if (!may_be_silent || !is_suspended(each.report.pid)) each.seen_running = now;
        const bool may_be_working = may_be_silent && now - each.seen_running < min_suspension;
        if (may_be_working && m_relay.users(each.report.address()) != 0) each.deadline = now + each.health_timeout;
        if (now < each.deadline || (may_be_working && health.last().status == 0 && now - each.deadline < unasked_silence_timeout))
            return {};
        return "the program failed its health checks for --health-timeout; " + complaint;
    }
    if (now < each.deadline) return {};
    if (each.lacks_mesh)
        return "the program started no peer within --ready-limit; -n is for covey programs, and --min gives replicas of any other";
    // A refusal is immediate, so the first check that has connected may still be waiting for its answer.
    if (!health.last().has_connected && each.checked_since < each.deadline) return {};
    if (!health.last().has_connected || health.last().complaint.empty())
        return "the program did not listen within --ready-limit; it must listen at 127.0.0.1 on the port given by {port} or $PORT";
    if (!health.is_advisory()) return "the program did not pass its health check within --ready-limit; " + complaint;
    enter(each, replica_state::ready);
    return {};
}

bool replica_host::serves_sessions(replica& each, time limit, bool waits_for_requests) {
    if (!each.unready_since) return false;
    const std::string address = each.report.address();
    const bool is_used = each.report.state == replica_state::unhealthy || m_relay.users(address) != 0 ||
                         (waits_for_requests && m_relay.has_sessions(address, each.drain_timeout));
    // The rest of the time is for the last requests to end.
    if (is_used && steady_ms() - *each.unready_since < limit - std::min<time>(limit / 10, 5s)) return true;
    each.unready_since.reset();
    m_relay.withdraw(address);
    return false;
}

void replica_host::follow(const std::shared_ptr<replica>& followed, const replica_attempt& attempt, bool is_leaving, bool has_app) {
    replica& each = *followed;
    using outcome = attempt_report::outcome;
    replica_report& report = each.report;
    const time now = steady_ms();
    if (std::exchange(report.pid, attempt.main_pid) != attempt.main_pid && report.state == replica_state::starting)
        each.deadline = now + each.ready_limit;
    each.lacks_mesh = each.lacks_mesh && attempt.report.main_address.empty();
    each.has_failed_write = each.has_failed_write || (each.is_read_only && mentions_failed_write(attempt.last_errors));
    std::string cause = each.guard ? each.guard->failure() : std::string();
    if (!cause.empty() && report.state < replica_state::stopping) {
        report.failure = cause;
        enter(each, replica_state::stopping);
    } else if (report.state < replica_state::stopping) {
        // The scheduler moves a replica that a daemon has lost or refused.
        const outcome result = attempt.report.state;
        if (result == outcome::exited && report.pid != 0) {
            cause = "the program ended with " + attempt.report.reason;
            report.has_retired = report.was_ready && attempt.report.exit_code == 0;
        } else if (result == outcome::cannot_start || (result == outcome::lost && report.is_local)) {
            cause = attempt.report.reason;
        } else {
            cause = check_deadline(each, now);
        }
        if (!cause.empty()) report.failure = with_last_errors(cause, attempt.last_errors);
        if (!cause.empty() && each.has_failed_write) report.failure.append("; ").append(read_only_advice);
        if (!cause.empty() || attempt.is_unwanted || result != outcome::running) enter(each, replica_state::stopping);
    }
    if (attempt.is_over) return enter(each, replica_state::ended);
    if (report.state == replica_state::unhealthy) serves_sessions(each, each.health_timeout, false);
    if (report.state != replica_state::stopping || !report.has_main || each.is_ending) return;
    if (!each.retired_at && (attempt.stopped_by == stopped_for_volume || (!each.may_linger && attempt.stopped_by != stopped_by_scaling)))
        each.retired_at = now;
    const bool is_surplus = attempt.stopped_by == stopped_by_scaling;
    const bool is_function = !find_token_secret(attempt.assignment->spec.settings.secrets, functions_key_secret).empty();
    const bool finishes_calls = is_surplus || (is_function && has_app && !is_leaving);
    if (finishes_calls && !each.has_calls && each.health.facts().protocol != program_protocol::tcp) {
        each.has_calls = true;
        const health_check& usual = each.health.check();
        m_tasks.spawn(wait_for_calls(followed, {usual.port, "/covey/" + without_owner(app_of_replica(report.id)) + "/drain", usual.token}));
    }
    const bool is_replaced = each.may_linger && (report.is_local || attempt.stopped_by == stopped_by_app);
    const bool may_take_long = is_surplus || (is_replaced && has_app && !each.has_drain_timeout);
    const time limit = may_take_long ? std::max(each.drain_timeout, long_drain_timeout) : each.drain_timeout;
    const bool is_running = attempt.report.state == outcome::running;
    const bool has_only_streams = each.cuts_streams && each.retired_at && now - *each.retired_at >= stream_drain_timeout &&
                                  !each.has_calls.value_or(false) && m_relay.users(report.address()) != 0 &&
                                  m_relay.users(report.address()) <= open_streams(each.health.check().port);
    if (has_only_streams && cause.empty())
        cause = "this replica was stopped with streams open, because the next one needs its volumes; see peerd deploy --drain-timeout";
    if (serves_sessions(each, is_running && !has_only_streams ? limit : 0ms, has_app && !is_leaving && (is_surplus || is_replaced))) return;
    if (cause.empty() && (m_relay.users(report.address()) != 0 || (finishes_calls && each.has_calls.value_or(false)))) {
        if (now - each.deadline < limit || is_leaving) return;
        cause = "this replica was stopped with requests in progress; see peerd deploy --drain-timeout";
    }
    if (cause.empty() && (is_surplus || each.is_idle))
        cause = "this replica was stopped for lack of requests, which ends any background work; see peerd deploy --min and --idle";
    each.is_ending = true;
    if (is_running) note_forced_stop(each.health.check().port);
    m_runner.end_replica(report.id, report.token, cause.empty() ? "this replica was stopped" : cause);
}

std::vector<replica_report> replica_host::update(const app_catalog& apps, bool is_leaving) {
    const std::lock_guard lock(m_mutex);
    std::set<std::pair<std::string, std::uint64_t>> polled;
    for (const replica_attempt& attempt : m_runner.poll_replicas()) {
        const job_assignment& job = *attempt.assignment;
        polled.emplace(job.spec.id, job.token);
        follow(replica_for(job.spec, job.token, job.share.first == 0), attempt, is_leaving,
               apps.contains(std::string(app_of_replica(job.spec.id))));
    }
    // The launch steps of a start go on after it was ended, as while it fetched a volume, and add it again.
    for (const auto& [key, each] : m_replicas) {
        if (!polled.contains(key)) enter(*each, replica_state::ended);
    }
    std::erase_if(m_replicas, [](const auto& each) {
        return each.second->report.state == replica_state::ended && steady_ms() >= each.second->deadline;
    });
    std::vector<replica_report> all;
    all.reserve(m_replicas.size());
    for (const auto& each : m_replicas) all.push_back(each.second->report);
    return all;
}

std::set<std::string> replica_host::warnings(const std::string& app) const {
    std::set<std::string> all;
    const std::lock_guard lock(m_mutex);
    for (const auto& [key, each] : m_replicas) {
        if (app_of_replica(key.first) != app || each->report.state >= replica_state::stopping) continue;
        if (each->has_failed_write) all.insert(read_only_advice);
        if (each->closed_since && each->report.state == replica_state::unhealthy)
            all.insert("a replica has stopped listening, and is replaced unless it listens again within --ready-limit");
    }
    return all;
}

void replica_host::start_local(job_spec spec) {
    std::unique_lock lock(m_mutex);
    const std::uint64_t token = m_last_token = std::max(m_last_token + 1, static_cast<std::uint64_t>(wall_clock_ms()));
    lock.unlock();
    m_runner.start_local_replica(std::move(spec), token);
    m_changed.set();
}

void replica_host::retire(const std::function<bool(const replica_report&)>& is_chosen, bool is_idle) {
    const std::lock_guard lock(m_mutex);
    for (const auto& [key, each] : m_replicas) {
        if (!is_chosen(each->report)) continue;
        each->is_idle = each->is_idle || is_idle;
        if (!each->retired_at) each->retired_at = steady_ms();
        if (each->report.state < replica_state::stopping) enter(*each, replica_state::stopping);
    }
}

}  // namespace peerd
