// Chooses the peers on which trials run.
#pragma once

#include <covey/call/service.hpp>
#include <covey/mesh/view.hpp>
#include <covey/tune/options.hpp>

#include <algorithm>
#include <charconv>
#include <optional>
#include <vector>

namespace covey::tune::detail {

inline std::string_view trimmed(std::string_view text) noexcept {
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

/// Keeps trials out of the study's process and the main one while enough other peers can run them. Not thread-safe.
class placement {
public:
    /// How long trials wait for lost workers to be replaced before they run on the remaining peers.
    static constexpr duration replacement_timeout = std::chrono::seconds(30);

    /// Both must outlive it.
    placement(call_service& calls, const options& how) noexcept : m_calls(calls), m_how(how) {}

    /// Looks at the members again.
    void refresh() {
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

    /// Returns how many trials can run at a time, which is 0 while workers are expected.
    std::size_t capacity() const noexcept { return m_capacity; }
    bool avoids_self() const noexcept { return m_avoids_self; }

    /// Returns the options of a trial's call, which are valid until the next `refresh`. With `is_alone`, it takes all cores of a peer.
    call_options options_for(bool is_alone, std::uint64_t launch) const {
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

private:
    bool suits(const member& candidate) const {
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

    call_service& m_calls;
    const options& m_how;
    std::shared_ptr<const mesh::view> m_view;
    std::vector<peer_id> m_peers;
    std::optional<time_point> m_workers_seen;
    bool m_avoids_self = false;
    std::size_t m_capacity = 0;
};

}  // namespace covey::tune::detail
