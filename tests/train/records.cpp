// How checkpoints are ranked, and metrics that rank 0 does not log.
#include <train/support.hpp>
#include <train/warnings.hpp>

#include <covey/train/detail/rank_metrics.hpp>

#include <filesystem>
#include <sstream>

namespace covey_test_train_records {

using namespace covey_test_train;
using Catch::Contains;
namespace fs = std::filesystem;

task<void> save_scores(train::session& run, std::vector<double> scores) {
    co_await run.restore();
    for (std::uint64_t step = 1; const double score : scores) {
        train::checkpoint checkpoint(step++, score);
        checkpoint.put("score", score);
        co_await run.save(std::move(checkpoint));
    }
}

struct scored {
    void run(train::retention keep, const std::vector<double>& scores) {
        train::run_options options = on_ranks(1, folder.path());
        options.keep = keep;
        peers[0].run(train::run(options, fn<save_scores>, train::may_change(scores)));
    }
    double best(std::optional<bool> maximize = {}) {
        return peers[0].run(train::best_checkpoint(storage::store::open(folder.path()), maximize)).score().value();
    }

    group peers{1};
    temporary_directory folder;
};

TEST_CASE("the best checkpoint is kept, and is found only with a direction", "[train]") {
    scored highest, lowest, unranked;
    highest.run({.maximize = true}, {0.5, 0.9, 0.6, 0.3});
    CHECK((highest.best() == 0.9 && highest.best(true) == 0.9));
    CHECK_THROWS_WITH(highest.best(false), Contains("the best may be gone"));

    lowest.run({.best = 1}, {0.5, 0.1, 0.6, 0.3});
    lowest.run({}, {0.4, 0.05, 0.7, 0.8, 0.6, 0.6});
    CHECK(lowest.best() == 0.05);

    unranked.run({}, {0.5, 0.9, 0.1, 0.4, 0.6, 0.3});
    CHECK((unranked.best(true) == 0.9 && unranked.best(false) == 0.1));
    CHECK_THROWS_WITH(unranked.best(), Contains("whether a higher score is better"));
}

TEST_CASE("a later run without `keep` leaves the best checkpoints of an earlier one", "[train]") {
    scored store;
    store.run({.best = 2}, {0.1, 0.2, 0.3});
    store.run({}, {0.4, 0.5, 0.6, 0.7});
    std::vector<double> scores;
    for (const auto& each : store.peers[0].run(train::list_checkpoints(storage::store::open(store.folder.path()))))
        scores.push_back(each.score().value());
    CHECK(scores == std::vector<double>{0.7, 0.6, 0.4, 0.2, 0.1});
}

TEST_CASE("a run that ranks the other way, or not at all, leaves the best checkpoint of the frozen run before it", "[train]") {
    scored store;
    fs::copy(covey_test::program("../corpus/train/checkpoints-v1-ranked"), store.folder.path(), fs::copy_options::recursive);
    CHECK(store.best() == 0.9);
    store.run({}, {0.1, 0.2, 0.3});
    CHECK(store.best() == 0.9);
    store.run({.best = 1}, {0.4, 0.5, 0.6});
    CHECK_THROWS_WITH(store.best(), Contains("disagree"));
    CHECK((store.best(false) == 0.1 && store.best(true) == 0.9));
}

task<void> score_unevenly(train::session& run) {
    for (std::uint64_t step = 0; step < 4; ++step) {
        train::checkpoint checkpoint(step, run.rank() >= step ? std::optional(10.0 + static_cast<double>(run.rank())) : std::nullopt);
        co_await run.save(std::move(checkpoint));
    }
}

TEST_CASE("a checkpoint has the score of the lowest rank that gives one", "[train]") {
    group peers(3);
    const temporary_directory folder;
    train::run_options options = on_ranks(3, folder.path());
    options.keep.last = 4;
    peers[0].run(train::run(options, fn<score_unevenly>));
    std::vector<double> scores;
    for (const train::saved_checkpoint& each : peers[0].run(train::list_checkpoints(storage::store::open(folder.path()))))
        scores.push_back(each.score().value_or(-1));
    CHECK(scores == std::vector<double>{-1, 12, 11, 10});
}

using rows = std::vector<std::string>;

/// Returns "STEP:VALUE" for each row of a name.
rows rows_of(const temporary_directory& folder, const std::string& name) {
    std::istringstream text(covey_test::read_file(folder.file("metrics.csv")));
    rows found;
    for (std::string line; std::getline(text, line);) {
        if (line.find('"' + name + '"') != std::string::npos)
            found.push_back(line.substr(0, line.find(',')) + ":" + line.substr(line.rfind(',') + 1));
    }
    return found;
}

task<void> log_unevenly(train::session& run) {
    const auto rank = static_cast<int>(run.rank());
    for (int step = 0; step < 1500; ++step) {
        run.log(step, {{"loss", rank}});
        if (rank != 0) run.log(step, {{"recall", rank}});
        if (step >= 1495 && step % 3 == rank) run.log(step, {{"rotating", rank}});
        if (step == 5) co_await run.save(train::checkpoint(5));
        if (step == 1000) co_await run.is_preempted();
    }
}

TEST_CASE("the metrics of every rank are recorded, in the order of their steps", "[train]") {
    group peers(3);
    const temporary_directory folder;
    train::run_options options = on_ranks(3, folder.file("checkpoints"));
    options.metrics.directory = folder.path();
    CHECK(warnings_of([&] { peers[0].run(train::run(options, fn<log_unevenly>)); }).empty());
    rows loss, recall;
    for (int step = 0; step < 1500; ++step) {
        loss.push_back(std::to_string(step) + ":0");
        recall.push_back(std::to_string(step) + ":1");
    }
    CHECK((rows_of(folder, "loss") == loss && rows_of(folder, "recall") == recall));
    CHECK(rows_of(folder, "rotating") == rows{"1495:1", "1496:2", "1497:0", "1498:1", "1499:2"});
    for (const auto& each : fs::directory_iterator(folder.path())) CHECK_THAT(each.path().string(), !Contains("/probe-"));
}

task<void> log_three_steps(train::session& run, int value, bool saves) {
    const train::saved_checkpoint saved = co_await run.restore();
    for (std::uint64_t step = saved ? saved.step() + 1 : 1; step <= 3; ++step) {
        if (run.rank() + 1 == run.size()) run.log(step, {{"loss", value}});
        if (step == 1 && saves) co_await run.save(train::checkpoint(1));
    }
}

TEST_CASE("only a run that starts again replaces rows of its metrics", "[train]") {
    const std::size_t ranks = GENERATE(1U, 2U);
    group peers(ranks);
    const temporary_directory folder;
    const auto run = [&](const std::string& checkpoints, int value, bool saves) {
        train::run_options options = on_ranks(ranks, checkpoints);
        options.metrics.directory = folder.path();
        options.allow_changes = true;
        return failure_of(peers[0], train::run(options, fn<log_three_steps>, value, saves));
    };
    run(folder.file("first"), 1, false);
    run(folder.file("first"), 2, true);
    run(folder.file("first"), 3, true);
    CHECK_THAT(run(folder.file("second"), 4, true), Contains("of an earlier run"));
    CHECK_THAT(run(folder.file("second"), 4, true), Contains("of an earlier run"));
    CHECK_THAT(run("", 5, false), Contains("of an earlier run"));
    CHECK(rows_of(folder, "loss") == rows{"1:2", "2:3", "3:3"});
}

task<void> probe_own_folder(train::session& run, std::string folder) {
    co_await train::detail::require_shared_directory(&run.group(), folder + "/" + std::to_string(run.rank()), 1);
}

TEST_CASE("ranks that do not share the directory of their metrics are refused", "[train]") {
    group peers(2);
    const temporary_directory folder;
    CHECK_THAT(failure_of(peers[0], train::run(on_ranks(2), fn<probe_own_folder>, folder.path())),
               Contains("rank 1 does not see the same"));
}

}  // namespace covey_test_train_records
