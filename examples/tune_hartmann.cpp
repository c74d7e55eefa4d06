// Minimizes the six-dimensional Hartmann function, whose minimum is -3.32237:
//   tune_hartmann --trials 300 --seed 1
//   peerd run -n 4 tune_hartmann --trials 3000 --concurrency 0 --study hartmann.db --report hartmann.html
// By default one trial runs at a time, which makes the result depend only on the seed. `--resume 1` continues a study.
#include "tune_flags.hpp"
#include "tune_hartmann.hpp"

#include <covey/covey.hpp>
#include <covey/tune.hpp>

#include <cstdio>

namespace tune = covey::tune;

covey::task<double> evaluate(tune::trial& t) {
    std::array<double, 6> x{};
    for (std::size_t i = 0; i < x.size(); ++i) x[i] = co_await t.uniform("x" + std::to_string(i), 0, 1);
    co_return hartmann(x);
}

covey::task<int> search(covey::peer& self) {
    const flags given(self.args(), {"--trials N", "--seed N", "--concurrency N", "--study FILE", "--report FILE", "--resume N"});
    if (!given.are_valid()) co_return 2;
    const tune::options options{.trials = given.number("--trials", 300),
                                .concurrency = given.number("--concurrency", 1),
                                .seed = given.number("--seed", 0),
                                .study = given.text("--study"),
                                .report = given.text("--report"),
                                .resume = given.number("--resume", 0) != 0};
    const tune::results found = co_await tune::run(options, covey::fn<evaluate>);
    std::printf("best %.6f\n", found.best().value());
    co_return 0;
}

int main(int argc, char** argv) { return covey::run(argc, argv, search); }
