// The example inference: no question is lost when a peer is killed, peers that come later take their part, and batches are worth it.
#include <cluster/process.hpp>

#include <covey/core/config.hpp>

#include <catch2/catch.hpp>

#include <chrono>
#include <csignal>
#include <sstream>
#include <string>

namespace covey_test_cluster_inference {  // so that test files can be compiled together

using namespace covey_test;
using namespace std::chrono_literals;

namespace {

/// What it prints each second.
struct second {
    std::size_t number = 0, answers = 0;
    double p50_ms = 0, p99_ms = 0, batch = 0;
    std::size_t peers = 0;
};

/// The next one, or nothing from a line of another kind.
second parse(const std::string& line) {
    second s;
    std::istringstream in(line);
    if (in >> s.number >> s.answers >> s.p50_ms >> s.p99_ms >> s.batch >> s.peers) return s;
    return {};
}

}  // namespace

TEST_CASE("a peer killed under load loses no question, and the others keep answering") {
    process job = peerd({"run", "-n", "3", "--max-restarts", "0", program("inference"), "--rate", "200", "--seconds", "5", "--kill", "1"});
    const int code = job.wait(60s);
    INFO(job.out() << job.err());
    REQUIRE(code == 0);
    CHECK_THAT(job.err(), Catch::Contains("was lost: signal 9"));
    CHECK_THAT(job.out(), Catch::Contains(", wrong 0, lost 0, "));
    const std::string text = job.out().substr(job.out().find(" is killed\n"));
    std::istringstream lines(text);
    bool both_answer = false;
    for (std::string line; std::getline(lines, line);) both_answer = both_answer || parse(line).peers == 2;
    CHECK(both_answer);
}

TEST_CASE("a peer that joins under load gets questions") {
    const std::string seed = "127.0.0.1:" + std::to_string(free_port());
    process main_one({program("inference"), "--rate", "200", "--seconds", "600", "--covey-bind", seed});
    const auto answered_by = [&](std::size_t peers) {
        second now;
        while (now.peers != peers && now.number < 60) now = parse(main_one.expect("", 30s));
        REQUIRE(now.peers == peers);
    };
    answered_by(1);
    process late({program("inference"), "--covey-serve", "--covey-join", seed});
    answered_by(2);
    main_one.signal(SIGTERM);
    CHECK(main_one.wait() == 128 + SIGTERM);
    CHECK(late.wait() == 0);
}

TEST_CASE("questions that queue up are answered in batches of at most --max-batch") {
    const auto mean_batch = [](const std::string& max_batch) {
        process p({program("inference"), "--flood", "200", "--seconds", "600", "--max-batch", max_batch});
        second now;
        while (now.answers < 32) now = parse(p.expect("", 30s));
        return now.batch;
    };
    CHECK(mean_batch("1") == 1);
    const double batch = mean_batch("32");
    CHECK(batch > 1);
    CHECK(batch <= 32);
}

}  // namespace covey_test_cluster_inference
