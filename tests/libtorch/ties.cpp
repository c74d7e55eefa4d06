// Tensors that share memory. The random loops train them too.
#include <libtorch/support.hpp>

#include <covey/core/random.hpp>
#include <covey/libtorch/detail/footprint.hpp>

#include <torch/nn/modules/linear.h>
#include <torch/optim/sgd.h>

#include <set>

namespace covey_test_libtorch_ties {

using namespace covey_test_libtorch;
using Catch::Contains;

TEST_CASE("two views count as tied exactly if they have an element in common", "[libtorch]") {
    const at::Tensor numbers = at::arange(36).view({6, 6});
    covey::random_source random(1);
    const auto draw = [&random](std::uint64_t limit) { return static_cast<std::int64_t>(random.below(limit)); };
    for (int round = 0; round < 500; ++round) {
        tensors views;
        std::set<std::int64_t> seen;
        for (int i = 0; i < 2; ++i) {
            at::Tensor view = random.chance(0.5) ? numbers : numbers.t();
            for (const std::int64_t axis : {0, 1}) {
                if (random.chance(0.3)) continue;
                const std::int64_t begin = draw(6), end = begin + draw(6), step = 1 + draw(2);
                view = view.slice(axis, begin, end, step);
            }
            views.push_back(view);
            const at::Tensor dense = view.contiguous();
            seen.insert(dense.const_data_ptr<std::int64_t>(), dense.const_data_ptr<std::int64_t>() + dense.numel());
        }
        const bool has_common = static_cast<std::int64_t>(seen.size()) < views[0].numel() + views[1].numel();
        REQUIRE(libtorch::detail::first_tied(views)[1] == (has_common ? 0 : 1));
    }
    CHECK(libtorch::detail::first_tied(tensors{numbers[0], numbers[5], numbers.clone(), numbers.t()[2]}) ==
          std::vector<std::size_t>{0, 0, 2, 0});
}

struct two_layers : torch::nn::Module {
    void tie() { head->weight.set_data(body->weight); }

    torch::nn::Linear body = register_module("body", torch::nn::Linear(4, 4));
    torch::nn::Linear head = register_module("head", torch::nn::Linear(4, 4));
};

task<void> tie_and_step(train::session& run, bool shards_parameters, std::string how) {
    two_layers model;
    const at::Tensor flat = pattern(4, 8, 1);
    if (how == "first" || how == "before shard" || (how == "one rank" && run.rank() == 0)) model.tie();
    if (how == "buffer") model.register_buffer("row", model.body->weight.detach()[1]);
    if (how == "disjoint") {
        model.body->weight.set_data(flat.narrow(1, 0, 4));
        model.head->weight.set_data(flat.narrow(1, 4, 4));
    }
    if (how.ends_with("shard")) {
        libtorch::shard(*model.body, run);
        libtorch::shard(*model.head, run);
    }
    if (how == "after shard") model.tie();
    const libtorch::data_parallel_options options{.shard_optimizer = true, .shard_parameters = shards_parameters};
    auto replicas = co_await libtorch::data_parallel::create(run, model, options);
    if (how == "late") model.tie();
    torch::optim::SGD optimizer(replicas.parameters(), 0.1);
    const auto compute = [&] { return libtorch::with_parameters(model, [&] { return model.head(model.body(at::ones({4}))).sum(); }); };
    const at::Tensor loss = co_await replicas.forward(compute);
    co_await replicas.backward(loss);
    co_await replicas.step(optimizer);
}

TEST_CASE("a tie that sharding cannot keep is refused", "[libtorch]") {
    group peers(2);
    const auto outcome = [&peers](bool shards_parameters, const char* how) {
        return failure_of(peers[0], train::run(on_ranks(2), fn<tie_and_step>, shards_parameters, how));
    };
    for (const char* how : {"first", "before shard"})
        CHECK_THAT(outcome(true, how), Contains("\"body.weight\" and \"head.weight\" share memory"));
    CHECK_THAT(outcome(true, "buffer"), Contains("\"body.weight\" and \"row\" share memory"));
    CHECK_THAT(outcome(true, "late"), Contains("do that before it is sharded"));
    CHECK_THAT(outcome(false, "late"), Contains("tie them before data_parallel::create"));
    CHECK_THAT(outcome(false, "one rank"), Contains("different models"));
    for (const char* how : {"disjoint", "shard", "after shard"}) CHECK(outcome(true, how) == "no failure");
    for (const char* how : {"first", "buffer", "disjoint"}) CHECK(outcome(false, how) == "no failure");
}

/// Resumes, takes two steps, and saves. The weights are tied, and frozen unless they are tied after `shard`.
task<libtorch::tensor_map> train_around_tie(train::session& run, bool is_sharded, std::size_t bucket_bytes, std::string how) {
    two_layers model;
    for (const at::Tensor& each : model.parameters()) each.detach().copy_(pattern(1, each.numel(), 0.4).view(each.sizes()).div(3));
    if (is_sharded && how == "after shard") libtorch::shard(model, run);
    model.tie();
    if (how == "buffer") model.register_buffer("row", model.body->weight.detach()[1]);
    for (const at::Tensor& each : {model.body->weight, model.head->weight}) each.set_requires_grad(how == "after shard");
    const libtorch::data_parallel_options options{.bucket_bytes = bucket_bytes, .shard_parameters = is_sharded};
    auto replicas = co_await libtorch::data_parallel::create(run, model, options);
    torch::optim::SGD optimizer(model.parameters(), 0.1);
    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) co_await replicas.load(saved, optimizer);
    if (how == "one loaded") libtorch::load_state_dict(model, {{"body.weight", pattern(4, 4, 2)}}, {.allow_missing = true});
    if (how == "both loaded")
        libtorch::load_state_dict(model, {{"body.weight", pattern(4, 4, 2)}, {"head.weight", pattern(4, 4, 2)}}, {.allow_missing = true});
    const auto compute = [&] {
        const at::Tensor hidden = libtorch::with_parameters(*model.body, [&] { return model.body(at::ones({4})).tanh(); });
        return libtorch::with_parameters(*model.head, [&] { return model.head(hidden).square().sum(); });
    };
    for (int step = 0; step < 2; ++step) {
        if (how == "unfrozen" && step == 1) model.head->weight.set_requires_grad(true);
        const at::Tensor loss = co_await replicas.forward(compute);
        co_await replicas.backward(loss);
        co_await replicas.step(optimizer);
    }
    train::checkpoint to(1);
    replicas.save(to, optimizer);
    co_await run.save(std::move(to));
    co_return co_await replicas.state_dict();
}

