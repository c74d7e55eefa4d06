#pragma once

#include <covey/call/detail/host_spread.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/replica_report.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/mesh/view.hpp>

#include <algorithm>
#include <utility>

namespace covey::detail {

COVEY_INLINE metrics::gauge under_replicated(const char* kind) {
    return {"covey_under_replicated", "Actors, objects and leases whose copies are on fewer hosts than requested.", {{"kind", kind}}};
}

COVEY_INLINE void replica_report::update(call_service& calls, std::size_t count, std::size_t to_log) {
    if (count != 0 && !m_gauge) m_gauge = under_replicated(m_kind);
    if (m_gauge) m_gauge->add(static_cast<double>(count) - static_cast<double>(m_count.exchange(count)));
    const time_point now = calls.env().now();
    m_since = to_log == 0 ? never : std::min(m_since, now);
    if (to_log == 0 || after(m_since, grace) > now || calls.records().leaves) return;
    const std::shared_ptr<const mesh::view> members = calls.members();
    if (std::exchange(m_checked_view, members->number + 1) == members->number + 1) return;
    const std::vector<located_peer> peers = locate_peers(*members, calls.for_everything());
    const std::size_t hosts = count_hosts(peers);
    if (std::exchange(m_logged_hosts, hosts) == hosts) return;
    calls.env().log(log_level::warning, concat({"the replicas of ", to_log, " ", m_kind, to_log == 1 ? "" : "s",
                                                " are on too few hosts: each copy needs its own, ", "but this job has ", peers.size(),
                                                peers.size() == 1 ? " peer on " : " peers on ", hosts, hosts == 1 ? " host" : " hosts",
                                                "; add hosts, lower `replicas`, or turn off `warns_of_few_hosts`"}));
}

COVEY_INLINE void replica_report::clear() noexcept {
    if (m_gauge) m_gauge->add(-static_cast<double>(m_count.exchange(0)));
}

}  // namespace covey::detail
