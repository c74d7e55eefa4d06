// Three peers want the same lease all the time while peers are killed, stopped and cut off, and no two clocks run alike: by the simulation's own time there
// are never two who have it.
//
// Replay one seed: COVEY_SIM_SEED=17 build/<preset>/bin/test_sim "a lease*"
#include <covey/actor/lease.hpp>
#include <covey/core/random.hpp>
#include <covey/peer.hpp>
#include <covey/sim/simulation.hpp>
#include <covey/task/timeout.hpp>

#include "started.hpp"
#include "support.hpp"

#include <catch2/catch.hpp>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <memory>
#include <string>
#include <vector>

namespace covey_test_sim_leases {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::started;

constexpr std::size_t peer_count = 5;
constexpr std::size_t voter_count = 3;  // the first ones
constexpr std::size_t first_rival = 2;  // he votes too
constexpr duration length = 5s;

/// What all can see. A simulation has one thread.
struct world {
    std::array<lease, peer_count> leases;
    std::array<bool, peer_count> is_dead{};
    std::array<time_point, peer_count> alone_since{};  // with less than half of the voters; never: it is not
    std::uint64_t token = 0;                           // the last one
    bool is_over = false;
    std::vector<std::string> wrong;

    world() { alone_since.fill(never); }
    void object(const std::string& what) {
        if (wrong.size() < 5) wrong.push_back(what);
    }
    /// Who has it; peer_count: nobody.
    std::size_t look(time_point now) {
        std::size_t holder = peer_count;
        for (std::size_t i = first_rival; i < peer_count; ++i) {
            if (is_dead[i] || !leases[i].is_held()) continue;
            const std::string name = "h" + std::to_string(i);
            if (holder != peer_count) object(name + " and h" + std::to_string(holder) + " have it");
            if (now > after(alone_since[i], length + length / 50)) object(name + " has it without a majority");
            holder = i;
            const std::uint64_t its = leases[i].token();
            if (its < token) object(name + " has the token " + std::to_string(its) + " after " + std::to_string(token));
            token = std::max(token, its);
        }
        return holder;
    }
};
world* now_running = nullptr;

task<int> compete(std::size_t who, std::vector<peer_id> voters, std::uint64_t seed) {
    world& w = *now_running;
    random_source random(seed);
    int won = 0;
    while (!w.is_over) {
        const duration limit = random.below(3) == 0 ? std::chrono::milliseconds(100 + random.below(5000)) : duration{};
        try {
            lease won_now = co_await hold_lease("leader", voters, {.deadline = limit, .length = length});
            if (won_now.token() <= w.token && won_now.is_held()) w.object("a token comes again");
            w.leases[who] = std::move(won_now);
            ++won;
        } catch (const error& e) {
            if (e.code() != errc::timed_out) w.object(e.what());
            continue;
        }
        try {
            co_await timeout(w.leases[who].lost(), std::chrono::milliseconds(random.below(8000)));
            if (w.leases[who].is_held()) w.object("it is held after it was lost");
        } catch (const error&) {
            // He has had it for long enough.
        }
        if (random.below(2) == 0) co_await w.leases[who].release();
        w.leases[who] = {};
        co_await schedule_after(std::chrono::milliseconds(random.below(300)));
    }
    co_return won;
}

class scene {
public:
    explicit scene(std::uint64_t seed) : m_random(seed), m_sim(seed, network_of(m_random)) {
        now_running = &what;
        std::vector<peer_id> voters;
        m_peers = sim_test::start_mesh(m_sim, peer_count);
        for (std::size_t i = 0; i < voter_count; ++i) voters.push_back(m_peers[i]->id());
        sim_test::make_clocks_drift(m_sim, peer_count, m_random);
        m_lives.resize(peer_count);
        for (std::size_t i = first_rival; i < peer_count; ++i)
            m_lives[i] = std::make_unique<started<int>>(*m_peers[i], compete(i, voters, seed * 100 + i));
    }
    ~scene() {
        what.leases = {};
        m_sim.run_for(1s);
        sim_test::end_mesh(m_sim, m_peers, m_lives);
    }

    /// Looks after each event, for a lease that begins does so by one.
    void run_for(duration span) {
        m_sim.run_until(
            [&] {
                m_holder = what.look(m_sim.now());
                return false;
            },
            span);
    }
    duration up_to(int most_ms) { return std::chrono::milliseconds(m_random.below(static_cast<std::uint64_t>(most_ms))); }