TEST_CASE("sharded parameters may share memory as long as that gives the result of one process", "[libtorch]") {
    group peers(3);
    const auto train_twice = [&peers](std::size_t ranks, std::size_t bucket_bytes, const char* how) {
        const temporary_directory folder;
        peers[0].run(train::run(on_ranks(ranks, folder.path()), fn<train_around_tie>, ranks > 1, bucket_bytes, how));
        return peers[0].run(train::run(on_ranks(ranks, folder.path()), fn<train_around_tie>, ranks > 1, bucket_bytes, how));
    };
    for (const std::size_t bucket_bytes : {1U, 1U << 20U}) {
        for (const char* how : {"frozen", "buffer", "both loaded", "after shard"}) {
            CAPTURE(bucket_bytes, how);
            const libtorch::tensor_map found = train_twice(3, bucket_bytes, how);
            for (const auto& each : train_twice(1, bucket_bytes, how)) CHECK(found.at(each.first).allclose(each.second, 0, 1e-5));
        }
        for (const char* how : {"one loaded", "unfrozen"})
            CHECK_THROWS_WITH(train_twice(3, bucket_bytes, how), Contains("\"body.weight\" and \"head.weight\" share memory"));
    }
}

task<void> save_untied(train::session& run) {
    const two_layers model;
    train::checkpoint to(1);
    libtorch::save_model(to, model);
    co_await run.save(std::move(to));
}

TEST_CASE("different values are not loaded into tensors that are tied", "[libtorch]") {
    group peers(1);
    const temporary_directory folder;
    peers[0].run(train::run(on_ranks(1, folder.path()), fn<save_untied>));
    const train::saved_checkpoint saved = peers[0].run(train::list_checkpoints(storage::store::open(folder.path()))).at(0);
    two_layers model;
    model.tie();
    const at::Tensor before = model.body->weight.detach().clone();
    CHECK_THAT(failure_of(peers[0], libtorch::load_model(saved, model)), Contains("differ in the checkpoint, but are tied"));
    libtorch::tensor_map other = libtorch::state_dict(two_layers());
    CHECK_THROWS_WITH(libtorch::load_state_dict(model, other), Contains("differ, but are tied"));
    CHECK(model.body->weight.equal(before));
    other["head.weight"] = other["body.weight"];
    libtorch::load_state_dict(model, other);
    CHECK(model.head->weight.equal(other["body.weight"]));
}

task<libtorch::tensor_map> take_snapshot(train::session& run, bool shards_optimizer, bool shards_parameters) {
    network model;
    const libtorch::data_parallel_options options{.shard_optimizer = shards_optimizer, .shard_parameters = shards_parameters};
    auto replicas = co_await libtorch::data_parallel::create(run, model, options);
    libtorch::tensor_map snapshot = co_await replicas.snapshot();
    libtorch::load_state_dict(model, libtorch::state_dict(network(2)));
    co_return snapshot;
}

TEST_CASE("a snapshot does not change with the model, sharded or not", "[libtorch]") {
    group peers(2);
    for (const auto& [optimizer, parameters] : {std::pair{false, false}, {true, false}, {false, true}}) {
        const libtorch::tensor_map found = peers[0].run(train::run(on_ranks(2), fn<take_snapshot>, optimizer, parameters));
        for (const auto& each : libtorch::state_dict(network())) CHECK(found.at(each.first).equal(each.second));
    }
}

task<bool> write_through_state_dict(train::session& run, bool shards_optimizer) {
    network model;
    const libtorch::data_parallel_options options{.shard_optimizer = shards_optimizer};
    auto replicas = co_await libtorch::data_parallel::create(run, model, options);
    const libtorch::tensor_map all = co_await replicas.state_dict();
    for (const auto& each : all) each.second.fill_(7);
    co_return model.first.eq(7).all().item<bool>() && model.seen.eq(7).all().item<bool>();
}

TEST_CASE("data_parallel::state_dict shares the memory of a model whose parameters are whole", "[libtorch]") {
    group peers(2);
    for (const bool shards_optimizer : {false, true})
        CHECK(peers[0].run(train::run(on_ranks(2), fn<write_through_state_dict>, shards_optimizer)));
}

}  // namespace covey_test_libtorch_ties
