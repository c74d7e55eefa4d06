#include <peerd/apps/app_service.hpp>

#include <peerd/bundles/workspace.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/relay/replica_ports.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/files.hpp>

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <thread>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr auto silent_report_lifetime = 10min;  // its replicas may still answer, which the relay finds out
constexpr auto first_app_reports_time = 3s;     // a new leader waits so long for daemons with replicas
constexpr auto refusal_time = 1s;               // after a failed start
constexpr std::chrono::milliseconds max_successor_wait = 60s;

bool has_version_for(daemon_id home, const app_entry& entry) {
    return std::ranges::any_of(entry.definitions(), [home](const auto* each) { return app_controller::is_in_charge(home, *each); });
}

void add_replica_writes(std::vector<record_write>& writes, app_controller::changes made, const record_map& records) {
    for (job_spec& spec : made.starts) {
        job_record job;
        job.spec = std::move(spec);
        job.submitted_ms = wall_clock_ms();
        writes.push_back({active_jobs_prefix + job.spec.id, 0, encode_job(job)});
    }
    const auto change = [&](const std::string& id, const std::function<void(job_record&)>& edit) {
        const record& stored = records.at(active_jobs_prefix + id);
        job_record job = decode_job(stored.value);
        edit(job);
        writes.push_back({active_jobs_prefix + id, stored.version, encode_job(job)});
    };
    for (const auto& each : made.spare) change(each.first, [&each](job_record& job) { job.spec.settings.replica.spare = each.second; });
    for (const auto& each : made.permanent)
        change(each.first, [&each](job_record& job) { job.spec.settings.replica.is_permanent = each.second; });
    for (const auto& each : made.stops) change(each.first, [&each](job_record& job) { job.stopped_by = each.second; });
}

}  // namespace

app_service::app_service(job_files& files, job_runner& runner, const secret_store& secrets, covey::scope& tasks, setup how)
    : m_records(files.records()),
      m_secrets(secrets),
      m_setup(std::move(how)),
      m_replicas(runner, files.store(), m_relay, tasks, m_setup.changed),
      m_sender(m_records, tasks),
      m_access_files(std::filesystem::path(m_setup.addresses_file).parent_path().parent_path()) {}

app_service::app& app_service::app_named(const std::string& name) {
    const auto found = m_apps.find(name);
    return found != m_apps.end() ? found->second
                                 : m_apps.emplace(name, app{{name, m_records.id(), m_relay, m_setup.changed}}).first->second;
}

const app_entry& app_service::entry_of(const std::string& name) const {
    static const app_entry nothing;
    const auto found = m_catalog.find(name);
    return found != m_catalog.end() ? found->second : nothing;
}

std::string app_service::addresses_file_of(const std::string& user) const {
    if (user.empty()) return m_setup.addresses_file;
    const std::filesystem::path file = addresses_file_for(m_setup.addresses_file, user);
    std::error_code full_disk;  // which the daemon reports itself
    if (std::filesystem::create_directories(file.parent_path(), full_disk))
        std::filesystem::permissions(file.parent_path(), std::filesystem::perms(0755), full_disk);
    return file;
}

void app_service::write_addresses(const std::map<std::string, std::string>& all) try {
    for (const auto& [user, text] : all) {
        if (m_addresses.contains(user) && m_addresses[user] == text) continue;
        covey::util::replacement file(addresses_file_of(user), {.single_writer = true});
        if (!user.empty()) fchmod(file.get(), 0644);
        file.write(text).commit();
        m_addresses[user] = text;
    }
} catch (const std::system_error&) {
    // The daemon reports a full disk itself, and the next read tries again.
}

covey::task<void> app_service::add_variables(const job_spec& spec, job_order& order, launch_options& launch) {
    if (!value_in(spec.environment, "COVEY_APPS_FILE")) order.environment.push_back("COVEY_APPS_FILE=" + m_setup.addresses_file);
    if (!is_replica_id(spec.id)) co_return;
    m_replicas.add_port(spec, order, launch);
    m_setup.changed.set();
}

