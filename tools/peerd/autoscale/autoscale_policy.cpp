#include <peerd/autoscale/autoscale_policy.hpp>

#include <peerd/autoscale/autoscale_names.hpp>
#include <peerd/jobs/job_scheduler.hpp>

#include <covey/util/assert.hpp>
#include <covey/util/backoff.hpp>

#include <algorithm>
#include <tuple>
#include <utility>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr covey::util::backoff type_backoff{10s, 5min};
constexpr scaling_time failed_stop_backoff = 10s;
/// A worker that has just joined a job has not taken its part of the demand yet.
constexpr scaling_time worker_settling_time = 2s;
/// Daemons report every second. A node that is unlisted and has missed several reports is gone, long before its lease says so.
constexpr std::int64_t missed_reports_ms = 4000;

}  // namespace

scaling_policy::scaling_policy(scaling_rules rules, const node_intents& inherited, std::uint64_t seed, scaling_time now)
    : m_rules(std::move(rules)), m_random(seed), m_stepped_at(now) {
    m_types.reserve(m_rules.types.size());
    for (const node_rule& rule : m_rules.types) m_types.push_back({rule, amounts_of(rule.type)});
    const auto inherit = [&](const std::set<std::string>& names, phase state) {
        for (const std::string& name : names) {
            node* const adopted = adopt(name, now);
            if (adopted == nullptr) continue;
            adopted->state = state;
            adopted->was_listed = !inherited.requested.contains(name);
        }
    };
    inherit(inherited.requested, phase::active);
    inherit(inherited.draining, phase::active);
    inherit(inherited.stopping, phase::stopping);
}

/// Returns null for the name of another machine.
scaling_policy::node* scaling_policy::adopt(const std::string& name, scaling_time now) {
    if (const auto found = m_nodes.find(name); found != m_nodes.end()) return &found->second;
    std::optional<std::string> type = type_of_node(m_rules.name, name);
    if (!type) return nullptr;
    node& added = m_nodes[name];
    added.type = std::move(*type);
    added.sequence = ++m_sequence;
    added.started = added.answered = added.needed = added.stop_at = now;
    return &added;
}

/// Returns null for a type that is no longer configured.
scaling_policy::type_state* scaling_policy::find_type(const std::string& name) {
    const auto found =
        std::find_if(m_types.begin(), m_types.end(), [&name](const type_state& each) { return each.rule.type.name == name; });
    return found != m_types.end() ? &*found : nullptr;
}

void scaling_policy::see_list(const std::vector<std::string>& names, scaling_time asked) {
    if (m_listed_at && asked < *m_listed_at) return;
    m_listed_at = asked;
    for (auto& [name, each] : m_nodes) each.is_listed = false;
    for (const std::string& name : names) {
        if (node* const listed = adopt(name, asked)) listed->is_listed = listed->was_listed = true;
    }
}

void scaling_policy::see_result(const scaling_event& action, const std::string& failure, scaling_time now) {
    const auto found = m_nodes.find(action.node);
    if (found == m_nodes.end()) return;
    node& changed = found->second;
    if (action.what == "stop" && std::exchange(changed.is_stop_running, false)) {
        --m_stops_running;
        changed.stop_at = now + (failure.empty() ? silence_limit : failed_stop_backoff);
    } else if (action.what == "start" && std::exchange(changed.is_starting, false)) {
        --m_starts_running;
        changed.started = now;
        if (failure.empty()) return;
        refuse(action.node, changed, failure, now);
        if (!changed.was_listed && !changed.has_joined) m_nodes.erase(found);  // if it appears after all, it is adopted
    }
}

/// Failures of nodes that were started together count once.
void scaling_policy::refuse(const std::string& name, const node& failed, const std::string& why, scaling_time now) {
    type_state* const type = find_type(failed.type);
    if (type == nullptr || now < type->retry_at) return;
    const auto pause = std::chrono::duration_cast<scaling_time>(type_backoff.at(type->failures++));
    type->retry_at = now + pause;
    m_plan.news.push_back({"refused", name, failed.type, why + "; the type is tried again in " + std::to_string(pause / 1s) + " s"});
}

