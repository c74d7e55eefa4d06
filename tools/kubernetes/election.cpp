#include <kubernetes/election.hpp>

#include <kubernetes/objects.hpp>

namespace kubernetes {

bool election::is_available(const json& lease, time_point now) {
    const std::string holder = text(field(lease, "spec", "holderIdentity"));
    if (holder.empty() || holder == m_identity) return true;
    // `now` precedes the read, so only the next call's time is certainly after the holder's write.
    if (m_seen_version != version_of(lease)) {
        m_seen_version = version_of(lease);
        m_seen_since.reset();
        return false;
    }
    if (!m_seen_since) m_seen_since = now;
    return now - *m_seen_since >= std::chrono::seconds(number(field(lease, "spec", "leaseDurationSeconds"), m_duration.count()));
}

election::time_point election::campaign(time_point now) {
    const std::optional<json> found = m_api.get(leases, m_space, m_name);
    if (found && !is_available(*found, now)) return now;
    json lease = {{"apiVersion", leases.api_version}, {"kind", leases.kind}, {"metadata", {{"name", m_name}, {"namespace", m_space}}}};
    if (found) lease = *found;
    json& spec = lease["spec"];
    spec["renewTime"] = timestamp(true);
    spec["holderIdentity"] = m_identity;
    spec["leaseDurationSeconds"] = m_duration.count();
    try {
        static_cast<void>(found ? m_api.replace(leases, lease) : m_api.create(leases, lease));
    } catch (const api_error& e) {
        if (e.status() != 409) throw;
        return now;
    }
    return now + std::chrono::milliseconds(m_duration) * 2 / 3;
}

void election::resign() {
    std::optional<json> lease = m_api.get(leases, m_space, m_name);
    if (!lease || text(field(*lease, "spec", "holderIdentity")) != m_identity) return;
    (*lease)["spec"].erase("holderIdentity");
    m_api.replace(leases, *lease);
}

}  // namespace kubernetes