std::string app_service::reserve_port(const std::string& name, const std::string& listen) {
    constexpr std::ptrdiff_t max_ports = 256;
    const std::lock_guard lock(m_mutex);
    if (m_is_closing) throw_failure(failure_code::conflict, "this machine's peerd is shutting down");
    if (std::count_if(m_apps.begin(), m_apps.end(), [](const auto& each) { return each.second.gateway.has_port(); }) >= max_ports)
        throw_failure(failure_code::overloaded, "this daemon has 256 apps already", "remove some");
    try {
        return app_named(name).gateway.reserve(listen, steady_ms());
    } catch (const std::system_error& e) {
        if (e.code() == std::errc::address_in_use) throw_failure(failure_code::conflict, e.what());
        if (e.code() == std::errc::address_not_available) throw_failure(failure_code::bad_argument, e.what());
        throw;
    }
}

// ---- Reports

void app_service::hear(apps_report report) {
    const std::lock_guard lock(m_mutex);
    const time now = steady_ms();
    const heard_report& known = m_reports[report.daemon];
    const bool is_older = std::pair(report.boot, report.sequence) < std::pair(known.report.boot, known.report.sequence);
    if (report.daemon == m_records.id() || (is_older && known.is_recent(now))) return;
    if (take(std::move(report), now)) m_setup.changed.set();
}

/// Returns true if it has news that should not wait.
bool app_service::take(apps_report report, time now) {
    heard_report& known = m_reports[report.daemon];
    bool has_news = false;
    for (const auto& [name, about] : report.apps) {
        const app_report& earlier = known.about(name);
        has_news = has_news || (about.load != 0 && earlier.load == 0 && about.replicas.empty());
        for (const replica_report& each : about.replicas) {
            const auto is_it = [&each](const replica_report& other) { return other.token == each.token && other.id == each.id; };
            const auto before = std::find_if(earlier.replicas.begin(), earlier.replicas.end(), is_it);
            if (before != earlier.replicas.end() && before->state == each.state) continue;
            note_change(name, report, each, before != earlier.replicas.end() ? &*before : nullptr, now);
            has_news = true;
        }
    }
    known = {std::move(report), now};
    if (has_news) m_setup.records_changed.set();
    return has_news;
}

void app_service::note_change(const std::string& name, const apps_report& from, const replica_report& replica, const replica_report* before,
                              time now) {
    app& each = app_named(name);
    if (before == nullptr && replica.has_main) ++each.starts;
    if (replica.state == replica_state::ready) each.failure.clear();
    if (replica.failure.empty() || (before != nullptr && !before->failure.empty())) return;
    if (each.local) each.local->on_failure(from.daemon, replica, now);
    if (each.scheduled) each.scheduled->on_failure(from.daemon, replica, now);
    const app_entry& entry = entry_of(name);
    if (!entry.current || entry.current->version_id != replica.version || replica.has_retired) return;
    each.failure = replica.failure;
    if (!replica.was_ready) each.refuses_until = now + refusal_time;
}

std::set<daemon_id> app_service::recipients_of(const apps_report& own) const {
    std::set<daemon_id> all;
    for (const auto& [name, about] : own.apps) {
        for (const app_definition* const each : entry_of(name).definitions()) {
            if (!each->is_local()) all.insert(report_sender::leader);
            for (const gateway_address& gateway : each->gateways) all.insert(gateway.daemon);
        }
        for (const replica_report& each : about.replicas) {
            if (!each.is_local) all.insert(report_sender::leader);
        }
    }
    all.erase(own.daemon);
    return all;
}

