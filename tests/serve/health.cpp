// Instances that hang or load slowly, and readiness, in virtual time.
#include <covey/task/shield.hpp>

#include "scene.hpp"

namespace serve_test::health {

constexpr int hangs = -1;

/// Has no `check_health`. Each method returns the instance's number, and ignores cancellation for a minute if its input is `hangs`.
class unchecked {
public:
    explicit unchecked(duration load_time) : m_load_time(load_time) {}
    task<void> on_start() {
        m_number = ++observed.starts;
        co_await schedule_after(m_load_time);
    }
    void on_stop() const { ++observed.stops; }

    task<int> alone(int x) const {
        if (x == hangs) co_await shield(schedule_after(1min));
        if (x > 0) co_await schedule_after(std::chrono::seconds(x));
        co_return m_number;
    }
    task<int> concurrently(int x) const { return alone(x); }
    task<std::vector<int>> together(std::span<const int> batch) const {
        const int number = co_await alone(batch[0]);
        co_return std::vector<int>(batch.size(), number);
    }
    stream<int> streamed(int x) const {
        const int number = co_await alone(x);
        co_yield number;
    }
    using batched = methods<&unchecked::together>;
    using runs_beside = methods<&unchecked::concurrently>;

private:
    duration m_load_time;
    int m_number = 0;
};

struct site : sim_test::driven_mesh {
    explicit site(serve::options options, duration load_time = 1s) : driven_mesh(1, 4, configure) {
        observed = {};
        options.health_period = 1s;
        options.health_timeout = 3s;
        service = run(0, serve::deploy<unchecked>(options, load_time));
    }
    task<int> call(std::string kind, int x, duration deadline = {}) const {
        const call_options options{.deadline = deadline};
        if (kind == "alone") co_return co_await service.call_with<&unchecked::alone>(options, x);
        if (kind == "concurrently") co_return co_await service.call_with<&unchecked::concurrently>(options, x);
        if (kind == "together") co_return co_await service.call_with<&unchecked::together>(options, x);
        stream<int> items = service.call_with<&unchecked::streamed>(options, x);
        const std::optional<int> first = co_await items.next();
        co_return first.value();
    }
    bool is_ready(std::size_t from = 1) { return run(from, service.check_ready()); }

    serve::service<unchecked> service;
};

TEST_CASE("a hung instance without check_health is replaced, and its waiting requests move", "[serve]") {
    const std::string kind = GENERATE("alone", "concurrently", "together", "streamed");
    CAPTURE(kind);
    site s({.max_concurrency = kind == "concurrently" ? 1U : 8U, .where = GENERATE("host=1", "host=2")});
    s.start(1, error_of(s.call(kind, hangs, 500ms)));
    s.sim.run_for(1s);
    auto& waiting = s.start(1, s.call(kind, 0));
    s.sim.run_for(8s);
    REQUIRE(waiting.done());
    CHECK(waiting.result() == 2);
    CHECK(s.run(3, s.call(kind, 0)) == 2);
}

TEST_CASE("an instance that is slow, or whose peer is busy with other work, stays", "[serve]") {
    site s({.where = "host=2"});
    CHECK(s.run(1, s.call("concurrently", 30)) == 1);
    for (int i = 0; i < 5; ++i) s.start(1, s.call("alone", 2));
    s.sim.run_for(15s);
    s.sim.at(2).hold_worker(15s);
    s.sim.run_for(20s);
    s.start(1, error_of(s.call("concurrently", hangs, 500ms)));  // the others still get answers
    for (int i = 0; i < 10; ++i) CHECK(s.run(1, s.call("concurrently", 1)) == 1);
    CHECK(observed.starts == 1);
}

TEST_CASE("a deployment is not ready while its hung instance has the only GPU", "[serve]") {
    site s({.min_instances = GENERATE(0U, 1U), .idle_timeout = 10s, .gpus = 1, .where = "host=2", .drain_timeout = 1s});
    CHECK(s.is_ready(3));
    s.run(1, s.call("alone", 0));
    s.start(1, error_of(s.call("alone", hangs, 500ms)));
    for (const std::size_t from : {1U, 3U, 0U}) {
        s.sim.run_for(15s);
        CHECK_FALSE(s.is_ready(from));
    }
    s.sim.run_for(20s);
    CHECK(s.is_ready(3));  // without a request
    CHECK(observed.starts == 2);
}

TEST_CASE("a deployment is ready at zero, but not while it lacks resources or its minimum is lost", "[serve]") {
    site s({.min_instances = 0, .idle_timeout = 1s, .gpus = 1}, 5s);
    const auto other = s.run(0, serve::deploy<unchecked>({.min_instances = 2, .gpus = 1}, duration(0s)));
    auto& blocked = s.start(1, s.call("alone", 0));
    s.sim.run_for(2s);
    CHECK_FALSE(s.is_ready());
    s.run(0, other.stop());
    s.sim.run_for(2s);
    CHECK(s.is_ready());
    s.finish(blocked);

    s.run(1, s.service.resize(1, 1));
    s.sim.run_for(1s);
    s.run(1, s.service.stop());
    CHECK_FALSE(s.is_ready(0));

    s.service = s.run(0, serve::deploy<unchecked>({.where = "host=2"}, duration(0s)));
    CHECK(s.is_ready());
    s.kill(2);
    s.sim.run_for(30s);
    CHECK_FALSE(s.is_ready());
}

TEST_CASE("an instance that loads for longer than idle_timeout is loaded once", "[serve]") {
    site s({.min_instances = 0, .idle_timeout = 2s, .gpus = GENERATE(0.0, 1.0)}, 20s);
    CHECK(s.run(1, error_of(s.call("alone", 0, 500ms))) == errc::timed_out);
    s.sim.run_for(GENERATE(15s, 21s));
    CHECK(s.run(1, s.call("alone", 0)) == 1);
    s.sim.run_for(3s);
    CHECK(observed.starts == 1);
    CHECK(observed.stops == 1);
}

TEST_CASE("an instance that waits for resources is withdrawn when the demand ends", "[serve]") {
    site s({.min_instances = 0, .idle_timeout = 2s, .gpus = 1});
    const auto other = s.run(0, serve::deploy<unchecked>({.min_instances = 2, .gpus = 1}, duration(0s)));
    CHECK(s.run(1, error_of(s.call("alone", 0, 500ms))) == errc::timed_out);
    s.sim.run_for(10s);
    CHECK(s.run(1, s.service.status()).starting == 0);
}

TEST_CASE("the trial of an app's build loads one instance of a deployment that scales to zero", "[serve]") {
    ::setenv("COVEY_APP_TRIAL", "1", 1);
    const std::shared_ptr<void> restore(nullptr, [](void*) { ::unsetenv("COVEY_APP_TRIAL"); });
    scene s({.min_instances = 0, .idle_timeout = 2s});
    CHECK(observed.starts == 1);
    s.sim.run_for(10s);
    CHECK(observed.stops == 1);
    observed.max_starts = 0;
    CHECK(s.run(0, error_of(serve::deploy<worker>({.min_instances = 0}, 2))) == errc::actor_lost);
}

}  // namespace serve_test::health
