// Scaling, updates, health and the loss of peers in virtual time.
#include "scene.hpp"

namespace serve_test::lifecycle {

TEST_CASE("constant load gives a constant instance count, and no load frees everything", "[serve]") {
    scene s({.min_instances = 0, .max_instances = 4, .max_concurrency = 2, .idle_timeout = 5s, .gpus = 0.5});
    s.start_load(3, 0);
    s.start_load(3, 1);
    s.sim.run_for(30s);
    CHECK(observed.starts == 3);
    CHECK(observed.stops == 0);
    s.end_load();
    s.sim.run_for(6s);
    CHECK(observed.stops == 3);
    s.run(0, s.run(0, serve::deploy<worker>({.min_instances = 2, .gpus = 1}, 1)).stop());  // needs every GPU

    auto& first = s.start(1, s.work(0s));
    s.sim.run_for(1s + 10ms);  // `on_start` takes the second
    REQUIRE(first.done());
    CHECK(first.result().gpus == 1);
}

TEST_CASE("rare short requests keep one instance", "[serve]") {
    scene s({.min_instances = 0, .max_instances = 4, .max_concurrency = 1, .idle_timeout = 3s});
    for (std::size_t i = 0; i < 12; ++i) {
        s.run(i % 4, s.work(0s));
        s.sim.run_for(1s);
    }
    CHECK(observed.starts == 1);
}

TEST_CASE("an open stream keeps its instance until it ends or is destroyed", "[serve]") {
    scene s({.min_instances = 0, .idle_timeout = 2s, .where = GENERATE("host=1", "host=2")});
    const bool reads_all = GENERATE(true, false);
    stream<char> letters = s.service.call<&worker::spell>(std::string(15, 'a'));
    CHECK(s.run(1, detail::next_of(letters)) == 'a');
    s.sim.run_for(10s);
    CHECK(s.status().in_flight == 1);
    CHECK(observed.stops == 0);
    if (!reads_all) letters = {};
    int count = 1;
    while (s.run(1, detail::next_of(letters))) ++count;
    CHECK(count == (reads_all ? 15 : 1));
    s.sim.run_for(3s);
    CHECK(observed.cancelled == (reads_all ? 0 : 1));
    CHECK(observed.stops == 1);
}

TEST_CASE("scaling down removes starting instances, then idle ones, and drains busy ones", "[serve]") {
    scene s({.min_instances = 3, .max_concurrency = 1});
    s.run(1, s.work(0s));
    const std::vector busy{&s.submit(s.work(20s)), &s.submit(s.work(20s))};
    s.run(1, s.service.resize(4, 4));
    for (const auto& [size, stops] : {std::pair(3U, 0), std::pair(2U, 1), std::pair(1U, 1)}) {
        s.run(1, s.service.resize(size, size));
        s.sim.run_for(2s);
        CHECK(observed.stops == stops);
        CHECK(s.status().ready == size);
    }
    for (auto* each : busy) CHECK_NOTHROW(s.finish(*each));
    s.sim.run_for(1s);
    CHECK(observed.starts == 3);
    CHECK(observed.stops == 2);
}

TEST_CASE("no request fails during an update or its rollback", "[serve]") {
    const double gpus = GENERATE(0.0, 0.5);  // the second leaves nothing for a fifth instance
    const std::string fault = GENERATE("", "no weights", "check_health");
    CAPTURE(gpus, fault);
    scene s({.min_instances = 4, .max_concurrency = 2, .gpus = gpus});
    s.start_load(6);
    if (fault == "no weights") observed.max_starts = 6;
    auto& updating = s.start(2, s.service.update(2));
    for (int i = 0; i < 300 && !updating.done(); ++i) {
        s.sim.run_for(100ms);
        if (fault == "check_health" && observed.starts == 8) observed.unhealthy = {5};
        if (observed.unhealthy.empty()) CHECK(s.status().ready >= (gpus == 0 ? 4 : 3));
    }
    if (fault.empty()) {
        s.finish(updating);
        CHECK(observed.starts == 8);
    } else {
        CHECK_THROWS_WITH(s.finish(updating), Catch::Contains("rolled back") && Catch::Contains(fault));
    }
    s.sim.run_for(1s);
    CHECK(std::exchange(s.versions, {}) == std::set{1, 2});
    s.sim.run_for(3s);
    s.end_load();
    CHECK(s.versions == std::set{fault.empty() ? 2 : 1});
    CHECK(s.status().version == (fault.empty() ? 2 : 1));
    CHECK(observed.starts - observed.stops == 4);
    CHECK(none_ran_twice());
}

TEST_CASE("an update tries an instance even at zero, and repairs a failing deployment", "[serve]") {
    scene s({.min_instances = 0});
    observed.max_starts = 0;
    CHECK_THROWS_WITH(s.run(1, s.service.update(2)), Catch::Contains("no weights"));
    s.service = s.run(0, serve::deploy<worker>({.min_instances = 0}, 2));
    CHECK_THROWS_WITH(s.run(1, s.work(0s)), Catch::Contains("no weights"));
    for (int i = 0; i < 4; ++i, s.sim.run_for(300ms)) CHECK_FALSE(s.run(1, s.is_ready()));
    s.run(1, s.service.update(3));
    CHECK(s.run(1, s.is_ready()));
    CHECK(s.run(1, s.work(0s)).version == 3);
}

TEST_CASE("an unhealthy or stuck instance is replaced", "[serve]") {
    scene s({.health_period = 1s, .health_timeout = 3s, .drain_timeout = 5s});
    s.start_load(2);
    observed.unhealthy = {1};
    s.sim.run_for(4s);
    CHECK(s.run(1, s.work(0s)).instance == 2);
    s.submit(s.service.call<&worker::work_alone>(1h));
    s.sim.run_for(12s);
    CHECK(s.run(1, s.work(0s)).instance == 3);
    CHECK(s.status().stopping == 0);
    s.end_load();
}

TEST_CASE("a busy instance stays, and a stuck one gives up its requests and its GPU", "[serve]") {
    scene s({.gpus = 1, .where = "host=2", .health_period = 1s, .health_timeout = 3s, .drain_timeout = 5s});
    for (int i = 0; i < 7; ++i) s.submit(s.service.call<&worker::work_alone>(2s));
    s.run(1, s.service.call<&worker::work_alone>(2s));
    CHECK(s.run(1, s.work(0s)).instance == 1);
    auto& stuck = s.submit(error_of(s.service.call<&worker::work_alone>(1h)));
    CHECK_NOTHROW(s.run(1, s.service.call<&worker::work_alone>(1s)));
    CHECK(s.finish(stuck) == errc::timed_out);
    CHECK(observed.starts == 2);
}

TEST_CASE("requests continue without the controller, whose successor keeps the instances", "[serve]") {
    scene s({.min_instances = 2, .gpus = 0.5});
    s.run(1, s.service.update(2));
    s.run(1, s.work(0s));
    s.kill(0);
    for (int i = 0; i < 40; ++i) CHECK_NOTHROW(s.run(1, s.work(500ms, {.deadline = 510ms})));
    CHECK(observed.starts == 4);
    s.run(2, s.service.resize(3, 3));
    s.sim.run_for(2s);
    CHECK(observed.starts == 5);
    for (int i = 0; i < 3; ++i) CHECK(s.run(3, s.work(0s)).version == 2);
    s.run(1, s.service.stop());
    CHECK(observed.stops == 5);
}

TEST_CASE("a peer that dies or leaves during an update fails no request", "[serve]") {
    const bool dies = GENERATE(true, false);
    sim_test::run_seeds(3, [dies](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed << (dies ? ", dies" : ", leaves"));
        scene s({.min_instances = 4, .max_concurrency = 2, .idempotent = dies}, seed);
        s.start_load(6);
        auto& updating = s.start(1, error_of(s.service.update(2)));
        s.sim.run_for(std::chrono::milliseconds(random_source(seed).below(5000)));
        const std::size_t victim = seed % 2 == 0 ? 0 : 3;
        if (dies) {
            s.kill(victim);
        } else {
            s.peers[victim]->start_leave([leaving = s.peers[victim].get()] { leaving->close(); });
        }
        CHECK_FALSE(s.finish(updating));
        s.sim.run_for(10s);
        s.versions.clear();
        s.end_load();
        CHECK(s.versions == std::set{2});
        CHECK(s.status().ready == 4);
    });
}