    /// Something befalls who has the lease, or anybody.
    void disturb() {
        run_for(up_to(4000));
        const std::size_t victim = m_holder != peer_count && m_random.below(3) != 0 ? m_holder : m_random.below(peer_count);
        const std::uint64_t kind = m_random.below(5);
        if (what.is_dead[victim]) return;
        if (kind == 0 && std::ranges::count(what.is_dead, true) == 0) {
            m_sim.kill(host(victim));
            what.is_dead[victim] = true;
            static_cast<void>(m_lives[victim].release());  // its coroutine is lost with its machine
        } else if (kind == 1) {
            m_sim.suspend(host(victim), up_to(8000));
        } else if (kind == 2) {
            // He hears late what was answered before, and then nothing: nobody may count from when an answer comes.
            m_sim.suspend(host(victim), up_to(4000));
            run_for(up_to(300));
            cut_off({victim}, 8s);
        } else if (kind == 3) {
            const std::size_t other = m_random.below(2) == 0 ? victim : m_random.below(peer_count);
            cut_off({victim, other}, up_to(12'000));
        } else {
            const std::vector<sim::host_index> one{index(victim)};
            const std::vector<sim::host_index> another{index((victim + 1 + m_random.below(peer_count - 1)) % peer_count)};
            const auto rule = m_sim.net().cut(one, another);
            run_for(up_to(8000));
            m_sim.net().heal(rule);
        }
    }
    void cut_off(std::vector<std::size_t> some, duration span) {
        std::array<std::vector<sim::host_index>, 2> sides;
        for (std::size_t i = 0; i < peer_count; ++i) sides[std::ranges::count(some, i) != 0].push_back(index(i));
        for (const auto& side : sides) {
            if (2 * std::ranges::count_if(side, [](sim::host_index i) { return i < voter_count; }) > static_cast<long>(voter_count))
                continue;
            for (const sim::host_index i : side) what.alone_since[i] = m_sim.now();
        }
        const auto rule = m_sim.net().partition(sides[0], sides[1]);
        run_for(span);
        m_sim.net().heal(rule);
        what.alone_since.fill(never);
    }
    /// When nothing befalls them any more somebody gets it, and in the end all who still wait.
    void finish() {
        const std::uint64_t before = what.token;
        for (int i = 0; i < 30 && what.token == before; ++i) run_for(1s);
        CHECK(what.token > before);
        what.is_over = true;
        const auto all_done = [&] { return std::ranges::all_of(m_lives, [](const auto& l) { return l == nullptr || l->done(); }); };
        for (int i = 0; i < 60 && !all_done(); ++i) run_for(1s);
        CHECK(all_done());
    }
    /// What must not happen: who has it hears of nobody, and the voters' clocks jump to when that is over.
    void break_promise() {
        for (int i = 0; i < 100 && m_holder == peer_count; ++i) run_for(100ms);
        if (m_holder == peer_count) return;
        const std::size_t alone = m_holder;
        for (std::size_t i = 0; i < voter_count; ++i) {
            if (i != alone) host(i).step_clock(length + length / 10);
        }
        cut_off({alone}, length);
    }

    world what;

private:
    static sim::faults network_of(random_source& random) {
        sim::faults network;
        network.loss = 0.01 * static_cast<double>(random.below(6));
        network.duplication = 0.01;
        network.delay_mean = std::chrono::milliseconds(1 + random.below(random.below(4) == 0 ? 150 : 20));
        return network;
    }
    static sim::host_index index(std::size_t i) { return static_cast<sim::host_index>(i); }
    sim::host& host(std::size_t i) { return m_sim.at(index(i)); }

    random_source m_random;
    sim::simulation m_sim;
    std::vector<std::unique_ptr<peer>> m_peers;
    std::vector<std::unique_ptr<started<int>>> m_lives;
    std::size_t m_holder = peer_count;
};

void run_seed(std::uint64_t seed) {
    const sim_test::leaks_allowed allowed;
    INFO("COVEY_SIM_SEED=" << seed);
    scene s(seed);
    for (int i = 0; i < 3; ++i) s.disturb();
    s.finish();
    CAPTURE(s.what.wrong);
    CHECK(s.what.wrong.empty());
}

TEST_CASE("a lease is held by one at a time, whatever befalls them", "[sim][actor]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 8 : 40, run_seed);
}

TEST_CASE("two have a lease where the clocks of its voters jump, and that is seen", "[sim][actor]") {
    const sim_test::leaks_allowed allowed;
    std::size_t seen = 0;
    for (std::uint64_t seed = 1; seed <= 10; ++seed) {
        scene s(seed);
        s.break_promise();
        seen += std::ranges::any_of(s.what.wrong, [](const std::string& each) { return each.find(" have it") != std::string::npos; });
    }
    CHECK(seen > 0);
}

}  // namespace covey_test_sim_leases
