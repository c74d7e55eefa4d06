// Sharded parameters: their memory, their checkpoints, and the loops that are refused. The random loops cover them too.
#include <libtorch/support.hpp>

#include <c10/core/CPUAllocator.h>
#include <torch/nn/modules/linear.h>
#include <torch/nn/utils/clip_grad.h>
#include <torch/optim/adagrad.h>
#include <torch/optim/adam.h>
#include <torch/optim/adamw.h>
#include <torch/optim/rmsprop.h>
#include <torch/optim/sgd.h>

#include <filesystem>
#include <mutex>
#include <sstream>
#include <unordered_map>

namespace covey_test_libtorch_sharding {

using namespace covey_test_libtorch;
using Catch::Contains;

/// Counts the bytes of all tensors that the process allocates during its lifetime.
class memory_meter final : public c10::Allocator {
public:
    memory_meter() { c10::SetCPUAllocator(this); }
    memory_meter(const memory_meter&) = delete;
    memory_meter& operator=(const memory_meter&) = delete;
    ~memory_meter() override { c10::SetCPUAllocator(c10::GetDefaultCPUAllocator()); }

    c10::DataPtr allocate(std::size_t bytes) override {
        void* const memory = c10::GetDefaultCPUAllocator()->raw_allocate(bytes);
        const std::lock_guard lock(mutex);
        live += sizes[memory] = bytes;
        peak = std::max(peak, live);
        return {memory, memory, &release, at::kCPU};
    }
    void copy_data(void* to, const void* from, std::size_t bytes) const override { default_copy_data(to, from, bytes); }

    static double take_peak() {
        const std::lock_guard lock(mutex);
        return static_cast<double>(std::exchange(peak, 0));
    }

private:
    static void release(void* memory) {
        const std::lock_guard lock(mutex);
        live -= std::exchange(sizes[memory], 0);
        c10::GetDefaultCPUAllocator()->raw_deallocate(memory);
    }

    static inline std::mutex mutex;
    static inline std::unordered_map<void*, std::size_t> sizes;
    static inline std::size_t live = 0, peak = 0;
};

constexpr std::int64_t width = 255;  // so that the pieces are padded

// [model]
struct deep_network : torch::nn::Module {
    explicit deep_network(const train::session* run) {
        for (int i = 0; i < 16; ++i) {
            layers.push_back(register_module(std::to_string(i), torch::nn::Linear(width, width)));
            if (run != nullptr) libtorch::shard(*layers.back(), *run);  // no rank ever holds all layers
        }
    }

    at::Tensor forward(at::Tensor x) {
        for (torch::nn::Linear& layer : layers) x = x + libtorch::with_parameters(*layer, [&] { return layer(x).tanh(); });
        return x;
    }

    std::vector<torch::nn::Linear> layers;
};
// [/model]

void initialize(deep_network& model) {
    double salt = 0;
    for (torch::nn::Linear& layer : model.layers)
        libtorch::load_state_dict(*layer, {{"weight", pattern(width, width, ++salt).div(50)}, {"bias", pattern(1, width, salt)[0]}});
}

at::Tensor loss_of(deep_network& model, const train::batch& batch) {
    return model.forward(pattern(10, width, 0.3).index_select(0, at::tensor(batch.indices))).square().mean();
}

constexpr train::cursor_options data{.samples = 10, .batch = 10};
constexpr double rate = 1e-5;

/// Takes two steps, and returns the gradients of a third pass if asked.
task<libtorch::tensor_map> train_deep(train::session& run, bool returns_gradients) {
    // [create]
    deep_network model(&run);
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.shard_parameters = true});
    torch::optim::Adam optimizer(replicas.parameters(), rate);
    // [/create]
    initialize(model);
    train::cursor cursor(data);
    for (int step = 0; step < 3; ++step) {
        if (step != 0) co_await replicas.step(optimizer);
        // [pass]
        const train::batch batch = cursor.next(run.rank(), run.size());
        const at::Tensor loss = co_await replicas.forward([&] { return loss_of(model, batch); });
        co_await replicas.backward(loss, batch.weight());
        // [/pass]
    }
    if (!returns_gradients) co_return libtorch::tensor_map();
    for (const at::Tensor& each : model.parameters()) each.detach().copy_(each.grad());
    co_return co_await replicas.state_dict();
}

