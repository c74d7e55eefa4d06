// Whole peers under faults drawn from a seed, calling each other all the while: a call gives the right result or an error, and once
// all is healed everybody sees everybody and all calls work.
//
// COVEY_SIM_SEED=17 runs one seed, COVEY_SIM_SEEDS=500 so many; COVEY_SIM_FAULTS='at 1s crash_new 2' replaces what would be drawn.
#include <covey/peer.hpp>
#include <covey/sim/minimise.hpp>
#include <covey/sim/simulation.hpp>
#include <support/sim/chaos.hpp>

#include "started.hpp"
#include "support.hpp"

#include <catch2/catch.hpp>

#include <cstdio>
#include <cstdlib>
#include <memory>
#include <string>
#include <vector>

namespace covey_test_sim_peers_chaos {

using namespace covey;
using namespace std::chrono_literals;

constexpr sim::host_index peer_count = 5;
constexpr duration safety = 40s;

std::uint64_t doubled(std::uint64_t n) { return 2 * n; }
task<std::uint64_t> later(context& ctx, std::uint64_t n) {
    co_await schedule_after(300ms);
    co_return ctx.self().value ^ n;
}

}  // namespace covey_test_sim_peers_chaos

template struct covey::expose<covey_test_sim_peers_chaos::doubled>;
template struct covey::expose<covey_test_sim_peers_chaos::later>;

namespace covey_test_sim_peers_chaos {

using started = sim_test::started<int>;

/// Two calls to each, one after another: how many gave a wrong result, and, if `all_must_work`, how many gave none.
task<int> call_each(std::vector<peer_id> targets, bool all_must_work) {
    int wrong = 0;
    for (const peer_id id : targets) {
        try {
            const std::uint64_t n = id.value >> 8;
            const std::uint64_t twice = co_await remote(on(id), doubled, n);
            const std::uint64_t mixed = co_await remote(on(id), later, n);
            wrong += twice != 2 * n;
            wrong += mixed != (id.value ^ n);
        } catch (const error& why) {
            wrong += all_must_work;
            if (all_must_work) UNSCOPED_INFO(why.what());
        }
    }
    co_return wrong;
}

class cluster final : public sim::fault_world {
public:
    explicit cluster(std::uint64_t seed) : m_sim(seed), m_random(hash_combine(seed, 8)) {
        for (sim::host_index h = 0; h < peer_count; ++h) m_sim.add_host("h" + std::to_string(h));
        sim::host& stranger = m_sim.add_host("stranger");
        m_noise = stranger.open_datagram(stranger.address(7400), std::make_shared<sim_test::inbox>());
        m_peers.resize(peer_count);
        for (sim::host_index h = 0; h < peer_count; ++h) start(h, sim::comeback::new_id);
    }
    ~cluster() override {
        for (const auto& p : m_peers) {
            if (p) p->close();
        }
        m_sim.run_for(5s);
        m_peers.clear();
        m_sim.run_for(1s);
    }

    sim::network& net() override { return m_sim.net(); }
    time_point now() const override { return m_sim.now(); }
    void call_after(duration delay, unique_function<void()> what) override { m_sim.call_after(delay, std::move(what)); }
    void kill(sim::host_index h) override {
        if (!m_peers[h]) return;
        m_sim.kill(m_sim.at(h));
        m_peers[h]->close();
        m_peers[h].reset();
    }
    /// Processes choose their ids themselves: however it is meant, somebody new comes back.
    void start(sim::host_index h, sim::comeback) override {
        if (m_peers[h]) return;
        sim::host& on = m_sim.at(h);
        if (!on.on()) m_sim.restart(on);
        peer_config config;
        config.bind = "127.0.0.1:7400";
        config.name = on.name();
        config.membership = mesh::profile::local();
        config.join = {"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"};
        m_peers[h] = std::make_unique<peer>(on, std::move(config));
    }
    void leave(sim::host_index h) override {
        if (m_peers[h]) m_peers[h]->start_leave([] {});
    }
    void pause(sim::host_index h, duration span) override { m_sim.suspend(m_sim.at(h), span); }
    void hold_worker(sim::host_index h, duration span) override { m_sim.at(h).hold_worker(span); }
    void slow(sim::host_index h, duration service) override { m_sim.slow(m_sim.at(h), service / 20); }  // one message is many events here
    void set_drift(sim::host_index h, std::int64_t ppm) override { m_sim.at(h).set_drift(ppm); }
    void step_clock(sim::host_index h, duration forward) override { m_sim.at(h).step_clock(forward); }
    void set_table_digest(sim::host_index, std::uint64_t) override {}
    void forge(sim::host_index h) override {
        byte_buffer bytes;
        for (std::size_t n = static_cast<std::size_t>(m_random.below(2000)); n != 0; --n) {
            const std::uint64_t byte = m_random.next();
            bytes.append(&byte, 1);
        }
        m_noise->send(m_sim.at(h).address(7400), bytes);
    }

