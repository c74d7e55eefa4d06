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

/// Returns the reports, and then any ambiguity.
std::string read_all(metric_reader& reader, const std::string& output) {
    trial_record found{.reports = reader.read(output)};
    for (const tune::measurement& each : reader.read({})) found.reports.push_back(each);
    return summary(found).substr(7) + reader.ambiguity();
}

TEST_CASE("a number that could be read in two ways is refused", "[tune]") {
    for (const char* number : {"1,234.5",
                               "0,25",
                               "1.234,5",
                               "1.234.567",
                               "1_000",
                               "1'000",
                               "1 234.5",
                               "1.2k",
                               "3M",
                               "1:30",
                               "1h30m",
                               "0x1f",
                               "1.5D-03",
                               "1e999",
                               "1.5 e-3",
                               "2 * 10^-3",
                               "2\u00d710^3",
                               "9 k\nloss 1 M",
                               "900ms\nloss 1.2s",
                               "900 ms\nloss 1.2 s"}) {
        metric_reader reader({"loss"}, "");
        CHECK_THAT(read_all(reader, std::string("loss ") + number + "\nloss 7\n"), Contains("printed \"loss ") && !Contains(":7"));
    }
    for (const char* text :
         {"2, acc 3", "2,acc=3", "2.", "2%", "2/10", "2.0,3", "2 100/100", "2.0_3.ckpt", "2 s=1", "2]", "2 k=1", "2 x 100", "2 -> saved"}) {
        metric_reader reader({"loss"}, "");
        CHECK((read_all(reader, std::string("loss ") + text) == " 1:2" && reader.warnings().empty()));
    }
    metric_reader steps({"loss"}, "step");
    CHECK_THAT(read_all(steps, "step 3:100/200 loss 2\nstep 1,000 loss 1\n"), Catch::StartsWith(" 3:2printed \"step 1,000\""));
}

TEST_CASE("values of different things under one name get a warning", "[tune]") {
    const auto warnings = [](const char* name, const char* output) {
        metric_reader reader({name}, "");
        read_all(reader, output);
        return reader.warnings().size();
    };
    for (const char* output : {"train loss: 1\nval loss: 2", "loss 1\n[Validation] loss 2", "loss 2\nBest loss: 1", "loss: 0.9 -> 0.5",
                               "loss: [0.5, 0.3]", "loss 1.2 k"}) {
        CAPTURE(output);
        CHECK(warnings("loss", output) == 1);
    }
    CHECK(warnings("val loss", "train loss: 1\nval loss: 2\nval loss: 3") == 0);
    CHECK(warnings("loss", "val loss 1\nValidation loss [2]") == 0);
    CHECK(warnings("loss", "first loss 1, 5 s\nsecond loss 2") == 0);
}

TEST_CASE("a value in a progress bar belongs to the step in which it appears, and is never certain", "[tune]") {
    std::string carried, late, shown;
    for (int epoch = 0; const char* value : {"0.9", "0.2", "0.2", "0.7"}) {
        const std::string label = "\rEpoch " + std::to_string(epoch++) + ": ";
        std::string start;
        for (const char* done : {"0%", "50%", "100%"}) start.append(label).append(done).append(shown);
        start += '\n';
        shown = std::string(", loss=") + value;
        carried.append(start).append("\rValidation\x1b[A\n\r   \x1b[A").append(label).append("100%").append(shown);
        late += start;
    }
    metric_reader lightning({"loss"}, "Epoch"), lagging({"loss"}, "Epoch");
    CHECK(read_all(lightning, carried) == " 0:0.9 1:0.2 2:0.2 3:0.7");
    CHECK(lightning.evidence().trust == tune::detail::certainty::assumed);
    read_all(lagging, late);
    CHECK(lagging.evidence().trust == tune::detail::certainty::unknown);
}

TEST_CASE("a line of JSON outranks text", "[tune]") {
    metric_reader reader({"loss"}, "");
    CHECK(read_all(reader, "{\"train\": {\"loss\": 9}, \"loss\": 2}\nthe best loss: 1\n") == " 1:2");
    CHECK(reader.warnings().size() == 1);

    metric_reader mixed({"loss", "size"}, "");
    CHECK(read_all(mixed, "{\"loss\": \"l2\"}\nloss 3\n{\"loss\": 2}\nsize 5\n") == " 1:3 2:2");
    CHECK((mixed.values()[1] == 5 && mixed.warnings().empty()));
}

}  // namespace covey_test_tune_metric_reader
