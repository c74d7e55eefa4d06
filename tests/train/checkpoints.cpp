// Saving, restoring and pruning checkpoints.
#include <train/support.hpp>

#include <covey/core/random.hpp>
#include <covey/train/detail/catalog.hpp>

#include <cmath>
#include <filesystem>
#include <fstream>
#include <set>
#include <thread>

namespace covey_test_train_checkpoints {

using namespace covey_test_train;
using Catch::Contains;
using steps = std::vector<std::uint64_t>;
namespace fs = std::filesystem;

std::vector<float> layer_at(std::uint64_t step, std::size_t layer) {
    return std::vector<float>(100, static_cast<float>(step * 10 + layer));
}

struct resumed {
    std::uint64_t step = 0;
    double wrong_values = 0;  // on all ranks
    std::vector<std::string> damaged;
};

/// Restores, and then saves one checkpoint for each score.
task<resumed> resume_and_save(train::session& run, std::vector<double> scores) {
    resumed result;
    const train::saved_checkpoint saved = co_await run.restore();
    result.damaged = run.damaged();
    if (saved) {
        result.step = saved.step();
        for (std::size_t layer = 0; layer < 6; ++layer) {
            const auto values = co_await saved.get<std::vector<float>>("layer " + std::to_string(layer));
            result.wrong_values += values == layer_at(result.step, layer) ? 0 : 1;
        }
        const auto ranks = co_await saved.get<std::uint64_t>("ranks");
        for (std::uint64_t rank = 0; rank < ranks; ++rank) {
            const auto value = co_await saved.get<std::uint64_t>("shard " + std::to_string(rank));
            result.wrong_values += value == result.step + rank ? 0 : 1;
        }
    }
    result.wrong_values = co_await run.total(result.wrong_values);
    for (std::uint64_t step = result.step + 1; const double score : scores) {
        train::checkpoint checkpoint(step, score);
        for (std::size_t layer = 0; layer < 6; ++layer) checkpoint.put("layer " + std::to_string(layer), layer_at(step, layer));
        checkpoint.put("ranks", std::uint64_t{run.size()});
        checkpoint.put_shard("shard " + std::to_string(run.rank()), step + run.rank());
        co_await run.save(std::move(checkpoint));
        ++step;
    }
    co_return result;
}

resumed resume(covey::peer& self, const train::run_options& options, const std::vector<double>& scores) {
    resumed result = self.run(train::run(options, fn<resume_and_save>, train::may_change(scores)));
    CHECK(result.wrong_values == 0);
    return result;
}

std::vector<train::saved_checkpoint> list(covey::peer& self, const std::string& location) {
    return self.run(train::list_checkpoints(storage::store::open(location)));
}

steps steps_in(covey::peer& self, const std::string& location) {
    steps found;
    for (const train::saved_checkpoint& each : list(self, location)) found.push_back(each.step());
    return found;
}

void flip_last_byte(const fs::path& file) {
    std::string bytes = covey_test::read_file(file);
    bytes.back() = static_cast<char>(bytes.back() ^ 1);
    std::ofstream(file, std::ios::binary) << bytes;
}

TEST_CASE("ranks share the writing of a checkpoint, and a team of another size resumes from it", "[train]") {
    group peers(3);
    const temporary_directory folder;
    CHECK(resume(peers[0], on_ranks(3, folder.path()), {0, 0, 0}).step == 0);
    CHECK(steps_in(peers[0], folder.path()) == steps{3, 2});
    for (const char* const blob : {"rank-0-0", "rank-1-0", "rank-2-0"}) {
        const auto size = fs::file_size(fs::path(folder.path()) / list(peers[0], folder.path())[0].name() / blob);
        CHECK((size > 800 && size < 1200));  // two of the six layers
    }
    CHECK(resume(peers[1], on_ranks(2, folder.path()), {0}).step == 3);
    CHECK(resume(peers[2], on_ranks(1, folder.path()), {}).step == 4);

    const train::saved_checkpoint last = list(peers[0], folder.path()).at(0);
    CHECK(last.names().size() == 9);
    CHECK_THAT(failure_of(peers[0], last.get<int>("absent")), Contains("has no value \"absent\""));
    CHECK_THAT(failure_of(peers[0], last.get<int>("layer 0")), Contains("\"layer 0\" was saved as another type"));
    CHECK_THROWS_WITH(train::saved_checkpoint().step(), Contains("there is no checkpoint"));
}

TEST_CASE("pruning keeps the last and the best checkpoints across runs, and other files", "[train]") {
    group peers(1);
    const temporary_directory folder;
    const std::string notes = folder.write("checkpoint-notes/todo", "mine");
    const std::string incomplete = folder.write(train::detail::checkpoint_name(7, 1) + "/rank-0-0", "left by a crash");
    train::run_options options = on_ranks(1, folder.path());
    options.keep = {.last = 1, .best = 2};
    resume(peers[0], options, {5, 1, NAN, 3});
    CHECK(steps_in(peers[0], folder.path()) == steps{4, 2});
    resume(peers[0], options, {2, 9});
    CHECK(steps_in(peers[0], folder.path()) == steps{6, 5, 2});
    CHECK(peers[0].run(train::best_checkpoint(storage::store::open(folder.path()))).step() == 2);
    CHECK(fs::exists(notes));
    CHECK(!fs::exists(incomplete));
}

TEST_CASE("retention never removes the newest checkpoint or keeps a worse score than it removes", "[train]") {
    for (std::uint64_t seed = 0; seed < 300; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        const auto below = [&random](std::uint32_t n) { return static_cast<std::uint32_t>(random.below(n)); };
        const train::retention keep{.last = 1 + below(3), .best = below(3), .maximize = below(2) == 0};
        std::vector<train::detail::checkpoint_folder> all(below(10));
        for (std::size_t i = 0; i < all.size(); ++i) all[i] = {std::to_string(i), {}, below(4) != 0, below(5)};
        std::set<std::string> removed;
        for (const auto& each : train::detail::select_expired(all, keep)) removed.insert(each.name);
        for (std::size_t i = 0; i < all.size(); ++i) {
            std::size_t newer = 0, better = 0, worse = 0;
            for (std::size_t j = 0; j < all.size(); ++j) {
                const bool wins = keep.maximize ? all[j].score > all[i].score : all[j].score < all[i].score;
                newer += all[j].is_complete && j < i ? 1U : 0U;
                const bool is_tied = all[j].score == all[i].score;
                better += all[j].is_complete && (is_tied ? j < i : wins) ? 1U : 0U;
                worse += all[j].is_complete && (is_tied ? j < i : !wins) ? 1U : 0U;
            }
            const bool is_best = better < std::max(keep.best, 1U) || (keep.best == 0 && !keep.maximize && worse == 0);
            REQUIRE(removed.contains(all[i].name) == (!all[i].is_complete || (newer >= keep.last && !is_best)));
        }
    }
}

TEST_CASE("a damaged checkpoint is reported and the previous one is used", "[train]") {
    const std::string damage = GENERATE("flipped bit", "missing shard", "manifest");
    group peers(2);
    const temporary_directory folder;
    const train::run_options options = on_ranks(2, folder.path());
    resume(peers[0], options, {0, 0});
    const fs::path newest = fs::path(folder.path()) / list(peers[0], folder.path())[0].name();
    if (damage == "flipped bit") flip_last_byte(newest / "rank-1-0");
    if (damage == "missing shard") fs::remove(newest / "rank-1-0");
    if (damage == "manifest") fs::resize_file(newest / "manifest", 3);

    const resumed again = resume(peers[0], options, {0});
    CHECK(again.step == 1);
    REQUIRE(again.damaged.size() == 1);
    CHECK_THAT(again.damaged[0], Contains(newest.filename().string()));
    CHECK(steps_in(peers[0], folder.path()) == steps{2, 1});  // the damaged one does not displace an intact one

    for (const train::saved_checkpoint& each : list(peers[0], folder.path())) flip_last_byte(folder.file(each.name() + "/rank-0-0"));
    CHECK_THROWS_WITH(resume(peers[0], options, {0}), Contains("every checkpoint in"));
    CHECK(steps_in(peers[0], folder.path()) == steps{2, 1});
}

task<void> misuse(train::session& run, std::string how, std::string folder) {
    train::checkpoint checkpoint(1);
    if (how == "names") checkpoint.put(std::to_string(run.rank()), 1);
    if (how == "shards") checkpoint.put_shard("same", 1);
    if (how == "takeover") co_await storage::store::open(folder).put(train::detail::generation_key(99), storage::bytes());
    if (how == "write") {
        std::ofstream(folder + "/" + train::detail::checkpoint_name(1, 1)) << "a file where the folder belongs";
        checkpoint.put("value", 1);
    }
    co_await run.save(std::move(checkpoint));
    if (how == "throw") throw std::runtime_error("diverged");
}

TEST_CASE("a save that cannot succeed fails the run with its cause", "[train]") {
    group peers(2);
    const auto outcome = [&peers](const char* how, const steps& expected) {
        const temporary_directory folder;
        std::string message = failure_of(peers[0], train::run(on_ranks(2, folder.path()), fn<misuse>, how, folder.path()));
        CHECK(steps_in(peers[0], folder.path()) == expected);
        return message;
    };
    CHECK_THAT(outcome("names", {}), Contains("use put_shard"));
    CHECK_THAT(outcome("shards", {}), Contains("several ranks called put_shard(\"same\")"));
    CHECK_THAT(outcome("takeover", {}), Contains("another run has taken over"));
    CHECK_THAT(outcome("write", {}), Contains(train::detail::checkpoint_name(1, 1)));
    CHECK_THAT(failure_of(peers[0], train::run(on_ranks(1), fn<misuse>, "", "")), Contains("set `checkpoints`"));
    CHECK_THROWS_WITH(train::run({.keep = {.last = 0}}, fn<misuse>, "", ""), Contains("`keep.last`"));
}

TEST_CASE("a checkpoint in flight is completed when the function throws", "[train]") {
    group peers(1);
    const temporary_directory folder;
    CHECK_THAT(failure_of(peers[0], train::run(on_ranks(1, folder.path()), fn<misuse>, "throw", "")), Contains("diverged"));
    CHECK(steps_in(peers[0], folder.path()) == steps{1});
}

task<bool> save_and_hold_the_worker(train::session& run, std::string manifest) {
    train::checkpoint checkpoint(1);
    checkpoint.put("value", 1);
    co_await run.save(std::move(checkpoint));
    const auto deadline = std::chrono::steady_clock::now() + covey_test_call::patience;
    while (!fs::exists(manifest) && std::chrono::steady_clock::now() < deadline) std::this_thread::sleep_for(std::chrono::milliseconds(1));
    co_return fs::exists(manifest);
}

TEST_CASE("a checkpoint is completed while the function holds every worker", "[train]") {
    group peers(2);
    for (const std::size_t ranks : {1U, 2U}) {
        const temporary_directory folder;
        const std::string manifest = folder.file(train::detail::checkpoint_name(1, 1) + "/manifest");
        CHECK(peers[0].run(train::run(on_ranks(ranks, folder.path()), fn<save_and_hold_the_worker>, manifest)));
    }
}

TEST_CASE("a restarting team cannot take its location back from a later run or epoch", "[train]") {
    group peers(1);
    const temporary_directory folder;
    train::detail::catalog catalog(storage::store::open(folder.path()), {});
    CHECK(peers[0].run(catalog.claim({.started = 10, .run = 1, .epoch = 1})) == 1);
    CHECK(peers[0].run(catalog.claim({.started = 20, .run = 2, .epoch = 3})) == 2);
    CHECK_THAT(failure_of(peers[0], catalog.claim({.started = 10, .run = 1, .epoch = 4})), Contains("taken over"));
    CHECK_THAT(failure_of(peers[0], catalog.claim({.started = 20, .run = 2, .epoch = 2})), Contains("taken over"));
    CHECK(peers[0].run(catalog.claim({.started = 5, .run = 3, .epoch = 1})) == 3);  // a new run, on a host whose clock is behind
}

TEST_CASE("metrics continue after a replaced run has compacted their file", "[train]") {
    const temporary_directory folder;
    const train::metrics_options options{.directory = folder.path(), .terminal = false};
    train::metrics earlier(options), later(options);
    for (const int step : {2, 1}) {
        earlier.allow_rewind();
        earlier.log(step, {{"loss", 1}});
    }
    later.log(3, {{"loss", 2}});
    earlier.flush();
    later.log(4, {{"loss", 77}});
    CHECK_THAT(covey_test::read_file(folder.file("metrics.csv")), Catch::EndsWith(",77\n"));
}

TEST_CASE("a checkpoint of format 1 resumes, and a newer format is refused", "[train]") {
    group peers(2);
    const temporary_directory folder;
    fs::copy(covey_test::program("../corpus/train/checkpoints-v1"), folder.path(), fs::copy_options::recursive);
    CHECK(resume(peers[0], on_ranks(1, folder.path()), {}).step == 1);
    CHECK(list(peers[0], folder.path()).at(0).score() == 0.5);

    storage::bytes newer = train::detail::encode_manifest({});
    newer[0] = std::byte{3};
    peers[0].run(storage::store::open(folder.path()).put(train::detail::checkpoint_name(9, 1) + "/manifest", std::move(newer)));
    CHECK_THAT(failure_of(peers[0], train::run(on_ranks(1, folder.path()), fn<resume_and_save>, std::vector<double>())),
               Contains("checkpoint format 3"));
}

}  // namespace covey_test_train_checkpoints
