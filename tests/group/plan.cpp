// The algorithms as plans, without peers: which is chosen, and that ranks can neither deadlock nor overlook a disagreement.
#include <covey/core/random.hpp>
#include <covey/group/detail/plan.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <map>
#include <tuple>
#include <vector>

namespace covey_test_group_plan {

using namespace covey;
using namespace covey::detail;
using namespace covey::detail::group_ops;
using group_ops::transfer;

struct call {
    collective what = collective::barrier;
    std::size_t bytes = 0;
    std::uint32_t root = 0;
    bool is_function = false;

    friend bool operator==(const call&, const call&) = default;
};

plan plan_of(const call& c, const topology& hosts, std::uint32_t rank) {
    static std::vector<std::byte> in(1 << 20), out(1 << 20);  // never touched
    const std::size_t n = hosts.order().size(), part = c.bytes / n;
    group_request request{.of = operation_on<char>(c.what, c.bytes, c.root), .data = std::span(in).first(c.bytes)};
    if (c.is_function) request.how.f = &c;
    if (c.what == collective::gather || c.what == collective::scatter || c.what == collective::all_to_all) {
        request.data = std::span(in).first(c.what == collective::scatter ? part : part * n);
        request.source = std::span(out).first(c.what == collective::gather ? part : part * n);
    }
    return plan_operation(request, hosts, rank);
}

TEST_CASE("the algorithm depends on the size and the topology", "[group][plan]") {
    const std::vector<std::uint64_t> together(6, 1), pairs{1, 2, 3, 1, 2, 3};
    topology memory(together);
    memory.is_one_segment = true;
    const topology links(6), hosts(pairs);
    const auto chosen = [](collective what, const topology& where, bool is_function = false) {
        return std::pair(plan_of({what, 1500, 0, is_function}, where, 1).chosen, plan_of({what, 300'000, 0, is_function}, where, 1).chosen);
    };
    using enum algorithm;
    CHECK(chosen(collective::all_reduce, memory) == std::pair(recursive_doubling, direct));
    CHECK(chosen(collective::all_reduce, links) == std::pair(recursive_doubling, ring));
    CHECK(chosen(collective::all_reduce, links, true) == std::pair(tree, direct));
    CHECK(chosen(collective::all_reduce, hosts) == std::pair(hierarchical, hierarchical));
    CHECK(chosen(collective::reduce_scatter, memory) == std::pair(direct, direct));
    CHECK(chosen(collective::reduce_scatter, links) == std::pair(recursive_doubling, ring));
    CHECK(chosen(collective::all_gather, memory) == std::pair(direct, direct));
    CHECK(chosen(collective::all_gather, links) == std::pair(dissemination, ring));
    CHECK(chosen(collective::broadcast, links) == std::pair(tree, chain));
    CHECK(chosen(collective::reduce, links) == std::pair(tree, chain));
    CHECK(chosen(collective::scan, links) == std::pair(dissemination, chain));

    topology distant(6);
    distant.round_trip = memory.round_trip = std::chrono::milliseconds(1);
    CHECK(chosen(collective::all_reduce, distant) == std::pair(direct, ring));
    CHECK(chosen(collective::all_reduce, memory) == std::pair(recursive_doubling, direct));
}

TEST_CASE("the hierarchy sends each byte across hosts as rarely as a ring of hosts", "[group][plan]") {
    const std::vector<std::uint64_t> host_by_rank{1, 2, 2, 1, 2, 1, 1, 2};
    const topology hosts(host_by_rank);
    std::size_t crossing = 0;
    for (std::uint32_t rank = 0; rank < 8; ++rank) {
        const plan mine = plan_of({collective::all_reduce, 1 << 20}, hosts, rank);
        for (const transfer& t : mine.transfers) {
            if (t.what == transfer::kind::send && host_by_rank[t.peer] != host_by_rank[rank]) crossing += t.bytes;
        }
    }
    CHECK(crossing == 2 << 20);
}

struct result {
    std::size_t finished = 0;
    bool has_noticed = false;  ///< a rank has received a parcel of another call
};

/// Runs whole transfers until none can go on.
result simulate(const std::vector<call>& calls, const topology& hosts) {
    const auto n = static_cast<std::uint32_t>(calls.size());
    std::vector<plan> plans;
    std::vector<std::vector<char>> done;
    for (std::uint32_t rank = 0; rank < n; ++rank) {
        plans.push_back(plan_of(calls[rank], hosts, rank));
        done.emplace_back(plans.back().transfers.size());
    }
    std::map<std::tuple<std::uint32_t, std::uint32_t, std::uint32_t>, std::size_t> in_flight;
    result outcome;
    for (bool has_moved = true; std::exchange(has_moved, false);) {
        for (std::uint32_t rank = 0; rank < n; ++rank) {
            const std::vector<transfer>& all = plans[rank].transfers;
            const auto first = static_cast<std::size_t>(std::ranges::find(done[rank], 0) - done[rank].begin());
            for (std::size_t i = first; i < all.size() && all[i].phase == all[first].phase; ++i) {
                const transfer& t = all[i];
                if (done[rank][i] != 0 || (t.gate != transfer::no_gate && done[rank][t.gate] == 0)) continue;
                if (t.what == transfer::kind::send && calls[t.peer] != calls[rank]) {
                    outcome.has_noticed = true;
                } else if (t.what == transfer::kind::send) {
                    in_flight[{rank, t.peer, t.step}] = t.bytes;
                } else if (t.what == transfer::kind::receive) {
                    const auto found = in_flight.find({t.peer, rank, t.step});
                    if (found == in_flight.end() || found->second != t.bytes) continue;
                    in_flight.erase(found);
                }
                done[rank][i] = 1;
                has_moved = true;
            }
        }
    }
    for (const std::vector<char>& each : done) outcome.finished += std::ranges::count(each, 0) == 0 ? 1U : 0U;
    if (outcome.finished == n) CHECK(in_flight.empty());
    return outcome;
}

TEST_CASE("ranks that agree all finish, and of ranks that disagree none does", "[group][plan]") {
    random_source random(1);
    for (int round = 0; round < 1500; ++round) {
        const std::size_t n = 2 + random.below(round % 10 == 0 ? 70 : 11);
        std::vector<std::uint64_t> host_by_rank(n);
        const std::uint64_t host_count = random.chance(0.3) ? UINT64_MAX : 1 + random.below(3);
        for (std::uint64_t& each : host_by_rank) each = random.below(host_count);
        topology hosts(host_by_rank);
        hosts.is_one_segment = hosts.hosts() == 1 && random.chance(0.7);
        if (round % 3 == 0) hosts.round_trip = std::chrono::milliseconds(1);
        const auto any_call = [&] {
            using enum collective;
            constexpr std::array kinds{barrier, all_reduce, all_reduce, reduce_scatter, broadcast, all_gather,
                                       reduce,  gather,     scatter,    all_to_all,     scan};
            const collective what = kinds[random.below(kinds.size())];
            const std::size_t bytes = random.below(random.chance(0.5) ? 100 : 1 << 20);
            return call{what, bytes, static_cast<std::uint32_t>(random.below(n)), random.chance(0.3)};
        };
        INFO("round " << round);
        std::vector<call> calls(n, any_call());
        REQUIRE(simulate(calls, hosts).finished == n);

        const call other = any_call();
        std::fill_n(calls.begin(), 1 + random.below(n - 1), other);
        random.shuffle(std::span(calls));
        const result mixed = simulate(calls, hosts);
        REQUIRE(mixed.has_noticed);
        REQUIRE(mixed.finished == 0);
    }
}

}  // namespace covey_test_group_plan
