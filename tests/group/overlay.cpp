// The trees of large groups, and a host with many ranks.
#include "model.hpp"
#include "ranks.hpp"

#include <covey/core/random.hpp>
#include <covey/group/detail/overlay.hpp>
#include <covey/group/detail/transport.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <bit>
#include <cstddef>
#include <map>
#include <set>
#include <span>
#include <vector>

namespace covey_test_group_overlay {

using namespace covey;
using namespace covey::detail;
using covey_test_group_model::layout;

std::vector<peer_id> random_ids(std::size_t count, random_source& random) {
    std::vector<peer_id> all(count);
    for (peer_id& each : all) each = peer_id{random.next() | 1U};
    return all;
}

TEST_CASE("requests reach the coordinator in log n steps over few links", "[group][overlay]") {
    random_source random(1);
    for (const std::size_t n : {2U, 17U, 100U, 256U, 700U}) {
        const std::vector<peer_id> members = random_ids(n, random);
        std::map<peer_id, peer_id> hop_of;
        std::map<peer_id, std::size_t> links, requests;
        for (const peer_id each : std::span(members).subspan(1)) ++links[hop_of[each] = overlay::next_hop(members, each, members[0])];
        const auto bound = static_cast<std::size_t>(std::bit_width(n));
        for (peer_id at : members) {
            for (std::size_t steps = 0; at != members[0] && steps < bound; ++steps) ++requests[std::exchange(at, hop_of[at])];
            REQUIRE(at == members[0]);
        }
        const auto most = [](const auto& counts) {
            return std::ranges::max_element(counts, {}, [](const auto& each) { return each.second; })->second;
        };
        CHECK(most(links) <= bound);
        CHECK(most(requests) <= 256);
    }
}

TEST_CASE("requests reach the coordinator if each peer knows other members", "[group][overlay]") {
    random_source random(2);
    const std::vector<peer_id> members = random_ids(50, random);
    for (peer_id at : members) {
        for (std::size_t steps = 0; at != members[0] && steps < members.size(); ++steps) {
            std::vector<peer_id> known = members;
            std::erase_if(known, [&](peer_id) { return random.chance(0.5); });
            at = overlay::next_hop(known, at, members[0]);
        }
        CHECK(at == members[0]);
    }
}

void collect(std::span<const peer_id> tree, std::vector<peer_id>& reached) {
    reached.push_back(tree.front());
    for (const std::span<const peer_id> each : overlay::subtrees(tree)) collect(each, reached);
}

TEST_CASE("a tree reaches each rank once", "[group][overlay]") {
    random_source random(3);
    for (std::size_t n = 1; n <= 70; ++n) {
        const std::vector<peer_id> ranks = random_ids(n, random);
        std::vector<peer_id> reached;
        collect(ranks, reached);
        CHECK(reached == ranks);
    }
}

TEST_CASE("a small all_reduce on a crowded host has log n partners for each rank", "[group][overlay]") {
    const std::vector<std::uint64_t> host_by_rank(100, 1);
    const group_ops::topology hosts(host_by_rank);
    std::vector<std::byte> data(8);
    const group_request request{.of = operation_on<char>(collective::all_reduce, data.size()), .data = data};
    for (std::uint32_t rank = 0; rank < host_by_rank.size(); ++rank) {
        std::set<std::uint32_t> partners;
        for (const group_ops::transfer& each : plan_operation(request, hosts, rank).transfers) partners.insert(each.peer);
        CHECK(partners.size() <= 7);
    }
}

task<void> check_crowded(cpu_group* group) {
    covey_test_group_model::require(group->state()->links().rings() != nullptr, "the ranks of a host share memory");
    for (const std::size_t bytes : {8U, 3000U}) co_await covey_test_group_model::check_all_kinds(group, bytes, 1);
    std::vector<std::size_t> large(50'000, group->rank());
    co_await group->all_reduce(large, sum);
    const std::vector<std::size_t> expected(large.size(), group->size() * (group->size() - 1) / 2);
    covey_test_group_model::require(large == expected, "a large sum is right");
}

TEST_CASE("collectives on crowded hosts match the serial model", "[group][model]") {
    covey_test_group_model::ranks(18, layout::memory).check(&check_crowded);
    covey_test_group_model::ranks(28, layout::hosts).check(&check_crowded);
}

}  // namespace covey_test_group_overlay
