// Whatever fails, a job succeeds only if its messages have run, and a virtual actor keeps its state.
#include <covey/covey.hpp>

#include <simulate/seeded.hpp>
#include <support/map_simulation.hpp>

#include <catch2/catch.hpp>

#include <cstdint>
#include <set>
#include <stdexcept>
#include <string>

namespace covey_test_simulate_lost_work {

using namespace covey;
using namespace std::chrono_literals;

// The peers of a simulation share the globals.
std::set<int> accepted, finished;
bool has_seen_error = false;

struct printer {
    int pages = 0;
    task<void> print(int page) {
        co_await schedule_after(1s);
        finished.insert(page);
        ++pages;
    }
};

enum class kind : std::uint8_t { plain, named, is_virtual };

/// Never asks what has become of its messages.
task<void> print_pages(peer* self, kind which) {
    try {
        const actor_options options{.target = self->members().back().id(), .name = which == kind::named ? "printer" : ""};
        task<actor<printer>> creating = which == kind::is_virtual ? get_actor<printer>("one") : spawn_actor<printer>(options);
        const actor<printer> one = co_await std::move(creating);
        for (int page = 0; page < 20; ++page) {
            co_await one.tell<&printer::print>(page);
            accepted.insert(page);
        }
    } catch (const error&) {
        has_seen_error = true;
    }
    co_await schedule_after(30s);
}

void reset() {
    accepted = finished = {};
    has_seen_error = false;
}

TEST_CASE("with default options, a job that succeeds has run every message that it has accepted", "[actor]") {
    const std::uint64_t seeds = covey_test::seed_count(60);
    std::uint64_t failures = 0;
    for (std::uint64_t seed = 1; seed <= seeds; ++seed) {
        const auto which = static_cast<kind>(seed % 3);
        // A replay does not search for a simpler failure.
        const sim::check_options options{.checks_leaks = false, .before_run = &reset, .replay = "seed=" + std::to_string(seed)};
        const sim::check_result result = sim::check([which](peer& self) { return print_pages(&self, which); }, options);
        CAPTURE(seed, result.report);
        if (result) {
            REQUIRE((has_seen_error || finished == accepted));
        } else {
            REQUIRE_THAT(result.report, Catch::Contains("ended with unfinished work"));
            ++failures;
        }
    }
    CHECK(failures > 0);
    CHECK(failures < seeds / 2);
}

task<int> print_all(peer* self) {
    co_await print_pages(self, kind::is_virtual);
    co_return has_seen_error || finished != accepted ? 1 : 0;
}

TEST_CASE("kills and leaves neither lose a virtual actor's messages nor fail its job", "[actor]") {
    const sim::check_options options{.faults = {.kills = 1, .joins = 1, .leaves = 1}, .before_run = &reset};
    covey_test::check_seeds(30, [](peer& self) { return print_all(&self); }, options);
}

bool is_database_down = false;
int failed_starts = 0;

struct account {
    int balance = 0;
    void on_start() const {
        if (!is_database_down) return;
        ++failed_starts;
        throw std::runtime_error("the database is down");
    }
    int add(int amount) { return balance += amount; }
};

TEST_CASE("a virtual actor that has used up its restarts waits for a call, and then has its state", "[actor]") {
    covey_test::map_simulation mesh(4, GENERATE(1U, 2U));
    actor<account> one;
    for (int key = 0; !one.where() || one.where() == mesh.peers[0]->id(); ++key) {
        one = mesh.start(get_actor<account>(std::to_string(key))).finish();
        mesh.start(one.call<&account::add>(42)).finish();
    }
    is_database_down = true;
    failed_starts = 0;
    for (const auto& each : mesh.peers) {
        if (each->id() == one.where()) each->close();
    }
    mesh.sim.run_for(5min);
    const int attempts = failed_starts;
    mesh.sim.run_for(2min);
    is_database_down = false;
    CHECK(attempts > 1);
    CHECK(failed_starts == attempts);
    CHECK(mesh.start(one.call<&account::add>(1)).finish() == 43);
}

}  // namespace covey_test_simulate_lost_work
