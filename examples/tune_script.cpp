// Tunes a Python script that knows nothing of covey, and stops its unpromising runs early:
//   peerd run -n 3 tune_script --script examples/tune_script.py --study rings.db
// Each trial's log and checkpoints are in rings.db.trials. Add `--resume 1` to continue the study.
#include "tune_flags.hpp"

#include <covey/covey.hpp>
#include <covey/tune.hpp>
#include <covey/tune/program.hpp>

#include <cstdio>

namespace tune = covey::tune;

covey::task<int> search(covey::peer& self) {
    const flags given(self.args(), {"--script FILE", "--trials N", "--epochs N", "--study FILE", "--resume N"});
    if (!given.are_valid()) co_return 2;
    const std::string script(given.text("--script").empty() ? "examples/tune_script.py" : given.text("--script"));
    const std::uint64_t epochs = given.number("--epochs", 27);

    // [program]
    const auto training = tune::program("python3", script, "--rate={rate}", "--width={width}", "--epochs=" + std::to_string(epochs))
                              .log_uniform("rate", 1e-4, 1)
                              .choice("width", 2, 4, 8)
                              .metric("val_loss")  // it prints "epoch 3: loss=0.41 val_loss=0.45"
                              .step("epoch")
                              .checkpoints("model-{step}.json");
    const tune::options options{.trials = given.number("--trials", 27),
                                .prune = tune::asha(3),
                                .use_main = true,
                                .study = given.text("--study"),
                                .resume = given.number("--resume", 0) != 0};
    const tune::results found = co_await tune::run(options, training);
    // [/program]

    std::size_t trained = 0;
    for (const tune::trial_record& each : found.trials()) trained += each.reports.size();
    const tune::trial_record& best = found.best();
    std::printf("trained %zu of %ju epochs\n", trained, std::uintmax_t{found.trials().size() * epochs});
    std::printf("best %.4f in trial %zu: rate %.3g, width %g\n", best.value(), best.number, best.real("rate"), best.real("width"));
    for (const tune::parameter_importance& each : found.importance())
        std::printf("importance of %s: %.2f\n", each.name.c_str(), each.share);
    co_return 0;
}

int main(int argc, char** argv) { return covey::run(argc, argv, search); }
