// Several places at the same time, or none.
#include <call/support.hpp>

#include <covey/covey.hpp>
#include <covey/place/gang.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <map>
#include <string>
#include <vector>

namespace covey_test_gangs {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;
using place::gang_candidate;
using place::plan_gang;

std::uint64_t peer_and_gpu(context& ctx, std::uint64_t factor) { return ctx.self().value * factor + ctx.gpus(); }

}  // namespace covey_test_gangs

template struct covey::expose<covey_test_gangs::peer_and_gpu>;

namespace covey_test_gangs {

/// How many places each machine has got; empty: there was no plan.
std::vector<std::size_t> machines_of(std::size_t n, gang_layout layout, const std::vector<gang_candidate>& all) {
    const auto plan = plan_gang(n, layout, all);
    if (!plan) return {};
    CHECK(plan->size() == n);
    std::map<std::uint64_t, std::size_t> count;
    for (const peer_id id : *plan) {
        const auto at = std::find_if(all.begin(), all.end(), [id](const gang_candidate& each) { return each.id == id; });
        ++count[at->machine];
    }
    for (const gang_candidate& each : all) CHECK(static_cast<std::size_t>(std::count(plan->begin(), plan->end(), each.id)) <= each.room);
    std::vector<std::size_t> sizes;
    for (const auto& [machine, places] : count) sizes.push_back(places);
    return sizes;
}

TEST_CASE("a gang is packed, or spread", "[place][gang]") {
    using sizes = std::vector<std::size_t>;
    // Machines 1, 2 and 3 have room for 4, 2 and 8; the first has two peers.
    const std::vector<gang_candidate> all{{peer_id{1}, 1, 2}, {peer_id{2}, 1, 2}, {peer_id{3}, 2, 2}, {peer_id{4}, 3, 8}};
    CHECK(machines_of(2, gang_layout::pack, all) == sizes{2});
    CHECK(machines_of(4, gang_layout::pack, all) == sizes{4});
    CHECK(machines_of(10, gang_layout::pack, all) == sizes{2, 8});
    CHECK(machines_of(14, gang_layout::pack, all) == sizes{4, 2, 8});
    CHECK(machines_of(15, gang_layout::pack, all).empty());
    CHECK(machines_of(8, gang_layout::strict_pack, all) == sizes{8});
    CHECK(machines_of(9, gang_layout::strict_pack, all).empty());
    CHECK(machines_of(2, gang_layout::spread, all) == sizes{1, 1});
    CHECK(machines_of(7, gang_layout::spread, all) == sizes{3, 2, 2});
    CHECK(machines_of(14, gang_layout::spread, all) == sizes{4, 2, 8});
    CHECK(machines_of(3, gang_layout::strict_spread, all) == sizes{1, 1, 1});
    CHECK(machines_of(4, gang_layout::strict_spread, all).empty());
    CHECK(machines_of(1, gang_layout::pack, {}).empty());
}

TEST_CASE("a gang has all its places, and gives them back", "[place][gang]") {
    peer_config config;
    config.gpus = 2;
    group peers(3, config);
    peers[0].run([]() -> task<void> {
        gang all = co_await make_gang(6, {.gpus = 1});
        CHECK(all.size() == 6);
        std::map<std::uint64_t, int> seen;
        const auto each = co_await on_every(all, peer_and_gpu, std::uint64_t{4});
        for (const result<std::uint64_t>& one : each) ++seen[one.value()];
        CHECK(seen.size() == 6);  // each its own GPU

        // All are taken: another one has to wait, and so has a call.
        bool is_late = false;
        try {
            static_cast<void>(co_await make_gang(1, {.deadline = 50ms, .gpus = 1}));
        } catch (const error& e) {
            is_late = e.code() == errc::timed_out;
            CHECK_THAT(e.what(), Catch::Contains("a gang of 1 needs 1 gpu per slot") && Catch::Contains("free slots: 0"));
        }
        CHECK(is_late);
        const auto wait = []() -> task<std::size_t> {
            const gang next = co_await make_gang(4, {.gpus = 1});
            co_return next.size();
        };
        const auto let_go = [](gang* what) -> task<void> {
            co_await schedule_after(30ms);
            *what = {};
        };
        const auto ended = co_await when_all(wait(), let_go(&all));
        CHECK(std::get<0>(ended) == 4);
    }());
}

TEST_CASE("a gang that cannot be fails at once", "[place][gang]") {
    peer_config config;
    config.gpus = 1;
    group peers(2, config);
    const auto text_of = [&](std::size_t n, const gang_options& options) {
        const outcome o = outcome_of(peers[0], make_gang(n, options));
        CHECK(o.code == errc::no_such_resources);
        return o.text;
    };
    CHECK_THAT(text_of(3, {.gpus = 1}), Catch::Contains("a gang of 3 needs 1 gpu per slot; the mesh has capacity for 2 in total"));
    CHECK_THAT(text_of(2, {.layout = gang_layout::strict_spread, .gpus = 1}), Catch::Contains("on separate machines"));
    CHECK_THAT(text_of(1, {.gpus = 2}), Catch::Contains("needs 2 gpus; the mesh has 2 in total, and 1 at most on one peer"));
    CHECK_THROWS_AS(make_gang(0), error);
}

}  // namespace covey_test_gangs
