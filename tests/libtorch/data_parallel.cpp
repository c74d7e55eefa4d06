// Data-parallel training equals training in one process.
#include <libtorch/support.hpp>

#include <torch/optim/adagrad.h>
#include <torch/optim/adam.h>
#include <torch/optim/adamw.h>
#include <torch/optim/rmsprop.h>
#include <torch/optim/sgd.h>

#include <filesystem>

namespace covey_test_libtorch_parallel {

using namespace covey_test_libtorch;
using Catch::Contains;

struct setup {
    std::uint64_t samples = 11;
    std::uint64_t bucket_bytes = 1;
    libtorch::precision wire = libtorch::precision::native;
    at::ScalarType type = at::kFloat;
    int backward_passes = 1;
};

/// Returns the gradients of the last rank.
task<tensors> gradients_of(train::session& run, setup how) {
    network model(1 + static_cast<double>(run.rank()), how.type);
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.bucket_bytes = how.bucket_bytes, .gradients = how.wire});
    const train::batch batch = train::cursor({.samples = how.samples, .batch = how.samples, .shuffle = false}).next(run.rank(), run.size());
    for (int round = 0; round < 2; ++round) {  // the second starts with zeroed gradients that are views of the buckets
        model.zero_grad(false);
        for (int pass = 1; pass < how.backward_passes; ++pass) model.loss(batch.indices).div(how.backward_passes).backward();
        co_await replicas.backward(model.loss(batch.indices).div(how.backward_passes), batch.weight());
    }
    const tensors gradients = model.gradients();
    const auto group = libtorch::make_cpu_group(run.group());
    for (const at::Tensor& each : gradients) {
        if (each.defined()) co_await group->broadcast(each, run.size() - 1);
    }
    co_return gradients;
}

TEST_CASE("gradients match one process within rounding", "[libtorch]") {
    group peers(3);
    const auto check = [&peers](std::size_t ranks, const setup& how, double tolerance) {
        CAPTURE(ranks, how.samples, how.bucket_bytes, how.wire, how.type, how.backward_passes);
        check_close(peers[0].run(train::run(on_ranks(ranks), fn<gradients_of>, how)), expected_gradients(how.samples), tolerance);
    };
    for (const std::size_t ranks : {1U, 2U, 3U}) check(ranks, {}, 1e-6);
    check(3, {.bucket_bytes = 1 << 20}, 1e-6);
    check(3, {.samples = 2}, 1e-6);  // the last rank has none
    check(3, {.backward_passes = 3}, 1e-6);
    check(3, {.wire = libtorch::precision::half}, 1e-3);
    check(3, {.wire = libtorch::precision::bfloat16}, 1e-2);
    check(2, {.type = at::kDouble}, 1e-6);
    check(2, {.type = at::kHalf}, 5e-3);
    check(2, {.type = at::kBFloat16}, 3e-2);
}

/// Holds up the backward pass at the first layer until the last layer's bucket has been reduced.
class observed_group final : public libtorch::tensor_group {
public:
    explicit observed_group(const covey::cpu_group& ranks) : m_ranks(libtorch::make_cpu_group(ranks)) {}
    task<void> all_reduce(at::Tensor tensor) override {
        co_await m_ranks->all_reduce(std::move(tensor));
        reduced.add();
    }
    task<void> broadcast(at::Tensor tensor, std::size_t root) override { return m_ranks->broadcast(std::move(tensor), root); }

    covey_test_call::counter reduced;

private:
    std::shared_ptr<libtorch::tensor_group> m_ranks;
};

task<bool> overlaps(train::session& run) {
    network model;
    const auto observed = std::make_shared<observed_group>(run.group());
    bool was_reduced = false;
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.bucket_bytes = 1}, observed);
    model.first = model.first.clone();  // the hooks of a parameter itself run after its reduction
    model.first.register_hook([&](const at::Tensor& /*gradient*/) { was_reduced = observed->reduced.reaches(1); });
    const std::vector<std::int64_t> samples(2, 1);
    co_await replicas.backward(model.loss(samples));
    co_return was_reduced;
}

