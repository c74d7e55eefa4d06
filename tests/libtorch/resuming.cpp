// A program whose optimizer differs from the one in its checkpoint. The random loops cover that too.
#include <libtorch/support.hpp>
#include <train/warnings.hpp>

#include <torch/optim/adam.h>
#include <torch/optim/rmsprop.h>

#include <filesystem>
#include <set>

namespace covey_test_libtorch_resuming {

using namespace covey_test_libtorch;
using Catch::Contains;
namespace optim = torch::optim;

struct program {
    bool is_sharded = true;
    bool has_groups = true;  // one for each tensor, whose rate is `rate` times its size
    double rate = 0x1p-10;
    double weight_decay = 0;
    bool amsgrad = false;
    bool has_pieces = false;
};

/// Takes a step, and returns the learning rates of `unused`, `first`, `rare` and `tied`.
task<std::vector<double>> resume(train::session& run, program how) {
    network model;
    const libtorch::data_parallel_options options{.shard_optimizer = how.is_sharded, .shard_parameters = how.has_pieces};
    auto replicas = co_await libtorch::data_parallel::create(run, model, options);
    std::vector<optim::OptimizerParamGroup> groups;
    for (const at::Tensor& each : replicas.parameters()) {
        const double rate = how.rate * static_cast<double>(how.has_groups ? each.numel() : 1);
        const auto settings = optim::AdamOptions(rate).weight_decay(how.weight_decay).amsgrad(how.amsgrad);
        if (how.has_groups || groups.empty()) groups.emplace_back(tensors(), std::make_unique<optim::AdamOptions>(settings));
        groups.back().params().push_back(each);
    }
    optim::Adam optimizer(groups);
    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) co_await replicas.load(saved, optimizer);
    const std::vector<std::int64_t> samples(1, static_cast<std::int64_t>(run.rank()));
    const auto compute = [&] { return model.loss(samples); };
    const at::Tensor loss = co_await replicas.forward(compute);
    co_await replicas.backward(loss);
    co_await replicas.step(optimizer);
    train::checkpoint to(saved ? saved.step() + 1 : 1);
    replicas.save(to, optimizer);
    co_await run.save(std::move(to));

    const tensors all = model.parameters();
    std::vector<double> rates(4);
    for (const optim::OptimizerParamGroup& group : optimizer.param_groups()) {
        for (std::size_t i = 0; i < rates.size(); ++i) {
            if (std::ranges::any_of(group.params(), [&](const at::Tensor& each) { return each.is_same(all[i]); }))
                rates[i] = group.options().get_lr();
        }
    }
    co_await run.all_reduce(rates, covey::maximum);
    co_return rates;
}

std::vector<double> rates_by_size(double rate) { return {4 * rate, 40 * rate, 8 * rate, 64 * rate}; }

struct resumable {
    explicit resumable(const std::string& sample = {}) {
        if (sample.empty()) return;
        std::filesystem::copy(covey_test::program("../corpus/libtorch/" + sample), folder.path(), std::filesystem::copy_options::recursive);
    }

    /// Returns the warnings.
    std::string run(std::size_t ranks, const program& how) {
        return warnings_of([&] { rates = peers[0].run(train::run(continuing(ranks, folder.path()), fn<resume>, how)); });
    }

    group peers{3};
    temporary_directory folder;
    std::vector<double> rates;
};

TEST_CASE("each parameter keeps its learning rate on any team, and a changed setting is reported", "[libtorch]") {
    const std::string sample = GENERATE("", "checkpoints-v1-settings", "checkpoints-v1-settings-pieces");
    resumable training(sample);
    // Only a checkpoint can give these rates, which differ from the program's.
    if (!sample.empty()) {
        CHECK_THAT(training.run(3, {.rate = 0.5, .has_pieces = true}), Contains("the checkpoint's is used"));
        CHECK(training.rates == rates_by_size(0x1p-10));
    }
    for (const auto& [ranks, is_sharded] : {std::pair{2U, true}, {2U, true}, {3U, true}, {2U, false}, {3U, true}}) {
        CHECK(training.run(ranks, {.is_sharded = is_sharded}).empty());
        CHECK(training.rates == rates_by_size(0x1p-10));
    }
    CHECK_THAT(training.run(2, {.rate = 0.5}),
               Contains("\"model.optimizer/tied\", the learning rate is 0.0625 in the checkpoint and 32 in the program; "
                        "the checkpoint's is used"));
    CHECK(training.rates == rates_by_size(0x1p-10));
    CHECK(training.run(2, {.is_sharded = false, .weight_decay = 0.25}) ==
          "covey: warning: load: for \"model.optimizer/unused\" and 3 more, the weight_decay is 0 in the checkpoint and 0.25 in the "
          "program; the program's is used\n");
    CHECK_THAT(training.run(2, {.weight_decay = 0.25, .amsgrad = true}), Contains("amsgrad is 0 in the checkpoint and 1"));
    CHECK_THROWS_WITH(training.run(2, {.has_groups = false}), Contains("put them into separate groups"));
}

TEST_CASE("a checkpoint with only the rates of its groups does not give them to another rank's groups", "[libtorch]") {
    resumable by_tensor("checkpoints-v1");
    CHECK_THAT(by_tensor.run(2, {}), Contains("the program's rates are used"));
    CHECK(by_tensor.rates == rates_by_size(0x1p-10));

    resumable together("checkpoints-v1");
    CHECK_THAT(together.run(2, {.has_groups = false}), Contains("the checkpoint's is used"));
    for (const double rate : together.rates) CHECK(rate == Approx(0.01 * std::pow(0.9, 4)));
}