void train_alone(deep_network& model) {
    initialize(model);
    torch::optim::Adam optimizer(model.parameters(), rate);
    train::cursor cursor(data);
    for (int step = 0; step < 3; ++step) {
        if (step != 0) optimizer.step();
        optimizer.zero_grad();
        loss_of(model, cursor.next(0, 1)).backward();
    }
}

TEST_CASE("with sharded parameters, each of four ranks needs at most 0.4 of the memory, and the gradients are the same", "[libtorch]") {
    group peers(4);
    std::optional<memory_meter> meter(std::in_place);
    {
        deep_network measured(nullptr);
        train_alone(measured);
    }
    const double alone = memory_meter::take_peak();
    peers[0].run(train::run(on_ranks(4), fn<train_deep>, false));
    const double per_rank = memory_meter::take_peak() / 4;
    meter.reset();
    CAPTURE(alone, per_rank);
    CHECK(alone >= width * width * 16 * 4 * sizeof(float));  // parameters, gradients and two moments
    CHECK((per_rank >= 0.2 * alone && per_rank <= 0.4 * alone));

    deep_network model(nullptr);
    train_alone(model);
    const libtorch::tensor_map found = peers[0].run(train::run(on_ranks(4), fn<train_deep>, true));
    for (const auto& each : model.named_parameters()) {
        CAPTURE(each.key());
        CHECK((found.at(each.key()) - each->grad()).norm().item<double>() <= 1e-4 * each->grad().norm().item<double>());
    }
}

task<libtorch::tensor_map> take_steps(train::session& run, bool is_sharded, std::uint64_t last) {
    network model;
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.shard_parameters = is_sharded});
    torch::optim::Adam optimizer(replicas.parameters(), 0.01);
    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) co_await replicas.load(saved, optimizer);
    const train::batch batch = train::cursor(data).next(run.rank(), run.size());
    const auto compute = [&] { return model.loss(batch.indices); };
    for (std::uint64_t step = saved ? saved.step() : 0; step < last; ++step) {
        co_await replicas.forward(compute);  // as an evaluation would, without a backward pass
        const at::Tensor first = co_await replicas.forward(compute), second = co_await replicas.forward(compute);
        co_await replicas.backward(first, batch.weight());
        co_await replicas.backward(second, batch.weight());
        co_await replicas.step(optimizer);
    }
    train::checkpoint to(last);
    replicas.save(to, optimizer);
    co_await run.save(std::move(to));
    co_return co_await replicas.state_dict();
}

TEST_CASE("the frozen checkpoint of three sharded ranks resumes on other teams, and loads into a plain model", "[libtorch]") {
    group peers(4);
    const temporary_directory folder, uninterrupted;
    std::filesystem::copy(covey_test::program("../corpus/libtorch/checkpoints-v1-pieces"), folder.path(),
                          std::filesystem::copy_options::recursive);
    std::uint64_t last = 2;
    for (const auto& [ranks, is_sharded] : {std::pair{4U, true}, {2U, false}, {3U, true}, {1U, true}, {2U, true}})
        peers[0].run(train::run(continuing(ranks, folder.path()), fn<take_steps>, is_sharded, ++last));

    network model;
    const train::saved_checkpoint saved = peers[0].run(train::list_checkpoints(storage::store::open(folder.path()))).at(0);
    peers[0].run(libtorch::load_model(saved, model));
    const libtorch::tensor_map expected = peers[0].run(train::run(on_ranks(1, uninterrupted.path()), fn<take_steps>, false, last));
    for (const auto& each : libtorch::state_dict(model)) CHECK(each.second.allclose(expected.at(each.first), 0, 1e-4));

    torch::nn::Module other;
    other.register_parameter("first", at::zeros({8, 5}));
    CHECK_THAT(failure_of(peers[0], libtorch::load_model(saved, other, {.allow_unused = true})),
               Contains("has shape [5, 8] in the checkpoint"));
}

