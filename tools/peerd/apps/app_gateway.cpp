#include <peerd/apps/app_gateway.hpp>

#include <algorithm>
#include <cmath>
#include <cstdio>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr auto port_reservation_time = 30s;
constexpr auto removed_app_drain_limit = 4s;
constexpr auto moved_port_drain_limit = 60s;
constexpr auto load_sample_time = 200ms;

}  // namespace

std::vector<app_port*> app_gateway::ports() const {
    std::vector<app_port*> all;
    if (m_port) all.push_back(m_port.get());
    for (const auto& each : m_closed) all.push_back(each.second.get());
    return all;
}

void app_gateway::close(time deadline) {
    if (!m_port) return;
    m_port->close();
    m_closed.emplace(deadline, std::exchange(m_port, nullptr));
}

void app_gateway::open(const std::string& listen, time now) {
    if (m_port && m_port->address() == listen) return;
    close(now + moved_port_drain_limit);
    m_port = m_relay.listen(listen, [&changed = m_changed] { changed.set(); });
}

std::string app_gateway::reserve(const std::string& listen, time now) {
    open(listen, now);
    m_reserved_until = now + port_reservation_time;
    return m_port->address();
}

void app_gateway::update_port(const app_entry& entry, bool is_closing, time now) {
    std::erase_if(m_closed, [now](const auto& each) {
        const port_load load = each.second->load();
        return now >= each.first || load.in_flight + load.waiting == 0;
    });
    if (is_closing) return close(time::max());
    const gateway_address* wanted = nullptr;
    for (const app_definition* const app : entry.definitions()) wanted = wanted != nullptr ? wanted : app->gateway_on(m_daemon);
    if (m_port && wanted != nullptr && wanted->listen == m_port->address()) m_reserved_until = {};
    if (now < m_reserved_until) return;
    const std::string earlier = std::exchange(m_failure, {});
    if (wanted == nullptr) return close(now + (entry.current ? moved_port_drain_limit : removed_app_drain_limit));
    try {
        check_route_key(entry.definitions()[0]->versions[0].options.route_by);  // this daemon may be built without keys
        open(wanted->listen, now);
    } catch (const std::runtime_error& e) {
        close(now + moved_port_drain_limit);
        m_failure = e.what();
        if (m_failure != earlier) std::fprintf(stderr, "app %s: %s\n", m_name.c_str(), e.what());
    }
}

void app_gateway::route(const app_entry& entry, const heard_reports& reports, bool cannot_start, time now) {
    if (!has_port()) return;
    const app_definition* const app = entry.current ? &*entry.current : entry.next();
    // The previous build may not have been meant for the clients of a port that a rollout adds.
    const bool is_added = m_port && (!entry.current || entry.current->gateway_on(m_daemon) == nullptr);
    std::vector<replica_address> replicas;
    bool expects_one = false;
    for (const auto& [daemon, heard] : reports) {
        for (const replica_report& each : heard.about(m_name).replicas) {
            if (!each.has_main || (is_added && (entry.next() == nullptr || entry.next()->version_id != each.version))) continue;
            expects_one = expects_one || (each.state < replica_state::stopping && heard.is_recent(now));
            if (each.state == replica_state::ready && (daemon == m_daemon || !heard.report.hop.address.empty()))
                replicas.push_back({each.address(), daemon == m_daemon ? hop_address() : heard.report.hop});
        }
    }
    route_options options;
    options.app = m_name;
    if (app != nullptr) {
        const app_version& version = app->versions.front();
        options.key = version.options.route_by;
        options.max_in_flight = version.options.max_requests;
        options.wait_timeout += std::chrono::seconds(version.build.ready_limit_s);
    }
    if (m_port && now >= m_reserved_until) m_port->set_options(options);
    for (app_port* const port : ports()) {
        port->set_replicas(replicas);
        port->set_refusing(!expects_one && (cannot_start || (app == nullptr && !m_port)));
    }
}

std::set<std::string> app_gateway::unreachable() const {
    std::set<std::string> addresses;
    if (!m_port) return addresses;
    for (const replica_load& each : m_port->load().replicas) {
        if (each.is_ejected) addresses.insert(each.id);
    }
    return addresses;
}

/// The load is a mean over a short time, except that the first request counts at once.
void app_gateway::measure(app_report& report, time now) {
    port_load sum;
    for (const app_port* const port : ports()) {
        const port_load load = port->load();
        sum.in_flight += load.in_flight + load.waiting;
        sum.requests += load.requests;
        sum.request_seconds += load.request_seconds;
    }
    if (now - m_measured >= load_sample_time) {
        const std::chrono::duration<double> elapsed = now - std::exchange(m_measured, now);
        const double busy = std::max(0.0, sum.request_seconds - std::exchange(m_request_seconds, sum.request_seconds));
        m_load = static_cast<std::uint64_t>(std::llround(busy / elapsed.count()));
        m_requests = sum.requests;
    }
    report.load = std::max<std::uint64_t>(m_load, sum.in_flight != 0 ? 1 : 0);
    report.requests = m_requests;
}

}  // namespace peerd
