// Reading metrics from the output of programs.
#include "support.hpp"

#include <covey/tune/detail/metric_reader.hpp>

#include <cmath>

namespace covey_test_tune_metric_reader {

using namespace covey_test_tune;
using tune::detail::metric_reader;
using tune::detail::number_after;

TEST_CASE("a metric is the number after its whole name", "[tune]") {
    for (const char* line : {"loss=0.25", "loss: 0.25.", "val_loss 9 loss 2.5e-1", "{\"val/loss\": 9, \"loss\": 0.25}", "{'loss': '0.25'}",
                             "the loss fell: loss = +.25, loss = 9", "[loss=tensor(0.2500, device='cuda:0')]", "loss info loss\t0.25"}) {
        CAPTURE(line);
        CHECK(number_after(line, "loss") == 0.25);
    }
    for (const char* line : {"", "loss", "loss=", "loss2=1", "loss_x=1", "loss-1", "val-loss=1", "loss: none", "loss nano", "Loss=1"}) {
        CAPTURE(line);
        CHECK_FALSE(number_after(line, "loss"));
    }
    CHECK(std::isnan(number_after("loss: NaN,", "loss").value()));
    CHECK(number_after("loss: -inf", "loss") == -HUGE_VAL);
    CHECK(number_after("Epoch [3/10]", "Epoch") == 3);
}

TEST_CASE("reports do not depend on how the output is cut into pieces", "[tune]") {
    const std::string output = "loss=7\nEpoch 1/9\n10% loss=9\r\x1b[1mloss\x1b[0m=1\r\nloss=8\nacc=5\n" +
                               std::string(metric_reader::max_line, ' ') + "Epoch 2 loss=9\nEpoch 4 loss=2 acc=6\nEpoch 5\nloss=3";
    for (std::uint64_t seed = 0; seed < 20; ++seed) {
        covey::random_source random(seed);
        const bool has_step = seed % 2 == 0;
        metric_reader reader({"loss", "acc"}, has_step ? "Epoch" : "");
        trial_record found;
        for (std::size_t at = 0, size = 1; size != 0; at += size) {
            size = std::min<std::size_t>(output.size() - at, 1 + random.below(1 + seed * seed));
            for (const tune::measurement& each : reader.read(std::string_view(output).substr(at, size))) found.reports.push_back(each);
        }
        CHECK(summary(found) == (has_step ? "waiting 1:1 4:2 5:3" : "waiting 1:7 2:1 3:8 4:2 5:3"));
        CHECK((reader.values()[0] == 3 && reader.values()[1] == 6));
    }
}

}  // namespace covey_test_tune_metric_reader
