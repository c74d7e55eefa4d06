// The training oracle: random loops on a team, and the same loops with plain libtorch in one process.
#pragma once

#include <libtorch/support.hpp>

#include <covey/core/random.hpp>

#include <torch/nn/modules/batchnorm.h>
#include <torch/nn/utils/clip_grad.h>
#include <torch/optim/adam.h>
#include <torch/optim/schedulers/step_lr.h>
#include <torch/optim/sgd.h>

#include <deque>
#include <optional>

namespace covey_test_libtorch_oracle {

using namespace covey_test_libtorch;
using Catch::Contains;
namespace optim = torch::optim;

enum class hook : std::uint8_t { none, mask, clamp };
enum class accumulation : std::uint8_t { plain, prefetched, weighted, reduced };
enum class sharding : std::uint8_t { none, optimizer, parameters };
/// What a loop does to parameters and gradients before a step. From `clip_norm` on, it needs whole tensors.
enum class edit : std::uint8_t { none, clip_value, mask, decay_by_shape, replace, clip_norm, normalize, clear_row, clip_share };
enum class grouping : std::uint8_t { one, by_rate, by_tensor };
/// How the parameter `twin` shares memory with `tied`.
enum class sharing : std::uint8_t { none, whole, transposed };
constexpr int steps_per_run = 5;

/// Where a rank computes.
struct platform {
    at::Device device = at::kCPU;
    std::shared_ptr<libtorch::tensor_group> group{};
};

/// Returns the strongest sharding that the loop of a seed is written for.
inline sharding sharding_of(std::uint64_t seed) { return static_cast<sharding>(seed % 3); }

/// The first 27 seeds combine every edit with every sharding.
inline edit edit_of(std::uint64_t seed) { return static_cast<edit>(seed / 3 % 9); }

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
        grouped = static_cast<grouping>(random.below(3));
        if (random.chance(0.3)) shared = random.chance(0.5) ? sharing::whole : sharing::transposed;
        changes_settings = random.chance(0.5);
        normalizes = random.chance(0.25);
        if (random.chance(0.3)) bucket_bytes = 2'800;  // with sharded parameters, some tensors are then small and some are not
    }

    train::cursor_options data;
    std::size_t bucket_bytes, optimizers;
    hook hooked;
    bool hooks_early, freezes, clips, skips_empty;
    grouping grouped = grouping::one;
    sharing shared = sharing::none;
    bool changes_settings = false;  ///< the resumed program has other settings, and its groups in another order
    bool normalizes = false;
};

struct twin_network : network {
    twin_network(sharing shared, at::Device device) : network(1, at::kDouble) {
        twin = register_parameter("twin", pattern(8, 8, 0.5).div(3).to(at::kDouble));
        to(device);
        if (shared != sharing::none) twin.set_data(shared == sharing::whole ? tied.detach() : tied.detach().t());
    }

    at::Tensor loss(const std::vector<std::int64_t>& samples, bool normalizes, bool is_on_team) {
        const at::Tensor inputs = pattern(20, 8, 0.91).index_select(0, at::tensor(samples)).to(first.device(), at::kDouble);
        at::Tensor hidden = libtorch::with_parameters({twin}, [&] { return inputs.mm(twin); }).view({inputs.size(0), 2, 4});
        if (normalizes) hidden = is_on_team ? libtorch::sync_batch_norm(norm, hidden) : norm(hidden);
        return network::loss(samples) + (hidden.tanh() - 0.5).square().mean();
    }

    at::Tensor twin;
    torch::nn::BatchNorm1d norm{torch::nn::BatchNormOptions(2).affine(false).track_running_stats(false)};
};

/// Without a session, it uses nothing of covey but the cursor.
class loop {
public:
    loop(std::uint64_t seed, train::session* run, sharding sharded, platform on = {})
        : m_seed(seed),
          m_how(covey::random_source(seed)),
          m_run(run),
          m_sharded(sharded),
          m_on(std::move(on)),
          m_model(m_how.shared, m_on.device),
          m_cursor(m_how.data) {}

    task<void> start(bool resumes) {
        if (m_how.hooks_early) add_hook();
        m_model.tied.set_requires_grad(!m_how.freezes);
        if (m_run != nullptr) {
            const libtorch::data_parallel_options options{.bucket_bytes = m_how.bucket_bytes,
                                                          .shard_optimizer = m_sharded == sharding::optimizer,
                                                          .shard_parameters = m_sharded == sharding::parameters};
            m_replicas.emplace(co_await libtorch::data_parallel::create(*m_run, m_model, options, m_on.group));
        }
        m_model.tied.set_requires_grad(true);
        if (!m_how.hooks_early) add_hook();
        add_optimizers(resumes && m_how.changes_settings);
    }

