// What was accepted runs, a handle reaches only its own actor, and every peer knows a job's first members.
#include <covey/actor/names.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/tell.hpp>
#include <covey/task/timeout.hpp>
#include <covey/wire/codec.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <numeric>
#include <optional>
#include <string>
#include <vector>

namespace covey_test_sim_accepted_work {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::driven_mesh;
using sim_test::error_of;

sim::host* busy_host = nullptr;
int finished = 0, cancelled = 0;

struct ledger {
    std::vector<int> entries;
    /// Holds the worker, so that later messages have not even begun when their sender goes.
    task<void> append_slowly(int n) {
        co_await busy_host->compute(400ms);
        entries.push_back(n);
    }
    int append(int n) {
        entries.push_back(n);
        return static_cast<int>(entries.size());
    }
    std::vector<int> all() const { return entries; }
    stream<int> each() const {
        for (const int n : entries) co_yield n;
    }
};
struct other_class {
    int value = 0;
};

task<void> send_hundred(actor<ledger> to) {
    for (int i = 0; i < 100; ++i) co_await to.tell<&ledger::append_slowly>(i);
}
task<void> sleep_and_count(int seconds) {
    try {
        co_await schedule_after(std::chrono::seconds(seconds));
        ++finished;
    } catch (const stopped&) {
        ++cancelled;
        throw;
    }
}
task<int> append_through(actor<ledger> to) { co_return co_await to.call<&ledger::append>(1); }
task<bool> has_item(actor<ledger> of) {
    stream<int> items = of.call<&ledger::each>();
    const std::optional<int> first = co_await items.next();
    co_return first.has_value();
}

enum class exit_kind { graceful, timed, killed };
void end_peer(driven_mesh& mesh, std::size_t index, exit_kind how) {
    bool has_left = how == exit_kind::killed;
    if (how == exit_kind::graceful) mesh.peers[index]->start_leave([&has_left] { has_left = true; });
    if (how == exit_kind::timed) mesh.peers[index]->start_leave([&has_left] { has_left = true; }, 2s);
    REQUIRE(mesh.sim.run_until([&] { return has_left; }, 120s));
    mesh.sim.run_for(50ms);
    if (how != exit_kind::killed) mesh.peers[index]->close();
    mesh.kill(index);
}

TEST_CASE("messages that an actor's peer has received run after their sender has gone", "[sim][actor]") {
    const exit_kind how = GENERATE(exit_kind::graceful, exit_kind::timed, exit_kind::killed);
    const actor_options kind = GENERATE(actor_options{}, actor_options{.name = "ledger"}, actor_options{.replicas = 1});
    sim_test::run_seeds(2, [&](std::uint64_t seed) {
        CAPTURE(how, std::string_view(kind.name), kind.replicas, seed);
        driven_mesh mesh(seed, 3);
        busy_host = &mesh.sim.at(1);
        actor_options options = kind;
        options.target = mesh.id(1);
        const actor<ledger> a = mesh.run(0, spawn_actor<ledger>(options));
        mesh.run(0, remote(on(mesh.id(2)), fn<send_hundred>, a));
        if (how == exit_kind::killed) mesh.sim.run_for(100ms);
        end_peer(mesh, 2, how);
        mesh.sim.run_for(60s);
        std::vector<int> expected(100);
        std::iota(expected.begin(), expected.end(), 0);
        CHECK(mesh.run(0, a.call<&ledger::all>()) == expected);
    });
}

TEST_CASE("a leaving sender waits for a named actor that is restarting", "[sim][actor]") {
    driven_mesh mesh(1, 4);
    const actor<ledger> a = mesh.run(0, spawn_actor<ledger>({.target = mesh.id(1), .name = "ledger", .replicas = 2}));
    mesh.kill(1);
    {
        const std::optional<actor<ledger>> there = mesh.run(2, find<ledger>("ledger"));
        REQUIRE(there);
        mesh.run(2, there->tell<&ledger::append>(4));
    }
    end_peer(mesh, 2, exit_kind::graceful);
    CHECK(mesh.run(0, a.call<&ledger::all>()) == std::vector{4});
}

TEST_CASE("a one-way call outlives its sender, and stops with its own peer", "[sim][call]") {
    const exit_kind how = GENERATE(exit_kind::graceful, exit_kind::killed);
    const bool at_most_once = GENERATE(false, true);
    finished = cancelled = 0;
    driven_mesh mesh(1, 3);
    const call_options options{.target = mesh.id(1), .at_most_once = at_most_once};
    mesh.run(2, tell(options, fn<sleep_and_count>, 40));
    mesh.run(2, tell(options, fn<sleep_and_count>, 4000));
    mesh.sim.run_for(10ms);
    end_peer(mesh, 2, how);
    mesh.sim.run_for(60s);
    CHECK(finished == 1);
    CHECK(cancelled == 0);
    mesh.peers[1]->close();
    mesh.sim.run_for(1s);
    CHECK(cancelled == 1);
}

TEST_CASE("a leaving peer finishes the one-way calls that it has received", "[sim][call]") {
    const std::size_t sender = GENERATE(1U, 2U);
    finished = cancelled = 0;
    driven_mesh mesh(1, 3);
    for (int i = 0; i < 10; ++i) mesh.run(sender, tell(on(mesh.id(1)), fn<sleep_and_count>, 5));
    mesh.sim.run_for(10ms);
    const time_point begin = mesh.sim.now();
    end_peer(mesh, 1, exit_kind::graceful);
    CHECK(finished == 10);
    CHECK(mesh.sim.now() - begin < 10s);
}

struct slow_start {
    int value = 0;
    task<void> on_start() { co_await busy_host->compute(600ms); }
    int add(int n) { return value += n; }
};

TEST_CASE("a cancelled creation does not end an actor that another caller has found", "[sim][actor][names]") {
    const std::uint32_t replicas = GENERATE(0U, 1U);
    const std::size_t caller = GENERATE(0U, 1U, 2U);
    for (duration pause = 0ms; pause <= 520ms; pause += pause < 495ms ? 99ms : 1ms) {
        CAPTURE(replicas, caller, pause.count());
        driven_mesh mesh(1, 3);
        busy_host = &mesh.sim.at(1);
        const actor_options options{.target = mesh.id(1), .name = "slow", .replicas = replicas};
        CHECK(mesh.run(0, error_of(timeout(get_or_spawn<slow_start>(options), 100ms))) == errc::timed_out);
        mesh.sim.run_for(pause);
        const actor<slow_start> a = mesh.run(caller, get_or_spawn<slow_start>(options));
        CHECK(mesh.run(caller, a.call<&slow_start::add>(1)) == 1);
        mesh.sim.run_for(5s);
        CHECK(mesh.run(caller, a.call<&slow_start::add>(1)) == 2);
    }
}

TEST_CASE("the handle of a stopped actor does not reach its successor", "[sim][actor][names]") {
    const duration gap = GENERATE(duration(0s), duration(120s));  // the keepers have forgotten the first one by then
    const std::size_t where = GENERATE(0U, 1U, 2U);
    driven_mesh mesh(1, 4);
    const actor<ledger> first = mesh.run(0, spawn_actor<ledger>({.target = mesh.id(1), .name = "ledger"}));
    const std::optional<actor<ledger>> found = mesh.run(3, find<ledger>("ledger"));
    mesh.run(0, first.call<&ledger::append>(1));
    mesh.run(3, found->stop());
    mesh.sim.run_for(gap);
    const actor<ledger> second = mesh.run(0, spawn_actor<ledger>({.target = mesh.id(where), .name = "ledger"}));

    CHECK(first != second);
    CHECK(first == *found);
    CHECK(mesh.run(0, find<ledger>("ledger")) == second);
    CHECK(mesh.run(0, error_of(first.call<&ledger::append>(1))) == errc::actor_lost);
    CHECK(mesh.run(0, error_of(has_item(first))) == errc::actor_lost);
    CHECK(mesh.run(3, error_of(found->call<&ledger::append>(1))) == errc::actor_lost);
    CHECK_THROWS_WITH(mesh.run(0, remote(on(mesh.id(2)), fn<append_through>, first)), Catch::Contains("another has its name now"));
    mesh.run(0, first.tell<&ledger::append>(1));
    mesh.run(0, first.stop());
    mesh.run(3, found->stop());
    CHECK(mesh.run(0, first.terminated()).why == actor_end::reason::stopped);
    const time_point begin = mesh.sim.now();
    CHECK(mesh.run(0, second.call<&ledger::append>(1)) == 1);
    CHECK(mesh.sim.now() - begin < 100ms);  // the refused calls have left no gap in the order
}

TEST_CASE("the handle of a stopped actor is lost also if the successor has another class", "[sim][actor][names]") {
    driven_mesh mesh(1, 2);
    const actor<ledger> first = mesh.run(0, spawn_actor<ledger>({.name = "ledger"}));
    mesh.run(0, first.stop());
    mesh.run(0, spawn_actor<other_class>({.name = "ledger"}));
    CHECK(mesh.run(0, error_of(first.call<&ledger::append>(1))) == errc::actor_lost);
}

TEST_CASE("the handles of instances that were created in a partition lead to the survivor", "[sim][actor][names]") {
    sim_test::run_seeds(4, [](std::uint64_t seed) {
        driven_mesh mesh(seed, 4);
        const std::vector<sim::host_index> left{0, 1}, right{2, 3};
        mesh.sim.net().partition(left, right);
        mesh.sim.run_for(40s);
        const actor<ledger> a = mesh.run(0, get_or_spawn<ledger>("ledger")), b = mesh.run(2, get_or_spawn<ledger>("ledger"));
        mesh.sim.net().heal();
        for (int i = 0; i < 600; ++i) {
            mesh.run(0, a.call<&ledger::all>());
            mesh.run(2, b.call<&ledger::all>());
            mesh.sim.run_for(100ms);
        }
        CHECK(mesh.run(0, a.call<&ledger::append>(1)) == 1);
        CHECK(mesh.run(2, b.call<&ledger::append>(1)) == 2);
    });
}

task<std::string> encode_handle(actor<ledger> a, bool is_durable) {
    byte_buffer out;
    const detail::writing_handles scope(is_durable);
    wire::encode(out, a);
    co_return std::string(as_text(out.view()));
}
task<int> append_through_bytes(std::string bytes) {
    actor<ledger> a;
    wire::decode_into(as_bytes_view(bytes), a);
    co_return co_await a.call<&ledger::append>(1);
}

TEST_CASE("a handle that an earlier job has stored refers to the name", "[sim][actor][names]") {
    const bool is_durable = GENERATE(false, true);
    std::vector<std::string> stored;
    for (std::uint64_t job = 1; job <= 2; ++job) {
        driven_mesh mesh(job, 2);
        const actor<ledger> a = mesh.run(0, spawn_actor<ledger>({.name = "ledger"}));
        stored.push_back(mesh.run(0, encode_handle(a, is_durable)));
        CHECK(mesh.run(1, append_through_bytes(stored.front())) == 1);
    }
    if (is_durable) CHECK(stored[0] == stored[1]);  // a replayed step has the same arguments
}

TEST_CASE("once a job has its members, each of them knows all", "[sim][mesh]") {
    static constexpr std::size_t size = 24;
    sim_test::run_seeds(3, [](std::uint64_t seed) {
        driven_mesh mesh(seed, 1);
        mesh.sim.net().set_faults({.delay_mean = 5ms});
        auto& waiting = mesh.start(0, mesh.peers[0]->wait_for_members(size, 30s));
        for (std::size_t i = 1; i < size; ++i) {
            peer_config config;
            config.bind = "127.0.0.1:7400";
            config.membership = mesh::profile::lan();
            config.join = {"10.0.0.1:7400"};
            config.role = member_role::serve;
            mesh.peers.push_back(std::make_unique<peer>(mesh.sim.add_host(), config));
            if (i + 1 < size) mesh.sim.run_for(20ms);
        }
        mesh.finish(waiting);
        for (const auto& each : mesh.peers) CHECK(each->members().size() == size);
    });
}

}  // namespace covey_test_sim_accepted_work
