// What keepers say decides who holds a name: a small world of keepers and holders, in which messages get lost and come late.
#include <covey/actor/detail/name_keeper.hpp>

#include <covey/core/random.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace covey_test_name_keeper {

using namespace covey;
using namespace std::chrono_literals;
using detail::claim_answer;
using detail::name_answer;
using detail::name_keeper;
using detail::name_record;
using detail::name_stamp;
using detail::tenure;

const std::string name = "till";
constexpr std::size_t peer_count = 5;

std::vector<peer_id> peers() {
    std::vector<peer_id> all;
    for (std::uint64_t i = 1; i <= peer_count; ++i) all.push_back({i});
    return all;
}

/// All members keep names, each on its own host.
template <class Keeper>
void see(Keeper& keeper, const std::vector<peer_id>& members, time_point now) {
    std::vector<detail::located_peer> keepers;
    for (const peer_id each : members) keepers.push_back({each, each.value});
    keeper.see(members, std::move(keepers), now);
}

name_record record(tenure held, std::uint64_t version = 1) {
    name_record r;
    r.name = name;
    r.held = held;
    r.version = version;
    r.plan.restarts = r.plan.restarts_left = 3;
    return r;
}

TEST_CASE("a keeper keeps what is newest", "[actor][names]") {
    name_keeper k;
    time_point now{1000s};
    see(k, peers(), now);
    CHECK(k.find(name, now).is == name_answer::state::unknown);
    REQUIRE(k.claim(name, {1, {1}}, {}, now).is_granted);
    CHECK_FALSE(k.claim(name, {1, {2}}, {}, now).is_granted);
    CHECK(k.put(record({1, {1}}, 5), now).held == tenure{1, {1}});
    CHECK(k.put(record({1, {1}}, 4), now).held == tenure{1, {1}});  // overtaken
    CHECK(k.confirm({name, {1, {1}}, 5}, now).is == name_answer::state::held);
    CHECK(k.confirm({name, {1, {1}}, 6}, now).is == name_answer::state::unknown);
    CHECK_FALSE(k.claim(name, {2, {2}}, {1, {1}}, now).is_granted);  // its holder lives
    CHECK(k.due({2}, now).empty());

    now += 10s;
    see(k, {{2}, {3}, {4}, {5}}, now);
    std::vector<peer_id> takers;
    for (int i = 0; i < 20; ++i, now += 100ms) {
        for (std::uint64_t who = 2; who <= 5; ++who) {
            if (!k.due({who}, now).empty()) takers.push_back({who});
        }
    }
    CHECK(!takers.empty());
    const claim_answer granted = k.claim(name, {2, {3}}, {1, {1}}, now);
    REQUIRE(granted.is_granted);
    REQUIRE(granted.newest.size() == 1);
    CHECK(granted.newest[0].version == 5);
    CHECK(k.put(record({1, {1}}, 9), now).is == name_answer::state::wanted);  // he was only missed
    CHECK(k.put(record({2, {3}}), now).is == name_answer::state::held);
    CHECK(k.put(record({1, {1}}, 9), now).held == tenure{2, {3}});
    k.end(name, {2, {3}}, "done", now);
    CHECK(k.find(name, now).why == "done");
    CHECK_FALSE(k.claim(name, {3, {1}}, {2, {3}}, now).is_granted);
    CHECK(k.claim(name, {3, {1}}, {}, now).is_granted);
}

TEST_CASE("a record that arrives after the stop does not revive the actor", "[actor][names]") {
    name_keeper k;
    const time_point now{1000s};
    see(k, peers(), now);
    for (std::uint64_t term = 1; term <= 2; ++term) {
        const tenure held{term, {term}};
        REQUIRE(k.claim(name, held, {}, now).is_granted);
        k.end(name, held, "done", now);
        CHECK(k.put(record(held), now).has_ended());
        CHECK(k.find(name, now).has_ended());
    }
}

TEST_CASE("a claim on a stopped name is reported and outlives the old record", "[actor][names]") {
    name_keeper k;
    time_point now{1000s};
    see(k, peers(), now);
    k.end(name, {7, {1}}, "done", now);
    now += name_keeper::held_for + name_keeper::term_grace - 1s;
    k.forget(now);
    CHECK(k.find(name, now).is == name_answer::state::unknown);
    CHECK(k.claim(name, {1, {2}}, {}, now).known.held.term == 7);
    REQUIRE(k.claim(name, {8, {2}}, {}, now).is_granted);
    now += 2s;
    k.forget(now);
    CHECK(k.find(name, now).is == name_answer::state::wanted);
    CHECK_FALSE(k.claim(name, {9, {3}}, {}, now).is_granted);
    k.withdraw(name, {8, {2}});
    k.forget(now);
    CHECK(k.size() == 0);
}

