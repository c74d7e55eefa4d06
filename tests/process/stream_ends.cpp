// A stream tells whether its output is complete.
#include <process/fixtures.hpp>

namespace stream_end_cases {

using namespace process_fixtures;
using Catch::Contains;
using covey::process;
using texts = std::vector<std::string>;

/// Returns the items, followed by the failure.
covey::task<texts> read_all(covey::stream<std::string> items) {
    texts all;
    try {
        for (;;) {
            std::optional<std::string> item = co_await items.next();
            if (!item) break;
            all.push_back(std::move(*item));
        }
    } catch (const covey::command_failed& failure) {
        all.push_back(failure.status().describe());
    }
    co_return all;
}

TEST_CASE("a stream ends with the failure of its command, unless that exit code is allowed", "[waits]") {
    two_peers peers;
    const bool is_remote = GENERATE(false, true);
    const auto start = [&](const command& what) {
        return peers.near.run(is_remote ? process::start({.resources = "licences=1"}, what) : process::start(what));
    };
    const auto lines_of = [&](const command& what) { return peers.near.run(read_all(start(what).lines())); };
    const command fails = shell("echo why >&2; printf 'a\\nhalf'; exit 3");
    CHECK(lines_of(fails) == texts{"a", "exit code 3"});
    CHECK(lines_of(fails.allow_exit_code(1)) == texts{"a", "exit code 3"});
    CHECK(lines_of(fails.allow_exit_code(1).allow_exit_code(3)) == texts{"a", "half"});
    CHECK(peers.near.run(process::run(fails.allow_exit_code(3))).status.code == 3);
    CHECK(peers.near.run(read_all(start(fails).lines(covey::stream_end::unchecked))) == texts{"a", "half"});
    CHECK(peers.near.run(read_all(start(fails).errors())) == texts{"why\n", "exit code 3"});
    CHECK_THROWS_WITH(peers.near.run(collect(start(fails).output())), Contains("exit code 3\nwhy"));
    CHECK_THAT(lines_of(shell("echo a; kill -9 $$").allow_exit_code(137)).back(), Contains("signal 9"));
    CHECK(lines_of(command("sleep", "600").timeout(10ms)) == texts{"it exceeded its time limit"});

    const process server = start(command("sleep", "600"));
    peers.near.run(server.stop());
    CHECK(peers.near.run(read_all(server.output())).empty());
}

}  // namespace stream_end_cases
