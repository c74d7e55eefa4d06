// How sharded parameters are bucketed, and how many collective operations that leaves.
#include <libtorch/support.hpp>

#include <covey/core/random.hpp>
#include <covey/libtorch/detail/piece_buckets.hpp>

#include <torch/nn/modules/batchnorm.h>
#include <torch/nn/modules/linear.h>
#include <torch/nn/modules/normalization.h>
#include <torch/optim/sgd.h>

namespace covey_test_libtorch_collectives {

using namespace covey_test_libtorch;
using torch::nn::LayerNorm;
using torch::nn::Linear;

constexpr std::int64_t width = 16, words = 11, length = 4;

struct block : torch::nn::Module {
    at::Tensor forward(at::Tensor x) {
        const tensors parts = attend(before(x)).chunk(3, -1);
        x = x + project(parts[0].matmul(parts[1].transpose(-1, -2)).softmax(-1).matmul(parts[2]));
        return x + down(up(between(x)).tanh());
    }

    LayerNorm before = register_module("before", LayerNorm(std::vector{width}));
    Linear attend = register_module("attend", Linear(width, 3 * width));
    Linear project = register_module("project", Linear(width, width));
    LayerNorm between = register_module("between", LayerNorm(std::vector{width}));
    Linear up = register_module("up", Linear(width, 4 * width));
    Linear down = register_module("down", Linear(4 * width, width));
};

/// Has 28 tensors, and uses the embedding for its output too.
struct transformer : torch::nn::Module {
    transformer() {
        to(at::kDouble);
        double salt = 0;
        for (const at::Tensor& each : parameters()) each.detach().copy_(pattern(1, each.numel(), ++salt).view(each.sizes()).div(4));
    }

    at::Tensor loss(const train::batch& batch) {
        const at::Tensor text = at::tensor(batch.indices).view({-1, 1}).add(at::arange(length)).square().remainder(words);
        at::Tensor x = libtorch::with_parameters({embedding, positions}, [&] { return at::embedding(embedding, text) + positions; });
        for (const auto& each : {first, second}) x = libtorch::with_parameters(*each, [&] { return each->forward(x); });
        x = libtorch::with_parameters({embedding, last->weight, last->bias}, [&] { return last(x).matmul(embedding.t()); });
        return at::cross_entropy_loss(x.view({-1, words}), text.flip(1).flatten());
    }

    at::Tensor embedding = register_parameter("embedding", at::zeros({words, width}));
    at::Tensor positions = register_parameter("positions", at::zeros({length, width}));
    std::shared_ptr<block> first = register_module("first", std::make_shared<block>());
    std::shared_ptr<block> second = register_module("second", std::make_shared<block>());
    LayerNorm last = register_module("last", LayerNorm(std::vector{width}));
};

class counting_group final : public libtorch::tensor_group {
public:
    explicit counting_group(const covey::cpu_group& ranks) : m_ranks(libtorch::make_cpu_group(ranks)) {}
    task<void> all_reduce(at::Tensor tensor) override { return counted(m_ranks->all_reduce(std::move(tensor))); }
    task<void> broadcast(at::Tensor tensor, std::size_t root) override { return counted(m_ranks->broadcast(std::move(tensor), root)); }
    task<void> all_gather(at::Tensor rows) override { return counted(m_ranks->all_gather(std::move(rows))); }
    task<void> reduce_scatter(at::Tensor rows) override { return counted(m_ranks->reduce_scatter(std::move(rows))); }

    std::uint64_t operations = 0;

private:
    task<void> counted(task<void> operation) {
        ++operations;
        return operation;
    }

