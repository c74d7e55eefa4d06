// The algorithms: each turns one rank's request into a list of transfers, without I/O.
#pragma once

#include <covey/core/time.hpp>
#include <covey/group/detail/request.hpp>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <vector>

namespace covey::detail::group_ops {

/// Which ranks share a host. Equal on all ranks.
class topology {
public:
    /// More ranks than this on a host count as several hosts, because a segment has a ring for each pair.
    static constexpr std::size_t max_host_ranks = 32;
    /// With more ranks than this on a host, its first rank reaches the others through a tree, and needs no link to each.
    static constexpr std::size_t max_direct_ranks = 8;

    /// Every rank is on a host of its own.
    explicit topology(std::uint32_t ranks);
    /// Ranks with equal values are on one host.
    explicit topology(std::span<const std::uint64_t> host_by_rank);

    /// All ranks, host by host. Rings and chains follow this order, so that few of their links cross hosts.
    std::span<const std::uint32_t> order() const noexcept { return m_order; }
    std::size_t hosts() const noexcept { return m_first.size() - 1; }
    std::span<const std::uint32_t> host(std::size_t index) const noexcept {
        return order().subspan(m_first[index], m_first[index + 1] - m_first[index]);
    }
    /// Returns the ranks of that rank's host, in ascending order.
    std::span<const std::uint32_t> neighbours(std::uint32_t rank) const noexcept { return host(m_host_of[rank]); }

    bool is_one_segment = false;  ///< all ranks exchange data through shared memory
    duration round_trip{};        ///< the longest between a rank and the next; see net::link::round_trip

private:
    std::vector<std::uint32_t> m_order, m_host_of;
    std::vector<std::size_t> m_first;  // each host's position in m_order, and the end
};

/// Bytes that go to another rank, come from one, or are processed locally. The k-th send from A to B meets B's k-th receive from A.
struct transfer {
    enum class kind : std::uint8_t { send, receive, local };
    enum class action : std::uint8_t { copy, combine, combine_reversed };
    static constexpr std::uint32_t no_gate = UINT32_MAX;

    kind what = kind::send;
    action how = action::copy;
    std::uint32_t peer = 0;
    std::uint32_t step = 0;   ///< k
    std::uint32_t phase = 0;  ///< it begins when all transfers of earlier phases have ended
    /// An earlier transfer that this one never overtakes: byte by byte, or if that is a send, as a whole. Gates make the pipelines.
    std::uint32_t gate = no_gate;
    const std::byte* from = nullptr;
    std::byte* into = nullptr;
    std::size_t bytes = 0;

    /// Used by the executor of the plan.
    struct progress {
        std::size_t done = 0;      ///< bytes that were consumed, or have left the sender's memory
        std::size_t issued = 0;    ///< of a send
        std::size_t credited = 0;  ///< the offset in the last credit
        bool is_issued = false;    ///< the last fragment too, which may be empty
        bool is_done = false;
    } state{};
};

enum class algorithm : std::uint8_t { none, dissemination, recursive_doubling, tree, ring, chain, direct, hierarchical };

struct plan {
    algorithm chosen = algorithm::none;
    std::vector<transfer> transfers;  ///< by phase
    std::unique_ptr<std::byte[]> scratch;
};

/// Throws errc::bad_argument if the sizes of the buffers do not fit each other or the counts.
plan plan_operation(const group_request& request, const topology& hosts, std::uint32_t rank);

}  // namespace covey::detail::group_ops

#ifndef COVEY_COMPILED
#include <covey/group/impl/plan.ipp>
#endif
