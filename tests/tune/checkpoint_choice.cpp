// How the checkpoints of a command are ranked.
#include "support.hpp"

#include <covey/tune/detail/checkpoint_choice.hpp>

#include <cmath>

namespace covey_test_tune_checkpoint_choice {

using namespace covey_test_tune;
using namespace tune::detail;

/// Returns the ranked steps, or "problem". `saved` has the steps of each attempt.
std::string rank(const std::vector<attempt_losses>& attempts, const std::vector<std::vector<std::int64_t>>& saved, bool ends = true) {
    std::vector<found_checkpoint> found;
    for (std::size_t attempt = 0; attempt < saved.size(); ++attempt) {
        for (const std::int64_t step : saved[attempt]) found.push_back({std::to_string(step), step, attempt});
    }
    const checkpoint_ranking ranking = rank_checkpoints(attempts, found, ends);
    std::string text = ranking.problem.empty() ? "" : "problem";
    for (const found_checkpoint& each : ranking.ranked) text += each.path;
    return text;
}

TEST_CASE("checkpoints are ranked by their steps, unless their numbers contradict those", "[tune]") {
    const attempt_losses four{{1, 5}, {2, 1}, {3, 3}, {4, 2}};
    CHECK(rank({four}, {{1, 2, 3, 4}}) == "2431");
    CHECK(rank({four}, {{1, 2, 4}}) == "241");
    CHECK(rank({four}, {{0, 1, 2, 3, 4}}) == "2431");
    CHECK(rank({{{1, -HUGE_VAL}, {2, 1}, {3, 1}}}, {{1, 2, 3}}) == "231");
    for (const auto& saved : std::vector<std::vector<std::int64_t>>{{0, 1, 2, 3}, {2, 3, 4, 5}, {2, 4, 6, 8}, {1, 2, 2, 3, 4}}) {
        CHECK(rank({four}, {saved}) == "problem");
        CHECK(rank({four}, {saved}, false) == "problem");
    }
}

TEST_CASE("a checkpoint that may be half written is left out", "[tune]") {
    const attempt_losses three{{1, 3}, {2, 2}, {3, 1}};
    CHECK(rank({three}, {{1, 2, 3}}, false) == "21");
    CHECK(rank({three}, {{1, 2, 3, 4}}, false) == "321");
    CHECK(rank({three, {}}, {{1, 2, 3}, {}}) == "321");
}

TEST_CASE("a checkpoint has the value of the attempt that wrote it", "[tune]") {
    const attempt_losses first{{1, 2}, {2, 1}};
    CHECK(rank({first, {{1, 4}, {2, 5}, {3, 6}}}, {{}, {1, 2, 3}}) == "123");
    CHECK(rank({first, {{3, 4}, {4, 5}}}, {{1, 2}, {3, 4}}) == "2134");
    CHECK(rank({first, {{1, 0.5}, {2, 6}}}, {{1, 2}, {1, 2}}) == "112");
}

}  // namespace covey_test_tune_checkpoint_choice
