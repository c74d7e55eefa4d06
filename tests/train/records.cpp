// How checkpoints are ranked, and metrics that rank 0 does not log.
#include <train/support.hpp>
#include <train/warnings.hpp>

#include <filesystem>

namespace covey_test_train_records {

using namespace covey_test_train;
using Catch::Contains;
namespace fs = std::filesystem;

task<void> save_scores(train::session& run, std::vector<double> scores) {
    for (std::uint64_t step = 1; const double score : scores) {
        train::checkpoint checkpoint(step++, score);
        checkpoint.put("score", score);
        co_await run.save(std::move(checkpoint));
    }
}

struct scored {
    std::string run(train::retention keep, const std::vector<double>& scores) {
        train::run_options options = on_ranks(1, folder.path());
        options.keep = keep;
        return warnings_of([&] { peers[0].run(train::run(options, fn<save_scores>, scores)); });
    }
    template <class... Maximize>
    double best(Maximize... maximize) {
        train::saved_checkpoint found;
        warnings = warnings_of([&] { found = peers[0].run(train::best_checkpoint(storage::store::open(folder.path()), maximize...)); });
        return found.score().value();
    }

    group peers{1};
    temporary_directory folder;
    std::string warnings;
};

TEST_CASE("best_checkpoint ranks as the run did, and warns where it cannot know or is told otherwise", "[train]") {
    scored highest, lowest, unranked;
    highest.run({.best = 1, .maximize = true}, {0.5, 0.9, 0.6, 0.3});
    CHECK((highest.best() == 0.9 && highest.warnings.empty()));
    CHECK((highest.best(true) == 0.9 && highest.warnings.empty()));
    CHECK(highest.best(false) == 0.3);
    CHECK_THAT(highest.warnings, Contains("the other way"));

    lowest.run({.best = 1}, {0.5, 0.1, 0.6, 0.3});
    CHECK((lowest.best() == 0.1 && lowest.warnings.empty()));

    unranked.run({}, {0.5, 0.9});
    CHECK((unranked.best(true) == 0.9 && unranked.warnings.empty()));
    CHECK(unranked.best() == 0.5);
    CHECK_THAT(unranked.warnings, Contains("do not store how they are ranked"));
}

TEST_CASE("a run that ranks the other way, or not at all, leaves the best checkpoint of the frozen run before it", "[train]") {
    scored store;
    fs::copy(covey_test::program("../corpus/train/checkpoints-v1-ranked"), store.folder.path(), fs::copy_options::recursive);
    CHECK(store.best() == 0.9);
    CHECK_THAT(store.run({}, {0.1, 0.2, 0.3}), Contains("`keep.maximize` differs"));
    CHECK(store.best() == 0.9);
    store.run({.best = 1}, {0.4, 0.5, 0.6});
    CHECK(store.best() == 0.2);
    CHECK_THAT(store.warnings, Contains("the other way"));
    CHECK(store.best(true) == 0.9);
    CHECK(store.peers[0].run(train::list_checkpoints(storage::store::open(store.folder.path()))).size() == 4);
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

task<void> log_unevenly(train::session& run) {
    for (int step = 0; step < 2000; ++step) {
        run.log(step, {{"loss", run.rank()}});
        if (run.rank() == 0) run.log(step, {{"accuracy", 1}});
        if (run.rank() == 1) run.log(step, {{"recall", 1}});
        if (static_cast<int>(run.rank()) == step - 1998) run.log(step, {{"rare", 1}});
        if (step == 5) co_await run.save(train::checkpoint(5));
    }
}

TEST_CASE("a warning names each metric that only another rank logs", "[train]") {
    group peers(3);
    const temporary_directory folder;
    const std::string said = warnings_of([&] { peers[0].run(train::run(on_ranks(3, folder.path()), fn<log_unevenly>)); });
    CHECK_THAT(said, Contains("rank 1 has logged \"recall\"") && Contains("rank 1 has logged \"rare\""));
    CHECK(std::count(said.begin(), said.end(), '\n') == 2);
}

}  // namespace covey_test_train_records
