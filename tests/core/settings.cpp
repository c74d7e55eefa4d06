#include <covey/core/detail/setting_numbers.hpp>
#include <covey/core/detail/variables.hpp>
#include <covey/core/random.hpp>

#include <catch2/catch.hpp>

namespace covey_test_setting_text {

using namespace covey::detail;

TEST_CASE("durations take fractions, sums and any case", "[settings]") {
    for (const char* text : {"90s", "1.5m", "1m30s", " 1 MIN 30 secs\r", "90000ms", ".025h", "90000000µs", "90 seconds"})
        CHECK(read_duration(text) == 90'000'000'000U);
    CHECK(read_duration("0") == 0U);
    CHECK(read_duration("2.5", 1000) == 2500U);
    for (const char* text : {"", "90", "s", ".s", "-1s", "1,5s", "1.2.3s", "1m30", "1 000ms", "1e3s", "1G", "999999d", "200000d200000d"})
        CHECK_FALSE(read_duration(text));
}

TEST_CASE("sizes are binary unless they end in a decimal unit", "[settings]") {
    for (const char* text : {"4G", "4g", "4Gi", "4 GiB", "4096M", "4294967296", "0.00390625T"}) CHECK(read_size(text) == 4ULL << 30);
    CHECK(read_size("4GB") == 4'000'000'000U);
    CHECK(read_mib("512") == 512U);
    CHECK(read_mib("1K") == 1U);
    for (const char* text : {"", "G", "1.024", "1.024B", "1,024", "4G4", "4Gbit", "-1", "16384P", "50%"}) CHECK_FALSE(read_size(text));
}

TEST_CASE("decimal fractions are exact", "[settings]") {
    covey::random_source random(1);
    for (int i = 0; i < 1000; ++i) {
        const std::uint64_t ns = random.next() | 1ULL << 40;
        std::string seconds = std::to_string(ns);
        REQUIRE(read_duration(seconds.insert(seconds.size() - 9, 1, '.') + 's') == ns);
    }
}

TEST_CASE("a host without a port gets the default one", "[settings]") {
    CHECK(with_default_port(" 127.0.0.1 ") == "127.0.0.1:7400");
    CHECK(with_default_port("LocalHost") == "localhost:7400");
    CHECK(with_default_port("node-1", 80) == "node-1:80");
    for (const char* text : {"::1", "[::1]"}) CHECK(with_default_port(text) == "[::1]:7400");
    for (const char* text : {"a:1", "[::1]:0", "::1:7400", "7400", "", "two words"}) CHECK(with_default_port(text) == text);
}

TEST_CASE("a misspelt variable gets a suggestion, and an unrelated one does not", "[settings]") {
    for (const char* name : {"COVEY_THREAD", "COVEY_THRAEDS", "covey_threads", "COVEY_NUM_THREADS"})
        CHECK(intended_variable(name) == "COVEY_THREADS");
    CHECK(intended_variable("COVEY_JION") == "COVEY_JOIN");
    CHECK(intended_variable("COVEY_LOG_LEVEL") == "COVEY_LOG");
    CHECK(intended_variable("COVEY_MEMORY") == "COVEY_MEMORY_MIB");
    for (const std::string_view name : known_variables) CHECK(intended_variable(std::string("COVEY_").append(name)).empty());
    for (const char* name :
         {"PATH", "COVEY_", "COVEY_PORT", "COVEY_SERVICE_HOST", "COVEY_SIM_PEERS", "COVEY_READY_FD", "COVEY_GPU_PROCESS"})
        CHECK(intended_variable(name).empty());
}

}  // namespace covey_test_setting_text
