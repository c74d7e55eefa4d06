// Reading metrics from the output of programs.
#include "support.hpp"

#include <covey/tune/detail/metric_reader.hpp>

#include <map>
#include <set>

namespace covey_test_tune_metric_reader {

using namespace covey_test_tune;
using tune::detail::metric_reader;

/// Returns the samples, and then any problem.
std::string read_all(const std::string& output, const std::string& step = "", const std::vector<std::string>& patterns = {}) {
    metric_reader reader({"loss"}, step, metric_reader::source::text, {.patterns = patterns});
    if (!output.empty()) reader.read(output);
    reader.read({});
    return summary({.reports = reader.take_samples()}).substr(7) + reader.problem();
}

TEST_CASE("a metric is the number after its whole name", "[tune]") {
    for (const char* line : {"loss=0.25", "loss: 0.25.", "val_loss 9 loss 2.5e-1", "{\"val/loss\": 9, \"loss\": 0.25}", "{'loss': '0.25'}",
                             "the loss fell: loss = +.25, acc = 9", "[loss=0.2500]", "loss info loss\t0.25", "loss 0.25% 7"}) {
        CAPTURE(line);
        CHECK(read_all(line) == " 1:0.25");
    }
    for (const char* line : {"", "loss", "loss=", "loss2=1", "loss-1", "val-loss=1", "loss: none", "loss nano", "Loss=1", "loss: [1, 2]"}) {
        CAPTURE(line);
        CHECK(read_all(line).empty());
    }
    CHECK(read_all("Epoch [3/10] loss: NaN,\nEpoch 4:100/200 loss -inf", "Epoch") == " 3:nan 4:-inf");
}

TEST_CASE("reports do not depend on how the output is cut into pieces", "[tune]") {
    const std::string output = "Epoch 1/9\n10%\r\x1b[1mloss\x1b[0m=1\r\nacc=5\n" + std::string(metric_reader::max_line, ' ') +
                               "Epoch 2 loss=9\nEpoch 4 loss=2 acc=6\nEpoch 5\nloss=3";
    for (std::uint64_t seed = 0; seed < 20; ++seed) {
        covey::random_source random(seed);
        metric_reader reader({"loss", "acc"}, "Epoch");
        for (std::size_t at = 0, size = 1; size != 0; at += size) {
            size = std::min<std::size_t>(output.size() - at, 1 + random.below(1 + seed * seed));
            reader.read(std::string_view(output).substr(at, size));
        }
        CHECK(summary({.reports = reader.take_samples()}) == "waiting 1:1 4:2 5:3");
        CHECK((reader.result(0) == 3 && reader.result(1) == 6 && reader.problem().empty()));
    }
}

TEST_CASE("a number that goes on in another way is refused", "[tune]") {
    for (const char* number : {"1,234.5", "0,25", "1.234,5", "1.234.567", "1_000", "1'000", "1.2k", "1:30", "1h30m", "0x1f", "1.5D-03",
                               "1e999", "2\u00d710^3", "900ms", "5-fold", "2/10"})
        CHECK_THAT(read_all(std::string("loss ") + number), Catch::StartsWith("printed \"") && Contains("`pattern`"));
    CHECK_THAT(read_all("step 1,000 loss 1", "step"), Contains("printed \"1,000\""));
    CHECK(read_all("step 2 loss 1, best step 1\nsaved step=2-a.ckpt\nstep 3 loss 4", "step") == " 2:1 3:4");
}

TEST_CASE("a pattern finds its numbers anywhere in a line, and replaces the usual form", "[tune]") {
    CHECK(read_all("train loss 1  val  loss 0.25\nloss 7", "", {"val loss {loss}"}) == " 1:0.25");
    CHECK(read_all("eval loss 1\nval loss 2", "", {"val loss {loss}"}) == " 1:2");
    CHECK(read_all("it 3: -10.25 is it", "it", {"*{loss} is"}) == " 3:-10.25");
    CHECK(read_all("{3,0.5}\n{4,0.25}", "n", {"{{n},{loss}}"}) == " 3:0.5 4:0.25");
    CHECK(read_all("saved 7-0.5.ckpt", "n", {"saved {n}-{loss}.ckpt"}) == " 7:0.5");
    CHECK(read_all("loss=tensor(0.5, grad_fn=<Mean>)", "", {"loss=tensor({loss}"}) == " 1:0.5");
    CHECK_THAT(read_all("x=1 x=2", "", {"x={loss}"}), Contains("several values"));
}

TEST_CASE("random logs give the value of each step, or a problem exactly if a step has two", "[tune]") {
    for (std::uint64_t seed = 0; seed < 500; ++seed) {
        covey::random_source random(seed);
        std::map<std::uint64_t, std::set<std::uint64_t>> expected;
        std::string log;
        for (int i = 0; i < 4; ++i) {
            const std::uint64_t step = random.below(9), value = random.below(3);
            expected[step].insert(value);
            log += "epoch " + std::to_string(step) + (random.chance(0.5) ? "\n" : " val_loss 9 ") + "loss=" + std::to_string(value) + "\n";
        }
        metric_reader reader({"loss"}, "epoch");
        reader.read(log);
        const bool is_clear = std::all_of(expected.begin(), expected.end(), [](const auto& each) { return each.second.size() == 1; });
        CAPTURE(log);
        REQUIRE(reader.problem().empty() == is_clear);
        if (is_clear) REQUIRE(reader.result(0) == static_cast<double>(*expected.rbegin()->second.begin()));
        REQUIRE(reader.take_samples().size() == expected.size());
    }
}

}  // namespace covey_test_tune_metric_reader
