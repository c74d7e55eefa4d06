// Routing, deadlines, batches and streams in virtual time.
#include <covey/task/scope.hpp>
#include <covey/task/when_any.hpp>

#include "scene.hpp"

namespace serve_test::requests {

TEST_CASE("new instances take over waiting requests", "[serve]") {
    const std::size_t routers = GENERATE(1U, 4U);
    scene s({.max_instances = 10, .max_concurrency = 1});
    std::vector<started<receipt>*> all;
    all.reserve(10);
    for (std::size_t i = 0; i < 10; ++i) all.push_back(&s.submit(s.work(20s), i % routers));
    std::set<int> instances;
    for (auto* each : all) instances.insert(s.finish(*each).instance);
    CHECK(instances.size() == 10);
    CHECK(observed.max_running == 1);
    CHECK(none_ran_twice());
}

TEST_CASE("a queued request expires on time and never runs, and a full queue rejects at once", "[serve]") {
    scene s({.max_concurrency = 1, .max_queued = 1, .where = GENERATE("host=1", "host=2")});
    auto& running = s.submit(s.work(10s));
    auto& expiring = s.submit(error_of(s.work(1s, {.deadline = 1s})));
    auto& excess = s.submit(error_of(s.work(1s)));
    REQUIRE(excess.done());
    CHECK(excess.result() == errc::overloaded);
    s.sim.run_for(1s);
    REQUIRE(expiring.done());
    CHECK(expiring.result() == errc::timed_out);
    s.finish(running);
    s.sim.run_for(5s);
    CHECK(observed.runs.size() == 1);
}

TEST_CASE("requests expire and instances start while user code holds the worker", "[serve]") {
    scene s({.max_instances = 2, .max_concurrency = 1, .where = "role=worker"});
    s.submit(s.work(60s), 0);
    scheduler& control = s.sim.at(0).control();
    auto& expiring = s.start(0, starts_on(control, error_of(s.work(1s, {.deadline = 500ms}))));
    s.start(0, starts_on(control, s.work(1s)));
    s.sim.run_for(10us);
    s.sim.at(0).hold_worker(10s);
    s.sim.run_for(3s);
    CHECK(observed.runs == std::map<int, int>{{1, 1}, {3, 1}});
    CHECK(s.finish(expiring) == errc::timed_out);
}

template <class T>
task<void> cancel_after(task<T> call, duration time) {
    co_await when_any(std::move(call), schedule_after(time));
}

TEST_CASE("cancelling stops a handler, or a batch that nobody waits for", "[serve]") {
    scene s({.max_concurrency = 1, .where = GENERATE("host=1", "host=2")});
    s.run(1, cancel_after(s.work(1h), 500ms));
    s.run(1, cancel_after(s.service.call<&worker::twice>(1), 500ms));
    s.run(1, s.work(1ms));
    CHECK(observed.cancelled == 2);
}

TEST_CASE("methods run one at a time unless they are listed in runs_beside", "[serve]") {
    scene s({});
    for (int i = 0; i < 3; ++i) s.submit(s.service.call<&worker::work_alone>(1s));
    CHECK(s.run(1, error_of(s.service.call_with<&worker::work_alone>({.deadline = 500ms}, 1s))) == errc::timed_out);
    s.run(1, s.service.call<&worker::twice>(1));
    CHECK(observed.max_running == 1);
    CHECK(observed.runs[0] == 4);
    for (int i = 0; i < 3; ++i) s.submit(s.work(1s));
    CHECK(observed.max_running == 3);
}

TEST_CASE("a key selects the same instance from every peer", "[serve]") {
    scene s({.min_instances = 3});
    std::set<int> used;
    for (int key = 0; key < 20; ++key) {
        const auto keyed = s.service.with_key(std::to_string(key));
        const int instance = s.run(0, keyed.call<&worker::work>(0, 1ms)).instance;
        CHECK(s.run(3, keyed.call<&worker::work>(0, 1ms)).instance == instance);
        used.insert(instance);
    }
    CHECK(used.size() == 3);
}

TEST_CASE("batches form by size and by wait, across peers", "[serve]") {
    scene s({.max_batch_size = 4, .max_batch_wait = 5s});
    std::vector<started<int>*> all;
    all.reserve(6);
    for (std::size_t i = 0; i < 6; ++i) all.push_back(&s.submit(s.service.call<&worker::twice>(i), i % 4));
    s.sim.run_for(4s);
    CHECK(observed.batches == std::vector<std::size_t>{4});
    s.sim.run_for(1s);
    CHECK(observed.batches == std::vector<std::size_t>{4, 2});
    for (std::size_t i = 0; i < all.size(); ++i) CHECK(s.finish(*all[i]) == static_cast<int>(2 * i));
    CHECK(s.run(1, s.service.call_with<&worker::twice>({.deadline = 3s}, 4)) == 8);
}

TEST_CASE("an invalid or cancelled request affects no other in its batch", "[serve]") {
    const input bad = GENERATE(rejected, invalid, throws);
    scene s({.max_batch_size = 4, .max_batch_wait = 5s, .idempotent = bad != rejected});
    s.run(1, cancel_after(s.service.call<&worker::twice>(dropped), 100ms));  // in the queue
    s.submit(cancel_after(s.service.call<&worker::twice>(1), 500ms));        // while the batch runs
    auto& before = s.submit(s.service.call<&worker::twice>(2));
    auto& failing = s.submit(s.service.call<&worker::twice>(bad));
    auto& behind = s.submit(s.service.call<&worker::twice>(3));
    CHECK(s.finish(before) == 4);
    CHECK_THROWS_AS(s.finish(failing), remote_error);
    CHECK(s.finish(behind) == 6);
    CHECK(observed.batches.front() == 4);
}

TEST_CASE("a wrong result count, or an exception that forbids a second run, fails only that batch", "[serve]") {
    const input bad = GENERATE(dropped, invalid, throws);
    scene s({.max_batch_size = 2, .max_batch_wait = 1s});
    const std::vector failing{&s.submit(s.service.call<&worker::twice>(1)), &s.submit(s.service.call<&worker::twice>(bad))};
    CHECK(s.run(1, s.service.call<&worker::twice>(2)) == 4);
    for (auto* each : failing)
        CHECK_THROWS_WITH(s.finish(*each), Catch::Contains(bad == dropped ? "1 results for 2 inputs" : "batch failed"));
    CHECK(observed.batches == std::vector<std::size_t>{2, 1});
}

TEST_CASE("only a request that ran alone receives its batch's exception", "[serve]") {
    const input bad = GENERATE(invalid, throws, overloads);
    const bool runs_again = GENERATE(false, true);
    const char* const text = bad == invalid ? "invalid" : "broken";
    scene s({.max_batch_size = 3, .max_batch_wait = 1s});
    const auto call = [&s](int x, bool idempotent) {
        return s.service.call_with<&worker::twice>({.idempotent = idempotent, .at_most_once = !idempotent}, x);
    };
    auto& innocent = s.submit(call(1, false));
    auto& classified = s.submit(error_of(call(2, bad != overloads)));
    auto& culprit = s.submit(call(bad, runs_again));
    CHECK_THROWS_WITH(s.finish(innocent), Catch::Contains("batch failed") && !Catch::Contains(text));
    CHECK(s.finish(classified) == (bad == overloads ? make_error_code(errc::overloaded) : std::error_code()));
    CHECK_THROWS_WITH(s.finish(culprit), Catch::Contains(runs_again ? text : "batch failed"));
    CHECK_THROWS_WITH(s.run(1, call(bad, false)), Catch::Contains(text));
}

/// Takes ten seconds for each batch, whether it is cancelled or not.
struct stubborn {
    task<std::vector<std::string>> repeat(std::span<const std::string> batch) const {
        observed.batches.push_back(batch.size());
        const task_context& here = co_await get_context();
        scope unstoppable(*here.scheduler);
        unstoppable.spawn(covey::detail::as_task(schedule_after(10s)));
        co_await unstoppable.join();
        co_return std::vector<std::string>(batch.begin(), batch.end());
    }
    using batched = methods<&stubborn::repeat>;
};

TEST_CASE("running and queued batches finish, once, when their peer is asked to stop", "[serve]") {
    scene s({.min_instances = 0});
    const auto service = s.run(0, serve::deploy<stubborn>({.gpus = 1, .max_batch_size = 2, .max_batch_wait = 1s, .idempotent = true}));
    const std::vector<std::string> words{std::string(100, 'a'), std::string(100, 'b'), std::string(100, 'c')};
    std::vector<started<std::string>*> all;
    all.reserve(words.size());
    for (const std::string& each : words) all.push_back(&s.submit(service.call<&stubborn::repeat>(each)));
    REQUIRE(s.sim.run_until([] { return !observed.batches.empty(); }, 5s));
    for (const std::size_t host : {2U, 3U}) s.peers[host]->request_stop();
    for (std::size_t i = 0; i < words.size(); ++i) CHECK(s.finish(*all[i]) == words[i]);
    CHECK(observed.batches == std::vector<std::size_t>{2, 1});
}

TEST_CASE("a batch that returns after drain_timeout fails, and does not run again", "[serve]") {
    scene s({.min_instances = 0});
    const auto service =
        s.run(0, serve::deploy<stubborn>({.max_batch_size = 2, .max_batch_wait = 1s, .idempotent = true, .drain_timeout = 1s}));
    const std::vector both{&s.submit(service.call<&stubborn::repeat>("word")), &s.submit(service.call<&stubborn::repeat>("word"))};
    REQUIRE(s.sim.run_until([] { return !observed.batches.empty(); }, 5s));
    s.submit(service.stop());
    for (auto* each : both) CHECK_THROWS_WITH(s.finish(*each), Catch::Contains("drain_timeout"));
    CHECK(observed.batches == std::vector<std::size_t>{2});
}

/// Counts in `observed.stops` the streams whose locals were destroyed.
struct ticker {
    struct local {
        ~local() { ++observed.stops; }
    };
    stream<int> ticks() const {
        const local held;
        for (int i = 0; i < 1000; ++i) {
            co_await schedule_after(1s);
            co_yield i;
        }
    }
    task<void> hold(duration time) const { co_await schedule_after(time); }
};

TEST_CASE("an abandoned stream is destroyed with exclusive access after its peer is asked to stop", "[serve]") {
    scene s({.min_instances = 0});
    const auto service = s.run(0, serve::deploy<ticker>({.max_concurrency = 2, .gpus = 1}));
    stream<int> ticks = service.call<&ticker::ticks>();
    CHECK(s.run(1, detail::next_of(ticks)) == 0);
    auto& holding = s.submit(service.call<&ticker::hold>(10s));
    s.sim.run_for(3s);
    for (const std::size_t host : {2U, 3U}) s.peers[host]->request_stop();
    ticks = {};
    s.sim.run_for(3s);
    CHECK(observed.stops == 0);
    s.finish(holding);
    CHECK(s.sim.run_until([] { return observed.stops == 1; }, 5s));
}

TEST_CASE("a stream is retried only before its first item", "[serve]") {
    scene s({.gpus = 1, .idempotent = true});
    const std::size_t host = s.run(1, s.work(1ms)).peer == s.id(2) ? 2 : 3;
    stream<char> letters = s.service.call<&worker::spell>("abc");
    auto& first = s.submit(detail::next_of(letters));
    s.kill(host);
    CHECK(s.finish(first) == 'a');
    s.kill(5 - host);
    CHECK(error_set(errc::peer_lost, errc::link_lost).contains(s.run(1, error_of(detail::next_of(letters)))));
}

struct stage {
    stage(int number, serve::service<stage> following) : index(number), next(std::move(following)) {}
    task<int> pass(int request) const {
        ++observed.runs[10 * request + index];
        co_await schedule_after(50ms);
        if (!next && request < 0) throw std::invalid_argument("negative");
        if (!next) co_return 1;
        co_return 1 + co_await next.call<&stage::pass>(request);
    }
    using runs_beside = methods<&stage::pass>;

