// Random training loops on a team match plain libtorch in one process, or are refused with the cause.
#include <libtorch/support.hpp>

#include <covey/core/random.hpp>
#include <covey/libtorch/detail/pass_weights.hpp>

#include <torch/nn/modules/container/sequential.h>
#include <torch/nn/modules/linear.h>
#include <torch/nn/utils/clip_grad.h>
#include <torch/optim/adam.h>
#include <torch/optim/schedulers/step_lr.h>
#include <torch/optim/sgd.h>

#include <deque>
#include <optional>

namespace covey_test_libtorch_loops {

using namespace covey_test_libtorch;
using Catch::Contains;
namespace optim = torch::optim;

enum class hook : std::uint8_t { none, mask, clamp };
enum class accumulation : std::uint8_t { plain, prefetched, weighted, reduced };
enum class sharding : std::uint8_t { none, optimizer, parameters };
/// What a loop does to parameters and gradients before a step. From `clip_norm` on, it needs whole tensors.
enum class edit : std::uint8_t { none, clip_value, mask, decay_by_shape, replace, clip_norm, normalize, clear_row, clip_share };
constexpr int steps_per_run = 5;

/// Returns the strongest sharding that the loop of a seed is written for.
sharding sharding_of(std::uint64_t seed) { return static_cast<sharding>(seed % 3); }

/// The first 27 seeds combine every edit with every sharding.
edit edit_of(std::uint64_t seed) { return static_cast<edit>(seed / 3 % 9); }

/// What stays the same during a loop.
struct habits {
    explicit habits(covey::random_source random)
        : data{3 + random.below(18), 1 + random.below(8), random.next()},
          bucket_bytes(random.chance(0.5) ? 1 : 1 << 20),
          optimizers(1 + random.below(3)),
          hooked(static_cast<hook>(random.below(3))),
          hooks_early(random.chance(0.5)),
          freezes(random.chance(0.5)),
          clips(random.chance(0.4)),
          skips_empty(random.chance(0.5)) {
        data.drop_last = data.batch <= data.samples && random.chance(0.2);
    }

    train::cursor_options data;
    std::size_t bucket_bytes, optimizers;
    hook hooked;
    bool hooks_early, freezes, clips, skips_empty;
};

/// Without a session, it uses nothing of covey but the cursor.
class loop {
public:
    loop(std::uint64_t seed, train::session* run, sharding sharded)
        : m_seed(seed), m_how(covey::random_source(seed)), m_run(run), m_sharded(sharded), m_cursor(m_how.data) {}

    task<void> start() {
        if (m_how.hooks_early) add_hook();
        m_model.tied.set_requires_grad(!m_how.freezes);
        if (m_run != nullptr) {
            const libtorch::data_parallel_options options{.bucket_bytes = m_how.bucket_bytes,
                                                          .shard_optimizer = m_sharded == sharding::optimizer,
                                                          .shard_parameters = m_sharded == sharding::parameters};
            m_replicas.emplace(co_await libtorch::data_parallel::create(*m_run, m_model, options));
        }
        m_model.tied.set_requires_grad(true);
        if (!m_how.hooks_early) add_hook();
        add_optimizers();
    }

    task<void> step(int number) {
        covey::random_source random(covey::hash_combine(m_seed, static_cast<std::uint64_t>(number)));
        if (m_how.freezes) m_model.tied.set_requires_grad(random.chance(0.5));
        // Chance alone rarely has an optimizer clear a skipped step in a sharded loop that is not refused.
        const bool is_cleared_by_optimizers = number % steps_per_run == 1 && m_seed % 2 == 1;
        const bool is_skipped = random.chance(0.25) || is_cleared_by_optimizers;
        const std::size_t micro_batches = 1 + random.below(3);
        co_await backward(micro_batches, random, is_skipped ? NAN : 1);
        const bool sets_to_none = random.chance(0.5), clears_model = random.chance(0.5) && !is_cleared_by_optimizers;
        const bool steps_directly = random.chance(0.3) && sharding_of(m_seed) == sharding::none;
        if (is_skipped) co_return clear(clears_model, sets_to_none);

        apply(edit_of(m_seed));
        if (m_how.clips && m_replicas && sharding_of(m_seed) == sharding::parameters) {
            co_await m_replicas->clip_grad_norm(0.3);
        } else if (m_how.clips) {
            torch::nn::utils::clip_grad_norm_(m_model.parameters(), 0.3);
        }
        for (const auto& each : m_optimizers) {
            if (m_replicas && !steps_directly) {
                co_await m_replicas->step(*each);
            } else {
                each->step();
            }
        }
        if (steps_directly) clear(clears_model, sets_to_none);
        if (!steps_directly && !m_replicas) m_model.zero_grad();
        m_scheduler->step();
    }

