#include <peerd/hosting/rank_spread.hpp>

#include <covey/util/assert.hpp>

#include <algorithm>

namespace peerd {

std::vector<unsigned> spread_ranks(const std::vector<unsigned>& places, unsigned ranks, std::size_t hosts) {
    COVEY_ASSERT(hosts != 0 && hosts <= places.size() && hosts <= ranks);
    const std::size_t most = std::min<std::size_t>(places.size(), ranks);
    for (std::size_t step = 0; step < most; ++step) {
        const auto used = static_cast<unsigned>(hosts + step <= most ? hosts + step : most - step);
        if (ranks % used != 0 || places[0] < ranks / used) continue;
        if (std::vector<unsigned> equal = fill_hosts(places, {ranks, ranks}, ranks / used); !equal.empty()) return equal;
    }
    std::vector<unsigned> counts(places.size(), 0);
    for (unsigned level = 0; ranks != 0; ++level) {
        COVEY_ASSERT(level < max_ranks);
        for (std::size_t i = 0; i < hosts && ranks != 0; ++i) {
            if (places[i] <= level) continue;
            ++counts[i];
            --ranks;
        }
    }
    return counts;
}

std::vector<unsigned> fill_hosts(const std::vector<unsigned>& places, rank_range range, unsigned per_host) {
    std::vector<unsigned> counts;
    counts.reserve(places.size());
    unsigned all = 0;
    for (const unsigned each : places) all += counts.emplace_back(each >= per_host && all + per_host <= range.max ? per_host : 0);
    if (all < range.min) counts.clear();
    return counts;
}

void check_ranks_per_host(rank_range range, std::uint64_t per_host) {
    if (per_host == 0 || range.min % per_host != 0 || range.max % per_host != 0)
        throw std::invalid_argument("--ranks must be a multiple of --ranks-per-host, and so must both ends of a range");
}

}  // namespace peerd