void app_service::update() {
    const std::lock_guard lock(m_mutex);
    const time now = steady_ms();
    apps_report own{m_records.id(), m_records.boot(), 0, m_setup.machine, m_is_leaving, {}, {}};
    bool has_scheduled = false;
    for (replica_report& each : m_replicas.update(m_catalog, m_is_leaving)) {
        has_scheduled = has_scheduled || (!each.is_local && each.has_main);
        app_report& about = own.apps[std::string(app_of_replica(each.id))];
        about.replicas.push_back(std::move(each));
    }
    try {
        if (has_scheduled) own.hop = m_relay.hop(m_setup.bound_host, m_setup.advertised_host);
    } catch (const std::runtime_error&) {
        // Other gateways do without these replicas until a later call has a descriptor for the port.
    }
    for (auto& [name, each] : m_apps) {
        each.gateway.update_port(entry_of(name), m_is_closing, now);
        if (m_access_files.has_room(name)) m_access_files.add(name, each.gateway.take_access_log());
        if (each.gateway.has_port()) each.gateway.measure(own.apps[name], now);
    }
    take(own, now);
    std::erase_if(m_reports, [now](const auto& each) { return now - each.second.at > silent_report_lifetime; });
    std::erase_if(m_apps, [&](const auto& each) {
        const bool is_gone = !m_catalog.contains(each.first) && !own.apps.contains(each.first);
        if (is_gone) remove_app_metrics(each.first);
        if (is_gone) m_access_files.remove(each.first);
        return is_gone;
    });
    for (auto& [name, each] : m_apps) {
        const app_entry& entry = entry_of(name);
        each.gateway.route(entry, m_reports, m_credentials, now < each.refuses_until || (m_is_closing && each.local), now);
        if (!m_is_closing) control_local(name, each, now);
    }
    const std::set<daemon_id> recipients = recipients_of(own);
    m_sender.publish(std::move(own), recipients);
}

app_details app_service::details(const std::string& name) const {
    const std::lock_guard lock(m_mutex);
    const auto found = m_apps.find(name);
    const std::set<std::string> unreachable = found != m_apps.end() ? found->second.gateway.unreachable() : std::set<std::string>();
    app_details all;
    for (const auto& [daemon, heard] : m_reports) {
        if (!heard.is_recent(steady_ms())) continue;
        all.load += heard.about(name).load;
        for (const replica_report& each : heard.about(name).replicas) {
            if (!each.has_main || each.state == replica_state::ended) continue;
            all.replicas.push_back({each.id, heard.report.machine, each.build, each.state, each.pid, {}});
            if (each.state != replica_state::ready || daemon == m_records.id() || !unreachable.contains(each.address())) continue;
            all.replicas.back().state = replica_state::unhealthy;
            all.replicas.back().reason = m_setup.machine + " cannot reach it through " + heard.report.hop.address;
        }
    }
    if (found == m_apps.end() || !found->second.gateway.has_port()) {
        const std::string cause =
            found != m_apps.end() && entry_of(name).damage.empty() ? found->second.gateway.failure() : entry_of(name).damage;
        all.status = {"down", 0, 0, "its daemon does not serve " + name + (cause.empty() ? " yet" : ": " + cause)};
        return all;
    }
    const app& served = found->second;
    all.status = {served.failure.empty() ? "idle" : "failed", 0, served.starts, served.failure};
    if (all.status.failure.empty()) all.status.failure = entry_of(name).damage.empty() ? served.gateway.warning() : entry_of(name).damage;
    for (const replica_state state : {replica_state::unhealthy, replica_state::starting, replica_state::ready}) {
        for (const replica_status& each : all.replicas) {
            if (each.state != state) continue;
            all.status.state = state_name(state);
            all.status.pid = each.pid;
        }
    }
    return all;
}

std::vector<std::string> app_service::warnings(const std::string& name) const {
    std::set<std::string> all = m_replicas.warnings(name);
    const std::lock_guard lock(m_mutex);
    if (const auto found = m_apps.find(name); found != m_apps.end() && found->second.gateway.lacks_token())
        all.insert(missing_token_warning);
    return {all.begin(), all.end()};
}

// ---- Control

