// Random training loops on a team match plain libtorch in one process, or are refused with the cause.
#include <libtorch/oracle.hpp>

#include <covey/core/random.hpp>
#include <covey/libtorch/detail/pass_weights.hpp>

#include <torch/nn/modules/container/sequential.h>
#include <torch/nn/modules/linear.h>
#include <torch/nn/utils/clip_grad.h>
#include <torch/optim/sgd.h>

#include <deque>

namespace covey_test_libtorch_loops {

using namespace covey_test_libtorch_oracle;
using Catch::Contains;
namespace optim = torch::optim;

task<libtorch::tensor_map> run_on_cpus(train::session& run, std::uint64_t seed, sharding sharded, int first_step) {
    return run_on_team(&run, seed, sharded, first_step, {});
}

TEST_CASE("random training loops match one process, or are refused with the cause", "[libtorch][busy]") {
    group peers(3);
    check_random_loops(peers, 3,
                       [](const train::run_options& options, auto... how) { return train::run(options, fn<run_on_cpus>, how...); });
}

TEST_CASE("the weights of plain backward passes are inferred correctly or not at all", "[libtorch]") {
    using libtorch::detail::pass_weights;
    enum class habit : std::uint8_t { alternates, skips_short, draws_step, draws_ahead };
    for (std::uint64_t seed = 0; seed < 50 * seed_count(); ++seed) {
        covey::random_source random(seed);
        const auto how = static_cast<habit>(seed % 4);
        const std::size_t passes = 2 + random.below(3), per_epoch = passes + 1 + random.below(6);
        pass_weights inferred(0.5);
        std::deque<double> drawn;
        std::size_t count = 0;
        const auto draw = [&] {
            drawn.push_back(++count % per_epoch == 0 ? 0.75 : 0.5);
            inferred.add_batches(std::span(&drawn.back(), 1));
            if (how == habit::skips_short && drawn.back() != 0.5) drawn.pop_back();
        };
        for (int step = 0; step < 12; ++step) {
            std::vector<double> actual, presumed;
            while (how == habit::draws_step && drawn.size() < passes) draw();
            for (std::size_t pass = 0; pass < passes; ++pass) {
                while (drawn.size() < (how == habit::draws_ahead ? 2U : 1U)) draw();
                actual.push_back(drawn.front());
                drawn.pop_front();
                presumed.push_back(pass + 1 < passes ? inferred.next() : actual.back());
            }
            const pass_weights::verdict found = inferred.finish(actual.back());
            if (found == pass_weights::verdict::uniform) presumed.assign(passes, actual.back());
            if (found == pass_weights::verdict::unknown ? how != habit::draws_ahead : presumed != actual) FAIL("seed " << seed);
        }
    }
    SUCCEED();
}

task<void> diverge(train::session& run, std::string how) {
    network model;
    model.tied.set_requires_grad(how != "unfrozen");
    const bool is_sharded = how == "direct step" || how.ends_with("share");
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.shard_optimizer = is_sharded});
    tensors parameters = replicas.parameters();
    const at::Tensor outside = at::ones({1}).set_requires_grad(true);
    if (how == "outside") parameters.push_back(outside);
    optim::SGD optimizer(parameters, 0.1);
    model.tied.set_requires_grad(true);
    if (how == "added") model.register_parameter("extra", at::zeros({1}));
    if (how == "frozen differently") (run.rank() == 0 ? model.first : model.tied).set_requires_grad(false);

    for (int step = 0; step < 2; ++step) {
        const std::vector<std::int64_t> samples(1, static_cast<std::int64_t>(run.rank()));
        const auto loss = [&] { return model.loss(samples) * outside; };
        if (how == "cleared share" || how == "local" || how == "no cursor") loss().backward();
        if (how == "cleared share") optimizer.zero_grad();
        const double weight = how == "no cursor" && step == 1 ? 0.25 + 0.5 * static_cast<double>(run.rank()) : 0.5;
        if (how != "local") co_await replicas.backward(loss(), weight);
        if (how == "clipped share") torch::nn::utils::clip_grad_norm_(parameters, 0.01);
        if (how == "unscaled share" && !libtorch::loss_scaler().unscale(model)) continue;
        if (how == "unclipped share" || how == "unscaled share") torch::nn::utils::clip_grad_norm_(parameters, 1e6);
        for (const at::Tensor& each : parameters) {
            if (how == "logged share" && each.grad().defined()) each.grad().detach().mul(each.grad().detach()).sum();
        }
        if (how == "summed share") {
            double squares = 0;
            for (const at::Tensor& each : parameters)
                squares += each.grad().defined() ? each.grad().data().square().sum().item<double>() : 0;
            const double factor = std::min(1.0, (step == 0 ? 0.01 : 1e6) / std::sqrt(co_await run.total(squares)));
            for (const at::Tensor& each : parameters) {
                if (each.grad().defined()) each.grad().data().mul_(factor);
            }
        }
        if (how == "clamped share") torch::nn::utils::clip_grad_value_(parameters, 1e6);
        if (how == "direct step") optimizer.step();
        if (how != "direct step") co_await replicas.step(optimizer);
    }
}