/// A keeper that believes whoever speaks last.
struct credulous_keeper : name_keeper {
    name_answer put(name_record r, time_point now) {
        const tenure held = r.held;
        static_cast<void>(name_keeper::put(std::move(r), now));
        return {name_answer::state::held, held, true, {}};
    }
    name_answer confirm(const name_stamp& s, time_point) { return {name_answer::state::held, s.held, true, {}}; }
};

/// Holders as named_actor is one, but for what they do. Gives how many are left when everybody has heard everybody.
template <class Keeper>
std::size_t holders_in_the_end(std::uint64_t seed) {
    random_source random(seed);
    time_point now{1000s};
    std::vector<Keeper> keepers(3);
    std::vector<tenure> holders;
    for (Keeper& k : keepers) see(k, peers(), now);
    const auto tell = [&](std::size_t i, Keeper& k) {
        const name_answer said = k.put(record(holders[i]), now);
        if (said.is == name_answer::state::wanted) {
            holders[i].term = said.held.term + 1;
        } else if (said.held != holders[i]) {
            holders.erase(holders.begin() + static_cast<std::ptrdiff_t>(i));
        }
    };
    for (int step = 0; step < 60; ++step, now += 100ms) {
        const peer_id who{1 + random.below(peer_count)};
        if (random.below(10) == 0) {
            // A part of the mesh is not seen for a while.
            std::vector<peer_id> some = peers();
            if (random.below(2) == 0) std::erase_if(some, [&](peer_id) { return random.below(2) == 0; });
            see(keepers[random.below(3)], some, now);
        } else if (random.below(5) == 0) {
            const bool is_one = std::ranges::any_of(holders, [&](const tenure& t) { return t.holder == who; });
            if (is_one) continue;
            std::uint64_t term = 1;
            for (const Keeper& k : keepers) term = std::max(term, k.find(name, now).held.term + 1);
            bool is_granted = true;
            for (Keeper& k : keepers) {
                if (random.below(4) != 0)
                    is_granted = k.claim(name, {term, who}, holders.empty() ? tenure() : holders.back(), now).is_granted && is_granted;
            }
            if (is_granted) holders.push_back({term, who});
        } else if (!holders.empty()) {
            tell(random.below(holders.size()), keepers[random.below(3)]);
        }
    }
    if (holders.empty()) return 1;  // nobody wanted it
    for (Keeper& k : keepers) see(k, peers(), now);
    for (int round = 0; round < 10; ++round, now += 2s) {
        for (Keeper& k : keepers) {
            for (std::size_t i = holders.size(); i-- > 0;) tell(i, k);
        }
    }
    return holders.size();
}

TEST_CASE("of several holders one is left, unless keepers believe everybody", "[actor][names]") {
    std::size_t broken = 0;
    for (std::uint64_t seed = 1; seed <= 2000; ++seed) {
        INFO("seed " << seed);
        CHECK(holders_in_the_end<name_keeper>(seed) == 1);
        broken += holders_in_the_end<credulous_keeper>(seed) != 1;
    }
    CHECK(broken > 100);
}

TEST_CASE("the main peer passes a name on only by its own grant, and after the holder's confirmation has run out", "[actor]") {
    const peer_id main{1}, first{9}, second{2};  // the first holder is no member any more
    const auto of_job = [main](tenure held) {
        name_record r = record(held);
        r.main = main;
        return r;
    };
    name_keeper keeper;
    const time_point start = time_point{} + 1h;
    keeper.set_main(main);
    see(keeper, peers(), start);
    keeper.put(of_job({1, first}), start);
    CHECK_FALSE(keeper.claim(name, {3, second}, {2, second}, start + name_keeper::confirmed_for).is_granted);
    CHECK(keeper.claim(name, {3, second}, {1, first}, start + 1s).is_granted);
    CHECK(keeper.put(of_job({3, second}), start + 1s).held.holder == second);
    CHECK(keeper.put(of_job({4, first}), start + 2s).held.holder == second);
}

TEST_CASE("a keeper takes over many names a few at a time", "[actor]") {
    name_keeper keeper;
    const time_point start = time_point{} + 1h;
    see(keeper, peers(), start);
    for (int i = 0; i < 100; ++i) {
        name_record r = record({1, peer_id{i < 10 ? 9U : 2U}});
        r.name = std::to_string(i);
        keeper.put(r, start);
    }
    keeper.due({1}, start + 1s);
    std::set<std::string> taken;
    for (const std::size_t expected : {4U, 4U, 2U, 0U}) {
        const auto some = keeper.due({1}, start + 5s, 4);
        CHECK(some.size() == expected);
        for (const auto& each : some) taken.insert(each.last.name);
    }
    CHECK(taken.size() == 10);
}

}  // namespace covey_test_name_keeper