    /// Does in one process what a resume does: the learning rates continue, and the other settings are those of the new program.
    void imitate_resume() {
        m_model.zero_grad();
        if (!m_how.changes_settings) return;
        for (const auto& each : m_optimizers) {
            for (optim::OptimizerParamGroup& group : each->param_groups()) change_settings(group.options());
        }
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
    bool shares_memory() const noexcept { return m_how.shared != sharing::none; }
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
            case edit::mask: weight.grad().mul_(pattern(5, 1, 2).gt(0).to(m_on.device)).add_(0.01); break;
            case edit::decay_by_shape: weight.mul_(1 - static_cast<double>(weight.dim() + weight.size(0) + weight.numel()) / 1000); break;
            case edit::replace: weight.mutable_grad() = pattern(5, 8, 2).to(m_on.device, at::kDouble); break;
            case edit::clip_norm: clip_slightly(m_model.parameters()); break;
            case edit::normalize: weight.div_(weight.norm()); break;
            case edit::clear_row: weight.grad()[1].zero_(); break;
            case edit::clip_share: clip_slightly(m_offered); break;
        }
    }

    /// Clips to a limit that only the gradients of all ranks together exceed.
    void clip_slightly(const tensors& parameters) {
        double elements = 0;
        tensors gradients = m_model.gradients();
        gradients.push_back(m_model.twin.grad());
        for (const at::Tensor& each : gradients) {
            if (each.defined()) elements += static_cast<double>(each.fill_(0.1).numel());
        }
        torch::nn::utils::clip_grad_norm_(parameters, 0.099 * std::sqrt(elements));
    }

    void add_hook() {
        if (m_how.hooked == hook::mask)
            m_model.first.register_hook([](const at::Tensor& in) { return in * at::arange(8).remainder(3).to(in.device()); });
        if (m_how.hooked == hook::clamp) m_model.first.register_hook([](const at::Tensor& in) { return in.clamp(-0.02, 0.02); });
    }

    static void change_settings(optim::OptimizerOptions& options) {
        if (auto* const sgd = dynamic_cast<optim::SGDOptions*>(&options)) sgd->momentum(0.5).weight_decay(0.02);
        if (auto* const adam = dynamic_cast<optim::AdamOptions*>(&options)) adam->betas({0.8, 0.9});
    }

    /// Returns the groups of an optimizer, which has every `m_how.optimizers`-th tensor that this rank is offered.
    std::vector<optim::OptimizerParamGroup> groups_of(std::size_t optimizer, bool is_changed) const {
        const tensors all{m_model.first, m_model.tied, m_model.rare, m_model.unused, m_model.twin};
        std::vector<optim::OptimizerParamGroup> groups;
        const auto add_group = [&](std::size_t divisor) {
            std::unique_ptr<optim::OptimizerOptions> options = std::make_unique<optim::AdamOptions>(0.01);
            if (optimizer != 1) options = std::make_unique<optim::SGDOptions>(optim::SGDOptions(0.03).momentum(0.8).weight_decay(0.1));
            options->set_lr(options->get_lr() / static_cast<double>(divisor) * (is_changed ? 3 : 1));
            if (is_changed) change_settings(*options);
            groups.emplace_back(tensors(), std::move(options));
        };
        if (m_how.grouped != grouping::by_tensor) add_group(1);
        if (m_how.grouped == grouping::by_rate) add_group(4);
        for (std::size_t j = optimizer; j < all.size(); j += m_how.optimizers) {
            if (std::none_of(m_offered.begin(), m_offered.end(), [&](const at::Tensor& each) { return each.is_same(all[j]); })) continue;
            if (m_how.grouped == grouping::by_tensor) add_group(1 + j);
            (j < 1 && m_how.grouped == grouping::by_rate ? groups.front() : groups.back()).params().push_back(all[j]);
        }
        // The updates of tensors that share memory do not commute.
        if (is_changed && m_how.grouped == grouping::by_tensor && !shares_memory()) std::reverse(groups.begin(), groups.end());
        return groups;
    }

    void add_optimizers(bool is_changed) {
        m_offered =
            m_replicas ? m_replicas->parameters() : tensors{m_model.first, m_model.tied, m_model.rare, m_model.unused, m_model.twin};
        for (std::size_t i = 0; i < m_how.optimizers; ++i) {
            if (i == 1) m_optimizers.push_back(std::make_unique<optim::Adam>(groups_of(i, is_changed)));
            if (i != 1) m_optimizers.push_back(std::make_unique<optim::SGD>(groups_of(i, is_changed), optim::SGDOptions(1)));
        }
        m_scheduler.emplace(*m_optimizers[0], 3, 0.5);
    }

    train::batch next() { return m_run != nullptr ? m_cursor.next(m_run->rank(), m_run->size()) : m_cursor.next(0, 1); }

    task<void> backward(std::size_t count, covey::random_source& random, double factor) {
        const bool needs_all_ranks = sharding_of(m_seed) == sharding::parameters || m_how.normalizes;
        const bool is_linked = m_sharded == sharding::parameters || (m_replicas && m_how.normalizes);
        const auto style = needs_all_ranks ? accumulation::reduced : static_cast<accumulation>(random.below(4));
        std::deque<train::batch> drawn;
        while (style == accumulation::prefetched && drawn.size() < count) drawn.push_back(next());
        m_has_prefetched = m_has_prefetched || drawn.size() > 1;
        for (std::size_t i = 0; i < count; ++i) {
            if (drawn.empty()) drawn.push_back(next());
            const train::batch batch = std::move(drawn.front());
            drawn.pop_front();
            const auto compute = [&] { return m_model.loss(batch.indices, m_how.normalizes, m_run != nullptr) * factor; };
            at::Tensor loss;
            if (is_linked) loss = co_await m_replicas->forward(compute);
            if (!is_linked) loss = compute();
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
    platform m_on;
    twin_network m_model;
    tensors m_offered;
    train::cursor m_cursor;
    std::optional<libtorch::data_parallel> m_replicas;
    std::vector<std::unique_ptr<optim::Optimizer>> m_optimizers;
    std::optional<optim::StepLR> m_scheduler;
};

/// Returns the parameters, which are NaN unless all ranks have the same.
inline task<libtorch::tensor_map> run_on_team(train::session* session, std::uint64_t seed, sharding sharded, int first_step, platform on) {
    train::session& run = *session;
    loop training(seed, &run, sharded, std::move(on));
    co_await training.start(first_step != 0);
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
    co_return co_await training.replicas().snapshot();
}

inline task<void> run_alone(loop* training) {
    co_await training->start(false);
    for (int step = 0; step < 2 * steps_per_run; ++step) {
        if (step == steps_per_run) training->imitate_resume();
        co_await training->step(step);
    }
}

struct verdict {
    bool is_refused = false;
    std::string fault{};  ///< empty if the loop matches one process, or is refused for a cause that it has
};

/// `start(options, seed, sharded, first_step)` returns a run whose ranks call `run_on_team`.
template <class Start>
verdict try_loop(group& peers, std::size_t ranks_max, std::uint64_t seed, const Start& start) {
    loop alone(seed, nullptr, sharding::none);
    peers[0].run(run_alone(&alone));
    covey::random_source random(~seed);
    const temporary_directory folder;
    libtorch::tensor_map found;
    try {
        for (const int first_step : {0, steps_per_run}) {
            const std::size_t ranks = std::min<std::size_t>(random.chance(0.2) ? 1 : 2 + random.below(2), ranks_max);
            const auto sharded = static_cast<sharding>(random.chance(0.7) ? seed % 3 : random.below(seed % 3 + 1));
            found = peers[0].run(start(continuing(ranks, folder.path()), seed, sharded, first_step));
        }
    } catch (const std::exception& refusal) {
        const std::string cause = refusal.what();
        const bool is_right =
            (alone.has_split_hook() && Contains("hook that is not linear").match(cause)) ||
            (edit_of(seed) >= edit::clip_norm && Contains("needs a whole tensor").match(cause)) ||
            (edit_of(seed) == edit::clip_share && Contains("clipped its own share").match(cause)) ||
            (alone.shares_memory() && sharding_of(seed) == sharding::parameters && Contains("share memory").match(cause)) ||
            (alone.has_prefetched() && Contains("uneven or unknown").match(cause));
        return {true, is_right ? "" : "refused: " + cause};
    }
    for (const auto& each : libtorch::state_dict(alone.model())) {
        if (!found.at(each.first).allclose(each.second, 1e-7, 1e-8)) return {false, each.first + " differs"};
    }
    return {};
}

template <class Start>
void check_random_loops(group& peers, std::size_t ranks_max, const Start& start) {
    const std::uint64_t seeds = seed_count();
    std::uint64_t matched = 0;
    for (std::uint64_t seed = 0; seed < seeds; ++seed) {
        const verdict found = try_loop(peers, ranks_max, seed, start);
        CAPTURE(seed, found.fault);
        CHECK(found.fault.empty());
        matched += found.is_refused ? 0 : 1;
    }
    CAPTURE(seeds);
    CHECK(matched >= seeds / 2);
}

}  // namespace covey_test_libtorch_oracle
