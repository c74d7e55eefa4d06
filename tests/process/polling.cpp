// A command's output is read with timeouts.
#include <process/fixtures.hpp>

namespace polling_cases {

using namespace process_fixtures;
using covey::process;

/// Stops reading after `count` lines and one more timeout, or at the end.
covey::task<std::vector<std::string>> poll(covey::stream<std::string>* lines, std::size_t count) {
    std::vector<std::string> all;
    for (int wait = 0;; ++wait) {
        try {
            const auto line = co_await covey::timeout(lines->next(), std::chrono::microseconds(1 + wait % 10 * 30));
            if (!line) co_return all;
            all.push_back(*line);
        } catch (const covey::error& e) {
            if (e.code() != covey::errc::timed_out) throw;
            if (all.size() >= count) co_return all;
        }
    }
}

TEST_CASE("a timeout takes nothing of a command's output") {
    two_peers peers;
    const bool is_remote = GENERATE(false, true);
    const command talker = shell("for i in $(seq 100); do printf a; sleep 0.001; echo $i; done; read go; echo rest");
    const process running = peers.near.run(is_remote ? process::start({.resources = "licences=1"}, talker) : process::start(talker));
    covey::stream<std::string> lines = running.lines();
    const std::vector<std::string> all = peers.near.run(poll(&lines, 100));
    REQUIRE(all.size() == 100);
    for (std::size_t i = 0; i < all.size(); ++i) CHECK(all[i] == "a" + std::to_string(i + 1));
    SECTION("the stream gets the rest") {
        peers.near.run(running.close_input());
        CHECK(peers.near.run(poll(&lines, 100)) == std::vector<std::string>{"rest"});
    }
    SECTION("finish gets the rest") {
        lines = {};
        CHECK(peers.near.run(running.finish()).output == "rest\n");
    }
}

}  // namespace polling_cases