void scaling_policy::note_joined(const std::string& name, node& joined, scaling_time now) {
    joined.has_joined = true;
    joined.needed = now;
    if (joined.is_leaving) return;
    m_plan.news.push_back({"ready", name, joined.type, ""});
    type_state* const type = find_type(joined.type);
    if (type == nullptr || !joined.is_ours) return;
    if (count_fitting({type->capacity, type->rule.type.labels}, joined.host->capacity, joined.host->labels) != 0) {
        type->failures = 0;
    } else {
        refuse(name, joined, "it offers less than its type promises", now);
    }
}

/// A node that answers exists, whatever the list says.
void scaling_policy::observe(const cluster_load& load, scaling_time now) {
    const bool was_blind = now - std::exchange(m_stepped_at, now) > silence_limit / 2;
    for (auto& [name, each] : m_nodes) {
        if (was_blind) each.answered = now;  // the leader or this autoscaler was away, which is no fault of the node
        each.host = nullptr;
        each.is_busy = false;
    }
    for (const host_load& host : load.hosts) {
        const bool is_new = !m_nodes.contains(host.name);
        node* const seen = is_new && !host.is_answering ? nullptr : adopt(host.name, now);
        if (seen == nullptr) continue;
        if (is_new) seen->was_listed = true;  // or it would be among the requested
        seen->is_busy = seen->is_busy || host.is_busy;
        if (!host.is_answering) continue;
        seen->host = &host;
        seen->answered = now;
        seen->is_leaving = host.is_closing;
        if (!seen->has_joined) note_joined(host.name, *seen, now);
    }
}

void scaling_policy::forget_gone(scaling_time now) {
    for (auto at = m_nodes.begin(); at != m_nodes.end();) {
        const auto& [name, each] = *at;
        const bool may_appear = !each.was_listed && *m_listed_at < each.started + list_lag;
        if (each.is_listed || may_appear || each.host != nullptr || each.is_starting || each.is_stop_running) {
            ++at;
            continue;
        }
        if (each.is_ours && !each.has_joined && each.state == phase::active) refuse(name, each, "it ended before it joined", now);
        m_plan.news.push_back({"gone", name, each.type, ""});
        at = m_nodes.erase(at);
    }
}

void scaling_policy::begin_stop(node& stopped, const char* why, scaling_time now) {
    COVEY_ASSERT(!stopped.is_starting);
    stopped.state = phase::stopping;
    stopped.stop_reason = why;
    stopped.stop_at = now;
}

void scaling_policy::give_up_on_failed(scaling_time now) {
    for (auto& [name, each] : m_nodes) {
        if (each.state == phase::stopping || each.is_starting) continue;
        const type_state* const type = find_type(each.type);
        if (each.host != nullptr) {
            if (each.was_listed && !each.is_listed && each.host->silent_ms > missed_reports_ms)
                begin_stop(each, each.is_leaving ? "its daemon has left" : "it has vanished", now);
        } else if (each.has_joined) {
            if (each.is_leaving) begin_stop(each, "its daemon has left", now);
            if (now - each.answered > silence_limit) begin_stop(each, "it does not answer", now);
        } else if (now - each.started > (type != nullptr ? type->rule.boot_timeout : silence_limit)) {
            refuse(name, each, "it did not join within boot_timeout", now);
            begin_stop(each, "it did not join within boot_timeout", now);
        }
    }
}

/// Counts the nodes that may cost money, or only those that work or will.
std::uint32_t scaling_policy::count_nodes(const std::string& type, bool usable_only) const {
    const auto counts = [&](const node_map::value_type& entry) {
        const node& each = entry.second;
        if (each.type != type) return false;
        if (usable_only) return each.state != phase::stopping && !each.is_leaving;
        return each.is_listed || !each.was_listed || (each.state != phase::stopping && !each.is_leaving);
    };
    return static_cast<std::uint32_t>(std::count_if(m_nodes.begin(), m_nodes.end(), counts));
}