TEST_CASE("a stop completes without its caller or its controller", "[serve]") {
    const bool is_cancelled = GENERATE(false, true);
    const std::string fault = GENERATE("", "dies", "leaves");
    CAPTURE(is_cancelled, fault);
    scene s({.name = "a", .min_instances = 2, .where = "role=worker"});
    auto& running = s.submit(s.work(30s));
    auto& stopping = s.submit(error_of(timeout(s.service.stop(), is_cancelled ? 1s : 100s)));
    s.sim.run_for(2s);
    if (fault == "dies") s.kill(0);
    if (fault == "leaves") s.peers[0]->start_leave([leaving = s.peers[0].get()] { leaving->close(); });
    s.sim.run_for(20s);
    CHECK(stopping.done() == is_cancelled);
    CHECK(s.run(3, error_of(s.work(0s))) == errc::actor_lost);
    CHECK_NOTHROW(s.finish(running));
    CHECK(s.finish(stopping) == (is_cancelled ? make_error_code(errc::timed_out) : std::error_code()));
    if (is_cancelled) s.sim.run_for(1s);
    CHECK(observed.starts == 2);
    CHECK(observed.stops == 2);
    CHECK_NOTHROW(s.run(1, serve::deploy<worker>({.name = "a"}, 1)));
}