void use_as_whole(network& model, const std::string& how) {
    const at::Tensor weight = model.first.detach();
    if (how == "unclipped") torch::nn::utils::clip_grad_norm_(model.parameters(), 1e6);
    if (how == "derived") model.first.grad().clone().abs().max();
    if (how == "compared") weight.equal(weight);
    if (how == "random") weight.normal_();
    if (how == "copied") at::zeros({5, 8}).copy_(weight);
    if (how == "broadcast") weight.add_(model.rare.detach());
    if (how == "pointer") weight.const_data_ptr<float>();
    if (how == "serialized") train::checkpoint(1).put("weight", weight);
    if (how != "archived") return;
    torch::serialize::OutputArchive archive;
    std::ostringstream bytes;
    model.save(archive);
    archive.save_to(bytes);
}

task<void> misuse(train::session& run, std::string how) {
    network model;
    const at::Tensor gains = model.register_parameter("gains", at::ones({2}), false);  // its pieces could be broadcast
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.shard_parameters = true});
    torch::optim::Adam optimizer(replicas.parameters(), 0.01);
    const std::vector<std::int64_t> samples(1, 1 + static_cast<std::int64_t>(run.rank()));
    const auto compute = [&] {
        at::Tensor loss = model.loss(samples), escaped = at::zeros({});
        const auto leak = [&] {
            if (how == "escaped sum") escaped = model.rare.sum();
            if (how == "escaped square") escaped = model.rare.square().sum();
            if (how == "escaped frozen") escaped = (loss.repeat({2}) * gains).sum();
            if (how == "nested") model.loss(samples);
            return model.rare.sum();
        };
        if (how != "skipped call" || run.rank() == 0) libtorch::with_parameters({model.rare, gains}, leak);
        if (how == "outside") loss = loss + model.rare.sum();
        return loss + escaped;
    };
    if (how == "no forward") compute();
    if (how == "state_dict") libtorch::state_dict(model);
    for (int step = 0; step < 2; ++step) {
        at::Tensor loss = co_await replicas.forward(compute);
        if (how == "penalty") loss = loss + model.first.square().sum();
        if (how == "plain") loss.backward();
        if (how == "accumulate") replicas.accumulate(loss, 0.5);
        co_await replicas.backward(loss);
        if (how == "twice") co_await replicas.backward(loss);
        if (how == "clipped") torch::nn::utils::clip_grad_norm_(model.parameters(), 0.01);
        use_as_whole(model, how);
        if (how == "direct step") optimizer.step();
        if (how != "direct step") co_await replicas.step(optimizer);
    }
}

TEST_CASE("a loop that sharded parameters would make wrong is refused with the remedy", "[libtorch]") {
    group peers(2);
    const auto outcome = [&peers](const char* how) { return failure_of(peers[0], train::run(on_ranks(2), fn<misuse>, how)); };
    CHECK(outcome("nothing") == "no failure");
    for (const char* how : {"outside", "escaped sum", "escaped square", "escaped frozen", "penalty"}) {
        CAPTURE(how);
        CHECK_THAT(outcome(how), Contains("outside with_parameters"));
    }
    for (const char* how : {"plain", "accumulate", "twice"}) CHECK_THAT(outcome(how), Contains("backward for every micro-batch"));
    for (const char* how : {"unclipped", "derived", "compared", "random", "copied", "broadcast", "pointer", "serialized", "archived"}) {
        CAPTURE(how);
        CHECK_THAT(outcome(how), Contains("needs a whole tensor"));
    }
    CHECK_THAT(outcome("nested"), Contains("nested"));
    CHECK_THAT(outcome("skipped call"), Contains("different calls"));
    CHECK_THAT(outcome("no forward"), Contains("within data_parallel::forward"));
    CHECK_THAT(outcome("state_dict"), Contains("data_parallel::state_dict()"));
    CHECK_THAT(outcome("clipped"), Contains("data_parallel::clip_grad_norm"));
    CHECK_THAT(outcome("direct step"), Contains("instead of optimizer.step()"));
}