void app_service::control_local(const std::string& name, app& each, time now) {
    const app_entry& entry = entry_of(name);
    const std::vector<replica_report>& here = m_reports[m_records.id()].about(name).replicas;
    if (!has_version_for(m_records.id(), entry) && std::none_of(here.begin(), here.end(), std::mem_fn(&replica_report::is_local)))
        return each.local.reset();
    if (!each.local) each.local.emplace(name, m_records.id());
    app_controller::changes made = each.local->step(entry, {}, m_reports, now);
    for (job_spec& spec : made.starts) m_replicas.start_local(std::move(spec));
    for (const auto& [id, cause] : made.stops)
        m_replicas.retire([&id](const replica_report& replica) { return replica.id == id; }, cause == stopped_by_scaling);
    if (each.local->conclusion(entry)) m_setup.records_changed.set();
}

std::vector<record_write> app_service::control_scheduled(const record_map& records, const store_status& status) {
    const std::lock_guard lock(m_mutex);
    const time now = steady_ms();
    if (const std::uint64_t term = status.is_leader ? status.term : 0; std::exchange(m_term, term) != term) {
        m_leads_since = now;
        for (auto& each : m_apps) each.second.scheduled.reset();
    }
    if (!status.is_leader) return {};
    record_map active = records;
    std::erase_if(active, [](const auto& each) { return !each.first.starts_with(active_jobs_prefix); });
    std::map<std::string, std::vector<job_record>> jobs;
    for (job_record& job : decode_jobs(active)) {
        for (const job_share& share : job.shares) {
            if (now - m_leads_since < first_app_reports_time && m_reports[share.daemon].at < m_leads_since) return {};
        }
        const std::string name(app_of_replica(job.spec.id));
        app_named(name);
        jobs[name].push_back(std::move(job));
    }
    std::vector<record_write> writes;
    for (auto& [name, each] : m_apps) {
        if (!jobs.contains(name) && !has_version_for(0, entry_of(name))) {
            each.scheduled.reset();
            continue;
        }
        if (!each.scheduled) each.scheduled.emplace(name, 0);
        add_replica_writes(writes, each.scheduled->step(entry_of(name), jobs[name], m_reports, now), records);
    }
    return writes;
}

/// Call it with the mutex held.
app_catalog app_service::conclusions() const {
    app_catalog concluded;
    for (const auto& [name, each] : m_apps) {
        for (const auto* const controller : {&each.local, &each.scheduled}) {
            if (!*controller) continue;
            if (auto entry = (*controller)->conclusion(entry_of(name))) concluded[name] = std::move(*entry);
        }
    }
    return concluded;
}

// ---- Records

/// A deployment asks all daemons to read at once, so these intervals matter only when one has missed that.
bool app_service::is_read_due(const store_status& status) const {
    const std::lock_guard lock(m_mutex);
    if (!m_read_at || m_term != (status.is_leader ? status.term : 0) || !conclusions().empty()) return true;
    const auto own = m_reports.find(m_records.id());
    const bool takes_part = status.is_leader || (own != m_reports.end() && !own->second.report.apps.empty());
    const auto is_scheduled = [](const auto& each) { return has_version_for(0, each.second); };
    if (status.is_leader && std::any_of(m_catalog.begin(), m_catalog.end(), is_scheduled)) return true;
    return steady_ms() - *m_read_at >= (takes_part ? 1s : 10s);
}

std::vector<app_version> app_service::served_versions(const app_catalog& apps) const {
    std::vector<app_version> versions;
    for (const auto& [name, entry] : apps) {
        for (const app_definition* const each : entry.definitions()) {
            if (each->gateway_on(m_records.id()) != nullptr) versions.push_back(each->versions[0]);
        }
    }
    return versions;
}

