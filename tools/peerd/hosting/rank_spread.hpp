// How many ranks each host gets. No I/O.
#pragma once

#include <peerd/launch/ranks.hpp>

namespace peerd {

/// Returns a count for each host, which is at most its number of `places`. Scripts expect the same count on all hosts that have ranks, so
/// it looks for such a split that includes the first host: on `hosts` hosts, then on more, then on fewer. Otherwise the first `hosts`,
/// which must have room for all, get counts that differ as little as possible.
std::vector<unsigned> spread_ranks(const std::vector<unsigned>& places, unsigned ranks, std::size_t hosts);
/// Returns `per_host` for the first hosts with that many places, up to `range.max` in all, and otherwise 0. Returns no counts unless that
/// reaches `range.min`.
std::vector<unsigned> fill_hosts(const std::vector<unsigned>& places, rank_range range, unsigned per_host);
/// Throws std::invalid_argument unless both bounds are multiples of `per_host`.
void check_ranks_per_host(rank_range range, std::uint64_t per_host);

}  // namespace peerd
