#pragma once

#include <covey/tune/impl/placement.hpp>

#include <algorithm>
#include <charconv>

namespace covey::tune::detail {

namespace {

std::string_view trimmed(std::string_view text) noexcept {
    text.remove_prefix(std::min(text.size(), text.find_first_not_of(' ')));
    return text.substr(0, text.find_last_not_of(' ') + 1);
}

/// Returns true if `holds(name, value)` for each item of "a=1,b=2". The call reports a malformed list.
template <class Predicate>
bool all_pairs(std::string_view list, const Predicate& holds) {
    while (!list.empty()) {
        const std::string_view item = list.substr(0, list.find(','));
        list.remove_prefix(std::min(list.size(), item.size() + 1));
        const std::string_view name = item.substr(0, item.find('='));
        if (!trimmed(name).empty() && !holds(trimmed(name), trimmed(item.substr(std::min(item.size(), name.size() + 1))))) return false;
    }
    return true;
}

}  // namespace

bool placement::suits(const member& candidate) const {
    // A member without threads is there for its GPUs.
    const bool has_cores = candidate.threads() != 0 ? m_how.cores <= candidate.threads() : m_how.gpus > 0;
    const auto has_resource = [&candidate](std::string_view name, std::string_view text) {
        std::uint32_t count = 1;
        std::from_chars(text.data(), text.data() + text.size(), count);
        return count <= candidate.resource(name);
    };
    const auto has_label = [&candidate](std::string_view name, std::string_view value) {
        return name.ends_with('!') ? candidate.label(name.substr(0, name.size() - 1)) != value : candidate.label(name) == value;
    };
    return call_service::is_in_reach(candidate, {}) && has_cores && m_how.gpus <= candidate.gpus() &&
           m_how.memory_mib <= candidate.memory_mib() && all_pairs(m_how.resources, has_resource) && all_pairs(m_how.where, has_label);
}

void placement::refresh() {
    m_view = m_calls.members();
    m_peers.clear();
    std::vector<peer_id> protected_peers;
    for (const member& each : m_view->members) {
        if (!suits(each)) continue;
        const bool is_protected = each.id() == m_calls.self() || each.role() == member_role::main;
        (is_protected && !m_how.use_main ? protected_peers : m_peers).push_back(each.id());
    }
    const time_point now = m_calls.env().now();
    const bool has_workers = m_peers.size() >= m_how.ranks;
    if (has_workers) m_workers_seen = now;
    const bool expects_workers = !has_workers && m_workers_seen && now - *m_workers_seen < replacement_timeout;
    m_avoids_self = !m_how.use_main && (has_workers || expects_workers);
    if (!m_avoids_self) m_peers.insert(m_peers.end(), protected_peers.begin(), protected_peers.end());

    m_capacity = expects_workers ? 0 : std::max<std::size_t>(1, m_calls.places_for(options_for(false, 0)) / m_how.ranks);
    if (m_how.concurrency != 0) m_capacity = std::min(m_capacity, m_how.concurrency);
}

call_options placement::options_for(bool is_alone, std::uint64_t launch) const {
    call_options call{.retries = 0,
                      .any_of = m_peers,
                      .gpus = m_how.gpus,
                      .cores = m_how.cores,
                      .memory_mib = m_how.memory_mib,
                      .resources = m_how.resources,
                      .where = m_how.where};
    if (is_alone && !m_peers.empty()) {
        call.any_of = call.any_of.subspan(launch % m_peers.size(), 1);
        call.cores = std::max<double>(call.cores, m_view->find(call.any_of.front())->threads());
    }
    return call;
}

}  // namespace covey::tune::detail
