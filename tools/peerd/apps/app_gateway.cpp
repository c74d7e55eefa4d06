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
constexpr std::size_t max_collected_log_bytes = std::size_t{8} << 20;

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
    route_options options;
    options.app = m_name;
    options.is_pending = true;
    m_port = m_relay.listen(listen, [&changed = m_changed] { changed.set(); }, options);
}

std::string app_gateway::reserve(const std::string& listen, time now) {
    open(listen, now);
    m_reserved_until = now + port_reservation_time;
    return m_port->address();
}

void app_gateway::update_port(const app_entry& entry, bool is_closing, time now) {
    if (m_port && m_access_log.size() < max_collected_log_bytes) m_access_log += m_port->take_access_log();
    std::erase_if(m_closed, [this, now](const auto& each) {
        const port_load load = each.second->load();
        m_access_log += each.second->take_access_log();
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
        check_gateway_settings(decode_settings(entry.definitions()[0]->versions[0].options.extras).gateway);
        open(wanted->listen, now);
    } catch (const std::runtime_error& e) {
        close(now + moved_port_drain_limit);
        m_failure = e.what();
        if (m_failure != earlier) std::fprintf(stderr, "app %s: %s\n", m_name.c_str(), e.what());
    }
}

route_options app_gateway::options_for(const app_definition& app, const app_entry& entry, const gateway_credentials& credentials) const {
    const app_version& version = app.versions.front();
    route_options options;
    options.app = m_name;
    options.key = version.options.route_by;
    options.max_in_flight = version.options.max_requests;
    options.wait_timeout += std::chrono::seconds(version.build.ready_limit_s);
    options.access = credentials.rules_of(version, is_exposed());
    const gateway_settings own = decode_settings(version.options.extras).gateway;
    options.request_timeout = std::chrono::seconds(std::min<std::uint64_t>(own.request_timeout_s.value_or(0), UINT32_MAX));
    options.logs_access = own.has_access_log;
    // A new build answers before its roll has ended, so its token counts from the start.
    if (!version.has_token() && entry.next() != nullptr && entry.next()->versions[0].has_token() &&
        entry.next()->gateway_on(m_daemon) != nullptr) {
        access_rules next = credentials.rules_of(entry.next()->versions[0], is_exposed());
        options.access.needs_token = true;
        options.access.tokens = std::move(next.tokens);
        options.access.public_paths = std::move(next.public_paths);
    }
    return options;
}

void app_gateway::note_warning(const app_version& version, const gateway_credentials& credentials) {
    const std::string warning = credentials.failure_of(version, is_exposed());
    m_lacks_token = !warning.empty() && version.has_token() && credentials.rules_of(version, is_exposed()).tokens.empty();
    if (std::exchange(m_warning, warning) != warning && !warning.empty())
        std::fprintf(stderr, "app %s: %s\n", m_name.c_str(), warning.c_str());
}

void app_gateway::route(const app_entry& entry, const heard_reports& reports, const gateway_credentials& credentials, bool cannot_start,
                        time now) {
    if (!has_port()) return;
    // The previous build may not have been meant for the clients of a port that a rollout adds.
    const bool is_added = m_port && (!entry.current || entry.current->gateway_on(m_daemon) == nullptr);
    const app_definition* const app = entry.current && !is_added ? &*entry.current : entry.next();
    std::vector<replica_address> replicas;
    bool expects_one = false, has_unhealthy = false;
    for (const auto& [daemon, heard] : reports) {
        for (const replica_report& each : heard.about(m_name).replicas) {
            if (!each.has_main || (is_added && (entry.next() == nullptr || entry.next()->version_id != each.version))) continue;
            expects_one = expects_one || (each.state < replica_state::stopping && heard.is_recent(now));
            has_unhealthy = has_unhealthy || each.state == replica_state::unhealthy;
            const bool is_ready = each.state == replica_state::ready;
            const bool may_have_sessions = each.was_ready && each.state != replica_state::ended && each.failure.empty();
            if ((is_ready || may_have_sessions) && (daemon == m_daemon || !heard.report.hop.address.empty()))
                replicas.push_back({each.address(), daemon == m_daemon ? hop_address() : heard.report.hop, !is_ready});
        }
    }
    if (m_port && app != nullptr && now >= m_reserved_until) {
        route_options options = options_for(*app, entry, credentials);
        // A replica that handles one request at a time fails its checks during a long one, and returns afterwards.
        if (has_unhealthy && app->versions[0].options.health.empty()) options.wait_timeout += 1h;
        m_port->set_options(options);
    }
    for (app_port* const port : ports()) {
        port->set_replicas(replicas);
        port->set_refusing(!expects_one && (cannot_start || (app == nullptr && !m_port)));
    }
    if (m_port && app != nullptr) note_warning(app->versions[0], credentials);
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
