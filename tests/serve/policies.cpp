// The state machines by themselves.
#include <covey/actor/load_balancer.hpp>
#include <covey/serve/detail/batch_policy.hpp>
#include <covey/serve/detail/rollout_policy.hpp>

#include "scene.hpp"

namespace serve_test::policies {

TEST_CASE("the load balancer leaves no request waiting that an instance could take", "[serve]") {
    sim_test::run_seeds(20, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        random_source random(seed);
        load_balancer balancer(2);
        std::set<std::uint64_t> open;
        std::map<std::uint64_t, std::uint64_t> queued;
        for (std::uint64_t step = 1; step < 400; ++step) {
            const std::uint64_t instance = 1 + random.below(4), event = random.below(12);
            if (event < 2) balancer.add(*open.insert(instance).first);
            if (event == 2 && open.erase(instance) != 0) balancer.suspend(instance);
            if (event == 3 && open.erase(instance) != 0) balancer.erase(instance);
            if (event == 4 && !queued.empty()) balancer.cancel(queued.extract(queued.begin()).key());
            if (event > 4 && event < 8) balancer.release(instance);
            if (event >= 8) balancer.enqueue(step, queued[step] = random.below(4));
            while (const auto next = balancer.assign()) {
                const std::uint64_t key = queued.at(next->request);
                const auto oldest = std::ranges::find_if(queued, [key](const auto& each) { return each.second == key; });
                REQUIRE((oldest->first == next->request && open.contains(next->instance) && balancer.load(next->instance) <= 2));
                queued.erase(oldest);
            }
            REQUIRE(balancer.queued() == queued.size());
            REQUIRE(std::ranges::all_of(queued, [&](const auto& each) { return balancer.try_assign(each.second) == 0; }));
        }
    });
}

TEST_CASE("a batch is due when it is full or its most urgent member has waited", "[serve]") {
    serve::detail::batch_policy<int> policy(3, 10s);
    const time_point start(1s);
    policy.add(1, start, never);
    policy.add(2, start, start + 4s);
    CHECK(policy.due() == start + 2s);
    policy.cancel(2);
    CHECK(policy.due() == start + 10s);
    for (const int item : {3, 4, 5}) policy.add(item, start + 1s, never);
    CHECK(policy.due() <= start);
    CHECK(policy.take() == std::vector{1, 3, 4});
    CHECK(policy.due() == start + 11s);
}

TEST_CASE("an update frees more resources only after it got the last ones", "[serve]") {
    using policy = serve::detail::rollout_policy;
    policy rollout(1s, 60s);
    time_point now(1s);
    rollout.begin(now);
    for (std::size_t current = 0, outdated = 4; current < 2; ++current) {
        for (int i = 0; i < 10; ++i) {
            now += 1s;
            if (rollout.step({outdated, current, true}, now) == policy::action::remove_outdated) --outdated;
        }
        CHECK(outdated + current == 3);
    }
}

TEST_CASE("an update survives the loss of one peer, but not of two or a stall", "[serve]") {
    using policy = serve::detail::rollout_policy;
    const int losses = GENERATE(1, 2);
    policy rollout(5s, 60s);
    const time_point start(1s);
    rollout.begin(start);
    CHECK(rollout.step({.outdated = 2}, start) == policy::action::none);
    CHECK(rollout.step({.outdated = 1, .current = 1}, start + 59s) == policy::action::none);
    CHECK(rollout.step({.outdated = 1, .current = 1}, start + 118s) == policy::action::none);
    CHECK(rollout.step({.outdated = 1, .current = 1}, start + 119s) == policy::action::roll_back);
    rollout.begin(start);
    for (int i = 0; i < 4; ++i) rollout.on_loss(peer_id{static_cast<std::uint64_t>(1 + i % losses)});
    CHECK(rollout.step({.current = 2}, start) == (losses == 1 ? policy::action::none : policy::action::roll_back));
    CHECK(rollout.step({.current = 2}, start + 5s) == (losses == 1 ? policy::action::commit : policy::action::none));
}

}  // namespace serve_test::policies
