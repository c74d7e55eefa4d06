// An actor whose name is under a lease, while its peers are killed, stopped and cut off, and no two clocks run alike: whoever has run a method after another has never
// the other run one again.
//
// Replay one seed: COVEY_SIM_SEED=17 build/<preset>/bin/test_sim "a leased actor*"
#include <covey/actor/names.hpp>
#include <covey/core/random.hpp>
#include <covey/peer.hpp>
#include <covey/sim/simulation.hpp>
#include <covey/task/timeout.hpp>

#include "started.hpp"
#include "support.hpp"

#include <catch2/catch.hpp>

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

namespace covey_test_sim_leased_names {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::started;

constexpr std::size_t peer_count = 6;
constexpr std::size_t voter_count = 3;  // the first ones

/// What all can see. A simulation has one thread.
struct world {
    int begun = 0;            // instances
    int last = 0;             // the newest that has run a method
    std::uint64_t token = 0;  // the highest
    int overtaken = 0;        // methods that ran in one after a newer one had run
    int wrong_tokens = 0;
    bool is_over = false;
};
world* now_running = nullptr;

struct safe {
    int number = 0;
    std::uint64_t mine = 0;
    int sum = 0;

    void on_start(std::uint64_t token) {
        world& w = *now_running;
        number = ++w.begun;
        mine = token;
        w.wrong_tokens += token != 0 && token <= w.token;
        w.token = std::max(w.token, token);
    }
    int put(int n) {
        world& w = *now_running;
        w.overtaken += number < w.last;
        w.last = std::max(w.last, number);
        return sum += n;
    }
    int snapshot() const { return sum; }
    static safe restore(int sum) { return {0, 0, sum}; }
};

task<int> use(std::vector<peer_id> voters, std::uint64_t seed) {
    const world& w = *now_running;
    random_source random(seed);
    int done = 0;
    while (!w.is_over) {
        co_await schedule_after(std::chrono::milliseconds(10 + random.below(300)));
        try {
            const actor_options options{.name = "safe", .restarts = 5, .replicas = 1, .voters = voters};
            const actor<safe> same = co_await timeout(get_or_spawn<safe>(options), 20s);
            co_await same.call_with<&safe::put>({.deadline = 5s}, 1);
            ++done;
        } catch (const error&) {
            // While the mesh changes that is allowed.
        }
    }
    co_return done;
}

class scene {
public:
    scene(std::uint64_t seed, bool has_lease) : m_random(seed), m_sim(seed) {
        now_running = &what;
        m_peers = sim_test::start_mesh(m_sim, peer_count);
        std::vector<peer_id> voters;
        for (std::size_t i = 0; has_lease && i < voter_count; ++i) voters.push_back(m_peers[i]->id());
        sim_test::make_clocks_drift(m_sim, peer_count, m_random);
        for (std::size_t i = 0; i < peer_count; ++i)
            m_lives.push_back(std::make_unique<started<int>>(*m_peers[i], use(voters, seed * 100 + i)));
    }
    ~scene() { sim_test::end_mesh(m_sim, m_peers, m_lives); }

    void disturb() {
        const std::uint64_t kind = m_random.below(4);
        const std::size_t victim = m_random.below(peer_count);
        if (kind == 0 && m_killed == peer_count) {
            m_killed = victim;
            m_sim.kill(host(victim));
            static_cast<void>(m_lives[victim].release());  // its coroutine is lost with its machine
        } else if (kind == 1) {
            m_sim.suspend(host(victim), std::chrono::milliseconds(m_random.below(12'000)));
        } else {
            std::vector<sim::host_index> sides[2];
            for (std::size_t i = 0; i < peer_count; ++i) sides[m_random.below(2)].push_back(index(i));
            if (sides[0].empty() || sides[1].empty()) return;
            const auto rule = m_sim.net().partition(sides[0], sides[1]);
            m_sim.run_for(std::chrono::milliseconds(m_random.below(25'000)));
            m_sim.net().heal(rule);
        }
        m_sim.run_for(std::chrono::milliseconds(m_random.below(10'000)));
    }
    /// When nothing befalls them any more it can be called again, and all come to an end.
    void finish() {
        m_sim.run_for(40s);  // see names.cpp
        const auto done = [&] { return std::ranges::all_of(m_lives, [](const auto& l) { return l == nullptr || l->done(); }); };
        const int before = what.last;
        what.last = 0;
        CHECK(m_sim.run_until([&] { return what.last != 0; }, 60s));
        CHECK(what.last >= before);
        what.is_over = true;
        CHECK(m_sim.run_until(done, 120s));
    }

    world what;

private:
    static sim::host_index index(std::size_t i) { return static_cast<sim::host_index>(i); }
    sim::host& host(std::size_t i) { return m_sim.at(index(i)); }

    random_source m_random;
    sim::simulation m_sim;
    std::vector<std::unique_ptr<peer>> m_peers;
    std::vector<std::unique_ptr<started<int>>> m_lives;
    std::size_t m_killed = peer_count;
};

TEST_CASE("a leased actor never runs in two places, whatever befalls them", "[sim][actor][names]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 5 : 20, [](std::uint64_t seed) {
        const sim_test::leaks_allowed allowed;
        INFO("COVEY_SIM_SEED=" << seed);
        scene s(seed, true);
        for (std::uint64_t i = 0; i < 1 + seed % 4; ++i) s.disturb();
        s.finish();
        CHECK(s.what.overtaken == 0);
        CHECK(s.what.wrong_tokens == 0);
        CHECK(s.what.token > 0);
    });
}

TEST_CASE("without a lease an actor runs in two places when the mesh is cut, and that is seen", "[sim][actor][names]") {
    const sim_test::leaks_allowed allowed;
    int overtaken = 0;
    for (std::uint64_t seed = 1; seed <= 10 && overtaken == 0; ++seed) {
        scene s(seed, false);
        for (int i = 0; i < 4; ++i) s.disturb();
        s.finish();
        overtaken += s.what.overtaken;
    }
    CHECK(overtaken > 0);
}

}  // namespace covey_test_sim_leased_names
