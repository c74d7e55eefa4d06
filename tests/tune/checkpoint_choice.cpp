// Which checkpoint of a command is linked, and which are deleted.
#include "support.hpp"

#include <covey/tune/detail/checkpoint_choice.hpp>

namespace covey_test_tune_checkpoint_choice {

using namespace covey_test_tune;
using namespace tune::detail;

attempt_losses printed(const std::vector<tune::measurement>& values, step_evidence evidence = {}) {
    attempt_losses attempt{{}, evidence};
    for (const tune::measurement& each : values) attempt.add(each.step, each.value);
    return attempt;
}

/// Returns the best step and the useless ones. `saved` has the steps of each attempt.
std::string choose(const std::vector<attempt_losses>& attempts, const std::vector<std::vector<std::int64_t>>& saved, bool ends = true) {
    std::vector<found_checkpoint> found;
    for (std::size_t attempt = 0; attempt < saved.size(); ++attempt) {
        for (const std::int64_t step : saved[attempt]) found.push_back({std::to_string(step), step, attempt});
    }
    const checkpoint_choice choice = choose_checkpoints(attempts, found, ends);
    std::string text = choice.best ? "best " + found[*choice.best].path : "none";
    for (const std::size_t each : choice.useless) text += " -" + found[each].path;
    return text + (choice.doubt.empty() ? "" : " doubt");
}

TEST_CASE("checkpoints are deleted only if they match the steps one to one", "[tune]") {
    const attempt_losses four = printed({{1, 5}, {2, 1}, {3, 3}, {4, 2}});
    CHECK(choose({four}, {{1, 2, 3, 4}}) == "best 2 -1 -3");
    CHECK(choose({four}, {{1, 2, 3, 4}}, false) == "best 2 -1");
    CHECK(choose({four}, {{1, 2, 4}}) == "best 2");
    CHECK(choose({four}, {{0, 1, 2, 3, 4}}) == "best 2 doubt");
    for (const std::vector<std::int64_t>& saved :
         std::vector<std::vector<std::int64_t>>{{0, 1, 2, 3}, {2, 3, 4, 5}, {2, 4, 6, 8}, {1, 2, 2, 3, 4}, {}}) {
        CHECK(choose({four}, {saved}) == "none doubt");
        CHECK(choose({four}, {saved}, false) == "none");
    }
    CHECK(choose({printed({{1, 1}, {2, 2}, {3, 3}}, {certainty::assumed})}, {{1, 2, 3}}) == "best 1 doubt");
    CHECK(choose({printed({{1, 2}, {2, 1}, {3, 3}}, {.may_precede_step = true})}, {{1, 2, 3, 4}}, false) == "none");
}

TEST_CASE("checkpoints of only some steps get a warning if their numbers may be off by one", "[tune]") {
    const attempt_losses five = printed({{0, 5}, {1, 4}, {2, 2}, {3, 6}, {4, 7}});
    CHECK(choose({five}, {{2}}) == "best 2");
    CHECK(choose({five}, {{0, 1, 2}}) == "best 2");
    CHECK(choose({five}, {{1}}) == "best 1 doubt");
    CHECK(choose({five}, {{1, 2, 3}}) == "best 2 doubt");
}

TEST_CASE("a checkpoint stays if it may equal or beat the best", "[tune]") {
    CHECK(choose({printed({{1, 2}, {2, 1}, {3, 1}, {4, 3}})}, {{1, 2, 3, 4}}) == "best 2 -1");
    CHECK(choose({printed({{1, 2}, {2, 3}, {2, 1}, {3, 4}})}, {{1, 2, 3}}) == "none doubt");
    CHECK(choose({printed({{1, 2}, {2, 1}, {3, 4}, {3, 1}})}, {{1, 2, 3}}) == "best 2 -1");  // it evaluates its best model at the end
    CHECK(choose({printed({{1, 3}, {2, 2}, {3, 1}})}, {{1, 2, 3}}, false) == "best 2 -1");   // the last may be half written
}

TEST_CASE("a checkpoint has the value of the attempt that wrote it", "[tune]") {
    const attempt_losses first = printed({{1, 2}, {2, 1}});
    CHECK(choose({first, printed({{1, 4}, {2, 5}, {3, 6}})}, {{}, {1, 2, 3}}) == "best 1 -2");
    CHECK(choose({first, printed({{3, 4}, {4, 5}})}, {{1, 2}, {3, 4}}) == "best 2 -1 -3");
    CHECK(choose({first, printed({{1, 0.5}, {2, 6}})}, {{1, 2}, {1, 2}}) == "best 1 -1 -2");
}

}  // namespace covey_test_tune_checkpoint_choice
