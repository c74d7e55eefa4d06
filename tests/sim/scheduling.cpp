// Whole peers whose user code holds their workers, in virtual time.
#include "started.hpp"

#include <covey/call/detail/crash_report.hpp>
#include <covey/covey.hpp>
#include <covey/place/gang.hpp>

#include <functional>
#include <map>
#include <numeric>
#include <ranges>

namespace covey_test_sim_scheduling {

using namespace covey;
using namespace std::chrono_literals;

/// Peers with one worker each. Those with odd numbers have the label zone=odd.
struct cluster {
    explicit cluster(std::size_t size, std::uint64_t seed = 1, peer_config config = {}) : sim(seed) {
        config.bind = "127.0.0.1:7400";
        for (std::size_t i = 0; i < size; ++i) {
            config.name = "h" + std::to_string(i);
            config.labels = {{"zone", i % 2 == 1 ? "odd" : "even"}};
            peers.push_back(std::make_unique<peer>(sim.add_host(config.name), config));
            config.join = {"10.0.0.1:7400"};
        }
        REQUIRE(
            sim.run_until([&] { return std::ranges::all_of(peers, [size](const auto& p) { return p->members().size() == size; }); }, 60s));
    }
    cluster(const cluster&) = delete;
    cluster& operator=(const cluster&) = delete;
    ~cluster() { sim_test::end_mesh(sim, peers); }

    /// Runs a task on a peer, and sets `took`.
    template <class T>
    T run(task<T> work, std::size_t index = 0) {
        const time_point began = sim.now();
        sim_test::started<T> running(*peers[index], std::move(work));
        REQUIRE(sim.run_until([&] { return running.done(); }, 1000s));
        took = sim.now() - began;
        return running.result();
    }
    /// Returns the text of what the task throws.
    template <class T>
    std::string failure_of(task<T> work) {
        try {
            run(std::move(work));
        } catch (const std::exception& e) {
            return e.what();
        }
        return "no failure";
    }
    peer_id id(std::size_t index) const { return peers[index]->id(); }