std::set<std::string> scaling_policy::jobs_that_must_wait(const cluster_load& load, scaling_time now) {
    std::map<std::string, need_state> current;
    std::set<std::string> waiting;
    for (const job_need& need : load.needs) {
        const auto known = m_jobs.find(need.job);
        need_state state = known != m_jobs.end() ? known->second : need_state{need.extra_workers, now + m_rules.start_delay};
        if (std::exchange(state.extra_workers, need.extra_workers) < need.extra_workers)
            state.may_start_at = std::max(state.may_start_at, now + worker_settling_time);
        if (now < state.may_start_at) waiting.insert(need.job);
        current[need.job] = state;
    }
    m_jobs = std::move(current);
    return waiting;
}

/// Demand goes to fixed daemons first, then to busy, idle and booting nodes.
node_packing scaling_policy::pack(const cluster_load& load, scaling_time now) {
    std::vector<spare_node> spare;
    for (const host_load& host : load.hosts) {
        if (host.is_answering && !host.is_closing && !host.has_fault && !m_nodes.contains(host.name))
            spare.push_back({&host.capacity, &host.labels, host.free});
    }
    std::vector<node*> usable;
    for (auto& [name, each] : m_nodes) {
        if (each.host != nullptr && each.host->has_fault) continue;
        const bool is_booting = !each.has_joined && find_type(each.type) != nullptr;
        if (each.state != phase::stopping && !each.is_leaving && (each.host != nullptr || is_booting)) usable.push_back(&each);
    }
    std::sort(usable.begin(), usable.end(), [](const node* a, const node* b) {
        return std::tuple(!a->has_joined, !a->is_busy, a->sequence) < std::tuple(!b->has_joined, !b->is_busy, b->sequence);
    });
    const std::size_t fixed = spare.size();
    spare.reserve(fixed + usable.size());
    for (const node* const each : usable) {
        if (each->host != nullptr) {
            spare.push_back({&each->host->capacity, &each->host->labels, each->host->free, !each->is_busy});
        } else {
            const type_state& type = *find_type(each->type);
            spare.push_back({&type.capacity, &type.rule.type.labels, type.capacity, true});
        }
    }
    std::vector<type_on_offer> offers;
    offers.reserve(m_types.size());
    for (const type_state& each : m_types) {
        const covey::node_type& type = each.rule.type;
        const std::uint32_t available = type.max_nodes - std::min(type.max_nodes, count_nodes(type.name, false));
        offers.push_back({each.capacity, type.labels, each.rule.price, now < each.retry_at ? 0 : available});
    }
    node_packing packing = pack_needs(load.needs, jobs_that_must_wait(load, now), spare, std::move(offers));
    for (std::size_t i = 0; i < usable.size(); ++i) {
        if (spare[fixed + i].is_needed || usable[i]->is_busy) usable[i]->needed = now;
    }
    return packing;
}

void scaling_policy::start(const type_state& type, const char* why, scaling_time now) {
    const std::string name = make_node_name(m_rules.name, type.rule.type.name, static_cast<std::uint32_t>(m_random.below(UINT32_MAX)));
    if (m_starts_running >= m_rules.parallel || m_nodes.contains(name)) return;
    node& started = *adopt(name, now);
    started.is_ours = started.is_starting = true;
    ++m_starts_running;
    COVEY_ASSERT(now >= type.retry_at && count_nodes(started.type, false) <= type.rule.type.max_nodes);
    m_plan.starts.push_back({"start", name, started.type, why});
}

