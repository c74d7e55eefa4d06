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
/// A program that crashes closes one check's connection too.
constexpr unsigned min_closings = 3;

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
    : m_needs_protocol(settings.needs_protocol),
      m_is_on_trial(settings.rollout.value_or(0) != 0 && settings.waits_for_loading),
      m_has_predecessor(settings.has_predecessor),
      m_root((gateway.keeps_prefix ? gateway.prefix.value_or("") : "") + "/") {
    m_check.host = health_check_host(settings, gateway);
    m_check.fields = health_check_fields(gateway);
    m_check.timeout = std::min<time>(max_check_time, std::chrono::seconds(settings.health_timeout_s.value_or(0)));
    m_check.protocol = program_protocol::unknown;
    if (!settings.health_path) {
        m_mode = settings.is_watched ? mode::watched : mode::implicit;
    } else if (!settings.health_path->empty()) {
        m_mode = mode::path;
        m_check.path = *settings.health_path;
    } else if (settings.waits_for_loading || settings.needs_protocol) {
        m_mode = mode::once;
        m_waits_for_loading = settings.waits_for_loading;
        if (!m_needs_protocol) m_check.timeout = 1s;
    }
    m_check.prefers_grpc = m_mode != mode::listen && m_mode != mode::path;
    if (m_check.prefers_grpc) m_check.path = implicit_health_path;
}

/// Returns true for a failure that only shows that the program does not have the implicit path.
bool replica_health::is_tolerated(const health_result& found) const noexcept {
    if (m_mode == mode::path || !found.has_connected) return false;
    if (m_mode == mode::watched) return found.status / 100 == 4 || found.status == 501;
    if (found.has_timed_out) return m_mode == mode::once && !m_needs_protocol;
    return found.status != 503 || !m_waits_for_loading;
}

/// Returns true if a new build has not shown yet that it answers. A server such as gunicorn listens before it loads its application.
bool replica_health::awaits_answer(const health_result& found) {
    const bool has_answered = found.status != 0 || found.protocol != program_protocol::unknown;
    m_closings = found.has_connected && !found.has_timed_out && !has_answered ? m_closings + 1 : 0;
    if (found.has_timed_out && m_mode == mode::once) m_check.timeout = std::min(2 * m_check.timeout, max_trial_check_time);
    return !has_answered && m_closings < min_closings;
}

replica_health::verdict replica_health::judge_root(health_result found) {
    m_check.path = implicit_health_path;
    if (!found.has_connected) {
        m_last = std::move(found);
        return verdict::unhealthy;
    }
    const bool was_closed = found.status == 0 && !found.has_timed_out;
    if (was_closed || (found.status >= 500 && found.status != 501)) m_doubt = std::move(found.complaint);
    m_is_on_trial = false;
    return verdict::healthy;
}

bool replica_health::choose_form(health_result& found) {
    const auto change_to = [this](form next) {
        m_form = next;
        m_check.host.swap(m_other_host);
        m_check.fields.swap(m_other_fields);
    };
    if (m_form == form::direct) {
        change_to(found.complaint.empty() ? form::relayed_again : form::relayed);
        return true;
    }
    if (found.complaint.empty()) m_form = form::settled;
    if (found.status == 0 || found.status == 503) return false;
    if (!m_check.host.empty()) found.complaint += " for the host " + m_check.host;
    if (m_check.host.empty() && found.status == 400) found.complaint += " (if the program checks the host name, give that as --host)";
    if (m_form == form::relayed_again) m_doubt = found.complaint + ", and passed only without the headers of a request from the gateway";
    change_to(m_form == form::relayed ? form::direct : form::settled);
    return false;
}

replica_health::verdict replica_health::judge(health_result found) {
    if (found.status / 100 == 3) {
        if (m_mode == mode::path && m_form != form::settled && m_form != form::direct)
            m_doubt = "GET " + m_check.path + " got status " + std::to_string(found.status) +
                      ", a redirect that passes the check and is not followed; give --health a path that answers 2xx";
        found.status = 0;  // below, a status means a failure
    }
    if (asks_root()) return judge_root(std::move(found));
    if (m_check.protocol == program_protocol::unknown) m_check.protocol = m_answered = found.protocol;
    if (m_mode == mode::path && m_form != form::settled && choose_form(found)) return verdict::unchanged;
    // One slow answer may come from a burst, which would withdraw all replicas at once.
    const bool is_excused = m_last.complaint.empty() && found.has_timed_out;
    if (found.complaint.empty()) m_lacks_route = false;
    if (!found.complaint.empty() && !(m_is_on_trial && awaits_answer(found)) && is_tolerated(found)) {
        m_lacks_route = true;
        if (m_is_on_trial && m_closings != 0) m_doubt = found.complaint;
        found.complaint.clear();
        if (m_check.protocol == program_protocol::unknown) m_check.protocol = program_protocol::http1;
    }
    m_last = std::move(found);
    if (!m_last.complaint.empty()) return is_excused ? verdict::unchanged : verdict::unhealthy;
    // So far the program has given only an error, for a path that it need not have.
    if (m_is_on_trial && m_last.status != 0 && m_answered == program_protocol::http1) {
        m_check.path = m_root;
        if (m_mode == mode::once) m_check.timeout = std::max(m_check.timeout, max_check_time);
        return verdict::unchanged;
    }
    m_is_on_trial = false;
    return verdict::healthy;
}

replica_facts replica_health::facts() const {
    // gRPC's check tries nothing else, so the program may speak HTTP/1.1 too.
    return {m_check.token, m_check.path.starts_with(grpc_health_path) ? program_protocol::unknown : m_answered};
}

std::optional<replica_health::time> replica_health::period() const noexcept {
    if (m_mode <= mode::once || (m_mode == mode::implicit && is_opaque())) return std::nullopt;
    return m_mode == mode::implicit && m_lacks_route && m_last.complaint.empty() ? 15s : 1s;  // such a program logs each check as an error
}

}  // namespace peerd