TEST_CASE("an idle deployment does not delay a peer's exit", "[serve]") {
    bool has_left = false;
    scene s({.where = "host=2"});
    s.run(1, s.work(0s));
    peer& leaving = *s.peers[GENERATE(0U, 1U, 2U)];  // the controller, a router, the instance
    leaving.start_leave([&has_left] { has_left = true; });
    REQUIRE(s.sim.run_until([&] { return has_left; }, 500ms));
    leaving.close();
    s.sim.run_for(10ms);
    CHECK(leaving.drain(0s));
}

struct lookup {
    explicit lookup(object<std::string> from) : table(std::move(from)) {}
    task<std::size_t> size() const {
        const auto text = co_await table.get();
        co_return text->size();
    }
    object<std::string> table;
};

task<serve::service<lookup>> deploy_lookup() {
    const std::string text(200'000, 'x');
    const object<std::string> table = co_await put(text);
    co_return co_await serve::deploy<lookup>({.min_instances = 0}, table);
}

TEST_CASE("an object among the arguments outlives its handle and its peer", "[serve]") {
    scene s({.min_instances = 0});
    const auto service = s.run(0, deploy_lookup());
    s.kill(0);
    CHECK(s.run(1, service.call<&lookup::size>()) == 200'000);
}

TEST_CASE("a deployment has its name until it stops or fails to start", "[serve]") {
    scene s({.name = "a", .max_concurrency = 1});
    CHECK(s.run(3, s.run(3, serve::find<worker>("a")).value().call<&worker::twice>(1)) == 2);
    CHECK(s.run(3, error_of(serve::find<lookup>("a"))) == errc::bad_argument);
    CHECK(s.run(3, error_of(serve::deploy<worker>({.name = "a"}, 1))) == errc::name_taken);
    auto& running = s.submit(s.work(3s));
    auto& queued = s.submit(error_of(s.work(3s)));
    for (int i = 0; i < 2; ++i) s.run(2, s.service.stop());
    CHECK_NOTHROW(s.finish(running));
    CHECK(s.finish(queued) == errc::actor_lost);
    CHECK_FALSE(s.run(3, serve::find<worker>("a")));

    observed.max_starts = 0;
    CHECK_THROWS_WITH(s.run(0, serve::deploy<worker>({.name = "a"}, 2)), Catch::Contains("no weights"));
    CHECK(s.run(0, error_of(serve::deploy<worker>({.name = "a", .gpus = 2}, 1))) == errc::no_such_resources);
    CHECK(s.run(0, error_of(serve::deploy<worker>({.name = "a", .gpus = -1}, 1))) == errc::bad_argument);
    CHECK(s.run(0, error_of(serve::deploy<worker>({.name = "a", .start_timeout = 100ms}, 1))) == errc::timed_out);
    CHECK(s.run(0, error_of(timeout(serve::deploy<worker>({.name = "a"}, 1), 500ms))) == errc::timed_out);
    const auto again = s.run(0, serve::deploy<worker>({.name = "a"}, 1));
    CHECK(s.run(3, error_of(s.work(0s))) == errc::actor_lost);
    s.run(3, s.service.stop());
    CHECK(s.run(3, again.call<&worker::twice>(1)) == 2);
    CHECK(s.run(3, error_of(again.resize(2, 1))) == errc::bad_argument);
    CHECK_THROWS_WITH(serve::deploy<worker>({.name = "a b"}, 1), Catch::Contains("name must"));
    CHECK_THROWS_WITH(serve::deploy<worker>({.max_batch_size = 0}, 1), Catch::Contains("max_batch_size"));
    CHECK_THROWS_WITH(serve::service<worker>().status(), Catch::Contains("empty service handle"));
}

}  // namespace serve_test::lifecycle
