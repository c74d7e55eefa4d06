// Concurrent spawn, get_or_spawn, find, call and stop of one name in a stable mesh. The recorded history must be linearizable: some order
// of the operations, each taking effect between its start and its end, has to explain every result.
//
// Replay one seed: COVEY_SIM_SEED=17 build/<preset>/bin/test_sim "operations on a name*"
#include <covey/actor/names.hpp>
#include <covey/core/random.hpp>
#include <covey/peer.hpp>
#include <covey/sim/simulation.hpp>

#include "started.hpp"

#include <catch2/catch.hpp>

#include <algorithm>
#include <array>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace covey_test_sim_name_history {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::started;

enum class action : std::uint8_t { spawn, get_or_spawn, find, call, stop };

struct operation {
    action what = action::find;
    int start = 0;  ///< logical time; also the id of the instance that this operation may construct
    int end = 0;
    bool succeeded = true;  ///< spawn and get_or_spawn: constructed an instance; find and call: there was one
    int instance = 0;       ///< that answered the call
    int count = 0;          ///< its answer
};
/// The operations of each client, in order.
using history = std::vector<std::vector<operation>>;

/// The sequential specification of a name.
struct model {
    int instance = 0;  ///< 0: none
    int count = 0;
    std::array<int, 6> handles{};  ///< the instance that each client's handle refers to

    /// Returns false if the operation cannot have this result now.
    bool apply(const operation& op, std::size_t client) {
        const bool exists = instance != 0;
        const bool reaches = exists && handles.at(client) == instance;
        if (op.what == action::stop) {
            if (reaches) instance = count = 0;
            return true;
        }
        if (op.what == action::find) return op.succeeded == exists;
        if (op.what == action::call) return op.succeeded ? reaches && op.instance == instance && op.count == ++count : !reaches;
        if (op.succeeded) instance = op.start;
        if (op.succeeded || op.what == action::get_or_spawn) handles.at(client) = instance;
        return op.succeeded != exists;
    }
    auto operator<=>(const model&) const = default;
};

bool is_linearizable(const history& clients) {
    using position = std::pair<std::vector<std::size_t>, model>;  // the next operation of each client
    std::vector<position> pending{{std::vector<std::size_t>(clients.size()), model()}};
    std::set<position> visited;
    while (!pending.empty()) {
        const position at = std::move(pending.back());
        pending.pop_back();
        std::vector<std::size_t> active;
        for (std::size_t i = 0; i < clients.size(); ++i) {
            if (at.first[i] < clients[i].size()) active.push_back(i);
        }
        if (active.empty()) return true;
        for (const std::size_t i : active) {
            const operation& op = clients[i][at.first[i]];
            if (std::ranges::any_of(active, [&](std::size_t k) { return clients[k][at.first[k]].end < op.start; })) continue;
            position next = at;
            ++next.first[i];
            if (next.second.apply(op, i) && visited.insert(next).second) pending.push_back(std::move(next));
        }
    }
    return false;
}

std::string describe(const history& clients) {
    constexpr std::array names{"spawn", "get_or_spawn", "find", "call", "stop"};
    std::string text;
    for (const auto& client : clients) {
        for (const operation& op : client) {
            text += std::to_string(op.start) + "-" + std::to_string(op.end) + " " + names.at(static_cast<std::size_t>(op.what));
            if (op.instance != 0) text += " " + std::to_string(op.instance) + ":" + std::to_string(op.count);
            text += op.succeeded ? ", " : " (no), ";
        }
        text += "\n";
    }
    return text;
}

struct world {
    int clock = 0;
    int running = 0;
    int max_running = 0;
    std::multiset<int> constructed;
    std::vector<std::string> errors;
};
world observed;  // a simulation has one thread

class counter {
public:
    explicit counter(int id) : m_id(id) {
        observed.constructed.insert(id);
        observed.max_running = std::max(observed.max_running, ++observed.running);
    }
    void on_stop() { --observed.running; }
    std::pair<int, int> add() { return {m_id, ++m_count}; }

private:
    int m_id;
    int m_count = 0;
};