    std::vector<peer_id> ids() const {
        std::vector<peer_id> all;
        for (const auto& p : m_peers) {
            if (p) all.push_back(p->id());
        }
        return all;
    }
    bool all_agree() const {
        const std::vector<peer_id> all = ids();
        for (const auto& p : m_peers) {
            if (!p) continue;
            const auto seen = p->members();
            if (seen.size() != all.size()) return false;
            for (const peer_id id : all) {
                if (!p->find(id) || !p->find(id)->is_live()) return false;
            }
        }
        return true;
    }
    peer& at(sim::host_index h) { return *m_peers[h]; }
    bool runs(sim::host_index h) const { return m_peers[h] != nullptr; }
    sim::simulation& simulation() { return m_sim; }

private:
    sim::simulation m_sim;
    random_source m_random;
    std::unique_ptr<datagram_socket> m_noise;
    std::vector<std::unique_ptr<peer>> m_peers;
};

/// What went wrong, or nothing; `hash` of all that happened.
std::string run(std::uint64_t seed, const sim::fault_schedule& faults, std::uint64_t& hash) {
    const sim_test::leaks_allowed allowed;
    cluster c(seed);
    sim::simulation& sim = c.simulation();
    if (!sim.run_until([&] { return c.all_agree(); }, 60s)) return "they did not find each other, without any fault";
    sim::fault_player player(c, faults, safety);
    player.begin();
    const time_point end = sim.now() + safety;
    std::unique_ptr<started> calls;
    while (sim.now() < end) {
        calls = std::make_unique<started>(c.at(0), call_each(c.ids(), false));
        sim.run_until([&] { return calls->done(); }, 120s);
        if (!calls->done()) return "calls neither returned nor failed within two minutes";
        if (calls->result() != 0) return "a call gave a wrong result";
        sim.run_for(200ms);
    }
    player.heal();
    if (!sim.run_until([&] { return c.all_agree(); }, 120s)) return "no agreement two minutes after everything was healed";
    // Connections that stood still must be found out first: what was lost on them may be on its way for that long.
    sim.run_for(net::link_config{}.silence_max + 25s);
    if (!c.all_agree()) return "agreement was lost again, without any fault";
    std::vector<std::unique_ptr<started>> rounds;
    for (sim::host_index h = 0; h < peer_count; ++h) {
        if (c.runs(h)) rounds.push_back(std::make_unique<started>(c.at(h), call_each(c.ids(), true)));
    }
    const auto all_done = [&] {
        for (const auto& r : rounds) {
            if (!r->done()) return false;
        }
        return true;
    };
    if (!sim.run_until(all_done, 60s)) return "calls did not return, without any fault";
    for (const auto& r : rounds) {
        if (r->result() != 0) return "calls failed, without any fault";
    }
    hash = sim.trace().hash();
    return {};
}

sim::fault_schedule faults_of(std::uint64_t seed) {
    if (const char* given = std::getenv("COVEY_SIM_FAULTS")) return sim::parse_schedule(given);
    sim::fault_shape shape;
    shape.hosts = peer_count;
    shape.length = safety;
    shape.faults_max = 12;
    shape.max_busy_faults = 6;
    shape.without = sim::fault_bit(sim::fault_kind::mixed_digest);
    sim::fault_schedule faults = sim::draw_schedule(seed, shape);
    // The first peer makes the calls: it may be cut off, stopped and slowed down, but it stays.
    for (sim::fault& f : faults) {
        const bool ends = f.kind >= sim::fault_kind::crash && f.kind <= sim::fault_kind::leave;
        if (ends) std::erase(f.a, sim::host_index{0});
    }
    std::erase_if(faults,
                  [](const sim::fault& f) { return f.kind >= sim::fault_kind::crash && f.kind <= sim::fault_kind::leave && f.a.empty(); });
    return faults;
}

void check_seed(std::uint64_t seed) {
    const sim::fault_schedule faults = faults_of(seed);
    std::uint64_t hash = 0;
    const std::string failure = run(seed, faults, hash);
    if (failure.empty()) {
        SUCCEED();
        return;
    }
    const auto fails = [&](const sim::fault_schedule& fewer) { return !run(seed, fewer, hash).empty(); };
    const sim::fault_schedule least = sim::minimise(faults, fails, 40);
    FAIL_CHECK("seed " << seed << ": " << failure << "\nreplay: COVEY_SIM_SEED=" << seed << " COVEY_SIM_FAULTS='" << to_string(least)
                       << "' build/release/bin/test_sim 'whole peers go on under faults'");
}

TEST_CASE("whole peers go on under faults", "[sim][peers][chaos]") {
    if (const char* only = std::getenv("COVEY_SIM_SEED")) return check_seed(std::strtoull(only, nullptr, 10));
    const char* asked = std::getenv("COVEY_SIM_SEEDS");
    const std::uint64_t seeds = asked == nullptr ? (COVEY_SANITIZED ? 4 : 30) : std::strtoull(asked, nullptr, 10);
    for (std::uint64_t seed = 1; seed <= seeds; ++seed) check_seed(seed);
}

TEST_CASE("the same seed gives the same run of whole peers under faults", "[sim][peers][chaos]") {
    for (const std::uint64_t seed : {std::uint64_t{2}, std::uint64_t{5}}) {
        std::uint64_t once = 0;
        std::uint64_t again = 0;
        CHECK(run(seed, faults_of(seed), once).empty());
        CHECK(run(seed, faults_of(seed), again).empty());
        CHECK(once == again);
    }
}

}  // namespace covey_test_sim_peers_chaos
