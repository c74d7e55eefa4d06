#include <peerd/autoscale/autoscaler.hpp>

#include <peerd/apps/secrets.hpp>
#include <peerd/autoscale/autoscale_service.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_client.hpp>
#include <peerd/launch/job_report.hpp>

#include <covey/call/remote.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <ranges>
#include <utility>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr std::size_t node_seeds_max = 8;
constexpr auto observer_renewal_time = 10s;

/// The nodes of a job of `peerd run` are busy, and those whose peer has not joined yet are capacity.
void add_launcher_need(cluster_load& load, const launcher_demand& launcher) {
    job_need need{launcher.job, false, requests_of(launcher.demand)};
    for (host_load& host : load.hosts) {
        if (std::count(launcher.daemons.begin(), launcher.daemons.end(), host.name) == 0) continue;
        host.is_busy = true;
        if (std::count(launcher.joining.begin(), launcher.joining.end(), host.name) != 0) {
            serve_requests(need.requests, host.capacity, host.labels);
        } else if (is_autoscaled_daemon(host.labels)) {
            ++need.extra_workers;
        }
    }
    if (!need.requests.empty()) load.needs.push_back(std::move(need));
}

constexpr scaling_time load_poll_interval = 200ms;
/// The scheduler forgets the node types of a record that has not changed for five minutes.
constexpr scaling_time record_renewal_max = 1min;
constexpr scaling_time repeated_report_interval = 1min;

template <class T>
bool has_result(const std::future<T>& pending) {
    return pending.valid() && pending.wait_for(0s) == std::future_status::ready;
}

}  // namespace

scaled_cluster::scaled_cluster(mesh_options mesh, covey::peer* own) : m_mesh(std::move(mesh)), m_own(own), m_addresses{m_mesh.address} {
    if (own != nullptr) return;
    find_state_daemon(m_observer.emplace(m_mesh, "peerd-autoscale", following_members()));
    m_observer->members();
}

record scaled_cluster::read_record() { return ask(read_autoscale_record); }

std::uint64_t scaled_cluster::write_record(std::uint64_t expected_version, const std::string& value) {
    return ask(write_autoscale_record, expected_version, value);
}

std::optional<cluster_load> scaled_cluster::load(const std::vector<covey::node_type>& types,
                                                 const std::vector<covey::node_type>& promised) {
    std::optional<cluster_load> load = ask(tell_cluster_load, types, true);
    m_has_asked_for_key = false;
    if (!load) return load;
    for (const auto& [job, launcher] : launcher_demands(promised)) add_launcher_need(*load, launcher);
    return load;
}

cluster_entrance scaled_cluster::entrance() {
    cluster_entrance way{m_addresses, m_mesh.cluster, "", ""};
    if (!m_mesh.key_file.empty()) way.key_file = std::filesystem::absolute(m_mesh.key_file);
    try {
        if (!std::exchange(m_has_asked_for_key, true)) m_secrets_key_file = ask(tell_secrets_key_path);
    } catch (const std::runtime_error&) {
        // Nodes then start without that key.
    }
    if (std::ifstream(m_secrets_key_file)) way.secrets_key_file = m_secrets_key_file;
    return way;
}

/// Stays with one fixed daemon until it fails. If none answers for a while, it joins the mesh again.
covey::peer_id scaled_cluster::choose_daemon() {
    if (m_own == nullptr && (!m_observer || (m_has_failed && steady_ms() - m_answered > observer_renewal_time))) {
        m_answered = steady_ms();
        m_mesh.address = m_addresses[++m_attempt % m_addresses.size()];
        m_observer.emplace(m_mesh, "peerd-autoscale", following_members()).members();
    }
    std::map<covey::peer_id, std::string> fixed;
    for (const covey::member& m : self().mesh_members()) {
        if (daemon_id_of(m) != 0 && !m.label(worker_label)) fixed[m.id()] = to_string(m.address());
    }
    if (fixed.empty()) throw std::runtime_error("no daemon that keeps the records answers");
    m_addresses.clear();
    for (const auto& [id, address] : fixed) {
        if (m_addresses.size() < node_seeds_max) m_addresses.push_back(address);
    }
    const auto next = m_has_failed ? fixed.upper_bound(m_daemon) : fixed.lower_bound(m_daemon);
    m_daemon = next != fixed.end() ? next->first : fixed.begin()->first;
    return m_own != nullptr ? m_own->id() : m_daemon;
}

