#include <peerd/autoscale/autoscale_cluster.hpp>

#include <peerd/apps/secrets.hpp>
#include <peerd/autoscale/autoscale_service.hpp>
#include <peerd/jobs/job_client.hpp>

#include <covey/call/remote.hpp>

#include <algorithm>
#include <filesystem>
#include <fstream>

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
            for (launcher_demand& each : self().run(self().remote(covey::on(collector, {.deadline = 2s}), exchange_demand, types))) {
                launcher_demand& kept = by_job[each.job];
                kept = std::move(each);
            }
        } catch (const std::exception&) {
            // Launchers report to all collectors.
        }
    }
    return by_job;
}

}  // namespace peerd