/// Returns the moving average of a model that five optimizers train in turn, from gradients with an infinity that is replaced.
task<libtorch::tensor_map> train_average(train::session& run, bool is_sharded) {
    namespace optim = torch::optim;
    network model(1, at::kDouble), average(2, at::kDouble);
    const at::Tensor gain = model.register_parameter("gain", at::ones({}, at::kDouble));
    average.register_parameter("gain", at::zeros({}, at::kDouble));
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.shard_parameters = is_sharded});
    auto averages = co_await libtorch::data_parallel::create(run, average, {.shard_parameters = is_sharded});
    const tensors all = model.parameters();
    optim::SGD sgd(all, optim::SGDOptions(0.01).momentum(0.9).nesterov(true));
    optim::Adam adam(all, optim::AdamOptions().amsgrad(true).weight_decay(0.1));
    optim::AdamW adamw(all, optim::AdamWOptions().amsgrad(true));
    optim::RMSprop rmsprop(all, optim::RMSpropOptions().centered(true).momentum(0.5));
    optim::Adagrad adagrad(all, optim::AdagradOptions().weight_decay(0.1));
    const std::array<optim::Optimizer*, 5> optimizers{&sgd, &adam, &adamw, &rmsprop, &adagrad};
    const auto compute = [&] {
        const at::Tensor loss = model.loss({0, 1, 2});
        return libtorch::with_parameters({gain, model.first}, [&] { return loss * gain + model.first[0][0] * HUGE_VAL; });
    };
    for (std::size_t step = 0; step < 10; ++step) {
        const at::Tensor loss = co_await replicas.forward(compute);
        co_await replicas.backward(loss);
        model.first.grad().nan_to_num_(0, 1, -1);
        co_await replicas.step(*optimizers.at(step % 5));
        for (std::size_t i = 0; i < all.size(); ++i) average.parameters()[i].detach().lerp_(all[i].detach(), 0.3);
    }
    co_return co_await averages.state_dict();
}

TEST_CASE("libtorch's optimizers and a moving average give the same result with sharded parameters", "[libtorch]") {
    group peers(3);
    const libtorch::tensor_map found = peers[0].run(train::run(on_ranks(3), fn<train_average>, true));
    for (const auto& each : peers[0].run(train::run(on_ranks(1), fn<train_average>, false)))
        CHECK(found.at(each.first).allclose(each.second, 1e-7, 1e-8));
}

/// Returns how many ranks take a step whose gradient overflows in one element, or else how many keep the graph of an old forward pass.
task<double> count_faults(train::session& run, bool overflows) {
    network model;
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.shard_parameters = true});
    const at::Tensor first = at::full({}, HUGE_VAL);
    at::Tensor factor = first, loss;
    const auto scaled = [&] { return model.rare[0][0] * factor; };
    const auto compute = [&] { return libtorch::with_parameters({model.rare}, scaled); };
    for (int pass = 0; pass < (overflows ? 1 : 3); ++pass) {
        loss = co_await replicas.forward(compute);
        factor = at::ones({});
    }
    if (overflows) co_await replicas.backward(loss);
    const bool is_faulty = overflows ? libtorch::loss_scaler().unscale(model) : first.use_count() != 1;
    co_return co_await run.total(is_faulty ? 1 : 0);
}

TEST_CASE("all ranks skip a step whose gradient overflows in one piece", "[libtorch]") {
    group peers(2);
    CHECK(peers[0].run(train::run(on_ranks(2), fn<count_faults>, true)) == 0);
}

TEST_CASE("a sharded forward pass is freed with its result, while a later result lives", "[libtorch]") {
    group peers(2);
    CHECK(peers[0].run(train::run(on_ranks(2), fn<count_faults>, false)) == 0);
}

}  // namespace covey_test_libtorch_sharding