TEST_CASE("a bucket is reduced while the backward pass still runs, with one worker thread", "[libtorch]") {
    group peers(2);
    CHECK(peers[0].run(train::run(on_ranks(2), fn<overlaps>)));
}

std::unique_ptr<torch::optim::Optimizer> make_optimizer(const std::string& name, const tensors& parameters) {
    namespace optim = torch::optim;
    if (name == "SGD") return std::make_unique<optim::SGD>(parameters, optim::SGDOptions(0.1).momentum(0.9));
    if (name == "AdamW") return std::make_unique<optim::AdamW>(parameters, optim::AdamWOptions(0.01).amsgrad(true));
    if (name == "Adagrad") return std::make_unique<optim::Adagrad>(parameters, optim::AdagradOptions(0.01).lr_decay(0.1));
    if (name == "RMSprop") return std::make_unique<optim::RMSprop>(parameters, optim::RMSpropOptions(0.001).momentum(0.5).centered(true));
    return std::make_unique<optim::Adam>(parameters, 0.01);
}

constexpr train::cursor_options data{.samples = 20, .batch = 7};

void decay_rate(torch::optim::Optimizer& optimizer) {
    auto& options = optimizer.param_groups()[0].options();
    options.set_lr(options.get_lr() * 0.9);
}

tensors train_alone(const std::string& optimizer_name, int steps) {
    const network model;
    const auto optimizer = make_optimizer(optimizer_name, {model.unused, model.first, model.rare, model.tied});
    train::cursor cursor(data);
    for (int step = 0; step < steps; ++step) {
        optimizer->zero_grad();
        model.loss(cursor.next(0, 1).indices).backward();
        optimizer->step();
        decay_rate(*optimizer);
    }
    return model.parameters();
}

struct trained {
    tensors parameters;
    double states = 0;  // on all ranks
    double seen = 0;    // the sum of the ranks' buffers
};

task<trained> take_four_steps(train::session& run, std::string optimizer_name, bool is_sharded) {
    network model(1 + static_cast<double>(run.rank()));
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.bucket_bytes = 100, .shard_optimizer = is_sharded});
    const auto optimizer = make_optimizer(optimizer_name, replicas.parameters());
    train::cursor cursor(data);
    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) {
        co_await replicas.load(saved, *optimizer);
        cursor.seek(co_await saved.get<train::position>("position"));
    } else {
        model.seen.zero_();
    }
    for (int step = 0; step < 4; ++step) {
        const train::batch batch = cursor.next(run.rank(), run.size());
        model.seen.add_(1 + static_cast<double>(run.rank()));
        co_await replicas.backward(model.loss(batch.indices), batch.weight());
        co_await replicas.step(*optimizer);
        decay_rate(*optimizer);
    }
    train::checkpoint checkpoint(cursor.where().step);
    replicas.save(checkpoint, *optimizer);
    checkpoint.put("position", cursor.where());
    co_await run.save(std::move(checkpoint));

    trained result;
    result.parameters = model.parameters();
    result.states = co_await run.total(static_cast<double>(optimizer->state().size()));
    result.seen = co_await run.total(model.seen.item<double>());
    co_return result;
}

TEST_CASE("a model and its optimizer resume on other team sizes, sharded or not, as if never interrupted", "[libtorch]") {
    const std::string optimizer = GENERATE("Adam", "AdamW", "SGD", "RMSprop", "Adagrad");
    CAPTURE(optimizer);
    group peers(3);
    const temporary_directory folder;
    const double with_state = optimizer == "Adagrad" ? 4 : 3;  // Adagrad also has a state for the unused parameter
    int steps = 0;
    for (const auto& [ranks, is_sharded] : {std::pair{3U, true}, {2U, true}, {2U, false}, {3U, true}}) {
        const trained result = peers[0].run(train::run(continuing(ranks, folder.path()), fn<take_four_steps>, optimizer, is_sharded));
        steps += 4;
        check_close(result.parameters, train_alone(optimizer, steps), 1e-4);
        CHECK(result.states == with_state * (is_sharded ? 1 : ranks));
        CHECK(result.seen == steps * static_cast<double>(ranks));
    }
}

