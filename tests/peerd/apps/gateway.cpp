// The parts of an app's gateway that need no sockets.
#include "support.hpp"

#include <peerd/apps/replica_health.hpp>
#include <peerd/relay/keep_alive_policy.hpp>
#include <peerd/relay/session_table.hpp>

#include <fuzz/targets/gateway.hpp>

#include <random>

namespace covey_test_apps {

TEST_CASE("the gateway corpus and its mutations hold the fuzzer's properties") {
    for (const auto& each : fs::directory_iterator(COVEY_TESTS_DIR "/fuzz/corpus/gateway")) {
        for (unsigned seed = 0; seed < 500; ++seed) {
            CAPTURE(each.path(), seed);
            std::mt19937 random(seed);
            std::string text = read_file(each.path());
            for (unsigned i = 0; i < seed % 4; ++i) text[random() % text.size()] = text[random() % text.size()];
            if (seed % 10 == 9) text.resize(random() % text.size());
            REQUIRE_NOTHROW(covey_fuzz::gateway(std::as_bytes(std::span(text))));
        }
    }
}

TEST_CASE("no request that cannot be retried gets a connection near the program's keep-alive time") {
    for (unsigned seed = 0; seed < 200; ++seed) {
        std::mt19937 random(seed);
        const std::chrono::milliseconds keep_alive(50 + (random() % 2000));
        peerd::relaying::keep_alive_policy policy;
        std::chrono::steady_clock::time_point now(1h);
        int reuses = 0;
        for (int i = 0; i < 500; ++i) {
            const std::chrono::milliseconds idle(random() % 2 == 0 ? random() % 5 : random() % 1000);
            now += idle;
            const bool is_safe = policy.is_safe(idle, now);
            CAPTURE(seed, i);
            REQUIRE((!is_safe || idle <= keep_alive / 2));
            reuses += is_safe ? 1 : 0;
            idle < keep_alive ? policy.note_open(idle) : policy.note_closed(keep_alive, now);
            if (idle < keep_alive) policy.note_reused();
        }
        CHECK(reuses > 100);
    }
}

TEST_CASE("only a check that was asked for takes a missing route or another protocol for a failure") {
    using verdict = peerd::replica_health::verdict;
    const auto judged = [](const peerd::replica_settings& settings, int status) {
        return peerd::replica_health(settings).judge({.complaint = "failed", .has_connected = true, .status = status});
    };
    peerd::replica_settings settings;
    for (const int status : {0, 401, 404, 500, 501}) CHECK(judged(settings, status) == verdict::healthy);
    CHECK(judged(settings, 503) == verdict::unhealthy);
    settings.is_watched = true;
    CHECK(judged(settings, 404) == verdict::healthy);
    for (const int status : {0, 500}) CHECK(judged(settings, status) == verdict::unhealthy);
    settings.health_path = "/up";
    CHECK(judged(settings, 404) == verdict::unhealthy);
    settings.health_path = "";
    CHECK(peerd::replica_health(settings).check().path.empty());  // it need only listen
    settings.waits_for_loading = true;
    CHECK(judged(settings, 503) == verdict::unhealthy);
}

TEST_CASE("a new build must answer its root without a server error") {
    using verdict = peerd::replica_health::verdict;
    const auto judged = [](int status) {
        peerd::replica_settings settings;
        settings.rollout = 1;
        peerd::replica_health health(settings);
        peerd::health_result found{.complaint = "failed", .has_connected = true, .status = 404};
        found.protocol = peerd::program_protocol::http1;
        CHECK(health.judge(found) == verdict::unchanged);
        CHECK(health.check().path == "/");
        found.status = status;
        return health.judge(found);
    };
    for (const int status : {302, 401, 404, 501}) CHECK(judged(status) == verdict::healthy);
    for (const int status : {502, 503, 504}) CHECK(judged(status) == verdict::unhealthy);
    for (const int status : {0, 500, 507}) CHECK(judged(status) == verdict::wrong);
}

TEST_CASE("a replica forgets the session that has been unused for longest") {
    using peerd::relaying::session_event;
    using peerd::relaying::session_table;
    session_table table;
    const session_table::time_point now(1h);
    for (std::uint64_t key = 0; key < session_table::max_sessions; ++key) table.note(key, session_event::chosen, now);
    CHECK(table.note(0, session_event::wanted, now) != 0);
    table.note(session_table::max_sessions, session_event::issued, now);
    CHECK(table.note(0, session_event::wanted, now + 1s) != 0);
    CHECK(table.note(1, session_event::wanted, now + 1s) == 0);
    CHECK(table.note(session_table::max_sessions, session_event::wanted, now + 1s) > table.note(2, session_event::wanted, now + 1s));
}

}  // namespace covey_test_apps
