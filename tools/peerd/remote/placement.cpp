#include <peerd/remote/placement.hpp>

#include <peerd/hosting/deploy.hpp>

#include <covey/call/detail/node_types.hpp>

#include <algorithm>
#include <tuple>

namespace peerd {

namespace {

/// "10.0.0.1:7400" without the port; "[::1]" keeps its brackets.
std::string host_of(const covey::endpoint& e) {
    const std::string text = to_string(e);
    return text.substr(0, text.rfind(':'));
}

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

}  // namespace

std::vector<machine> share_out_ranks(std::vector<machine> machines, rank_range range, unsigned per_host) {
    std::vector<unsigned> places;
    unsigned all = 0;
    for (const machine& m : machines) all += places.emplace_back(m.count);
    for (std::size_t i = 0; all < range.min; ++i, ++all) ++places.at(i % places.size());
    const std::vector<unsigned> counts =
        per_host != 0 ? fill_hosts(places, range, per_host) : spread_ranks(places, std::min(all, range.max), places.size());
    for (std::size_t i = 0; i < machines.size(); ++i) machines[i].count = counts.at(i);
    std::erase_if(machines, [](const machine& m) { return m.count == 0; });
    for (std::size_t i = 1; i < machines.size(); ++i) machines[i].first = machines[i - 1].first + machines[i - 1].count;
    return machines;
}

placement::placement(const covey::endpoint& here, type_finder type_of) : m_here(host_of(here)), m_type_of(std::move(type_of)) {}

std::optional<machine> placement::machine_at(const covey::member& daemon) const {
    if (!daemon.is_live() || !daemon.label(deploy_label)) return std::nullopt;
    machine found;
    found.id = daemon.id();
    found.name = daemon.name();
    found.address = host_of(daemon.address());
    found.type = m_type_of(daemon);
    // The launcher starts the peers of this machine itself. On loopback each daemon stands for a machine of its own, for trying things out,
    // and so does a node of an autoscaler.
    if (found.address == m_here && !daemon.address().is_loopback() && !found.type) return std::nullopt;
    return found;
}

std::optional<unsigned> placement::share_out(const covey::mesh::view& view, unsigned peers) {
    const std::lock_guard lock(m_mutex);
    bool is_taken_here = false;
    m_all.clear();
    for (const covey::member& m : view.members) {
        if (m_finished.contains(m.id())) continue;
        if (std::optional<machine> found = machine_at(m)) {
            m_all.push_back(std::move(*found));
        } else if (m.is_live() && m.label(deploy_label)) {
            is_taken_here = true;
        }
    }
    if (m_all.empty() && !is_taken_here) return std::nullopt;
    std::sort(m_all.begin(), m_all.end(),
              [](const machine& a, const machine& b) { return std::tie(a.name, a.id) < std::tie(b.name, b.id); });
    if (peers == 0) peers = static_cast<unsigned>(m_all.size()) + 1;
    unsigned here = 1;
    for (unsigned i = 1; i < peers; ++i) {
        const auto least =
            std::min_element(m_all.begin(), m_all.end(), [](const machine& a, const machine& b) { return a.count < b.count; });
        if (least == m_all.end() || (is_taken_here && here < least->count + 1)) {
            ++here;
        } else {
            ++least->count;
        }
    }
    std::erase_if(m_all, [](const machine& m) { return m.count == 0; });
    unsigned next = here;
    for (machine& m : m_all) m.first = std::exchange(next, next + m.count);
    return here;
}

std::vector<machine> placement::spread(const covey::mesh::view& view, std::vector<covey::demand> waiting, unsigned& next_number) {
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_finished, [&view](covey::peer_id id) { return view.find(id) == nullptr; });
    std::set<covey::peer_id> taken = m_finished;
    for (const machine& m : m_all) {
        taken.insert(m.id);
        if (m.type && !m.has_joined) take_fitting_demand(waiting, *m.type);
    }
    std::vector<machine> chosen;
    for (const covey::member& daemon : view.members) {
        if (daemon.state() != covey::member_state::alive || taken.contains(daemon.id())) continue;
        std::optional<machine> added = machine_at(daemon);
        if (!added || (added->type && !take_fitting_demand(waiting, *added->type))) continue;
        added->first = next_number++;
        added->count = 1;
        added->is_added = true;
        m_all.push_back(*added);
        chosen.push_back(std::move(*added));
    }
    return chosen;
}

void placement::leave_out(covey::peer_id daemon) {
    const std::lock_guard lock(m_mutex);
    m_finished.insert(daemon);
}

void placement::note_end(covey::peer_id daemon, bool was_idle) {
    const std::lock_guard lock(m_mutex);
    m_ended.push_back(daemon);
    if (!was_idle) m_finished.insert(daemon);
}

std::vector<covey::peer_id> placement::remove_ended() {
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_all, [this](const machine& m) { return std::count(m_ended.begin(), m_ended.end(), m.id) != 0; });
    return std::exchange(m_ended, {});
}

void placement::describe(launcher_demand& report, const std::string& program) {
    const std::set<std::string> members(report.demand.peers.begin(), report.demand.peers.end());
    report.demand.peers.clear();
    const std::lock_guard lock(m_mutex);
    for (machine& m : m_all) {
        m.has_joined = m.has_joined || members.contains(peer_name(program, m.first));
        report.daemons.push_back(m.name);
        if (!m.has_joined) report.joining.push_back(m.name);
    }
}

std::vector<machine> placement::all() const {
    const std::lock_guard lock(m_mutex);
    return m_all;
}

}  // namespace peerd
