// The training examples, on real processes that are killed.
#include <cluster/process.hpp>
#include <support/skip.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <set>
#include <thread>

namespace covey_test_libtorch_examples {

using namespace std::chrono_literals;
using covey_test::process;
using covey_test::program;
namespace fs = std::filesystem;

/// The folders of the checkpoints, and whether each is complete.
std::map<std::string, bool> checkpoints_in(const fs::path& folder) {
    std::map<std::string, bool> found;
    std::error_code missing;
    for (const fs::directory_entry& entry : fs::directory_iterator(folder, missing)) {
        if (entry.path().filename().string().starts_with("checkpoint-")) found[entry.path()] = fs::exists(entry.path() / "manifest");
    }
    return found;
}

template <class Condition>
void wait_until(const Condition& holds) {
    const auto deadline = std::chrono::steady_clock::now() + 120s;
    while (!holds()) {
        if (std::chrono::steady_clock::now() > deadline) FAIL("timed out");
        std::this_thread::sleep_for(1ms);
    }
}

/// Waits for two more checkpoints, and stops all processes while they write a later one.
void pause_during_save(const fs::path& folder, const std::vector<process>& peers) {
    std::set<std::string> completed;
    for (const auto& each : checkpoints_in(folder)) completed.insert(each.first);
    const std::size_t wanted = completed.size() + 2;
    const auto is_saving = [&] {
        const std::map<std::string, bool> now = checkpoints_in(folder);
        for (const auto& each : now) {
            if (each.second) completed.insert(each.first);
        }
        return completed.size() >= wanted && !now.empty() && !now.rbegin()->second && now.rbegin()->first > *completed.rbegin();
    };
    wait_until([&] {
        if (!is_saving()) return false;
        for (const process& each : peers) each.signal(SIGSTOP);
        if (is_saving()) return true;
        for (const process& each : peers) each.signal(SIGCONT);
        return false;
    });
}

/// Waits until rank 0, which may be any process, reports a start with this many ranks.
void wait_for_ranks(std::vector<process>& peers, int ranks) {
    wait_until([&] {
        return std::any_of(peers.begin(), peers.end(), [ranks](process& each) {
            try {
                return !each.expect(std::to_string(ranks) + " ranks start at step ", 20ms).empty();
            } catch (const std::runtime_error&) {
                return false;
            }
        });
    });
}

TEST_CASE("Fashion-MNIST trains while its team goes from 4 to 3 to 5 and every process is killed during a save",
          "[libtorch][long][busy][timeout=900]") {
    if (!fs::exists("/usr/share/datasets/fashion-mnist")) return covey_test::skip("the Debian package dataset-fashion-mnist is missing");
    const bool is_full = std::getenv("COVEY_TEST_LONG") != nullptr;  // NOLINT(concurrency-mt-unsafe): no other thread
    const covey_test::temporary_directory output;
    const fs::path folder = output.file("checkpoints");
    const std::string example = program("train_fashion_mnist"), address = "127.0.0.1:" + std::to_string(covey_test::free_port());

    std::vector<process> peers;
    const auto add_peer = [&] { peers.push_back(process({example, "--covey-serve", "--covey-join", address, "--covey-threads", "1"})); };
    peers.push_back(process({example, "--epochs", "1000", "--output", output.path(), "--covey-bind", address, "--covey-threads", "1"},
                            {.environment = {"COVEY_PEERS=4"}}));
    for (int i = 0; i < 3; ++i) add_peer();
    wait_for_ranks(peers, 4);
    pause_during_save(folder, peers);
    peers.pop_back();  // kills it
    for (const process& each : peers) each.signal(SIGCONT);
    wait_for_ranks(peers, 3);
    for (int i = 0; i < 2; ++i) add_peer();
    wait_for_ranks(peers, 5);
    pause_during_save(folder, peers);
    peers.clear();

    std::map<std::string, bool> complete = checkpoints_in(folder);
    std::erase_if(complete, [](const auto& each) { return !each.second; });
    REQUIRE(complete.size() >= 2);
    const fs::path newest = complete.rbegin()->first;
    fs::resize_file(newest / "rank-0-0", 1000);

    process again =
        covey_test::peerd({"run", "-n", is_full ? "5" : "2", example, "--epochs", is_full ? "10" : "2", "--output", output.path()});
    CHECK(again.wait(is_full ? 900s : 240s) == 0);
    INFO(again.out() << again.err());
    CHECK_THAT(again.err(), Catch::Contains("skipped a damaged checkpoint") && Catch::Contains(newest.filename().string()));
    CHECK_THAT(again.out(), Catch::Contains("ranks start at step ") && !Catch::Contains("at step 0"));
    const double accuracy = std::stod(again.out().substr(again.out().find("accuracy ") + 9));
    CHECK(accuracy >= (is_full ? 0.88 : 0.82));
    CHECK(covey_test::read_file(output.file("metrics.svg")).starts_with("<svg"));
    if (is_full) WARN("accuracy " << accuracy);
}

TEST_CASE("a pipeline on two processes learns what one process learns", "[libtorch][long]") {
    process job = covey_test::peerd({"run", "-n", "2", program("train_pipeline")});
    CHECK(job.wait(100s) == 0);
    INFO(job.out() << job.err());
    CHECK_THAT(job.out(), Catch::Contains("loss 0.00") && Catch::Contains("matches"));
}

}  // namespace covey_test_libtorch_examples
