// What becomes of actors' messages and on_stop when a job of real processes ends.
#include <cluster/process.hpp>

#include <catch2/catch.hpp>

#include <csignal>
#include <string>
#include <utility>

namespace covey_test_cluster_actor_ending {

using covey_test::has;
using covey_test::process;

process finished_job(const std::string& mode, const std::string& where, const std::string& kind, const std::string& limit = "60s",
                     int code = 0) {
    process job = covey_test::peerd({"run", "-n", "3", "--threads", "2", covey_test::program("cluster_actor_ending"), mode, where, kind},
                                    {"COVEY_ACTOR_END_TIMEOUT=" + limit, "COVEY_DRAIN_TIMEOUT=4s"});
    if (mode == "terminated") {
        job.expect("ready");
        job.signal(SIGTERM);
    }
    CHECK(job.wait(covey_test::limit(std::chrono::seconds(30))) == code);
    return job;
}

/// Returns the number that follows `label`, or -1.
int number_after(const std::string& text, const std::string& label) {
    const std::size_t at = text.find(label);
    return at == std::string::npos ? -1 : std::stoi(text.substr(at + label.size()));
}

int occurrences(const std::string& text, const std::string& part) {
    int count = 0;
    for (std::size_t at = text.find(part); at != std::string::npos; at = text.find(part, at + 1)) ++count;
    return count;
}

TEST_CASE("at the end of a job, actors finish their messages and run on_stop once", "[cluster][actor]") {
    const std::string mode = GENERATE("released", "held", "relay", "restartable", "stopped");
    const std::string where = GENERATE("main", "worker");
    const std::string kind = GENERATE("plain", "named");
    const process job = finished_job(mode, where, kind);
    CAPTURE(mode, where, kind, job.out(), job.err());
    CHECK(number_after(job.out(), "sink stopped after ") == 100);
    CHECK(occurrences(job.out(), "sink stopped") == 1);
    CHECK(!has(job.err(), "warning"));
}

TEST_CASE("at the end of a job, a pool's instances stop and are not replaced", "[cluster][actor]") {
    const process job = finished_job("pool", "main", "plain");
    CAPTURE(job.out(), job.err());
    CHECK(occurrences(job.out(), "sink stopped after 1\n") == 3);
    CHECK(occurrences(job.out(), "sink stopped") == 3);
    CHECK(!has(job.err(), "warning"));
}

TEST_CASE("a job waits for the messages that it has accepted while they make progress", "[cluster][actor]") {
    const std::string where = GENERATE("main", "worker");
    const std::string kind = GENERATE("plain", "named");
    const process job = finished_job("slow", where, kind, "2s");
    CAPTURE(where, kind, job.out(), job.err());
    CHECK(number_after(job.out(), "sink stopped after ") == 100);
}

TEST_CASE("a job waits for its one-way calls of functions", "[cluster][actor]") {
    const process job = finished_job("functions", GENERATE("main", "worker"), "plain", "2s");
    CHECK(occurrences(job.out(), "noted") == 6);
}

TEST_CASE("later messages get only the time limit, and dropping them fails the job", "[cluster][actor]") {
    const std::string kind = GENERATE("plain", "named");
    const process job = finished_job("endless", GENERATE("main", "worker"), kind, "500ms", 1);
    CAPTURE(kind, job.out(), job.err());
    CHECK(number_after(job.err(), "messages dropped: ") > 0);
}

TEST_CASE("a message to an actor that has ended fails the job, also if its peer is killed later", "[cluster][actor]") {
    const process job = finished_job("early_stopped", GENERATE("main", "worker"), GENERATE("plain", "named"), "60s", 1);
    CAPTURE(job.err());
    CHECK(number_after(job.err(), "messages dropped: ") == 1);
}

TEST_CASE("messages that are lost with a killed peer fail the job", "[cluster][actor]") {
    const process job = finished_job("early_killed", "worker", GENERATE("plain", "named"), "60s", 1);
    CAPTURE(job.err());
    CHECK(number_after(job.err(), "messages dropped: ") == 5);
}

TEST_CASE("a job that survives a kill by design succeeds", "[cluster][actor]") {
    SECTION("it has learned of the loss") {
        CHECK(has(finished_job("early_called", "worker", GENERATE("plain", "named")).out(), "caught"));
    }
    SECTION("it has watched the actor") { finished_job("early_watched", "worker", "plain"); }
    SECTION("the only one-way call has ended the peer") { finished_job("early_nothing", "worker", "plain"); }
    SECTION("the actor has a replica") {
        CHECK(number_after(finished_job("early_killed", "worker", "replicated").out(), "sink stopped after ") == 5);
    }
}

TEST_CASE("a peer that runs out of time to leave fails the job, and still stops its idle actors", "[cluster][actor]") {
    const process job = finished_job("early_drained", "worker", GENERATE("plain", "named"), "2s", 1);
    CAPTURE(job.out(), job.err());
    CHECK(occurrences(job.out(), "sink stopped after 0") == 1);
    CHECK(number_after(job.err(), "failures of on_stop: ") == 1);
}

TEST_CASE("a peer that leaves with an unfinished one-way call fails the job", "[cluster][actor]") {
    const process job = finished_job("early_function", "worker", "plain", "60s", 1);
    CAPTURE(job.err());
    CHECK(number_after(job.err(), "messages dropped: ") == 1);
}

TEST_CASE("an on_stop that throws fails the job", "[cluster][actor]") {
    const std::string kind = GENERATE("plain", "named");
    const process job = finished_job("failing", GENERATE("main", "worker"), kind, "60s", 1);
    CAPTURE(kind, job.out(), job.err());
    CHECK((has(job.err(), "the disk is full") && has(job.err(), "failures of on_stop: 1")));
}

TEST_CASE("on_stop runs once when a job gets SIGTERM, or its main coroutine throws", "[cluster][actor]") {
    const std::string mode = GENERATE("terminated", "throws");
    const std::string where = GENERATE("main", "worker");
    const std::string kind = GENERATE("plain", "named", "replicated");
    const process job = finished_job(mode, where, kind, "60s", mode == "throws" ? 1 : 143);
    CAPTURE(mode, where, kind, job.out(), job.err());
    CHECK(occurrences(job.out(), "flushed 7") == 1);
}

TEST_CASE("a job that ends starts none of its virtual actors again", "[cluster][actor]") {
    const process job = finished_job("virtual", "main", "plain");
    CHECK(occurrences(job.out(), "started") == 1000);
    CHECK(!has(job.err(), "restart"));
}

TEST_CASE("a method that never returns does not keep its job alive", "[cluster][actor]") {
    const std::string where = GENERATE("main", "worker");
    const std::string kind = GENERATE("plain", "named");
    const process job = finished_job("stuck", where, kind, "500ms", 1);
    CAPTURE(where, kind, job.out(), job.err());
    const int dropped = number_after(job.err(), "messages dropped: ");
    CHECK(dropped == (where == "main" && kind == "plain" ? 100 : 101));  // a sender cannot tell that its first message has begun
    CHECK(number_after(job.err(), "actors still in a method: ") == 1);
    CHECK(number_after(job.err(), "actors that did not finish on_stop: ") == 1);
}

}  // namespace covey_test_cluster_actor_ending