    task<void> save() {
        train::checkpoint to(m_cursor.where().step);
        libtorch::save_model(to, m_model);
        for (std::size_t i = 0; i < m_optimizers.size(); ++i)
            libtorch::save_optimizer(to, m_model, *m_optimizers[i], m_sharded == sharding::optimizer, std::to_string(i));
        libtorch::save_scheduler(to, *m_scheduler);
        to.put("position", m_cursor.where());
        co_await m_run->save(std::move(to));
    }

    task<void> load(train::saved_checkpoint from) {
        co_await libtorch::load_model(from, m_model);
        for (std::size_t i = 0; i < m_optimizers.size(); ++i) {
            const std::string name = std::to_string(i);
            co_await libtorch::load_optimizer(from, m_model, *m_optimizers[i], name);
        }
        co_await libtorch::load_scheduler(from, *m_scheduler);
        m_cursor.seek(co_await from.get<train::position>("position"));
    }

    network& model() noexcept { return m_model; }
    libtorch::data_parallel& replicas() { return m_replicas.value(); }
    /// Returns whether a hook that is not linear had to run on a part of a micro-batch.
    bool has_split_hook() const noexcept { return m_has_split_hook; }
    /// Returns whether it drew batches ahead, which an empty one makes ambiguous.
    bool has_prefetched() const noexcept { return m_has_prefetched; }

private:
    void apply(edit kind) {
        const at::NoGradGuard no_graph;
        const at::Tensor& weight = m_model.first;
        switch (kind) {
            case edit::none: break;
            case edit::clip_value: torch::nn::utils::clip_grad_value_(m_model.parameters(), 0.05); break;
            case edit::mask: weight.grad().mul_(pattern(5, 1, 2).gt(0)).add_(0.01); break;
            case edit::decay_by_shape: weight.mul_(1 - static_cast<double>(weight.dim() + weight.size(0) + weight.numel()) / 1000); break;
            case edit::replace: weight.mutable_grad() = pattern(5, 8, 2).to(at::kDouble); break;
            case edit::clip_norm: clip_slightly(m_model.parameters()); break;
            case edit::normalize: weight.div_(weight.norm()); break;
            case edit::clear_row: weight.grad()[1].zero_(); break;
            case edit::clip_share: clip_slightly(m_offered); break;
        }
    }

    /// Clips to a limit that only the gradients of all ranks together exceed.
    void clip_slightly(const tensors& parameters) {
        double elements = 0;
        for (const at::Tensor& each : m_model.gradients()) {
            if (each.defined()) elements += static_cast<double>(each.fill_(0.1).numel());
        }
        torch::nn::utils::clip_grad_norm_(parameters, 0.099 * std::sqrt(elements));
    }

    void add_hook() {
        if (m_how.hooked == hook::mask) m_model.first.register_hook([](const at::Tensor& in) { return in * at::arange(8).remainder(3); });
        if (m_how.hooked == hook::clamp) m_model.first.register_hook([](const at::Tensor& in) { return in.clamp(-0.02, 0.02); });
    }

    void add_optimizers() {
        const tensors all{m_model.first, m_model.tied, m_model.rare, m_model.unused};
        m_offered = m_replicas ? m_replicas->parameters() : all;
        for (std::size_t i = 0; i < m_how.optimizers; ++i) {
            tensors some;
            for (std::size_t j = i; j < all.size(); j += m_how.optimizers) {
                if (std::any_of(m_offered.begin(), m_offered.end(), [&](const at::Tensor& each) { return each.is_same(all[j]); }))
                    some.push_back(all[j]);
            }
            if (i == 1) m_optimizers.push_back(std::make_unique<optim::Adam>(some, 0.01));
            if (i != 1) m_optimizers.push_back(std::make_unique<optim::SGD>(some, optim::SGDOptions(0.03).momentum(0.8).weight_decay(0.1)));
        }
        m_scheduler.emplace(*m_optimizers[0], 3, 0.5);
    }

    train::batch next() { return m_run != nullptr ? m_cursor.next(m_run->rank(), m_run->size()) : m_cursor.next(0, 1); }

