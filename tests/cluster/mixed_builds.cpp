// Two programs of different source, and of different compilers where there are two, on one mesh.
#include <cluster/process.hpp>

#include <catch2/catch.hpp>

#include <chrono>
#include <csignal>
#include <string>

namespace covey_test_cluster_mixed_builds {  // so that test files can be compiled together

using namespace covey_test;
using namespace std::chrono_literals;

namespace {

/// `caller` is the main peer and calls what `server` serves. Checks what is the same both ways, and gives what it printed.
std::string call_each_other(const std::string& caller, const std::string& server) {
    INFO(caller << " calls " << server);
    process serving({program(server), "--covey-serve", "--covey-threads", "1"}, {{"COVEY_READY_FD=1"}, false});
    const std::string address = serving.expect("");
    process calling({program(caller), "--covey-join", address, "--covey-threads", "1"});
    const int end = calling.wait(30s);
    INFO(calling.out() << calling.err());
    CHECK(end == 0);
    serving.signal(SIGTERM);  // it waits for a main peer of its own program
    CHECK(serving.wait(30s) == 128 + SIGTERM);
    for (const char* line : {"add: 42\n", "doubled: roof 8 2 0\n", "halved: half\n", "caller: this peer\n", "anywhere: 250\n",
                             "refuse: remote_error: std::invalid_argument: "}) {
        CHECK_THAT(calling.out(), Catch::Contains(line));
    }
    CHECK_THAT(calling.err(), Catch::Contains("gets no untargeted work"));
    // Both builds are named: that of the caller, which it prints first, and another.
    const std::string own = calling.out().substr(6, calling.out().find('\n') - 6);
    CHECK_THAT(calling.out(), Catch::Contains("lambda: builds do not match"));
    CHECK_THAT(calling.out(), Catch::Contains("runs only on peers of the same build; this is build " + own));
    CHECK_THAT(calling.out(), Catch::Contains("scaled: builds do not match"));
    CHECK_THAT(calling.out(), Catch::Contains("has different parameter or result types in build " + own));
    return calling.out();
}

void check_both_ways(const std::string& older, const std::string& newer) {
    const std::string by_older = call_each_other(older, newer);
    CHECK_THAT(by_older, Catch::Contains("greeting: Good day Ada\n") && Catch::Contains("end of older"));
    const std::string by_newer = call_each_other(newer, older);
    CHECK_THAT(by_newer, Catch::Contains("greeting: Hello Ada\n") && Catch::Contains("end of newer"));
    CHECK_THAT(by_newer, Catch::Contains("greeting: builds do not match") && Catch::Contains("a value for an optional parameter"));
    CHECK_THAT(by_newer, Catch::Contains("only_here: ") && Catch::Contains("exposes no function of that name"));
}

}  // namespace

TEST_CASE("programs of different builds call what they share, both ways") { check_both_ways("cluster_older", "cluster_newer"); }

#ifdef COVEY_TEST_OTHER_COMPILER
TEST_CASE("programs of " COVEY_TEST_OTHER_COMPILER " and of this compiler call each other") {
    check_both_ways("cluster_older_other", "cluster_newer");
    check_both_ways("cluster_older", "cluster_newer_other");
}
#endif

}  // namespace covey_test_cluster_mixed_builds