task<bool> step_rmsprop(train::session& run, bool has_more_state) {
    network model;
    optim::RMSprop optimizer(model.parameters(), optim::RMSpropOptions().momentum(has_more_state ? 0.5 : 0).centered(has_more_state));
    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) co_await libtorch::load_optimizer(saved, model, optimizer);
    model.rare.sum().backward();
    optimizer.step();
    train::checkpoint to(1);
    libtorch::save_optimizer(to, model, optimizer);
    co_await run.save(std::move(to));
    co_return model.rare.isfinite().all().item<bool>();
}

TEST_CASE("an option that needs more state can be turned on at a resume", "[libtorch]") {
    group peers(1);
    const temporary_directory folder;
    for (const bool has_more_state : {false, true})
        CHECK(peers[0].run(train::run(continuing(1, folder.path()), fn<step_rmsprop>, has_more_state)));
}

task<void> drop_layer(train::session& run, bool allows_unused) {
    const train::saved_checkpoint saved = co_await run.restore();
    network model;
    if (!saved) model.register_parameter("head", pattern(2, 8, 1));
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.shard_parameters = !saved});
    optim::Adam optimizer(replicas.parameters());
    if (saved) co_await replicas.load(saved, optimizer, {.allow_unused = allows_unused});
    train::checkpoint to(1);
    replicas.save(to, optimizer);
    co_await run.save(std::move(to));
}

TEST_CASE("a model that lacks a saved tensor is refused, unless the program allows that", "[libtorch]") {
    group peers(2);
    const temporary_directory folder;
    const auto run = [&](bool allows_unused) {
        return warnings_of([&] { peers[0].run(train::run(continuing(2, folder.path()), fn<drop_layer>, allows_unused)); });
    };
    CHECK(run(false).empty());
    CHECK_THROWS_WITH(run(false), Contains("has \"model/head\", which the model does not have") && Contains("allow_unused"));
    CHECK(run(true).empty());
    CHECK(run(false).empty());
}

task<void> freeze(train::session& run, bool is_sharded, bool stays_in_optimizer, bool allows_unused) {
    const train::saved_checkpoint saved = co_await run.restore();
    network model;
    if (saved && !stays_in_optimizer) model.rare.set_requires_grad(false);
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.shard_optimizer = is_sharded});
    optim::Adam optimizer(replicas.parameters());
    if (saved) model.rare.set_requires_grad(false);
    if (saved) co_await replicas.load(saved, optimizer, {.allow_unused = allows_unused});
    train::checkpoint to(1);
    replicas.save(to, optimizer);
    co_await run.save(std::move(to));
}

TEST_CASE("the optimizer state of a frozen parameter is dropped only if the program allows that", "[libtorch]") {
    group peers(2);
    const temporary_directory folder;
    const bool is_sharded = GENERATE(false, true);
    const auto run = [&](bool stays_in_optimizer, bool allows_unused) {
        peers[0].run(train::run(continuing(2, folder.path()), fn<freeze>, is_sharded, stays_in_optimizer, allows_unused));
    };
    run(true, false);
    CHECK_NOTHROW(run(true, false));
    CHECK_THROWS_WITH(run(false, false), Contains("\"model.optimizer/rare\", whose parameter is frozen") && Contains("allow_unused"));
    CHECK_NOTHROW(run(false, true));
    CHECK_NOTHROW(run(false, false));
}

/// The peers of a test share one generator, so they take turns.
task<std::vector<double>> draw_separately(train::session& run, std::uint64_t seed) {
    std::vector<double> drawn(run.size());
    for (std::size_t rank = 0; rank < run.size(); ++rank) {
        co_await run.barrier();
        if (rank != run.rank()) continue;
        at::manual_seed(seed);
        libtorch::separate_random(run);
        drawn[rank] = at::rand({1}, at::kDouble).item<double>();
    }
    co_await run.all_reduce(drawn, covey::sum);
    co_return drawn;
}

TEST_CASE("separate_random gives reproducible numbers that differ between ranks and between seeds", "[libtorch]") {
    group peers(3);
    const auto draw = [&peers](std::uint64_t seed) { return peers[0].run(train::run(on_ranks(3), fn<draw_separately>, seed)); };
    std::set<double> all;
    for (std::uint64_t seed = 0; seed < 3; ++seed) {
        for (const double each : draw(seed)) all.insert(each);
    }
    CHECK(all.size() == 9);
    CHECK(draw(1) == draw(1));
}

/// Returns what each rank draws in the pass after a common seed.
task<std::vector<double>> draw_after_create(train::session& run, bool separates) {
    network model;
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.separate_seeds = separates});
    std::vector<double> drawn(run.size());
    for (std::size_t rank = 0; rank < run.size(); ++rank) {
        co_await run.barrier();
        if (rank != run.rank()) continue;
        at::manual_seed(1);
        replicas.accumulate({}, 0);
        drawn[rank] = at::rand({1}, at::kDouble).item<double>();
    }
    co_await run.all_reduce(drawn, covey::sum);
    co_return drawn;
}

TEST_CASE("ranks draw different numbers after a common seed, and rank 0 those of one process", "[libtorch]") {
    group peers(3);
    const auto draw = [&peers](bool separates) { return peers[0].run(train::run(on_ranks(3), fn<draw_after_create>, separates)); };
    const std::vector<double> apart = draw(true);
    CHECK(std::set(apart.begin(), apart.end()).size() == 3);
    CHECK(draw(true) == apart);
    CHECK(draw(false) == std::vector(3, apart[0]));
}

}  // namespace covey_test_libtorch_resuming