    task<void> backward(std::size_t count, covey::random_source& random, double factor) {
        const auto style = sharding_of(m_seed) == sharding::parameters ? accumulation::reduced : static_cast<accumulation>(random.below(4));
        std::deque<train::batch> drawn;
        while (style == accumulation::prefetched && drawn.size() < count) drawn.push_back(next());
        m_has_prefetched = m_has_prefetched || drawn.size() > 1;
        for (std::size_t i = 0; i < count; ++i) {
            if (drawn.empty()) drawn.push_back(next());
            const train::batch batch = std::move(drawn.front());
            drawn.pop_front();
            const auto compute = [&] { return m_model.loss(batch.indices) * factor; };
            at::Tensor loss;
            if (m_sharded == sharding::parameters) loss = co_await m_replicas->forward(compute);
            if (m_sharded != sharding::parameters) loss = compute();
            const bool is_reduced = i + 1 == count || style == accumulation::reduced || (m_seed % 5 < 2 && random.chance(0.3));
            m_has_split_hook = m_has_split_hook || (!is_reduced && m_how.hooked == hook::clamp);
            if (m_replicas && is_reduced) {
                co_await m_replicas->backward(loss, batch.weight());
            } else if (m_replicas && style == accumulation::weighted) {
                m_replicas->accumulate(loss, batch.weight());
            } else if (!batch.indices.empty() || !m_how.skips_empty) {
                loss.backward();
            }
        }
    }

    void clear(bool clears_model, bool sets_to_none) {
        if (clears_model) return m_model.zero_grad(sets_to_none);
        for (const auto& each : m_optimizers) each->zero_grad(sets_to_none);
    }

    std::uint64_t m_seed;
    habits m_how;
    train::session* m_run;
    sharding m_sharded;
    bool m_has_split_hook = false, m_has_prefetched = false;
    network m_model{1, at::kDouble};
    tensors m_offered;
    train::cursor m_cursor;
    std::optional<libtorch::data_parallel> m_replicas;
    std::vector<std::unique_ptr<optim::Optimizer>> m_optimizers;
    std::optional<optim::StepLR> m_scheduler;
};

/// Returns the parameters, which are NaN unless all ranks have the same.
task<libtorch::tensor_map> run_on_team(train::session& run, std::uint64_t seed, sharding sharded, int first_step) {
    loop training(seed, &run, sharded);
    co_await training.start();
    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) co_await training.load(saved);
    for (int step = first_step; step < first_step + steps_per_run; ++step) co_await training.step(step);
    if (!saved) co_await training.save();
    const tensors parameters = sharded == sharding::parameters ? tensors() : training.model().parameters();
    for (const at::Tensor& each : parameters) {
        const double mine = each.sum().item<double>();
        std::array<double, 2> bounds{mine, -mine};
        co_await run.all_reduce(bounds, covey::maximum);
        if (bounds[0] != -bounds[1]) each.detach().fill_(NAN);
    }
    co_return co_await training.replicas().state_dict();
}

task<void> run_alone(loop* training) {
    co_await training->start();
    for (int step = 0; step < 2 * steps_per_run; ++step) {
        if (step == steps_per_run) training->model().zero_grad();  // as a resume does
        co_await training->step(step);
    }
}

TEST_CASE("random training loops match one process, or are refused with the cause", "[libtorch][busy]") {
    const std::uint64_t seeds = seed_count();
    group peers(3);
    std::uint64_t matched = 0;
    for (std::uint64_t seed = 0; seed < seeds; ++seed) {
        CAPTURE(seed);
        loop alone(seed, nullptr, sharding::none);
        peers[0].run(run_alone(&alone));
        covey::random_source random(~seed);
        const temporary_directory folder;
        libtorch::tensor_map found;
        try {
            for (const int first_step : {0, steps_per_run}) {
                const std::size_t ranks = random.chance(0.2) ? 1 : 2 + random.below(2);
                const auto sharded = static_cast<sharding>(random.chance(0.7) ? seed % 3 : random.below(seed % 3 + 1));
                found = peers[0].run(train::run(on_ranks(ranks, folder.path()), fn<run_on_team>, seed, sharded, first_step));
            }
        } catch (const std::exception& refusal) {
            const std::string cause = refusal.what();
            CAPTURE(cause);
            CHECK(((alone.has_split_hook() && Contains("hook that is not linear").match(cause)) ||
                   (edit_of(seed) >= edit::clip_norm && Contains("needs a whole tensor").match(cause)) ||
                   (edit_of(seed) == edit::clip_share && Contains("clipped its own share").match(cause)) ||
                   (alone.has_prefetched() && Contains("uneven or unknown").match(cause))));
            continue;
        }
        for (const auto& each : libtorch::state_dict(alone.model())) CHECK(found.at(each.first).allclose(each.second, 1e-7, 1e-8));
        ++matched;
    }
    CAPTURE(seeds);
    CHECK(matched >= seeds / 2);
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
