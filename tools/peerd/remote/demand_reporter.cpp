#include <peerd/remote/demand_reporter.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <cstdlib>

namespace peerd {

namespace {

template <class Map, class Text>
std::string pairs_as_list(const Map& pairs, Text text_of) {
    std::string list;
    for (const auto& [name, value] : pairs) list.append(list.empty() ? "" : ",").append(name).append("=").append(text_of(value));
    return list;
}

covey::task<std::optional<std::vector<covey::node_type>>> try_report_demand(covey::peer_id daemon, launcher_demand report) {
    try {
        co_return co_await covey::remote(covey::on(daemon, {.deadline = std::chrono::seconds(5)}), report_demand, report);
    } catch (const std::exception&) {
        co_return std::nullopt;  // it is gone or busy
    }
}

}  // namespace

std::optional<covey::node_type> demand_reporter::type_of(const covey::member& daemon) const {
    const std::optional<std::string_view> name = daemon.label(node_type_label);
    if (!name) return std::nullopt;
    const std::lock_guard lock(m_mutex);
    const auto known = std::find_if(m_types.begin(), m_types.end(), [&name](const covey::node_type& each) { return each.name == *name; });
    if (known != m_types.end()) return *known;
    covey::node_type type{std::string(*name), m_threads != 0 ? m_threads : daemon.threads(), daemon.gpus(), daemon.memory_mib()};
    type.resources.insert(daemon.resources().begin(), daemon.resources().end());
    return type;
}

void demand_reporter::add_to(std::vector<std::string>& environment) const {
    const std::lock_guard lock(m_mutex);
    environment.push_back(m_file.variable());
    environment.push_back(node_types_variable(m_types));
}

void demand_reporter::add_to(job_order& order, const std::optional<covey::node_type>& node) const {
    const std::lock_guard lock(m_mutex);
    std::vector<std::string>& variables = order.environment;
    variables.push_back(node_types_variable(m_types));
    if (!node) return;
    const char* const idle_limit = std::getenv(leave_when_idle_variable);
    variables.push_back(std::string(leave_when_idle_variable) + "=" + (idle_limit != nullptr ? idle_limit : "10s"));
    // The peer offers what its type promises.
    covey::node_type type = *node;
    type.labels[node_type_label] = type.name;
    order.threads = type.cpus;
    variables.push_back("COVEY_LABELS=" + pairs_as_list(type.labels, [](const std::string& value) { return value; }));
    if (!type.resources.empty())
        variables.push_back("COVEY_RESOURCES=" + pairs_as_list(type.resources, [](std::uint32_t count) { return std::to_string(count); }));
    if (type.gpus != 0) variables.push_back("COVEY_GPUS=" + std::to_string(type.gpus));
    if (type.memory_mib != 0) variables.push_back("COVEY_MEMORY_MIB=" + std::to_string(type.memory_mib));
}

covey::task<void> demand_reporter::exchange(std::vector<covey::peer_id> daemons, launcher_demand report) {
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
    for (covey::node_type& type : m_types) type.cpus = m_threads != 0 ? m_threads : type.cpus;
    m_file.set_node_types(m_types);
}

}  // namespace peerd