template <class Result, class... Parameters, class... Args>
Result scaled_cluster::ask(covey::task<Result> (&function)(covey::context&, Parameters...), const Args&... args) {
    try {
        const covey::peer_id daemon = choose_daemon();
        Result result = self().run(self().remote(covey::on(daemon, {.deadline = 12s}), function, args...));
        m_has_failed = false;
        m_answered = steady_ms();
        return result;
    } catch (const std::exception& e) {
        m_has_failed = true;
        throw std::runtime_error(words_of(e));
    }
}

std::map<std::string, launcher_demand> scaled_cluster::launcher_demands(const std::vector<covey::node_type>& types) {
    std::map<std::string, launcher_demand> by_job;
    for (const covey::peer_id collector : demand_collectors(*self().mesh_view())) {
        try {
            for (const launcher_demand& each : self().run(self().remote(covey::on(collector, {.deadline = 2s}), exchange_demand, types)))
                by_job[each.job] = each;
        } catch (const std::exception&) {
            // Launchers report to all collectors.
        }
    }
    return by_job;
}

std::vector<covey::node_type> node_types_of(const scaling_rules& rules) {
    return rules.types | std::views::transform(&node_rule::type) | std::ranges::to<std::vector>();
}

std::string describe_unsuited(const std::string& job) {
    return "job " + job + " cannot run on the daemons and node types, even at their max; see `peerd why`";
}

void print_scaling_event(const scaling_event& event, bool json) {
    if (json) {
        print_json({{"event", event.what}, {"node", event.node}, {"type", event.type}, {"reason", event.why}, {"at_ms", wall_clock_ms()}},
                   -1);
    } else if (event.what == "error") {
        std::fprintf(stderr, "peerd: autoscale: %s\n", printable(event.why).c_str());
    } else {
        const std::string line = event.what + (event.node.empty() ? "" : " " + event.node) + (event.why.empty() ? "" : ": " + event.why);
        std::printf("autoscale: %s\n", printable(line).c_str());
    }
}

autoscaler::~autoscaler() {
    m_end.set_value();
    if (m_thread.joinable()) m_thread.join();
}

void autoscaler::start(covey::peer* own) {
    m_cluster.emplace(m_mesh, own);
    m_thread = std::thread(&autoscaler::run, this, m_end.get_future());
}

void autoscaler::run(const std::future<void>& ending) {
    for (auto next = std::chrono::steady_clock::now(); ending.wait_until(next) == std::future_status::timeout;) {
        next = std::chrono::steady_clock::now() + load_poll_interval;
        try {
            tick();
        } catch (const std::exception& e) {
            report_once("error", e.what());
        }
    }
    m_provider->close();
    m_operations.clear();
    m_listing = {};
    release();
}

void autoscaler::report_once(const char* what, const std::string& why) {
    const scaling_time now = steady_ms();
    std::erase_if(m_reported, [now](const auto& each) { return now - each.second > repeated_report_interval; });
    if (m_reported.emplace(why, now).second) report({what, "", "", why});
}

void autoscaler::tick() {
    if (!m_policy && !take_over()) return;
    collect();
    const std::optional<cluster_load> load = m_cluster->load(m_types, m_types);
    const scaling_plan plan = load ? m_policy->step(*load, steady_ms()) : scaling_plan();
    if (!store() || !load) return;
    for (scaling_event each : plan.news) {
        if (each.what == "refused") each.why += m_provider->explain_end(each.node);
        report(each);
    }
    if (!std::exchange(m_had_unmet, !plan.unmet.empty()) && m_had_unmet)
        report_once("unmet", "job " + plan.unmet[0] + " waits for nodes, but the types that suit it are at their max or refused");
    std::set<std::string> unsuited(load->unsuited.begin(), load->unsuited.end());
    for (const std::string& job : unsuited) {
        if (!m_unsuited.contains(job)) report({"unmet", "", "", describe_unsuited(job)});
    }
    m_unsuited = std::move(unsuited);
    try {
        for (const scaling_event& each : plan.starts) launch(each, *load);
        for (const scaling_event& each : plan.stops) launch(each, *load);
    } catch (const std::exception&) {
        m_policy.reset();  // it would wait for results that never come
        throw;
    }
}