/// A node stops only when the scheduler has confirmed that it has nothing there and assigns nothing more.
void scaling_policy::drain_idle(const cluster_load& load, scaling_time now) {
    std::map<std::string, std::uint32_t> staying;
    for (auto& [name, each] : m_nodes) {
        if (each.state == phase::draining) {
            if (each.is_busy || each.needed == now) {
                each.state = phase::active;
            } else if (load.cordoned.contains(name)) {
                begin_stop(each, "it is not needed", now);
            }
        }
        const bool works = each.host != nullptr || !each.has_joined;
        if (each.state == phase::active && !each.is_leaving && works) ++staying[each.type];
    }
    // Booting nodes go first, because the minimum should be met by those that work.
    for (const bool joined : {false, true}) {
        for (auto& [name, each] : m_nodes) {
            if (each.has_joined != joined || (joined && each.host == nullptr)) continue;
            if (each.state != phase::active || each.is_busy || each.is_starting || each.is_leaving) continue;
            const type_state* const type = find_type(each.type);
            std::uint32_t& count = staying[each.type];
            const bool is_surplus = type == nullptr || count > type->rule.type.max_nodes;
            if (each.needed == now || (!is_surplus && (count <= type->rule.min_nodes || now - each.needed < m_rules.idle_timeout)))
                continue;
            each.state = phase::draining;
            --count;
        }
    }
}

void scaling_policy::issue_stops(scaling_time now) {
    for (auto& [name, each] : m_nodes) {
        if (each.state != phase::stopping || each.is_stop_running || now < each.stop_at || m_stops_running >= m_rules.parallel) continue;
        each.is_stop_running = true;
        ++m_stops_running;
        m_plan.stops.push_back({"stop", name, each.type, each.stop_reason});
    }
}

scaling_plan scaling_policy::step(const cluster_load& load, scaling_time now) {
    if (!m_listed_at) return {};
    observe(load, now);
    forget_gone(now);
    give_up_on_failed(now);
    for (const type_state& each : m_types) {
        const covey::node_type& type = each.rule.type;
        if (each.rule.min_nodes == 0 || now < each.retry_at) continue;
        const std::uint32_t missing = each.rule.min_nodes - std::min(each.rule.min_nodes, count_nodes(type.name, true));
        const std::uint32_t available = type.max_nodes - std::min(type.max_nodes, count_nodes(type.name, false));
        for (std::uint32_t i = 0; i < std::min(missing, available); ++i) start(each, "the type is below its min", now);
    }
    node_packing packing = pack(load, now);
    for (const std::size_t type : packing.new_nodes) start(m_types[type], "work waits for it", now);
    m_plan.unmet = std::move(packing.unmet);
    drain_idle(load, now);
    issue_stops(now);
    std::size_t starts = 0, stops = 0;
    for (const auto& [name, each] : m_nodes) {
        COVEY_ASSERT(each.state != phase::draining || !each.is_busy);
        starts += each.is_starting ? 1 : 0;
        stops += each.is_stop_running ? 1 : 0;
    }
    COVEY_ASSERT(starts == m_starts_running && stops == m_stops_running && std::max(starts, stops) <= m_rules.parallel);
    return std::exchange(m_plan, {});
}

node_intents scaling_policy::intents() const {
    node_intents all;
    for (const auto& [name, each] : m_nodes) {
        if (!each.was_listed) all.requested.insert(name);
        if (each.state == phase::draining) all.draining.insert(name);
        if (each.state == phase::stopping) all.stopping.insert(name);
    }
    return all;
}

std::set<std::string> scaling_policy::refused_types(scaling_time now) const {
    std::set<std::string> names;
    for (const type_state& each : m_types) {
        if (now < each.retry_at) names.insert(each.rule.type.name);
    }
    return names;
}

std::map<std::string, std::string> scaling_policy::node_states() const {
    std::map<std::string, std::string> states;
    for (const auto& [name, each] : m_nodes) {
        const char* const working = !each.has_joined ? "booting" : each.host == nullptr ? "silent" : each.is_busy ? "busy" : "idle";
        states[name] = each.state == phase::stopping || each.is_leaving ? "stopping" : each.state == phase::draining ? "draining" : working;
    }
    return states;
}

}  // namespace peerd
