#include <peerd/hosting/rank_spread.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <bit>
#include <numeric>
#include <random>
#include <set>

namespace covey_test_rank_spread {

using counts = std::vector<unsigned>;

/// Tries every set of hosts that has the first.
bool has_equal_split(const counts& places, unsigned ranks) {
    for (unsigned set = 1; set < 1U << places.size(); set += 2) {
        const auto used = static_cast<unsigned>(std::popcount(set));
        bool fits = ranks % used == 0;
        for (std::size_t i = 0; i < places.size(); ++i) fits = fits && ((set >> i & 1) == 0 || places[i] >= ranks / used);
        if (fits) return true;
    }
    return false;
}

TEST_CASE("ranks are split equally whenever that is possible, and otherwise as evenly as the places allow") {
    CHECK(peerd::spread_ranks({8, 8, 8}, 12, 2) == counts{6, 6, 0});
    CHECK(peerd::spread_ranks({8, 8, 8}, 9, 2) == counts{3, 3, 3});
    CHECK(peerd::spread_ranks({8, 8, 8}, 11, 2) == counts{6, 5, 0});
    for (unsigned seed = 0; seed < 2000; ++seed) {
        INFO(seed);
        std::mt19937 random(seed);
        counts places(1 + random() % 6);
        for (unsigned& each : places) each = static_cast<unsigned>(1 + random() % 8);
        const auto hosts = static_cast<unsigned>(1 + random() % places.size());
        const unsigned room = std::accumulate(places.begin(), places.begin() + hosts, 0U);
        const auto ranks = static_cast<unsigned>(hosts + random() % (room - hosts + 1));
        const counts got = peerd::spread_ranks(places, ranks, hosts);
        REQUIRE((std::accumulate(got.begin(), got.end(), 0U) == ranks && got.at(0) != 0));
        std::set<unsigned> sizes(got.begin(), got.end());
        sizes.erase(0);
        REQUIRE((sizes.size() == 1) == has_equal_split(places, ranks));
        for (std::size_t i = 0; i < places.size(); ++i) {
            REQUIRE(got.at(i) <= places[i]);
            REQUIRE((got[i] == 0 || got[i] == places[i] || got[i] + 1 >= *sizes.rbegin()));
        }
    }
}

}  // namespace covey_test_rank_spread