/// Returns nothing if the records cannot be read.
covey::task<std::optional<record_map>> app_service::read_secrets(std::vector<app_version> versions) {
    record_request request;
    request.keys = gateway_credentials::record_keys(versions);
    if (request.keys.empty()) co_return record_map();
    try {
        record_result read = co_await m_records.execute(request);
        if (read.status == record_status::done) co_return std::move(read.records);
    } catch (const covey::error&) {
        // Ports continue with what was last read.
    }
    co_return std::nullopt;
}

covey::task<void> app_service::check_credentials(app_version version, bool is_exposed) {
    const std::vector<app_version> versions(1, version);
    const std::optional<record_map> sealed = co_await read_secrets(versions);
    if (!sealed) throw_failure(failure_code::timed_out, "cannot read the secrets", "try again");
    gateway_credentials trial;
    co_await covey::blocking([&] { trial.refresh(versions, sealed, m_secrets); });
    if (const std::string failure = trial.failure_of(version, is_exposed); !failure.empty())
        throw_failure(failure_code::bad_argument, failure);
}

/// Blocks.
void app_service::adopt(app_catalog apps, const record_map& records, std::optional<record_map> sealed) {
    gateway_credentials credentials = m_credentials;
    credentials.refresh(served_versions(apps), std::move(sealed), m_secrets);
    const forwarded_addresses forwarded = m_setup.forward(functions_served_elsewhere(apps, m_records.id()));
    std::unique_lock lock(m_mutex);
    m_catalog = std::move(apps);
    m_credentials = std::move(credentials);
    if (!std::exchange(m_read_at, steady_ms())) m_setup.changed.set();
    std::set<std::pair<std::string, std::uint64_t>> versions;
    for (const auto& [name, entry] : m_catalog) {
        app_named(name);
        for (const app_definition* const each : entry.definitions()) versions.emplace(name, each->version_id);
    }
    std::map<std::string, std::string> addresses = m_addresses;
    addresses.try_emplace("");
    for (const auto& each : m_catalog) addresses.try_emplace(owner_in(each.first));
    for (auto& [user, text] : addresses)
        text = describe_addresses(m_catalog, records, m_records.daemons(), m_records.id(), forwarded, user);
    lock.unlock();
    m_replicas.keep_workspaces(versions);
    write_addresses(addresses);
}

/// Lets a voter that has started without a majority serve what it last knew, and renews certificates from files. Blocks.
void app_service::continue_without_records() {
    const std::vector<daemon_id> voters = m_records.status().voters;
    if (!m_read_at && std::count(voters.begin(), voters.end(), m_records.id()) != 0) {
        return adopt(decode_catalog(m_records.local_copy(std::string(apps_prefix))), m_records.local_copy(std::string(gateway_keys_prefix)),
                     m_records.local_copy(std::string(secrets_prefix)));
    }
    gateway_credentials credentials = m_credentials;
    credentials.refresh(served_versions(m_catalog), std::nullopt, m_secrets);
    const std::lock_guard lock(m_mutex);
    m_credentials = std::move(credentials);
}

/// The cluster's own callers reach a gateway by its IP address, which no certificate need name. They trust these keys instead.
std::optional<record_write> app_service::publish_keys(const record_map& records) const {
    gateway_keys keys;
    for (const auto& [name, entry] : m_catalog) {
        for (const app_definition* const each : entry.definitions()) {
            const gateway_address* const own = each->gateway_on(m_records.id());
            const auto certificate = own != nullptr ? m_credentials.rules_of(each->versions[0]).certificate : nullptr;
            if (certificate == nullptr) continue;
            std::vector<std::string>& pins = keys[own->listen];
            if (std::count(pins.begin(), pins.end(), certificate->pin()) == 0) pins.push_back(certificate->pin());
        }
    }
    record_write write{std::string(gateway_keys_prefix) + std::to_string(m_records.id()), 0, {}};
    const auto stored = records.find(write.key);
    if (!keys.empty()) write.value = encode_gateway_keys(keys);
    if (stored == records.end()) return write.value ? std::optional(write) : std::nullopt;
    write.expected_version = stored->second.version;
    return write.value != stored->second.value ? std::optional(write) : std::nullopt;
}

