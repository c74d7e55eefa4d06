// The whole operator against the mock server.
#include <operator/controller.hpp>
#include <operator/executor.hpp>
#include <operator/mock_api.hpp>
#include <operator/owners.hpp>

#include <catch2/catch.hpp>

namespace operator_controller_tests {

using namespace covey_operator;
using namespace std::chrono_literals;
using covey_test::comes_true;
using covey_test::mock_api;
using covey_test::owner_of;

TEST_CASE("the controller converges through conflicts, expired watches and a new token", "[operator][waits]") {
    mock_api server;
    server.put("coveyclusters", owner_of(covey_clusters));
    // Someone else writes first, whenever the operator writes a status for the first three times.
    server.intercept([&server, conflicts = 3](const std::string& request) mutable {
        if (request.find("/status") != std::string::npos && --conflicts >= 0)
            server.put("coveyclusters", server.get("coveyclusters", "app"));
        return 0;
    });
    controller active(server.connection(), "work");
    REQUIRE(comes_true([&] { return active.is_synced(); }));
    CHECK(server.count("POST") == 0);
    active.lead_until(controller::clock::now() + 1h);
    REQUIRE(comes_true([&] { return !server.get("deployments", "app-workers").is_null(); }));
    CHECK(server.count("/status") >= 4);
    CHECK(text(field(server.get("secrets", "app-key-01234567"), "stringData", "cluster.key")).size() == 65);

    server.rotate_token("second");
    server.compact_after([&] {
        server.erase("services", "app");
        json cluster = server.get("coveyclusters", "app");
        cluster["spec"]["replicas"] = 5;
        server.put("coveyclusters", cluster);
    });
    CHECK(comes_true([&] { return number(field(server.get("deployments", "app-workers"), "spec", "replicas")) == 5; }));
    CHECK(comes_true([&] { return !server.get("services", "app").is_null(); }));
}

TEST_CASE("a standby queues nothing, and catches up when it leads", "[operator][waits]") {
    mock_api server;
    server.put("coveyclusters", owner_of(covey_clusters));
    controller standby(server.connection(), "work");
    // An informer starts to watch after it has reported its list.
    REQUIRE(comes_true([&] { return server.count("watch=true") >= owner_types.size() + child_types.size() && standby.is_synced(); }));
    CHECK(standby.backlog() == 0);
    standby.lead_until(controller::clock::now() + 1h);
    CHECK(comes_true([&] { return !server.get("deployments", "app-workers").is_null(); }));
}

TEST_CASE("a refused write appears in the status, and an object of someone else is left alone", "[operator][waits]") {
    mock_api server;
    client api(server.connection());
    server.put("coveyservices", owner_of(covey_services));
    const auto step = [&] { return execute(api, {server.get("coveyservices", "app"), {}, {}, timestamp()}, [] { return true; }); };
    const auto problem = [&] { return text(field(condition_of(server.get("coveyservices", "app"), "Reconciled"), "message")); };

    server.intercept([](const std::string& request) { return request.starts_with("POST") ? 403 : 0; });
    CHECK_FALSE(step());
    CHECK_THAT(problem(), Catch::Contains("secrets: Refused"));
    server.intercept(nullptr);
    CHECK(step());
    CHECK_FALSE(server.get("secrets", "app-key-01234567").is_null());

    server.put("services", {{"metadata", {{"name", "app"}}}});
    const json theirs = server.get("services", "app");
    CHECK_FALSE(step());
    CHECK_THAT(problem(), Catch::Contains("belongs to something else"));
    CHECK(server.get("services", "app") == theirs);
}

TEST_CASE("the work queue gives a key to one worker at a time, and backs off after failures", "[operator]") {
    work_queue<int> queue;
    work_queue<int>::time_point now;
    queue.add(1, now + 1s);
    queue.add(1, now);
    REQUIRE(queue.take(now) == 1);
    queue.add(1, now);
    CHECK_FALSE(queue.take(now + 1h));
    queue.finish(1, false, now);
    for (const int pause_ms : {100, 200, 400, 800, 1600, 3200, 6400, 12800, 25600, 30000, 30000}) {
        REQUIRE(queue.take(now) == 1);
        queue.finish(1, true, now);
        now += std::chrono::milliseconds(pause_ms);
        CHECK_FALSE(queue.take(now - 1ms));
    }
    REQUIRE(queue.take(now) == 1);
    queue.finish(1, false, now);
    CHECK_FALSE(queue.next_due());
}

}  // namespace operator_controller_tests