TEST_CASE("a loop that cannot match one process is refused with the remedy", "[libtorch]") {
    group peers(2);
    const auto outcome = [&peers](const char* how) { return failure_of(peers[0], train::run(on_ranks(2), fn<diverge>, how)); };
    CHECK(outcome("nothing") == "no failure");
    CHECK_THAT(outcome("unfrozen"), Contains("no optimizer has it"));
    CHECK_THAT(outcome("direct step"), Contains("instead of optimizer.step()"));
    CHECK_THAT(outcome("clipped share"), Contains("clip over the model's parameters"));
    for (const char* how : {"unclipped share", "unscaled share"}) CHECK_THAT(outcome(how), Contains("clip over the model's parameters"));
    for (const char* how : {"clamped share", "logged share", "summed share"}) CHECK(outcome(how) == "no failure");
    CHECK_THAT(outcome("cleared share"), Contains("zero_grad() on the model"));
    CHECK_THAT(outcome("outside"), Contains("register it in the model"));
    CHECK_THAT(outcome("added"), Contains("create again"));
    CHECK_THAT(outcome("frozen differently"), Contains("frozen different parameters"));
    CHECK_THAT(outcome("local"), Contains("end the step with data_parallel::backward"));
    CHECK_THAT(outcome("no cursor"), Contains("accumulate(loss, weight)"));
}

task<void> clip_each_tensor(train::session& run) {
    torch::nn::Sequential model(torch::nn::Linear(3, 3), torch::nn::Linear(3, 3), torch::nn::Linear(3, 3));
    auto replicas = co_await libtorch::data_parallel::create(run, *model, {.shard_optimizer = true});
    optim::SGD optimizer(replicas.parameters(), 0.1);
    const at::Tensor loss = model->forward(at::ones({1, 3})).sum();
    co_await replicas.backward(loss);
    for (const at::Tensor& each : replicas.parameters()) torch::nn::utils::clip_grad_norm_(each, 1e6);
    co_await replicas.step(optimizer);
}

TEST_CASE("a sharded optimizer allows clipping each tensor by its own norm", "[libtorch]") {
    group peers(2);
    CHECK(failure_of(peers[0], train::run(on_ranks(2), fn<clip_each_tensor>)) == "no failure");
}

task<void> act_on_ranks(train::session& run, sharding sharded, std::string how, std::size_t acting) {
    network model;
    const libtorch::data_parallel_options options{.shard_optimizer = sharded == sharding::optimizer,
                                                  .shard_parameters = sharded == sharding::parameters};
    auto replicas = co_await libtorch::data_parallel::create(run, model, options);
    optim::SGD optimizer(replicas.parameters(), 0.1);
    const auto compute = [&model] { return model.loss({1, 2}); };
    for (int step = 0; step < 3; ++step) {
        const at::Tensor loss = co_await replicas.forward(compute);
        co_await replicas.backward(loss);
        const std::string action = step == 1 && run.rank() < acting ? how : "";
        if (action == "schedule") optimizer.param_groups()[0].options().set_lr(0.05);
        if (action == "clear" || action == "zero") model.zero_grad(action == "clear");
        co_await replicas.step(optimizer);
        if (action == "load") libtorch::load_state_dict(model, libtorch::state_dict(network(2)));
    }
}

TEST_CASE("an update that only some ranks make is refused", "[libtorch]") {
    group peers(2);
    for (const sharding sharded : {sharding::none, sharding::optimizer, sharding::parameters}) {
        for (const char* how : {"schedule", "clear", "zero", "load"}) {
            CAPTURE(sharded, how);
            const auto outcome = [&](std::size_t acting) {
                return failure_of(peers[0], train::run(on_ranks(2), fn<act_on_ranks>, sharded, how, acting));
            };
            CHECK_THAT(outcome(1), Contains("update the model differently") || Contains("on some ranks only"));
            CHECK(outcome(2) == "no failure");
        }
    }
}

task<double> spread_with_uneven_hook(train::session& run) {
    network model;
    auto replicas = co_await libtorch::data_parallel::create(run, model);
    if (run.rank() == 0) model.first.register_hook([](const at::Tensor& in) { return in + at::rand_like(in); });
    const std::vector<std::int64_t> samples(1, 3);
    co_await replicas.backward(model.loss(samples));
    const double mine = model.first.grad().sum().item<double>();
    co_return co_await run.total(run.rank() == 0 ? mine : -mine);
}

TEST_CASE("a random hook that only one rank has leaves the replicas equal", "[libtorch]") {
    group peers(2);
    CHECK(peers[0].run(train::run(on_ranks(2), fn<spread_with_uneven_hook>)) == 0);
}

}  // namespace covey_test_libtorch_loops