bool autoscaler::take_over() {
    const record stored = m_cluster->read_record();
    if (std::exchange(m_record, stored).version != stored.version) m_record_since = steady_ms();
    const autoscale_record earlier = decode_autoscale(stored.value);
    if (earlier.owner != 0 && earlier.owner != m_id && steady_ms() - m_record_since < scaling_time(earlier.takeover_ms)) {
        const std::string other = earlier.types == m_types ? "another autoscaler" : "an autoscaler with other node types";
        if (!std::exchange(m_is_standby, true))
            report({"standby", "", "", other + " has been active; this one takes over if it is silent"});
        return false;
    }
    // A list that began earlier may lack the last owner's nodes, and its results belong to an earlier policy.
    m_listing = {};
    m_operations.clear();
    m_next_list = {};
    m_policy.emplace(m_config.rules, earlier.intents, random_id(), steady_ms());
    m_record.value.clear();
    if (!store()) return false;
    m_is_standby = false;
    report({"active", "", "", ""});
    return true;
}

/// Unless the write is confirmed, the policy is dropped, and the next tick starts from what is stored.
bool autoscaler::store() {
    const scaling_time now = steady_ms();
    const auto takeover_ms = static_cast<std::uint32_t>(m_config.takeover_timeout.count());
    std::string value = encode_autoscale({m_id, takeover_ms, m_types, m_policy->refused_types(now), m_policy->intents()});
    if (value == m_record.value && now - m_record_since < std::min(m_config.takeover_timeout / 4, record_renewal_max)) return true;
    std::uint64_t version = 0;
    try {
        version = m_cluster->write_record(m_record.version, value);
    } catch (const std::exception& e) {
        report_once("error", e.what());
    }
    if (version == 0) {
        m_policy.reset();
        return false;
    }
    m_record = {version, std::move(value)};
    m_record_since = now;
    return true;
}

void autoscaler::collect() {
    for (auto each = m_operations.begin(); each != m_operations.end();) {
        if (!has_result(each->done)) {
            ++each;
            continue;
        }
        std::string failure;
        try {
            each->done.get();
        } catch (const std::exception& e) {
            failure = e.what();
            if (each->action.what == "stop") report_once("error", "cannot stop " + each->action.node + ": " + failure);
        }
        m_policy->see_result(each->action, failure, steady_ms());
        each = m_operations.erase(each);
    }
    try {
        if (has_result(m_listing)) m_policy->see_list(m_listing.get(), m_list_asked);
    } catch (const std::exception& e) {
        report_once("error", std::string("cannot list the nodes: ") + e.what());
    }
    if (m_listing.valid() || steady_ms() < m_next_list) return;
    m_list_asked = steady_ms();
    m_next_list = m_list_asked + m_config.provider.list_interval;
    m_listing = std::async(std::launch::async, [this] { return m_provider->list(); });
}

void autoscaler::launch(const scaling_event& action, const cluster_load& load) {
    std::function<void()> work = [this, action] { m_provider->stop(action.node, action.type); };
    if (action.what == "start") {
        const std::vector<node_rule>& rules = m_config.rules.types;
        const auto rule =
            std::find_if(rules.begin(), rules.end(), [&action](const node_rule& each) { return each.type.name == action.type; });
        node_order order{action.node, *rule, m_cluster->entrance()};
        order.entrance.storage = load.storage;
        if (!m_config.join.empty()) order.entrance.seeds = m_config.join;
        work = [this, order] { m_provider->start(order); };
    }
    m_operations.push_back({action, std::async(std::launch::async, std::move(work))});
    report(action);
}

void autoscaler::release() {
    if (!m_policy) return;
    try {
        m_cluster->write_record(m_record.version, encode_autoscale({0, 0, m_types, {}, m_policy->intents()}));
    } catch (const std::exception&) {
        // The next autoscaler waits for the takeover timeout.
    }
}

}  // namespace peerd
