// Large and deep values between processes. COVEY_LARGE_MIB sets the size.
#include "process.hpp"

#include <covey/core/config.hpp>

#include <catch2/catch.hpp>

#include <cstdlib>

namespace covey_test_cluster_large {

using namespace covey_test;
using covey_test::peerd;  // not the namespace
using namespace std::chrono_literals;

TEST_CASE("every kind of message carries large values over every transport", "[busy][timeout=3600]") {
    const char* const given = std::getenv("COVEY_LARGE_MIB");
    const std::string transport = GENERATE("memory", "tcp", "tls");
    CAPTURE(transport);
    // Above 16 MiB a frame takes the same path as the largest ones.
    const char* const usual = transport == "memory" && !COVEY_SANITIZED ? "129" : "17";
    const temporary_directory folder;
    std::vector<std::string> environment;
    if (transport != "memory") environment.emplace_back("COVEY_LINKS=network");
    if (transport == "tls") {
        REQUIRE(peerd({"keygen", folder.file("key")}).wait() == 0);
        environment.push_back("COVEY_KEY_FILE=" + folder.file("key"));
    }
    process job = peerd({"run", "-n", "2", program("cluster_large"), given != nullptr ? given : usual, "1000"}, environment);
    const int code = job.wait(given != nullptr ? 1200s : 100s);
    CAPTURE(job.out(), job.err());
    CHECK(code == 0);
    CHECK(has(job.out(), "item ok"));
}

TEST_CASE("a limit comes from a flag, else a variable, else the config, and its error names it") {
    const auto error_of = [](const char* flag, const std::vector<std::string>& environment) {
        process job = peerd({"run", "-n", "2", program("cluster_large"), "1", "100", "depth_max=50", flag}, environment);
        CHECK(job.wait(60s) == 1);
        return job.err();
    };
    const std::string variable = "COVEY_LIMITS=depth_max=60,message_bytes_max=64KiB";
    CHECK_THAT(error_of("-", {}), Catch::Contains("more than 50 deep") && Catch::Contains("depth_max"));
    CHECK_THAT(error_of("-", {variable}), Catch::Contains("more than 60 deep"));
    CHECK_THAT(error_of("--covey-limit=depth_max=300", {variable}), Catch::Contains("65536") && Catch::Contains("message_bytes_max"));
}

}  // namespace covey_test_cluster_large
