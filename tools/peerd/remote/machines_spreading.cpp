// How a job of `peerd run --address` without a number of peers spreads to the machines that join later.
#include <peerd/remote/machines.hpp>

#include <covey/call/detail/node_types.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <cstdlib>

namespace peerd {

namespace {

/// Subtracts what a peer on such a node would run from the first demand that fits there. Returns false if none does.
bool take_fitting_demand(std::vector<covey::demand>& waiting, const covey::node_type& type) {
    for (covey::demand& each : waiting) {
        const std::uint64_t times = std::min<std::uint64_t>(covey::detail::times_fitting(each, type), each.count);
        if (times == 0 || (each.hosts == covey::demand::layout::one_host && times < each.count)) continue;
        each.count -= each.hosts == covey::demand::layout::separate_hosts ? 1 : times;
        return true;
    }
    return false;
}

template <class Map, class Text>
std::string pairs_as_list(const Map& pairs, Text text_of) {
    std::string list;
    for (const auto& [name, value] : pairs) list.append(list.empty() ? "" : ",").append(name).append("=").append(text_of(value));
    return list;
}

covey::task<std::optional<std::vector<covey::node_type>>> try_report_demand(covey::peer_id daemon, launcher_demand report) {
    std::optional<std::vector<covey::node_type>> types;
    try {
        types = co_await covey::remote(covey::on(daemon, {.deadline = std::chrono::seconds(5)}), report_demand, report);
    } catch (const std::exception&) {
        // It is gone, busy or too old.
    }
    co_return types;
}

}  // namespace

std::optional<covey::node_type> machines::type_of(const covey::member& daemon) const {
    const std::optional<std::string_view> name = daemon.label(node_type_label);
    if (!name) return std::nullopt;
    const auto known = std::find_if(m_types.begin(), m_types.end(), [&name](const covey::node_type& each) { return each.name == *name; });
    if (known != m_types.end()) return *known;
    covey::node_type type{std::string(*name), m_order.threads != 0 ? m_order.threads : daemon.threads(), daemon.gpus(),
                          daemon.memory_mib()};
    type.resources.insert(daemon.resources().begin(), daemon.resources().end());
    return type;
}

void machines::add_scaling(job_order& order, const machine& on) const {
    std::vector<std::string>& variables = order.environment;
    variables.push_back(node_types_variable(m_types));
    if (!on.type) return;
    const char* const idle_limit = std::getenv(leave_when_idle_variable);
    variables.push_back(std::string(leave_when_idle_variable) + "=" + (idle_limit != nullptr ? idle_limit : "10s"));
    // The peer offers what its type promises.
    covey::node_type type = *on.type;
    type.labels[node_type_label] = type.name;
    order.threads = type.cpus;
    variables.push_back("COVEY_LABELS=" + pairs_as_list(type.labels, [](const std::string& value) { return value; }));
    if (!type.resources.empty())
        variables.push_back("COVEY_RESOURCES=" + pairs_as_list(type.resources, [](std::uint32_t count) { return std::to_string(count); }));
    if (type.gpus != 0) variables.push_back("COVEY_GPUS=" + std::to_string(type.gpus));
    if (type.memory_mib != 0) variables.push_back("COVEY_MEMORY_MIB=" + std::to_string(type.memory_mib));
}

covey::task<void> machines::exchange_with(std::vector<covey::peer_id> daemons, launcher_demand report) {
    std::vector<covey::task<std::optional<std::vector<covey::node_type>>>> calls;
    calls.reserve(daemons.size());
    for (const covey::peer_id each : daemons) calls.push_back(try_report_demand(each, report));
    std::vector<std::optional<std::vector<covey::node_type>>> answers = co_await covey::when_all(std::move(calls));
    // A daemon that has just started may not have heard from the autoscaler.
    const auto best = std::max_element(answers.begin(), answers.end(),
                                       [](const auto& a, const auto& b) { return (a ? a->size() + 1 : 0) < (b ? b->size() + 1 : 0); });
    if (best == answers.end() || !*best) co_return;
    const std::lock_guard lock(m_mutex);
    m_types = std::move(**best);
    for (covey::node_type& type : m_types) type.cpus = m_order.threads != 0 ? m_order.threads : type.cpus;
    m_scaling->set_node_types(m_types);
}

launcher_demand machines::current_demand() {
    launcher_demand report{m_order.job, m_scaling->demand().value_or(covey::job_demand{}), {}, {}};
    const std::set<std::string> members(report.demand.peers.begin(), report.demand.peers.end());
    report.demand.peers.clear();
    const std::lock_guard lock(m_mutex);
    for (machine& m : m_all) {
        m.has_joined = m.has_joined || members.contains(peer_name(m_order.argv[0], m.first));
        report.daemons.push_back(m.name);
        if (!m.has_joined) report.joining.push_back(m.name);
    }
    return report;
}

covey::task<void> machines::keep_reporting() {
    for (;;) {
        launcher_demand report = current_demand();
        const bool had_demand = !report.demand.waiting.empty();
        covey::task<void> exchange = exchange_with(demand_collectors(*m_looking.self().mesh_view()), std::move(report));
        co_await std::move(exchange);
        // Without demand, once a second.
        for (int i = 0; i < (had_demand ? 1 : 10); ++i) {
            co_await covey::schedule_after(spread_interval);
            const std::optional<covey::job_demand> now = m_scaling->demand();
            if (now && !now->waiting.empty()) break;
        }
    }
}

std::vector<machines::machine> machines::choose_new_machines(std::vector<covey::demand> waiting) {
    const std::shared_ptr<const covey::mesh::view> view = m_looking.self().mesh_view();
    const std::lock_guard lock(m_mutex);
    for (const std::pair<covey::peer_id, bool>& ended : m_ended) {
        std::erase_if(m_all, [&ended](const machine& m) { return m.id == ended.first; });
        m_pauses->remove(ended.first);
        if (!ended.second) m_finished.insert(ended.first);
    }
    m_ended.clear();
    std::erase_if(m_finished, [this](covey::peer_id id) { return !m_looking.self().find(id); });
    std::set<covey::peer_id> taken = m_finished;
    for (const machine& m : m_all) {
        taken.insert(m.id);
        if (m.type && !m.has_joined) take_fitting_demand(waiting, *m.type);
    }
    std::vector<machine> chosen;
    for (const covey::member& daemon : view->members) {
        if (m_is_ending || daemon.state() != covey::member_state::alive || taken.contains(daemon.id())) continue;
        std::optional<machine> added = machine_at(daemon);
        if (!added || (added->type && !take_fitting_demand(waiting, *added->type))) continue;
        added->first = m_next_number++;
        added->count = 1;
        added->is_added = true;
        m_all.push_back(*added);
        chosen.push_back(std::move(*added));
    }
    return chosen;
}

covey::task<void> machines::keep_spreading() {
    for (;;) {
        co_await covey::schedule_after(spread_interval);
        std::vector<machine> chosen = choose_new_machines(current_demand().demand.waiting);
        for (machine& m : chosen) {
            happening added{happening::what::added, m.first, 0, m.name};
            covey::task<void> telling = pass_on(std::move(added));
            co_await std::move(telling);
            m_pauses->add(m.id);
            report_processes_to(m.id);
            m_calls.spawn(follow(std::move(m)));
        }
    }
}

void machines::spread(unsigned next_number) {
    if (!m_scaling) return;
    m_next_number = next_number;
    m_calls.spawn(keep_reporting());
    m_calls.spawn(keep_spreading());
}

void machines::stop_spreading() {
    const std::lock_guard lock(m_mutex);
    m_is_ending = true;
}

bool machines::is_ending() const {
    const std::lock_guard lock(m_mutex);
    return m_is_ending;
}

}  // namespace peerd