    int index;
    serve::service<stage> next;
};

TEST_CASE("a ten-stage chain retries idempotent requests at each hop, and runs no other twice", "[serve]") {
    const std::string marked = GENERATE("deployments", "request", "nothing");
    const bool idempotent = marked != "nothing";
    const call_options options{.idempotent = marked == "request"};
    sim_test::run_seeds(2, [&](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        scene s({.min_instances = 0}, seed);
        serve::service<stage> chain;
        for (int i = 0; i < 10; ++i)
            chain = s.run(0, serve::deploy<stage>({.min_instances = 2, .idempotent = marked == "deployments"}, i, chain));
        std::vector<started<int>*> all;
        all.reserve(30);
        for (int i = 0; i < 30; ++i) all.push_back(&s.submit(chain.call_with<&stage::pass>(options, i)));
        s.kill(seed % 2 == 0 ? 0 : 2);  // with the controllers, or without
        int failed = 0;
        for (auto* each : all) {
            try {
                const int stages = s.finish(*each);
                CHECK(stages == 10);
            } catch (const std::runtime_error&) {
                ++failed;
            }
        }
        CHECK((failed == 0) == idempotent);
        CHECK(none_ran_twice() != idempotent);
    });
}

TEST_CASE("the overload or exception of a later stage reaches the first caller unchanged", "[serve]") {
    scene s({.min_instances = 0});
    const auto last = s.run(0, serve::deploy<stage>({.max_concurrency = 1, .max_queued = 0}, 0, serve::service<stage>()));
    const auto first = s.run(0, serve::deploy<stage>({}, 1, last));
    auto& failing = s.submit(first.call<&stage::pass>(-1));
    CHECK(s.run(1, error_of(first.call<&stage::pass>(1))) == errc::overloaded);
    std::string type;
    try {
        s.finish(failing);
    } catch (const remote_error& e) {
        type = e.type_name();
    }
    CHECK(type == "std::invalid_argument");
}

std::vector<std::size_t> lengths(std::span<const std::string> batch) noexcept {
    std::vector<std::size_t> all;
    for (const std::string& each : batch) all.push_back(each.size());
    return all;
}

TEST_CASE("a function can be deployed and batched", "[serve]") {
    scene s({.min_instances = 0});
    const std::vector<std::string> words{"a", "bc"};
    CHECK(s.run(1, s.run(0, serve::deploy<lengths>({})).call(std::span(words))) == std::vector<std::size_t>{1, 2});
    CHECK(s.run(1, s.run(0, serve::deploy<serve::batched_function<lengths>>({})).call("abc")) == 3);
}

}  // namespace serve_test::requests