task<std::vector<operation>> run_client(std::vector<peer_id> targets, std::uint64_t seed) {
    random_source random(seed);
    std::vector<operation> done;
    actor<counter> handle;
    for (int i = 0; i < 20; ++i) {
        if (random.below(2) == 0) co_await schedule_after(std::chrono::microseconds(random.below(5000)));
        const actor_options options{.target = targets[random.below(targets.size())], .name = "counter"};
        operation op{.what = static_cast<action>(random.below(handle ? 5 : 3)), .start = ++observed.clock};
        try {
            if (op.what == action::spawn) {
                handle = co_await spawn_actor<counter>(options, op.start);
            } else if (op.what == action::get_or_spawn) {
                handle = co_await get_or_spawn<counter>(options, op.start);
                op.succeeded = observed.constructed.contains(op.start);
            } else if (op.what == action::find) {
                const std::optional<actor<counter>> found = co_await find<counter>("counter");
                op.succeeded = found.has_value();
            } else if (op.what == action::call) {
                const std::pair<int, int> answer = co_await handle.call_with<&counter::add>({.deadline = 20s});
                op.instance = answer.first;
                op.count = answer.second;
            } else {
                co_await handle.stop();
            }
        } catch (const error& e) {
            op.succeeded = false;
            const bool is_expected =
                (op.what == action::spawn && e.code() == errc::name_taken) || (op.what == action::call && e.code() == errc::actor_lost);
            if (!is_expected) observed.errors.emplace_back(e.what());
        }
        op.end = ++observed.clock;
        done.push_back(op);
    }
    co_return done;
}

TEST_CASE("operations on a name are linearizable in a stable mesh", "[sim][actor][names]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 5 : 40, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        observed = {};
        sim::faults network;
        network.delay_mean = seed % 2 == 0 ? 200us : 3ms;
        sim::simulation sim(seed, network);
        auto peers = sim_test::start_mesh(sim, 1 + seed % 5);
        sim.run_for(3s);
        const std::vector<peer_id> targets{peers.front()->id(), peers.back()->id()};
        std::vector<std::unique_ptr<started<std::vector<operation>>>> clients(6);
        for (std::size_t i = 0; i < clients.size(); ++i)
            clients[i] = std::make_unique<started<std::vector<operation>>>(*peers[i % peers.size()], run_client(targets, seed * 100 + i));
        REQUIRE(sim.run_until([&] { return std::ranges::all_of(clients, [](const auto& each) { return each->done(); }); }, 600s));
        history all;
        for (const auto& each : clients) all.push_back(each->result());
        const std::size_t constructed = observed.constructed.size();
        sim.run_for(15s);
        CHECK(observed.constructed.size() == constructed);  // no stopped actor restarts
        for (const std::string& each : observed.errors) FAIL_CHECK(each);
        CHECK(observed.max_running == 1);
        if (!is_linearizable(all)) FAIL_CHECK("not linearizable:\n" << describe(all));
        sim_test::end_mesh(sim, peers, clients);
    });
}

TEST_CASE("the history check rejects duplicate actors and stale answers", "[sim][actor][names]") {
    const operation spawn{action::spawn, 1, 4};
    const operation get{action::get_or_spawn, 5, 6, false};
    CHECK(is_linearizable({{spawn}, {{action::find, 2, 3, false}, get, {action::call, 7, 8, true, 1, 1}}}));
    CHECK_FALSE(is_linearizable({{spawn}, {{action::get_or_spawn, 2, 3}}}));
    CHECK_FALSE(is_linearizable({{spawn}, {{action::find, 5, 6, false}}}));
    CHECK_FALSE(is_linearizable({{spawn}, {get, {action::call, 7, 8, true, 1, 2}}}));
    CHECK_FALSE(is_linearizable({{spawn, {action::stop, 7, 8}, {action::spawn, 9, 10}}, {get, {action::call, 11, 12, true, 9, 1}}}));
    CHECK_FALSE(is_linearizable({{spawn, {action::stop, 5, 6}}, {{action::find, 7, 8}}}));
}

}  // namespace covey_test_sim_name_history
