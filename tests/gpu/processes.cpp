// GPUs in processes of their own: one that is broken or killed costs its callers a moment, and nothing of it is left at the end.
#include <cluster/process.hpp>

#include <covey/impl/gpu_processes.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <string>
#include <vector>

#include <unistd.h>

namespace covey_test_gpu_members {

using namespace covey_test;
using namespace std::chrono_literals;

process start(const std::string& devices, std::vector<std::string> arguments = {}, std::vector<std::string> variables = {}) {
    arguments.insert(arguments.begin(), program("gpu_processes"));
    for (const char* each : {"COVEY_GPU_PROCESSES=1", "COVEY_THREADS=2"}) variables.emplace_back(each);
    variables.push_back("CUDA_VISIBLE_DEVICES=" + devices);
    return process(std::move(arguments), {.environment = std::move(variables)});
}

/// "... KEY123 ...", in a line of what the program prints.
int number_in(const std::string& line, const std::string& key) {
    const std::size_t at = line.find(key);
    INFO(line);
    REQUIRE(at != std::string::npos);
    return std::atoi(line.c_str() + at + key.size());
}

std::vector<pid_t> members(process& p, const std::string& prefix, std::size_t n) {
    std::vector<pid_t> all;
    for (std::size_t i = 0; i < n; ++i) all.push_back(number_in(p.expect(prefix), "pid="));
    return all;
}

TEST_CASE("an actor whose GPU is lost goes on in another process, and the others do not notice", "[gpu][processes]") {
    process p = start("5,7");
    std::vector<pid_t> all = members(p, "member ", 3);
    const std::string elsewhere = p.expect("elsewhere ");
    CHECK(std::atoi(elsewhere.c_str()) == 0);
    CHECK(number_in(elsewhere, "here, ") > 0);
    const std::string devices = p.expect("devices ");
    CHECK((devices == "5 7" || devices == "7 5"));

    CHECK_THAT(p.expect("error "), Catch::Contains("awaiting a stream") && Catch::Contains("an illegal memory access"));
    CHECK_THAT(p.expect_error("covey: warning: GPU "), Catch::StartsWith(devices.substr(0, 1) + ": "));
    const std::string back = p.expect("back ");
    INFO(back);
    CHECK(number_in(back, "with ") == 4);  // three, and one more
    CHECK(number_in(back, "took ") > 0);   // the other actor kept answering

    const std::string killed = p.expect("after the kill ");
    INFO(killed);
    CHECK(number_in(killed, "and ") == 1);

    const std::vector<pid_t> now = members(p, "now ", 3);
    CHECK(std::count(now.begin(), now.end(), p.pid()) == 1);
    for (const pid_t each : now) CHECK((each == p.pid() || std::find(all.begin(), all.end(), each) == all.end()));
    CHECK(p.wait() == 0);
    all.insert(all.end(), now.begin(), now.end());
    CHECK(all_gone(all, 0ms));
}

TEST_CASE("calls wait for the only GPU while its process is started again", "[gpu][processes]") {
    process p = start("3", {"calls"});
    CHECK_THAT(p.expect("error "), Catch::Contains("an illegal memory access"));
    p.expect("answered by another one after ");
    p.expect("answered by another one after ");
    p.expect("a gang has another one");
    CHECK(p.wait() == 0);
}

TEST_CASE("processes of GPUs end with their peer, however that ends", "[gpu][processes]") {
    const int number = GENERATE(SIGTERM, SIGINT, SIGKILL);
    process p = start("0,1", {"wait", "--covey-name", "somebody", "--covey-resource=seats=3"});
    p.expect("waits");
    const std::vector<pid_t> all = members(p, "member ", 3);
    CHECK_THAT(p.out(), Catch::Contains("member somebody threads=2 gpus=0") && Catch::Contains("member somebody/gpu0 threads=0 gpus=1") &&
                            Catch::Contains("member somebody/gpu1 threads=0 gpus=1"));
    p.signal(number);
    CHECK(p.wait() == 128 + number);
    CHECK(all_gone(all, limit(2s)));
    CHECK(p.err().empty());
}

TEST_CASE("who is asked to leave has his GPU processes hand over their actors first", "[gpu][processes]") {
    // As a service manager asks all processes of a service, or the peer alone.
    const std::string who = GENERATE("peer", "all");
    process main_one = start("0", {"moves", who});
    process other = start("1", {"--covey-serve", "--covey-join", main_one.expect("address ")});
    CHECK(main_one.expect("moved ", limit(20s)) == "here with 4 steps");
    CHECK(other.wait() == 128 + SIGTERM);
    CHECK(main_one.wait() == 0);
    CHECK(main_one.err() == "");
    CHECK(other.err() == "");
}

TEST_CASE("GPUs that nobody can name get no processes", "[gpu][processes]") {
    process p = start("2", {}, {"COVEY_GPUS=2"});
    CHECK(p.wait() == 2);
    CHECK_THAT(p.err(), Catch::Contains("processes were requested for 2 GPUs, and this process sees 1"));

    covey::peer_config config;
    config.gpu_processes = true;
    try {
        const covey::peer made(config);
        FAIL("it was made");
    } catch (const covey::error& e) {
        CHECK(e.code() == covey::errc::bad_argument);
        CHECK_THAT(e.what(), Catch::Contains("covey::run"));
    }
}

TEST_CASE("a process that ends again and again is started again less often", "[gpu][processes]") {
    covey::detail::restart_pauses pauses;
    CHECK(pauses.next(1s) == covey::duration{});
    CHECK(pauses.next(1s) == 100ms);
    CHECK(pauses.next(9s) == 200ms);
    CHECK(pauses.next(10s) == covey::duration{});
    for (int i = 0; i < 100; ++i) CHECK(pauses.next(1ms) <= 12800ms);
    CHECK(pauses.next(1ms) == 12800ms);
}

}  // namespace covey_test_gpu_members