    std::shared_ptr<libtorch::tensor_group> m_ranks;
};

struct trained {
    libtorch::tensor_map model;
    std::vector<std::uint64_t> operations, tensor_operations;  // of each step; the former include the latter
};

task<trained> take_steps(train::session& run, bool is_sharded, std::size_t bucket_bytes) {
    transformer model;
    const auto counting = std::make_shared<counting_group>(run.group());
    const libtorch::data_parallel_options options{.bucket_bytes = bucket_bytes, .shard_parameters = is_sharded};
    auto replicas = co_await libtorch::data_parallel::create(run, model, options, counting);
    torch::optim::SGD optimizer(replicas.parameters(), 0.1);
    train::cursor cursor({.samples = 14, .batch = 7});
    trained result;
    for (int step = 0; step < 5; ++step) {
        const std::uint64_t before = run.operations();
        counting->operations = 0;
        const train::batch batch = cursor.next(run.rank(), run.size());
        const auto compute = [&] { return model.loss(batch); };
        const at::Tensor loss = co_await replicas.forward(compute);
        co_await replicas.backward(loss, batch.weight());
        co_await replicas.clip_grad_norm(0.5);
        co_await replicas.step(optimizer);
        result.operations.push_back(run.operations() - before);
        result.tensor_operations.push_back(counting->operations);
    }
    result.model = co_await replicas.state_dict();
    co_return result;
}

TEST_CASE("a sharded step of a model with 28 tensors needs at most 15 collectives, and matches one process", "[libtorch]") {
    using counts = std::vector<std::uint64_t>;
    group peers(3);
    const std::size_t usual = libtorch::data_parallel_options().bucket_bytes;
    const libtorch::tensor_map expected = peers[0].run(train::run(on_ranks(1), fn<take_steps>, false, usual)).model;
    REQUIRE(expected.size() == 28);
    // All tensors are small, then only the vectors, as in a large model, and then none.
    for (const std::size_t bucket_bytes : {usual, std::size_t{32'000}, std::size_t{1}}) {
        const trained found = peers[0].run(train::run(on_ranks(3), fn<take_steps>, true, bucket_bytes));
        CAPTURE(bucket_bytes);
        const bool is_small = bucket_bytes == usual;
        // The first step has no plan yet, and compares the seeds.
        CHECK(found.operations == (is_small ? counts{9, 7, 7, 7, 7} : counts{21, 15, 15, 15, 15}));
        CHECK(found.tensor_operations == (is_small ? counts(5, 2) : counts{11, 10, 10, 10, 10}));
        for (const auto& each : expected) CHECK(found.model.at(each.first).allclose(each.second, 0, 1e-12));
    }
}

/// Layers of different sizes, of which each pass uses those that its route names. The route "n" normalizes the batch.
struct routed_network : torch::nn::Module {
    routed_network() {
        for (std::int64_t i = 0; i < 4; ++i) {
            weights.push_back(register_parameter("weight" + std::to_string(i), pattern(1 + 9 * i, 4, 0.3).div(4).to(at::kDouble)));
            biases.push_back(register_parameter("bias" + std::to_string(i), pattern(1, 4, 0.7).to(at::kDouble)));
        }
    }

    at::Tensor loss(const train::batch& batch, std::string_view route) {
        at::Tensor x = pattern(9, 4, 0.9).to(at::kDouble).index_select(0, at::tensor(batch.indices));
        for (const char each : route) {
            if (each == 'n') {
                x = libtorch::sync_batch_norm(norm, x);
                continue;
            }
            const auto i = static_cast<std::size_t>(each - '0');
            x = libtorch::with_parameters({weights[i], biases[i]}, [&] { return x.mm(weights[i].t()).tanh().mm(weights[i]) + biases[i]; });
        }
        return (x - 0.5).square().mean();
    }

    tensors weights, biases;
    // With the default eps, it would amplify rounding errors beyond the tolerance after the narrowest layer.
    torch::nn::BatchNorm1d norm{torch::nn::BatchNormOptions(4).eps(0.1).affine(false).track_running_stats(false)};
};

/// Rank 1 takes `odd_route` in the last step, if there is one. A route that begins with "e" is only evaluated.
task<libtorch::tensor_map> follow_routes(train::session& run, bool is_sharded, std::size_t bucket_bytes, std::vector<std::string> routes,
                                         std::string odd_route) {
    routed_network model;
    const libtorch::data_parallel_options options{.bucket_bytes = bucket_bytes, .shard_parameters = is_sharded};
    auto replicas = co_await libtorch::data_parallel::create(run, model, options);
    torch::optim::SGD optimizer(replicas.parameters(), torch::optim::SGDOptions(0.05).weight_decay(0.1));
    train::cursor cursor({.samples = 9, .batch = 9});
    if (run.rank() == 1 && !odd_route.empty()) routes.back() = odd_route;
    for (const std::string_view route : routes) {
        const train::batch batch = cursor.next(run.rank(), run.size());
        const bool trains = !route.starts_with('e');
        const auto compute = [&] {
            const at::AutoGradMode mode(trains);
            return model.loss(batch, route.substr(trains ? 0 : 1));
        };
        const at::Tensor loss = co_await replicas.forward(compute);
        if (!trains) continue;
        co_await replicas.backward(loss, batch.weight());
        co_await replicas.step(optimizer);
    }
    co_return co_await replicas.state_dict();
}

TEST_CASE("sharded passes whose calls change match one process", "[libtorch][busy]") {
    group peers(3);
    for (std::uint64_t seed = 0; seed < seed_count() / 3; ++seed) {
        covey::random_source random(seed);
        std::vector<std::string> routes;
        while (routes.size() < 12) {
            std::string route(1, static_cast<char>('0' + random.below(4)));
            if (!routes.empty() && random.chance(0.5)) route = routes.back().substr(0, 2 + random.below(3));
            while (random.chance(0.6)) route += "0123n"[random.below(5)];
            if (route[0] != 'e' && random.chance(0.15)) route.insert(0, 1, 'e');
            routes.insert(routes.end(), 1 + random.below(3), route);
        }
        const std::size_t bucket_bytes = std::array{1U, 2'000U, 1U << 20U}.at(seed % 3);
        CAPTURE(seed, routes);
        const auto found = peers[0].run(train::run(on_ranks(3), fn<follow_routes>, true, bucket_bytes, routes, ""));
        for (const auto& each : peers[0].run(train::run(on_ranks(1), fn<follow_routes>, false, bucket_bytes, routes, "")))
            CHECK(found.at(each.first).allclose(each.second, 1e-7, 1e-8));
    }
}

TEST_CASE("a rank that departs from the calls of the earlier passes is refused", "[libtorch]") {
    group peers(3);
    const std::vector<std::string> routes(3, "102");
    for (const std::size_t bucket_bytes : {1U, 2'000U, 1U << 20U}) {
        for (const char* odd_route : {"10", "1023", "302", "132", "12", "e102"}) {
            CAPTURE(bucket_bytes, odd_route);
            CHECK_THAT(failure_of(peers[0], train::run(on_ranks(3), fn<follow_routes>, true, bucket_bytes, routes, odd_route)),
                       Catch::Contains("the ranks made different calls"));
        }
    }
}

/// Returns the gradient of a pass, between whose halves the model was evaluated with other parameters.
task<at::Tensor> evaluate_within_pass(train::session& run, std::size_t bucket_bytes) {
    network model;
    const libtorch::data_parallel_options options{.bucket_bytes = bucket_bytes, .shard_parameters = true};
    auto replicas = co_await libtorch::data_parallel::create(run, model, options);
    const train::batch batch = train::cursor({.samples = 11, .batch = 11, .shuffle = false}).next(run.rank(), run.size());
    const auto compute = [&] { return model.loss(batch.indices); };
    const at::Tensor loss = co_await replicas.forward(compute);
    model.tied.variable_data().mul_(2);
    co_await replicas.forward(compute);
    model.tied.variable_data().div_(2);
    co_await replicas.backward(loss, batch.weight());
    model.first.detach().copy_(model.first.grad());
    libtorch::tensor_map all = co_await replicas.state_dict();
    co_return all["first"];
}

TEST_CASE("a backward pass does not use the small parameters of another forward pass", "[libtorch]") {
    group peers(2);
    for (const std::size_t bucket_bytes : {1U, 1U << 20U})
        check_close({peers[0].run(train::run(on_ranks(2), fn<evaluate_within_pass>, bucket_bytes))}, {expected_gradients(11)[1]}, 1e-6);
}

TEST_CASE("the parameters that stay whole are the smallest, and fit into one bucket", "[libtorch]") {
    tensors parameters{at::empty({100}, at::kByte), at::empty({99}, at::kByte)};
    CHECK(libtorch::detail::small_parameters(parameters, 3200).size() == 2);
    parameters.push_back(at::empty({1500}, at::kByte));
    CHECK(libtorch::detail::small_parameters(parameters, 3200) == std::vector<std::size_t>{1});
    parameters.resize(100, at::empty({50}, at::kByte));
    const std::vector<std::size_t> found = libtorch::detail::small_parameters(parameters, 3200);
    CHECK((found.size() == 64 && found.front() == 3));
}

}  // namespace covey_test_libtorch_collectives