covey::task<void> app_service::synchronize(bool is_forced) {
    if (m_access_files.has_changes()) co_await covey::blocking([this] { m_access_files.flush(); });
    const auto alone = co_await m_synchronizing.lock();
    const store_status status = m_records.status();
    if (!is_forced && !is_read_due(status)) co_return;
    record_request request;
    request.prefixes = {std::string(apps_prefix), std::string(rollouts_prefix), std::string(gateway_keys_prefix)};
    if (status.is_leader) request.prefixes.push_back(active_jobs_prefix + std::string(app_job_prefix));
    record_result read;
    try {
        read = co_await m_records.execute(request);
    } catch (const covey::error&) {
        // Ports and replicas continue with what was last read.
    }
    app_catalog apps, concluded;
    std::optional<record_map> sealed;
    std::optional<record_write> keys;
    if (read.status == record_status::done) {
        apps = decode_catalog(read.records, m_catalog);
        sealed = co_await read_secrets(served_versions(apps));
    }
    co_await covey::blocking([&] {
        if (read.status != record_status::done) return continue_without_records();
        adopt(std::move(apps), read.records, std::move(sealed));
        keys = publish_keys(read.records);
        request = {control_scheduled(read.records, status), {}, {}, status.term};
        const std::lock_guard lock(m_mutex);
        concluded = conclusions();
    });
    if (!request.writes.empty()) {
        const record_result written = co_await m_records.execute_here(request);
        if (written.status == record_status::conflict) m_setup.records_changed.set();
        m_setup.jobs_changed.set();
    }
    for (const auto& each : concluded) co_await write_app(m_records, each.first, each.second);
    if (keys) co_await m_records.put(keys->key, keys->expected_version, keys->value);
}

// ---- Leaving

void app_service::begin_leaving() {
    const std::lock_guard lock(m_mutex);
    m_is_leaving = true;
    m_setup.changed.set();
}

/// Returns the apps with requests in progress here, or with a replica that waits for its successor.
std::set<std::string> app_service::busy_apps(bool waits_for_successors) {
    std::set<std::string> names;
    const std::lock_guard lock(m_mutex);
    const bool has_leader = m_read_at && steady_ms() - *m_read_at < 5s;
    if (!waits_for_successors || !has_leader) m_replicas.retire([](const replica_report& each) { return !each.is_local; });
    for (const auto& [name, each] : m_apps) {
        if (each.gateway.has_port()) names.insert(name);
        for (const replica_report& replica : m_reports[m_records.id()].about(name).replicas) {
            if (!replica.is_local && (replica.state == replica_state::ready || m_relay.users(replica.address()) != 0)) names.insert(name);
        }
    }
    return names;
}

std::size_t app_service::close(time limit) {
    {
        const std::lock_guard lock(m_mutex);
        m_is_leaving = m_is_closing = true;
    }
    const time began = steady_ms();
    const time successor_wait = m_records.daemons().size() > 1 ? std::min(limit / 2, max_successor_wait) : 0ms;
    for (;;) {
        const time elapsed = steady_ms() - began;
        const std::size_t busy = busy_apps(elapsed < successor_wait).size();
        if (busy == 0 || elapsed >= limit) {
            note_forced_stop_of_all();
            m_replicas.retire([](const replica_report&) { return true; });
            m_access_files.flush();
            return busy;
        }
        m_setup.changed.set();
        std::this_thread::sleep_for(20ms);
    }
}

covey::task<void> take_apps_report(covey::context& ctx, apps_report report, bool passes_on) {
    for_daemon<app_service>(ctx).hear(report);
    const covey::peer_id leader = state_service<record_store>().status().leader;
    if (passes_on && leader) co_await covey::remote(covey::on(leader), take_apps_report, std::as_const(report), false);
}

}  // namespace peerd

template struct covey::expose<peerd::take_apps_report>;
