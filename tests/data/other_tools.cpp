// Runs the checks of oracle.py. COVEY_SIM_SEEDS sets their number. S3 gets a fifth, because a seed takes seconds there.
#include <data/s3_server.hpp>
#include <support/bin_dir.hpp>
#include <support/skip.hpp>

#include <catch2/catch.hpp>

#include <filesystem>

namespace covey_test_data_other_tools {

using namespace covey_test;

/// Returns why the checks cannot run, or an empty string.
std::string unavailable() {
    if (std::getenv("COVEY_TEST_TABLES_PYTHON") == nullptr) return "the Python packages are not installed; run tools/deps tables";
    return std::filesystem::exists(program("data_driver")) ? "" : "the driver needs covey::data_images and libarchive";
}

void run_check(const std::string& name, const std::string& s3_folder = {}) {
    if (const std::string why = unavailable(); !why.empty()) return skip(why);
    const char* const seeds = std::getenv("COVEY_SIM_SEEDS");
    const long local_count = seeds != nullptr ? std::stol(seeds) : 20;
    const std::string count = std::to_string(s3_folder.empty() ? local_count : (local_count + 4) / 5);
    process running({std::getenv("COVEY_TEST_TABLES_PYTHON"), "-B", in_bin_dir("../corpus/oracle.py"), program("data_driver"), name, "0",
                     count, s3_folder});
    const int status = running.wait(limit(std::chrono::seconds(60 + 6 * local_count)));
    INFO(running.err());
    CHECK(status == 0);
}

TEST_CASE("other tools agree on folder layouts and path spellings", "[data][busy]") { run_check("layouts"); }
TEST_CASE("other tools agree on output folders", "[data][busy]") { run_check("outputs"); }
TEST_CASE("other tools agree on everyday functions", "[data][busy]") { run_check("functions"); }
TEST_CASE("other tools agree on tar shards", "[data][busy]") { run_check("shards"); }
TEST_CASE("other tools agree on images", "[data][busy]") { run_check("images"); }
TEST_CASE("other tools agree on local Delta tables", "[data][busy]") { run_check("delta"); }
TEST_CASE("other tools agree on repeated appends to Delta tables", "[data][busy][timeout=200]") { run_check("appends"); }
TEST_CASE("other tools agree on appends from Delta tables", "[data][busy][timeout=200]") { run_check("sources"); }
TEST_CASE("other tools agree on the CSV files that they write", "[data][busy]") { run_check("text_tables"); }
TEST_CASE("other tools agree on extension types in Delta tables", "[data][busy]") { run_check("extensions"); }

TEST_CASE("other tools agree on Delta tables on S3", "[data][busy][timeout=200]") {
    if (const std::string why = unavailable() + s3_server::unavailable(); !why.empty()) return skip(why);
    const s3_server server;
    run_check("delta", s3_server::uri("oracle"));
}

}  // namespace covey_test_data_other_tools
