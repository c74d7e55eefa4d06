// Teams whose commits go to storage.
#include <covey/covey.hpp>
#include <covey/durable/team.hpp>

#include <call/support.hpp>
#include <cluster/process.hpp>

#include <atomic>
#include <filesystem>
#include <map>
#include <thread>

// The names of these functions and types are part of the frozen sample.
// NOLINTBEGIN(cppcoreguidelines-avoid-reference-coroutine-parameters): a team outlives its function
namespace covey_test_durable::teams {

namespace durable = covey::durable;
namespace fs = std::filesystem;
using Catch::Contains;
using covey::fn;
using covey::task;
using covey::team;

std::atomic<int> crash_step{-1}, pause_step{-1};
covey_test_call::counter paused;

/// Appends a letter to each of five texts, six times. Returns the step at which it began, and the texts.
task<std::string> spell(team& mine, std::string letters) {
    int step = 0;
    std::map<std::size_t, std::string> texts;
    for (std::size_t key = mine.rank(); key < 5; key += mine.size()) texts[key] = "";
    co_await mine.restore(step);
    co_await mine.restore_shards(texts);
    std::string result = std::to_string(step);
    while (step < 6) {
        for (auto& [key, text] : texts) text += letters.at(key);
        co_await mine.commit_shards(texts, ++step);
        co_await mine.flush();
        if (step == crash_step) throw std::runtime_error("crashed");
        if (step != pause_step || mine.epoch() != 1) continue;
        paused.add();
        while (step == pause_step) co_await covey::schedule_after(std::chrono::milliseconds(5));
    }
    co_await mine.restore_shards(texts, {0, 1, 2, 3, 4});
    for (const auto& [key, text] : texts) result += " " + text;
    co_return result;
}
const std::string spelled = " aaaaaa bbbbbb cccccc dddddd eeeeee";

task<int> count_plainly(team& mine) {
    int runs = 0;
    co_await mine.restore(runs);
    const covey::cpu_group peers = co_await mine.join();
    co_await mine.commit(peers, ++runs);
    co_return runs;
}

task<void> commit_handle(team& mine) {
    std::map<std::size_t, covey::object<int>> handles;
    handles[mine.rank()] = co_await covey::put(1);
    co_await mine.commit_shards(handles);
}

struct fixture {
    fixture() {
        crash_step = pause_step = -1;
        paused.reset();
        options.storage.location = location;
    }
    /// Each run has new peers.
    template <class Fn, class... Args>
    auto run(std::size_t size, Fn function, Args... args) {
        covey_test_call::group peers(size);
        return peers[0].run(durable::run_team("words", options, function, args...));
    }
    void crash_at(int step, std::size_t size) {
        crash_step = step;
        CHECK_THROWS_WITH(run(size, fn<spell>, "abcde"), Contains("crashed"));
        crash_step = -1;
    }
    std::vector<fs::path> folders_of_parts() const { return {fs::directory_iterator(location + "/teams/words/parts"), {}}; }

    covey_test::temporary_directory folder;
    std::string location = folder.file("store");
    durable::team_options options;
};

TEST_CASE_METHOD(fixture, "new peers of any number continue a team's stored commit") {
    options.storage.allow_unshared = GENERATE(false, true);
    crash_at(2, 3);
    options.store_every = 2;
    crash_at(5, 1);
    CHECK(run(2, fn<spell>, "abcde") == "4" + spelled);
    CHECK(run(3, fn<spell>, "abcde") == "6" + spelled);
    CHECK(folders_of_parts().size() == 1);
}

TEST_CASE_METHOD(fixture, "a team's commit without shards is stored too") {
    for (int runs = 1; runs <= 3; ++runs) CHECK(run(2, fn<count_plainly>) == runs);
}

TEST_CASE_METHOD(fixture, "another computation does not resume a team's commit") {
    crash_at(2, 1);
    CHECK_THROWS_WITH(run(1, fn<spell>, "vwxyz"), Contains("other arguments"));
    CHECK_THROWS_AS(run(1, fn<count_plainly>), durable::suspended);
    options.version = 1;
    CHECK_THROWS_WITH(run(1, fn<spell>, "abcde"), Contains("`version`"));
    options.version = 0;
    CHECK(run(1, fn<spell>, "abcde") == "2" + spelled);
}

TEST_CASE_METHOD(fixture, "a team refuses to store handles, and to resume a damaged commit") {
    CHECK_THROWS_WITH(run(2, fn<commit_handle>), Contains("cannot be stored"));
    crash_at(2, 2);
    fs::remove(folders_of_parts().at(0) / "1");
    CHECK_THROWS_AS(run(2, fn<spell>, "abcde"), covey::storage::corrupt);
    options.store_every = 0;
    CHECK_THROWS_WITH(run(1, fn<spell>, "abcde"), Contains("use 1 or more"));
}

TEST_CASE_METHOD(fixture, "a team returns to its stored commit when a shard is lost with all its copies", "[waits]") {
    options.team.replicas = 0;
    options.store_every = 2;
    pause_step = 3;
    covey_test_call::group peers(2);
    const std::jthread death([&] {
        paused.reaches(2);
        peers[1].close();
    });
    CHECK(peers[0].run(durable::run_team("words", options, fn<spell>, "abcde")) == "2" + spelled);
}

TEST_CASE_METHOD(fixture, "a later run fences a team, and keeps its own commit") {
    pause_step = 3;
    std::string later;
    std::jthread takeover([&] {
        paused.reaches(1);
        later = run(1, fn<spell>, "abcde");
        pause_step = -1;
    });
    CHECK_THROWS_AS(run(1, fn<spell>, "abcde"), durable::fenced);
    takeover.join();
    CHECK(later == "3" + spelled);
    CHECK(run(2, fn<spell>, "abcde") == "6" + spelled);
}

TEST_CASE_METHOD(fixture, "the frozen sample of a team's commit opens") {
    const char* const tests = std::getenv("COVEY_TEST_DURABLE_DIR");  // NOLINT(concurrency-mt-unsafe)
    REQUIRE(tests != nullptr);
    fs::copy(fs::path(tests) / "samples/team", location, fs::copy_options::recursive);
    CHECK(run(3, fn<spell>, "abcde") == "2" + spelled);
}

}  // namespace covey_test_durable::teams
// NOLINTEND(cppcoreguidelines-avoid-reference-coroutine-parameters)
