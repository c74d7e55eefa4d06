#include <peerd/autoscale/autoscale_loop.hpp>

#include <algorithm>
#include <random>
#include <utility>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr scaling_time load_poll_interval = 200ms;
/// The scheduler forgets the node types of a record that has not changed for five minutes.
constexpr scaling_time record_renewal_max = 1min;
constexpr scaling_time repeated_report_interval = 1min;

std::uint64_t new_autoscaler_seed() {
    std::random_device device;
    return std::uint64_t{device()} << 32 | device() | 1;
}

template <class T>
bool has_result(const std::future<T>& pending) {
    return pending.valid() && pending.wait_for(0s) == std::future_status::ready;
}

}  // namespace

scaling_time scaling_now() { return std::chrono::duration_cast<scaling_time>(std::chrono::steady_clock::now().time_since_epoch()); }

std::vector<covey::node_type> node_types_of(const scaling_rules& rules) {
    std::vector<covey::node_type> types(rules.types.size());
    std::transform(rules.types.begin(), rules.types.end(), types.begin(), [](const node_rule& rule) { return rule.type; });
    return types;
}

std::string describe_unsuited(const std::string& job) {
    return "job " + job + " cannot run on the daemons and node types, even at their max; see `peerd why`";
}

autoscale_loop::autoscale_loop(autoscale_config config, provider& nodes, scaled_cluster& cluster,
                               std::function<void(const scaling_event&)> report)
    : m_config(std::move(config)),
      m_provider(nodes),
      m_cluster(cluster),
      m_report(std::move(report)),
      m_id(new_autoscaler_seed()),
      m_types(node_types_of(m_config.rules)) {}

void autoscale_loop::request_stop() {
    const std::lock_guard lock(m_mutex);
    m_is_stopping = true;
    m_changed.notify_all();
}

void autoscale_loop::run() {
    for (;;) {
        const auto next = std::chrono::steady_clock::now() + load_poll_interval;
        try {
            tick();
        } catch (const std::exception& e) {
            report_once("error", e.what());
        }
        std::unique_lock lock(m_mutex);
        if (m_changed.wait_until(lock, next, [this] { return m_is_stopping; })) break;
    }
    m_provider.close();
    m_operations.clear();
    m_listing = {};
    release();
}

void autoscale_loop::report_once(const char* what, const std::string& why) {
    const scaling_time now = scaling_now();
    std::erase_if(m_reported, [now](const auto& each) { return now - each.second > repeated_report_interval; });
    if (m_reported.emplace(why, now).second) m_report({what, "", "", why});
}

void autoscale_loop::tick() {
    if (!m_policy && !take_over()) return;
    collect();
    const std::optional<cluster_load> load = m_cluster.load(m_types, m_types);
    const scaling_plan plan = load ? m_policy->step(*load, scaling_now()) : scaling_plan();
    if (!store() || !load) return;
    for (scaling_event each : plan.news) {
        if (each.what == "refused") each.why += m_provider.explain_end(each.node);
        m_report(each);
    }
    if (!std::exchange(m_had_unmet, !plan.unmet.empty()) && m_had_unmet)
        report_once("unmet", "job " + plan.unmet[0] + " waits for nodes, but the types that suit it are at their max or refused");
    std::set<std::string> unsuited(load->unsuited.begin(), load->unsuited.end());
    for (const std::string& job : unsuited) {
        if (!m_unsuited.contains(job)) m_report({"unmet", "", "", describe_unsuited(job)});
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

bool autoscale_loop::take_over() {
    const record stored = m_cluster.read_record();
    if (std::exchange(m_record, stored).version != stored.version) m_record_since = scaling_now();
    const autoscale_record earlier = decode_autoscale(stored.value);
    if (earlier.owner != 0 && earlier.owner != m_id && scaling_now() - m_record_since < scaling_time(earlier.takeover_ms)) {
        const std::string other = earlier.types == m_types ? "another autoscaler" : "an autoscaler with other node types";
        if (!std::exchange(m_is_standby, true))
            m_report({"standby", "", "", other + " has been active; this one takes over if it is silent"});
        return false;
    }
    // A list that began earlier may lack the last owner's nodes, and its results belong to an earlier policy.
    m_listing = {};
    m_operations.clear();
    m_next_list = {};
    m_policy.emplace(m_config.rules, earlier.intents, new_autoscaler_seed(), scaling_now());
    m_record.value.clear();
    if (!store()) return false;
    m_is_standby = false;
    m_report({"active", "", "", ""});
    return true;
}

/// Unless the write is confirmed, the policy is dropped, and the next tick starts from what is stored.
bool autoscale_loop::store() {
    const scaling_time now = scaling_now();
    const auto takeover_ms = static_cast<std::uint32_t>(m_config.takeover_timeout.count());
    std::string value = encode_autoscale({m_id, takeover_ms, m_types, m_policy->refused_types(now), m_policy->intents()});
    if (value == m_record.value && now - m_record_since < std::min(m_config.takeover_timeout / 4, record_renewal_max)) return true;
    std::uint64_t version = 0;
    try {
        version = m_cluster.write_record(m_record.version, value);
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

void autoscale_loop::collect() {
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
        m_policy->see_result(each->action, failure, scaling_now());
        each = m_operations.erase(each);
    }
    try {
        if (has_result(m_listing)) m_policy->see_list(m_listing.get(), m_list_asked);
    } catch (const std::exception& e) {
        report_once("error", std::string("cannot list the nodes: ") + e.what());
    }
    if (m_listing.valid() || scaling_now() < m_next_list) return;
    m_list_asked = scaling_now();
    m_next_list = m_list_asked + m_config.provider.list_interval;
    m_listing = std::async(std::launch::async, [this] { return m_provider.list(); });
}

void autoscale_loop::launch(const scaling_event& action, const cluster_load& load) {
    std::function<void()> work = [this, action] { m_provider.stop(action.node, action.type); };
    if (action.what == "start") {
        const std::vector<node_rule>& rules = m_config.rules.types;
        const auto rule =
            std::find_if(rules.begin(), rules.end(), [&action](const node_rule& each) { return each.type.name == action.type; });
        node_order order{action.node, *rule, m_cluster.entrance()};
        order.entrance.storage = load.storage;
        if (!m_config.join.empty()) order.entrance.seeds = m_config.join;
        work = [this, order] { m_provider.start(order); };
    }
    m_operations.push_back({action, std::async(std::launch::async, std::move(work))});
    m_report(action);
}

void autoscale_loop::release() {
    if (!m_policy) return;
    try {
        m_cluster.write_record(m_record.version, encode_autoscale({0, 0, m_types, {}, m_policy->intents()}));
    } catch (const std::exception&) {
        // The next autoscaler waits for the takeover timeout.
    }
}

}  // namespace peerd
