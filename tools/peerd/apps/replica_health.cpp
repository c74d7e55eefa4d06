#include <peerd/apps/replica_health.hpp>

#include <covey/util/text.hpp>

#include <algorithm>

namespace peerd {

namespace {

using namespace std::chrono_literals;

/// Checked without --health. A program that does not have it shows that it is alive by saying so.
constexpr const char* implicit_health_path = "/v2/health/ready";
constexpr std::chrono::milliseconds max_check_time = 5s;
constexpr std::chrono::milliseconds max_trial_check_time = 60s;

std::string health_check_host(const replica_settings& settings, const gateway_settings& gateway) {
    if (gateway.hosts.empty()) return settings.address.value_or("");
    const auto exact = std::ranges::find_if(gateway.hosts, [](const std::string& each) { return !each.starts_with('*'); });
    return exact != gateway.hosts.end() ? *exact : "www" + gateway.hosts[0].substr(1);
}

std::string health_check_fields(const gateway_settings& gateway) {
    std::string fields = "Accept: */*\r\nX-Forwarded-For: 127.0.0.1\r\n";
    if (!gateway.trusted_proxies.empty()) fields += "X-Real-IP: 127.0.0.1\r\n";
    if (gateway.tls_cert) fields += "X-Forwarded-Proto: https\r\n";
    if (gateway.prefix && !gateway.keeps_prefix && !covey::util::has_control(*gateway.prefix))
        fields += "X-Forwarded-Prefix: " + *gateway.prefix + "\r\n";
    return fields;
}

}  // namespace

replica_health::replica_health(const replica_settings& settings, const gateway_settings& gateway)
    : m_is_on_trial(settings.rollout.value_or(0) != 0),
      m_is_tcp(gateway.is_tcp),
      m_is_mixed(gateway.is_mixed),
      m_root((gateway.keeps_prefix ? gateway.prefix.value_or("") : "") + "/") {
    m_check.host = health_check_host(settings, gateway);
    m_check.fields = health_check_fields(gateway);
    m_check.timeout = m_usual_timeout = std::min<time>(max_check_time, std::chrono::seconds(settings.health_timeout_s.value_or(0)));
    m_check.protocol = program_protocol::unknown;
    if (!settings.health_path.value_or("").empty()) {
        m_mode = mode::path;
        m_check.path = *settings.health_path;
        return;
    }
    if (m_is_tcp) return;
    if (!settings.health_path) {
        m_mode = settings.is_watched ? mode::watched : mode::implicit;
    } else if (settings.waits_for_loading || (m_is_on_trial && !m_is_mixed)) {
        m_mode = settings.waits_for_loading ? mode::once : mode::greeting;
        m_check.timeout = 1s;
    }
    m_check.prefers_grpc = m_mode > mode::greeting;
    if (m_mode != mode::listen) m_check.path = m_mode == mode::greeting ? m_root : implicit_health_path;
    if (m_mode == mode::greeting) m_check.method = "OPTIONS";  // which runs no handler
}

/// Returns true for a failure that only shows that the program does not have the implicit path.
bool replica_health::is_tolerated(const health_result& found) const noexcept {
    if (!found.has_connected) return false;
    if (m_mode == mode::path) return found.status / 100 == 3;
    if (m_mode == mode::watched) return found.status / 100 == 3 || found.status / 100 == 4 || found.status == 501;
    return found.has_timed_out ? m_mode == mode::once : found.status != 503;
}

/// Takes a failure. A server such as gunicorn listens before it loads its application, so only an answer counts.
replica_health::verdict replica_health::judge_new_build(const health_result& found) {
    if (m_mode == mode::path || !found.has_connected) return found.status / 100 == 3 ? verdict::wrong : verdict::unhealthy;
    if (found.status == 0 && !found.has_timed_out) return m_is_mixed ? verdict::healthy : verdict::wrong;
    if (m_mode == mode::greeting) return verdict::healthy;
    if (found.has_timed_out && (m_mode == mode::once || m_check.path == m_root))
        m_check.timeout = std::min(2 * m_check.timeout, max_trial_check_time);
    if (found.has_timed_out) return verdict::unhealthy;
    if (m_check.path == m_root) {
        if (found.status >= 502 && found.status <= 504) return verdict::unhealthy;  // it may be a proxy whose server is loading
        return found.status >= 500 && found.status != 501 ? verdict::wrong : verdict::healthy;
    }
    if (!is_tolerated(found)) return verdict::unhealthy;
    m_lacks_route = true;
    if (m_answered != program_protocol::http1) return verdict::healthy;
    m_check.path = m_root;
    if (m_mode == mode::once) m_check.timeout = std::max(m_check.timeout, max_check_time);
    return verdict::unchanged;
}

replica_health::verdict replica_health::judge(health_result found) {
    if (m_check.protocol == program_protocol::unknown) m_check.protocol = m_answered = found.protocol;
    verdict result = verdict::healthy;
    if (m_is_on_trial) {
        if (!found.complaint.empty()) result = judge_new_build(found);
        m_is_on_trial = result != verdict::healthy;
        if (!m_is_on_trial && m_check.prefers_grpc) m_check.path = implicit_health_path;
        if (!m_is_on_trial) m_check.timeout = m_usual_timeout;
    } else if (found.complaint.empty() || is_tolerated(found)) {
        m_lacks_route = !found.complaint.empty();
    } else {
        // One slow answer may come from a burst, which would withdraw all replicas at once.
        result = m_last.complaint.empty() && found.has_timed_out ? verdict::unchanged : verdict::unhealthy;
    }
    if (result == verdict::healthy && m_check.protocol == program_protocol::unknown) m_check.protocol = program_protocol::http1;
    if (result == verdict::healthy) found.complaint.clear();
    if (found.status == 400 && !found.complaint.empty()) found.complaint += " (if the program checks the host name, give that as --host)";
    m_last = std::move(found);
    return result;
}

replica_facts replica_health::facts() const {
    if (m_is_tcp) return {{}, program_protocol::tcp};
    // gRPC's check tries nothing else, so the program may speak HTTP/1.1 too.
    return {m_check.token, m_check.path.starts_with(grpc_health_path) ? program_protocol::unknown : m_answered};
}

std::optional<replica_health::time> replica_health::period() const noexcept {
    if (m_mode <= mode::once) return std::nullopt;
    return m_mode == mode::implicit && m_lacks_route && m_last.complaint.empty() ? 15s : 1s;  // such a program logs each check as an error
}

}  // namespace peerd
