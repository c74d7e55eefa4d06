// A model of acknowledged updates: no actor, name or object loses anything while machines are lost, peers leave and peers join.
#include <covey/actor/names.hpp>
#include <covey/call/remote.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/object.hpp>
#include <covey/task/when_all.hpp>
#include <support/sim/churn.hpp>

#include "machines.hpp"

#include <catch2/catch.hpp>

#include <optional>
#include <string>
#include <vector>

namespace covey_test_sim_host_loss_model {

using namespace covey;
using namespace std::chrono_literals;

struct account {
    int balance = 0;
    int add(int n) { return balance += n; }
};

task<object<int>> put_replicated(int value) { co_return co_await put(value, {.replicas = 1}); }
task<int> read_object(object<int> from) {
    const auto view = co_await from.get();
    co_return *view;
}
task<int> add_to_key(std::string key, int n) {
    const actor<account> found = co_await get_actor<account>(key);
    co_return co_await found.call<&account::add>(n);
}

class model {
public:
    model(std::uint64_t seed, bool shares_addresses)
        : m_drawn(sim::draw_churn(seed)),
          m_world(seed, m_shape.machines, m_shape.processes_per_machine, shares_addresses),
          m_random(seed) {}

    /// Returns what went wrong, with the schedule, or nothing.
    std::string run() {
        simulation().net().set_faults({.delay_mean = 1ms});
        m_world.join(m_drawn.first);
        m_world.run(create());
        sim::fault_player player(m_world, m_drawn.faults, m_drawn.length);
        player.begin();
        m_end = m_world.now() + m_drawn.length;
        auto& working = m_world.mesh.start(m_world.client, work());
        if (!simulation().run_until([&] { return working.done(); }, m_drawn.length + 120s)) fail("the client hangs");
        if (m_failure.empty()) {
            working.result();
            simulation().run_for(60s);  // longer than a dead peer's references last
            m_world.run(check_all());
        }
        if (m_failure.empty()) check_released();
        return m_failure.empty() ? m_failure : m_failure + "\n" + to_string(m_drawn.faults);
    }

private:
    struct counted {
        std::string name;  // empty: the library has generated one
        bool is_virtual = false;
        actor<account> handle{};
        int balance = 0;
    };
    struct stored {
        object<int> handle;
        int value = 0;
    };

    sim::simulation& simulation() { return m_world.mesh.sim; }
    void fail(const std::string& what) {
        if (m_failure.empty()) m_failure = "at " + std::to_string((m_world.now() - m_end + m_drawn.length) / 1ms) + " ms: " + what;
    }
    peer_id any_server() {
        const std::vector<sim::host_index> all = m_world.serving();
        return m_world.mesh.id(all[m_random.below(all.size())]);
    }
    task<void> pause(duration most) {
        co_await schedule_after(std::chrono::milliseconds(m_random.below(static_cast<std::uint64_t>(most / 1ms))));
    }

    task<void> create() {
        for (int i = 0; i < 12; ++i) {
            counted made{.name = i % 3 == 0 ? "" : "account " + std::to_string(i), .is_virtual = i % 3 == 1};
            const actor_options options{.target = any_server(), .name = made.name, .restarts = 10, .replicas = 1};
            if (!made.is_virtual) made.handle = co_await spawn_actor<account>(options);
            m_actors.push_back(std::move(made));
            co_await update(i, 1);
            co_await store();
        }
    }

    task<void> store() {
        const int value = static_cast<int>(m_random.below(1'000'000));
        try {
            object<int> made = co_await remote(on(any_server()), fn<put_replicated>, value);
            m_objects.push_back({std::move(made), value});
        } catch (const std::exception&) {
            // Nothing was acknowledged: its peer has gone, or is alone.
        }
    }

    task<void> update(int index, int amount) {
        counted& each = m_actors[static_cast<std::size_t>(index)];
        const std::string name = "actor " + std::to_string(index);
        try {
            task<int> adding = each.is_virtual ? add_to_key(each.name, amount) : each.handle.call<&account::add>(amount);
            const int balance = co_await std::move(adding);
            each.balance += amount;
            if (balance != each.balance) fail(name + " has " + std::to_string(balance) + " instead of " + std::to_string(each.balance));
        } catch (const error& e) {
            fail(name + ": " + e.what());
        }
    }