TEST_CASE("a libtorch checkpoint of format 1 resumes, but not into another model or optimizer", "[libtorch]") {
    group peers(2);
    const temporary_directory folder;
    std::filesystem::copy(covey_test::program("../corpus/libtorch/checkpoints-v1"), folder.path(),
                          std::filesystem::copy_options::recursive);
    const train::run_options options = continuing(1, folder.path());
    CHECK_THAT(failure_of(peers[0], train::run(options, fn<take_four_steps>, "SGD", false)), Contains("state of Adam, not of SGD"));
    check_close(peers[0].run(train::run(options, fn<take_four_steps>, "Adam", false)).parameters, train_alone("Adam", 8), 1e-4);

    torch::nn::Module other;
    other.register_parameter("first", at::zeros({8}));
    const train::saved_checkpoint saved = peers[0].run(train::list_checkpoints(storage::store::open(folder.path()))).at(0);
    CHECK_THAT(failure_of(peers[0], libtorch::load_model(saved, other, {.allow_unused = true})),
               Contains("\"model/first\" has shape [5, 8] in the checkpoint"));
}

/// Draws `ahead` batches before the first pass.
task<tensors> weigh_by_cursor(train::session& run, bool is_sharded, int ahead) {
    network model;
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.shard_parameters = is_sharded});
    torch::optim::SGD optimizer(replicas.parameters(), 0.5);
    train::cursor cursor({.samples = 9, .batch = 7});
    for (int i = 0; i < ahead; ++i) cursor.next(run.rank(), run.size());
    for (int step = 0; step < 3; ++step) {
        const train::batch batch = cursor.next(run.rank(), run.size());
        const auto compute = [&] { return model.loss(batch.indices); };
        const at::Tensor loss = co_await replicas.forward(compute);
        co_await replicas.backward(loss);
        co_await replicas.step(optimizer);
    }
    const libtorch::tensor_map all = co_await replicas.snapshot();
    co_return all.empty() ? tensors() : tensors{all.at("first"), all.at("rare"), all.at("tied")};
}

TEST_CASE("backward without a weight takes that of the cursor's batch, or refuses to guess it", "[libtorch]") {
    group peers(3);
    const tensors expected = peers[0].run(train::run(on_ranks(1), fn<weigh_by_cursor>, false, 0));
    for (const bool is_sharded : {false, true})
        check_close(peers[0].run(train::run(on_ranks(3), fn<weigh_by_cursor>, is_sharded, 0)), expected, 1e-5);
    CHECK_THAT(failure_of(peers[0], train::run(on_ranks(3), fn<weigh_by_cursor>, false, 1)), Contains("backward(loss, batch.weight())"));
}

task<void> misuse(train::session& run, std::string how) {
    network model;
    if (how == "models" && run.rank() == 1) model.register_parameter("extra", at::zeros({1}));
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.bucket_bytes = 1, .shard_optimizer = true});
    if (how == "loss") co_await replicas.backward(at::scalar_tensor(1));
    const auto optimizer = make_optimizer("SGD", model.parameters());
    co_await replicas.step(*optimizer);
}

TEST_CASE("mistakes in data-parallel training fail with their cause", "[libtorch]") {
    group peers(2);
    const auto outcome = [&peers](const char* how) { return failure_of(peers[0], train::run(on_ranks(2), fn<misuse>, how)); };
    CHECK_THAT(outcome("models"), Contains("the ranks have different models"));
    CHECK_THAT(outcome("loss"), Contains("does not require grad"));
    CHECK_THAT(outcome("optimizer"), Contains("construct the optimizer from data_parallel::parameters()"));
}

}  // namespace covey_test_libtorch_parallel