    sim::simulation sim;
    std::vector<std::unique_ptr<peer>> peers;
    duration took{};
};

using blob = object<std::vector<char>>;
std::size_t runs = 0;

task<int> compute(int ms) {
    ++runs;
    const task_context& here = co_await get_context();
    co_await static_cast<sim::host&>(here.peer->env()).compute(ms * 1ms);
    co_return ms;
}
task<int> read_and_compute(blob input, int ms) {
    const auto bytes = co_await input.get();
    co_return co_await compute(bytes->empty() ? 0 : ms);
}
task<int> sleep(int ms) {
    co_await schedule_after(ms * 1ms);
    co_return ms;
}
task<int> sum_of(std::vector<task<int>> calls) {
    const std::vector<int> results = co_await when_all(std::move(calls));
    co_return std::accumulate(results.begin(), results.end(), 0);
}
task<int> repeat(int count, const std::function<task<int>()>& make) {
    std::vector<task<int>> calls(static_cast<std::size_t>(count));
    std::generate(calls.begin(), calls.end(), make);
    return sum_of(std::move(calls));
}
task<int> four_children(int ms) {
    return repeat(4, [ms] { return remote(fn<compute>, ms); });
}

TEST_CASE("long calls of every kind spread over all workers", "[place][scheduling]") {
    sim_test::run_seeds(3, [](std::uint64_t seed) {
        cluster c(12, seed);
        const blob input = c.run(put(std::vector<char>(200'000, 1)));
        const auto takes_two_rounds = [&](const char* kind, int count, int total, const std::function<task<int>()>& make) {
            INFO("COVEY_SIM_SEED=" << seed << ", " << kind);
            CHECK(c.run(repeat(count, make)) == total * 5000);
            // The last nested calls may be found only when their peer next announces them, which it does every 250 ms.
            CHECK(c.took < (count == total ? 10200ms : 10300ms));
        };
        takes_two_rounds("plain", 24, 24, [] { return remote(fn<compute>, 5000); });
        takes_two_rounds("cores", 24, 24, [] { return remote({.cores = 1}, fn<compute>, 5000); });
        takes_two_rounds("at most once", 24, 24, [] { return remote({.at_most_once = true}, fn<compute>, 5000); });
        takes_two_rounds("deadline", 24, 24, [] { return remote({.deadline = 1min}, fn<compute>, 5000); });
        takes_two_rounds("label", 12, 12, [] { return remote({.where = "zone=odd"}, fn<compute>, 5000); });
        takes_two_rounds("object", 24, 24, [&] { return remote(fn<read_and_compute>, input, 5000); });
        takes_two_rounds("nested", 6, 24, [] { return remote(fn<four_children>, 5000); });
        CHECK(c.peers[0]->placement_statistics().again == 0);
    });
}

TEST_CASE("a map of mixed lengths ends within the bound of greedy scheduling", "[place][scheduling]") {
    sim_test::run_seeds(10, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        random_source random(seed);
        const int workers = 2 + static_cast<int>(random.below(10));
        cluster c(static_cast<std::size_t>(workers), seed);
        std::vector<int> lengths(600);
        for (int& each : lengths) each = random.chance(0.05) ? 1 + static_cast<int>(random.below(2000)) : 1;
        runs = 0;
        CHECK(c.run(map(lengths, fn<compute>, {.retries = 0, .cores = seed % 2 == 0 ? 1.0 : 0.0})) == lengths);
        CHECK(runs == lengths.size());
        CHECK(c.took < std::accumulate(lengths.begin(), lengths.end(), 0) / workers * 1ms + 2s + 500ms);
    });
}

TEST_CASE("a peer returns the stolen calls that it has not started", "[place][scheduling]") {
    cluster c(4);
    std::vector<int> lengths(1000, 1);  // these make the peers prefetch
    lengths.insert(lengths.end(), 3, 20'000);
    c.run(map(lengths, fn<compute>, {.retries = 0, .where = "zone=odd"}));
    CHECK(c.took < 42s);
    c.run(map(lengths, fn<compute>, {.retries = 0}));
    CHECK(c.took < 22s);
}

using lazy_numbers = decltype(std::views::iota(0, 3) | std::views::transform(std::negate{}));
static_assert(detail::plain_inputs<std::ranges::iota_view<int, int>> && detail::plain_inputs<std::span<const int>>);
static_assert(!detail::plain_inputs<lazy_numbers> && !detail::plain_inputs<std::ranges::ref_view<lazy_numbers>>);

TEST_CASE("maps keep feeding the mesh while their own peer is held", "[place][scheduling]") {
    cluster c(3);
    const std::vector<int> lengths(1000, 10);
    std::size_t reported = 0;
    const auto report = [&reported](std::size_t done) { reported = done; };
    const auto ends_with_the_hold = [&c](auto work) {
        c.sim.call_after(15ms, [&c] { c.sim.at(0).hold_worker(20s); });
        c.run(std::move(work));
        return c.took < 20100ms;
    };
    CHECK(ends_with_the_hold(map(lengths, fn<compute>)));
    CHECK(ends_with_the_hold(map(lengths, fn<compute>, {.progress = report})));
    CHECK(reported == lengths.size());
    CHECK(ends_with_the_hold(map_reduce(lengths, fn<compute>, 0, std::plus{})));
}

task<int> spawn_and_compute() {
    future<int> other = spawn(fn<compute>, 5000);
    const int own = co_await compute(5000);
    const int result = co_await std::move(other);
    co_return own + result;
}

TEST_CASE("a spawned call starts while its caller computes", "[place][scheduling]") {
    cluster c(2);
    CHECK(c.run(spawn_and_compute()) == 10'000);
    CHECK(c.took < 5100ms);
}

TEST_CASE("calls that only wait do not occupy workers", "[place][scheduling]") {
    cluster c(1);
    c.run(repeat(2000, [] { return remote(fn<sleep>, 1000); }));
    CHECK(c.took < 1100ms);
    c.run(repeat(2000, [] { return remote(fn<sleep>, 3); }));
    CHECK(c.took < 200ms);
}

TEST_CASE("peers that are held for two minutes keep their membership, leases and objects", "[place][scheduling]") {
    cluster c(4);
    const std::vector<peer_id> voters{c.id(1), c.id(2), c.id(3)};
    const lease held = c.run(hold_lease("held", voters), 1);
    const blob stored = c.run(remote_object(on(c.id(2)), [] { return std::vector<char>(300'000, 7); }));
    const std::uint64_t changes = c.peers[0]->change_count();
    for (sim::host_index h = 1; h < 4; ++h) c.sim.at(h).hold_worker(130s);

    CHECK_FALSE(c.sim.run_until([&] { return !held.is_held(); }, 120s));
    CHECK(c.peers[0]->change_count() == changes);
    CHECK(c.run(stored.get())->size() == 300'000);
    CHECK(c.took < 1s);
    c.run(c.peers[0]->why_at(c.id(3)));
    CHECK(c.took < 1s);
}

task<duration> time_left(context& ctx) {
    const task_context& here = co_await get_context();
    co_return ctx.deadline() - here.scheduler->now();
}

TEST_CASE("a deadline means the same wherever the call runs", "[place][scheduling]") {
    cluster c(2);
    for (const peer_id target : {peer_id{}, c.id(0), c.id(1)}) {
        CHECK_THAT(c.failure_of(remote(on(target, {.deadline = 300ms}), fn<compute>, 4000)), Catch::Contains("within the deadline"));
        if (target != c.id(0)) CHECK(c.took < 310ms);  // otherwise the caller needs the worker that the function holds
        c.sim.run_for(5s);
        CHECK(c.run(remote(on(target, {.deadline = 5h}), fn<time_left>)) > 299min);
    }
}

/// A chain of nested calls. Each letter says what the next one requests: a core, a GPU, a GPU of the same peer, a licence or nothing.
task<int> chain(context& ctx, std::string requests) {
    co_await schedule_after(100ms);
    if (requests.empty()) co_return 1;
    call_options options;
    if (requests[0] == 'c') options.cores = 1;
    if (requests[0] == 'g' || requests[0] == 'G') options.gpus = 1;
    if (requests[0] == 'G') options.target = ctx.self();
    if (requests[0] == 'l') options.resources = "licence";
    co_return co_await remote(options, fn<chain>, requests.substr(1));
}
task<int> chains(int count, const std::string& requests) {
    return repeat(count, [&requests] { return remote(fn<chain>, requests); });
}

TEST_CASE("a call lends its cores to nested calls, and only to those", "[place][scheduling]") {
    cluster c(2);
    CHECK(c.run(chains(6, "ccc")) == 6);
    CHECK(c.run(chains(6, "c-c")) == 6);
    c.run(chains(6, "c---"));
    CHECK(c.took > 3 * 400ms);
}

TEST_CASE("an impossible wait for resources is reported, and a long one is not", "[place][scheduling]") {
    peer_config config;
    config.gpus = 1;
    config.resources = {{"licence", 1}};
    cluster c(2, 1, config);
    for (const char* requests : {"gg", "g-g", "gG", "glg"}) {
        INFO(requests);
        CHECK_THAT(c.failure_of(chains(2, requests)), Catch::Contains("deadlock suspected"));
        CHECK(c.took < 5s);
        c.sim.run_for(3s);
    }
    CHECK(c.run(chains(1, "gg")) == 1);

    // Both GPUs are held by waiting parents, but one of them waits only for a call that is making progress.
    std::vector<task<int>> calls;
    calls.push_back(repeat(2, [] { return remote({.resources = "licence"}, fn<sleep>, 20'000); }));
    calls.push_back(chains(1, "gl"));
    calls.push_back(chains(1, "gg"));
    const int sum = c.run(sum_of(std::move(calls)));
    CHECK(sum == 40'002);
}

struct delegate {
    task<int> run(std::string requests) { return remote(fn<chain>, requests); }
};
task<int> ask_delegate(actor_options options, std::string requests) {
    const actor<delegate> made = co_await spawn_actor<delegate>(options);
    const auto result = co_await detail::result_of(made.call<&delegate::run>(requests));
    co_await made.stop();
    co_return result.value();
}
task<int> ask_delegate_with_gpu() { return ask_delegate({.gpus = 1}, "c"); }
task<int> use_gang() {
    const gang slots = co_await make_gang(1, {.cores = 1});
    co_return co_await remote(slots.at(0), fn<sleep>, 1);
}

future<int> escaped;
task<int> spawn_on_gpu(bool awaits) {
    escaped = spawn({.gpus = 1}, fn<sleep>, 1);
    if (awaits) co_return co_await std::move(escaped);
    co_return co_await sleep(10'000);
}
task<int> await_escaped() { co_return co_await std::move(escaped); }

TEST_CASE("actors, gangs and spawned calls take part in lending and deadlock detection", "[place][scheduling]") {
    peer_config config;
    config.gpus = 1;
    cluster c(1, 1, config);
    CHECK(c.run(ask_delegate({.cores = 1}, "c")) == 1);
    CHECK(c.run(ask_delegate({.cores = 1, .name = "cores"}, "c")) == 1);
    CHECK_THAT(c.failure_of(ask_delegate({.gpus = 1, .name = "gpu"}, "g")), Catch::Contains("deadlock suspected"));
    CHECK(c.run(remote({.cores = 1}, fn<ask_delegate_with_gpu>)) == 1);
    CHECK(c.run(remote({.cores = 1}, fn<use_gang>)) == 1);
    CHECK_THAT(c.failure_of(remote({.gpus = 1}, fn<spawn_on_gpu>, true)), Catch::Contains("deadlock suspected"));
    CHECK(c.run(remote({.gpus = 1}, fn<spawn_on_gpu>, false)) == 10'000);
    CHECK(c.run(await_escaped()) == 1);
}

task<int> large_request_later(peer_id target, duration* waited) {
    co_await schedule_after(1s);
    const task_context& here = co_await get_context();
    const time_point began = here.scheduler->now();
    co_await remote({.target = target, .gpus = 4}, fn<sleep>, 1);
    *waited = here.scheduler->now() - began;
    co_return 0;
}

TEST_CASE("small requests do not starve a large one", "[place][scheduling]") {
    peer_config config;
    config.gpus = 4;
    cluster c(1, 1, config);
    duration waited{};
    int number = 0;
    std::vector<task<int>> calls;
    calls.push_back(repeat(1000, [&number] { return remote({.gpus = 1}, fn<sleep>, 100 + ++number % 37); }));
    const bool has_target = GENERATE(false, true);
    calls.push_back(large_request_later(has_target ? c.id(0) : peer_id{}, &waited));
    c.run(sum_of(std::move(calls)));
    CHECK(waited < 5s);
}

task<int> long_calls(int count) {
    return repeat(count, [] { return remote(fn<compute>, 200); });
}

TEST_CASE("a job with long calls gets its share beside a larger one", "[place][scheduling][jobs]") {
    cluster c(6);
    sim_test::started<int> large(*c.peers[1], long_calls(900));
    c.sim.run_for(1s);
    c.run(long_calls(90));
    CHECK(c.took < 9s);  // 6 s with half of the workers, 18 s with only its own
    REQUIRE(c.sim.run_until([&] { return large.done(); }, 60s));
}

std::vector<std::pair<peer_id, std::uint64_t>> made_on;
std::vector<char> make_blob(context& ctx) {
    made_on.emplace_back(ctx.self(), ctx.gpus());
    return std::vector<char>(200'000, 1);
}

TEST_CASE("a recomputed object keeps its constraints", "[object][scheduling]") {
    peer_config config;
    config.gpus = 1;
    cluster c(4, 1, config);
    made_on.clear();
    const blob made = c.run(remote_object({.idempotent = true, .gpus = 1, .where = "zone=odd"}, fn<make_blob>));
    const std::size_t owner = made.owner() == c.id(1) ? 1 : 3;
    c.peers[owner]->close();
    CHECK(c.run(made.get())->size() == 200'000);
    REQUIRE(made_on.size() == 2);
    CHECK(made_on[1].first == c.id(4 - owner));
    CHECK(made_on[1].second == 1);
}

struct test_service {
    explicit test_service(service_host& host) : timer(&host.add_maintenance([this] { ++ticks; }, 1s)) {}
    task<void> on_drain() {
        co_await schedule_after(10ms);
        events += "drained ";
    }
    void on_close() { events += "closed"; }

    int ticks = 0;
    std::string events;
    maintenance_timer* timer;
};

task<int> ticks_here() {
    const task_context& here = co_await get_context();
    co_return service_host::of(here).get<test_service>()->ticks;
}
task<void> throw_later() {
    co_await schedule_after(1ms);
    throw std::runtime_error("only logged");
}

TEST_CASE("a service is maintained and reachable on a held peer, then drained and closed", "[call][service_host]") {
    std::shared_ptr<test_service> service;
    {
        cluster c(2);
        service_host& host = c.peers[1]->services();
        service = host.get<test_service>();
        CHECK(service != c.peers[0]->services().get<test_service>());
        host.spawn_control(throw_later());
        c.sim.at(1).hold_worker(5s);
        c.sim.run_for(3100ms);
        CHECK(c.run(remote(on(c.id(1)), control_fn<ticks_here>())) == 3);
        service->timer->schedule(1ms);
        service->timer->schedule(1h);
        c.sim.run_for(2ms);
        CHECK(service->ticks == 4);

        bool has_left = false;
        c.peers[1]->start_leave([&has_left] { has_left = true; });
        REQUIRE(c.sim.run_until([&] { return has_left; }, 30s));
        CHECK(static_cast<bool>(service_host::shutdown_guard(host)));
        c.peers[1]->close();
        CHECK_FALSE(static_cast<bool>(service_host::shutdown_guard(host)));
        const int ticks = service->ticks;
        c.sim.run_for(5s);
        CHECK(service->ticks == ticks);
    }
    CHECK(service->events == "drained closed");
}

/// Records who runs `risky`, and how many such calls were there at the time.
struct crash_record {
    std::map<peer_id, int> running;
    std::vector<std::pair<peer_id, int>> starts;  // of input 0
    bool was_disturbed = false;
} crash_runs;

task<int> risky(int input) {
    const task_context& here = co_await get_context();
    const peer_id self = here.peer->id();
    const int others = crash_runs.running[self]++;
    if (input == 0) crash_runs.starts.emplace_back(self, others);
    co_await schedule_after(300ms);
    if (input == 0 && crash_runs.starts.size() == 2) crash_runs.was_disturbed = crash_runs.running[self] != 1;
    --crash_runs.running[self];
    co_return 1;
}
task<int> keep_calling() {
    int sum = 0;
    for (int i = 0; i < 10; ++i) sum += co_await remote(fn<risky>, 1);
    co_return sum;
}

TEST_CASE("a call that was in a crash runs alone on a worker while other calls continue", "[place][scheduling][crash]") {
    sim_test::run_seeds(5, [](std::uint64_t seed) {
        crash_runs = {};
        cluster mesh(4, seed, {.role = member_role::serve});
        const std::vector<peer_id> workers{mesh.id(1), mesh.id(2), mesh.id(3)};
        sim_test::started<int> others(*mesh.peers[0], repeat(12, keep_calling));
        sim_test::started<int> suspect(*mesh.peers[0], remote(on_any_of(workers), fn<risky>, 0));
        REQUIRE(mesh.sim.run_until([] { return !crash_runs.starts.empty(); }, 10s));
        const peer_id victim = crash_runs.starts.front().first;
        service_of<call_service>(*mesh.peers[0]).on_crash_report({.peer = victim, .cause = crash_cause::out_of_memory, .number = 9});
        for (const std::unique_ptr<peer>& each : mesh.peers) {
            if (each->id() == victim) each->close();
        }
        REQUIRE(mesh.sim.run_until([&] { return suspect.done() && others.done(); }, 60s));
        CHECK(suspect.result() == 1);
        CHECK(others.result() == 120);
        REQUIRE(crash_runs.starts.size() == 2);
        CHECK(crash_runs.starts.back().second == 0);
        CHECK_FALSE(crash_runs.was_disturbed);
        // Only a peer that has the report knows that the victim is not behind a partition.
        REQUIRE(mesh.sim.run_until([&] { return mesh.peers[0]->members().size() == 3; }, 60s));
        CHECK(mesh.peers[0]->mesh_view()->members_at_most == 3);
    });
}

}  // namespace covey_test_sim_scheduling