    /// The name leads to its actor, and cannot be taken.
    task<void> check_name(int index) {
        const counted& each = m_actors[static_cast<std::size_t>(index)];
        if (each.is_virtual || each.name.empty()) co_return;
        const std::optional<actor<account>> found = co_await find<account>(each.name);
        if (found != each.handle) fail(each.name + " is not found");
        const actor_options again{.target = any_server(), .name = each.name};
        const std::error_code refusal = co_await sim_test::error_of(spawn_actor<account>(again));
        if (!refusal) fail(each.name + " was granted twice");
    }

    /// On a server, because the client would keep a copy.
    task<void> check_object(std::size_t index) {
        const stored each = m_objects[index];
        for (;;) {
            try {
                const int value = co_await remote(on(any_server()), fn<read_object>, each.handle);
                if (value != each.value) fail("object " + std::to_string(index) + " has another value");
                co_return;
            } catch (const remote_error& e) {
                co_return fail("object " + std::to_string(index) + ": " + e.what());
            } catch (const error&) {
                // The reader has gone.
            }
            co_await schedule_after(100ms);
        }
    }

    task<void> use_actor(int index) {
        const duration period = index < 6 ? 1s : 40s;  // the idle ones depend on repairs alone
        while (m_world.now() < m_end && m_failure.empty()) {
            co_await pause(period);
            co_await update(index, 1 + static_cast<int>(m_random.below(9)));
            if (m_random.chance(0.2)) co_await check_name(index);
        }
    }
    task<void> use_objects() {
        while (m_world.now() < m_end && m_failure.empty()) {
            co_await pause(2s);
            if (m_random.chance(0.3)) co_await store();
            if (!m_objects.empty()) co_await check_object(m_random.below(m_objects.size()));
        }
    }
    task<void> work() {
        std::vector<task<void>> users;
        users.reserve(m_actors.size() + 1);
        for (std::size_t i = 0; i < m_actors.size(); ++i) users.push_back(use_actor(static_cast<int>(i)));
        users.push_back(use_objects());
        co_await when_all(std::move(users));
    }

    task<void> check_all() {
        for (std::size_t i = 0; i < m_actors.size(); ++i) {
            co_await update(static_cast<int>(i), 0);
            co_await check_name(static_cast<int>(i));
        }
        for (std::size_t i = 0; i < m_objects.size(); ++i) co_await check_object(i);
    }

    void check_released() {
        m_objects.clear();
        const auto has_objects = [this](sim::host_index i) {
            return detail::objects::of(m_world.mesh.peers[i]->services().calls())->size() != 0;
        };
        // A peer that suspects a partition keeps the references of the dead for ten minutes.
        for (int round = 0; round < 150 && std::ranges::any_of(m_world.serving(), has_objects); ++round) simulation().run_for(5s);
        if (std::ranges::any_of(m_world.serving(), has_objects)) fail("a copy outlives the last handle");
    }

    const sim::churn_shape m_shape{};
    const sim::churn m_drawn;
    sim_test::machines m_world;
    random_source m_random;
    time_point m_end{};
    std::vector<counted> m_actors;
    std::vector<stored> m_objects;
    std::string m_failure;
};

TEST_CASE("nothing acknowledged is lost while machines are lost and peers leave and join", "[sim][actor][names][object]") {
    sim_test::run_seeds(12, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        const std::string lost = model(seed, true).run();
        INFO(lost);
        CHECK(lost.empty());
    });
}

TEST_CASE("the model of acknowledged updates fails if placement cannot see the machines", "[sim][actor][names][object]") {
    std::string failure;
    for (std::uint64_t seed = 1; seed <= 30 && failure.empty(); ++seed) failure = model(seed, false).run();
    CHECK_THAT(failure, Catch::Contains("crash"));
}

}  // namespace covey_test_sim_host_loss_model
