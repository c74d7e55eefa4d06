// Schedulers and random state in checkpoints, and models that must not be saved.
#include <libtorch/support.hpp>

#include <torch/optim/schedulers/reduce_on_plateau_scheduler.h>
#include <torch/optim/sgd.h>

namespace covey_test_libtorch_state {

using namespace covey_test_libtorch;
using Catch::Contains;
using plateau = torch::optim::ReduceLROnPlateauScheduler;

/// Returns a random number and the learning rate of each step.
task<std::vector<double>> take_steps(train::session& run, std::uint64_t last) {
    network model;
    torch::optim::SGD optimizer(model.parameters(), 1);
    plateau scheduler(optimizer, plateau::min, 0.5F, 2, 1e-4, plateau::rel, 2);
    std::uint64_t step = 0;
    at::manual_seed(1);
    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) {
        step = saved.step();
        co_await libtorch::load_optimizer(saved, model, optimizer);
        co_await libtorch::load_scheduler(saved, scheduler);
        co_await libtorch::load_random(saved, run);
    }
    std::vector<double> seen;
    for (; step < last; ++step) {
        scheduler.step(step == 1 ? 1 : 2);
        seen.push_back(at::randn({1}).item<double>());
        seen.push_back(optimizer.param_groups()[0].options().get_lr());
    }
    train::checkpoint to(step);
    libtorch::save_optimizer(to, model, optimizer);
    libtorch::save_scheduler(to, scheduler);
    libtorch::save_random(to, run);
    co_await run.save(std::move(to));
    co_return seen;
}

/// The peers of a test share one generator, so only the last rank uses it.
task<double> draw_on_last_rank(train::session& run) {
    const train::saved_checkpoint saved = co_await run.restore();
    if (run.rank() + 1 != run.size()) co_return co_await run.total(0);
    co_await libtorch::load_random(saved, run);
    const auto drawn = at::rand({1}).item<double>();
    co_return co_await run.total(drawn);
}

TEST_CASE("a scheduler and the random numbers continue after a resume", "[libtorch]") {
    group peers(3);
    const temporary_directory whole, parts;
    const std::vector<double> expected = peers[0].run(train::run(on_ranks(1, whole.path()), fn<take_steps>, 12U));
    REQUIRE(expected.back() == 0.25);
    std::vector<double> found;
    for (const unsigned last : {3U, 5U, 6U, 12U}) {
        for (const double each : peers[0].run(train::run(continuing(1, parts.path()), fn<take_steps>, last))) found.push_back(each);
    }
    CHECK(found == expected);

    const auto draw = [&](std::size_t ranks) { return peers[0].run(train::run(continuing(ranks, parts.path()), fn<draw_on_last_rank>)); };
    const std::array drawn{draw(1), draw(2), draw(3), draw(2)};
    CHECK((drawn[0] != drawn[1] && drawn[1] != drawn[2] && drawn[1] == drawn[3]));
}

task<void> save_until_diverged(train::session& run, double value) {
    network model;
    model.seen.fill_(-HUGE_VAL);  // as in an attention mask
    for (std::uint64_t step = 1; step <= 4; ++step) {
        if (step == 2) model.tied.detach()[1][1].fill_(value);
        train::checkpoint to(step);
        libtorch::save_model(to, model);
        co_await run.save(std::move(to));
        co_await run.flush();
    }
}

TEST_CASE("a model that is not finite does not replace the last checkpoint", "[libtorch]") {
    group peers(2);
    for (const double value : {double{NAN}, HUGE_VAL}) {
        const temporary_directory folder;
        CHECK_THAT(failure_of(peers[0], train::run(continuing(2, folder.path()), fn<save_until_diverged>, value)),
                   Contains("\"model/tied\" is not finite"));
        CHECK(peers[0].run(train::list_checkpoints(storage::store::open(folder.path()))).at(0).step() == 1);
    }
}

}  // namespace covey_test_libtorch_state
