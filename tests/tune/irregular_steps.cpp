// Pruning of trials that report at different steps.
#include "support.hpp"

namespace covey_test_tune_irregular_steps {

using namespace covey_test_tune;

/// Returns the number of reports of a study whose steps are late by up to `jitter`, and checks that its best trial is complete.
std::size_t count_reports(const tune::scheduler& prune, std::uint64_t seed, std::uint64_t jitter) {
    study running({.trials = 40, .seed = seed, .sample = tune::random(), .prune = prune});
    covey::random_source random(seed);
    std::size_t count = 0;
    double best = 1;
    while (!running.is_done()) {
        const attempt_id attempt = start(running);
        const double loss = running.suggest(attempt, "loss", real_range()).value();
        best = std::min(best, loss);
        for (std::uint64_t i = 1; i <= 20; ++i) {
            ++count;
            if (!running.report(attempt, {static_cast<std::int64_t>(10'000 * i + random.below(jitter)), loss})) break;
        }
        running.end(attempt, returned(loss));
    }
    CHECK(running[running.leaders().at(0)].value() == best);
    return count;
}

TEST_CASE("irregular steps are pruned about as well as regular ones", "[tune]") {
    const tune::scheduler prune = GENERATE(tune::median(), tune::asha(3, 10'000));
    const std::uint64_t jitter = GENERATE(2U, 3U, 10U, 9000U);
    std::size_t regular = 0, irregular = 0;
    for (std::uint64_t seed = 0; seed < 10; ++seed) {
        regular += count_reports(prune, seed, 1);
        irregular += count_reports(prune, seed, jitter);
    }
    CAPTURE(prune.kind, jitter);
    CHECK(static_cast<double>(irregular) == Approx(static_cast<double>(regular)).epsilon(0.15));
}

}  // namespace covey_test_tune_irregular_steps
