#pragma once

#include <covey/core/hash.hpp>
#include <covey/libtorch/data_parallel.hpp>
#include <covey/libtorch/detail/gradient_tracker.hpp>
#include <covey/libtorch/detail/layer_link.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/sched/compute_threads.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/when_all.hpp>
#include <covey/train/session.hpp>

#include <ATen/Parallel.h>
#include <ATen/ops/cat.h>
#include <ATen/ops/zeros.h>
#include <c10/core/impl/VirtualGuardImpl.h>
#include <torch/nn/module.h>
#include <torch/optim/optimizer.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdlib>
#include <deque>
#include <unordered_map>
#include <unordered_set>

namespace covey::libtorch {

namespace detail {

/// Removes undefined tensors and the repetitions of tied ones.
inline std::vector<at::Tensor> distinct(std::vector<at::Tensor> tensors) {
    std::unordered_set<const void*> seen;
    std::erase_if(tensors, [&seen](const at::Tensor& each) { return !each.defined() || !seen.insert(each.unsafeGetTensorImpl()).second; });
    return tensors;
}

/// Returns the rank that updates each parameter. A rank gets a consecutive run of about equal size, so that it reads few blobs of a
/// checkpoint. Frozen parameters are divided separately, in case they are unfrozen.
inline std::vector<std::size_t> divide(const std::vector<at::Tensor>& parameters, std::size_t ranks) {
    std::array<std::size_t, 2> total{1, 1}, before{};
    for (const at::Tensor& each : parameters) total.at(each.requires_grad()) += each.nbytes();
    std::vector<std::size_t> owners;
    owners.reserve(parameters.size());
    for (const at::Tensor& each : parameters) {
        owners.push_back((before.at(each.requires_grad()) + each.nbytes() / 2) * ranks / total.at(each.requires_grad()));
        before.at(each.requires_grad()) += each.nbytes();
    }
    return owners;
}

inline std::uint64_t hash_of_layout(const std::vector<at::Tensor>& tensors) {
    std::uint64_t hash = 0;
    for (const at::Tensor& each : tensors) hash = fnv1a(c10::str(each.sizes(), each.scalar_type(), each.requires_grad()), hash);
    return hash;
}

/// Returns some elements of each defined tensor, as doubles on the CPU. They show changes that bypass libtorch's version counters, as
/// those of its optimizers and of its clipping do.
inline at::Tensor sample(const std::vector<at::Tensor>& tensors) {
    std::vector<at::Tensor> parts{at::zeros({1}, at::kDouble)};
    for (const at::Tensor& each : tensors) {
        if (!each.defined()) continue;
        const at::Tensor flat = each.detach().to_dense().reshape({-1});
        parts.push_back(flat.slice(0, 0, flat.numel(), (flat.numel() / 32) | 1).to(at::kCPU, at::kDouble));
    }
    return at::cat(parts).nan_to_num(0, 0, 0);
}

/// Returns the factor between two samples if it is the same for all elements, 1 if it is not, and nothing if it cannot be told.
inline std::optional<double> common_factor(const at::Tensor& before, const at::Tensor& after) {
    if (!before.defined() || before.sizes() != after.sizes() || !before.any().item<bool>() || !after.any().item<bool>())
        return std::nullopt;
    const double factor = after.norm().item<double>() / before.norm().item<double>();
    return after.allclose(before.mul(factor), 1e-2, 0) ? factor : 1;
}

inline at::Tensor concatenate(const std::vector<at::Tensor>& tensors) {
    std::vector<at::Tensor> rows;
    rows.reserve(tensors.size());
    for (const at::Tensor& each : tensors) rows.push_back(each.detach().reshape({-1}));
    at::Tensor flat = at::cat(rows);
    if (!flat.is_cpu()) c10::impl::VirtualGuardImpl(flat.device().type()).getStream(flat.device()).synchronize();
    return flat;
}

inline void scatter(const at::Tensor& flat, const std::vector<at::Tensor>& tensors) {
    std::int64_t offset = 0;
    for (const at::Tensor& each : tensors) {
        each.detach().copy_(flat.narrow(0, offset, each.numel()).view(each.sizes()));
        offset += each.numel();
    }
}

}  // namespace detail

class data_parallel::state {
public:
    state(train::session& run, torch::nn::Module& model, const data_parallel_options& options, std::shared_ptr<tensor_group> group)
        : m_run(&run),
          m_model(&model),
          m_group(group != nullptr ? std::move(group) : make_cpu_group(run.group())),
          m_name(options.name),
          m_bucket_bytes(options.bucket_bytes),
          m_parameters(detail::distinct(model.parameters())),
          m_owners(options.shard_optimizer ? detail::divide(m_parameters, run.size()) : std::vector<std::size_t>()),
          m_facts(m_parameters.size()),
          m_gradients(m_parameters, m_owners, run.rank(), run.size()) {
        if (options.gradients != precision::native) m_wire_type = options.gradients == precision::half ? at::kHalf : at::kBFloat16;
        for (std::size_t i = 0; i < m_parameters.size(); ++i) {
            m_indices.emplace(m_parameters[i].unsafeGetTensorImpl(), i);
            m_facts[i].type = m_parameters[i].scalar_type();
            m_facts[i].device = m_parameters[i].device();
            m_facts[i].was_offered = m_parameters[i].requires_grad();
        }
        arrange_buckets();
        if (m_trainable.empty()) throw error(errc::bad_argument, "data_parallel: the model has no trainable parameters");
    }

    std::size_t ranks() const noexcept { return m_run->size(); }

    std::vector<at::Tensor> parameters() {
        m_has_offered = true;
        std::vector<at::Tensor> mine;
        for (std::size_t i = 0; i < m_parameters.size(); ++i) {
            if (!m_parameters[i].requires_grad()) continue;
            m_facts[i].was_offered = true;
            if (is_owned(i)) mine.push_back(m_parameters[i]);
        }
        return mine;
    }

    task<void> synchronize() {
        std::vector<at::Tensor> all = m_model->parameters();
        for (const at::Tensor& each : m_model->buffers()) all.push_back(each);
        all = detail::distinct(std::move(all));
        co_await require_agreement(detail::hash_of_layout(all), "data_parallel: the ranks have different models");
        co_await broadcast(std::move(all), 0);
    }

    /// Runs a pass off the workers, where its layers can wait for the other ranks.
    task<at::Tensor> run_linked(unique_function<at::Tensor()> compute, double weight) {
        const task_context& here = co_await get_context();
        const auto all_reduce = [this, &here](const at::Tensor& tensor) {
            sync_wait(here, m_run->watch(m_group->all_reduce(tensor), "sync_batch_norm"));
        };
        const auto run = [&] {
            at::internal::lazy_init_num_threads();
            const detail::layer_link::pass linked(*m_link, all_reduce, weight);
            return compute();
        };
        co_return co_await blocking(run);
    }

    void accumulate(const at::Tensor& loss, double weight) {
        check_pass(loss, weight);
        m_gradients.accumulate(loss, weight);
    }

    task<void> backward(at::Tensor loss, double weight) {
        check_pass(loss, weight);
        if (arrange_buckets())
            co_await require_agreement(detail::hash_of_layout(m_parameters), "data_parallel: the ranks have frozen different parameters");
        if (weight == 1 && m_gradients.is_trivial()) co_return m_gradients.accumulate(loss, 1);
        if (is_sharded()) co_await check_updates();

        const auto end = [](detail::gradient_tracker* tracker) { tracker->end_collecting(); };
        std::unique_ptr<detail::gradient_tracker, decltype(end)> collecting(&m_gradients, end);
        begin_buckets(weight);
        const auto compute = [this, &loss, weight] {
            at::internal::lazy_init_num_threads();
            if (weight != 0 || (m_link->is_in_graphs() && loss.defined() && loss.requires_grad())) loss.backward();
            for (detail::gradient_bucket& bucket : m_buckets) bucket.complete();
        };
        if (m_link->is_in_graphs()) {
            const auto compute_linked = [&compute] {
                compute();
                return at::Tensor();
            };
            co_await run_linked(compute_linked, weight);  // not concurrently, because the group needs one order of operations
            co_await reduce();
        } else if (m_buckets.size() <= 1) {
            compute();
            co_await reduce();
        } else {
            co_await when_all(blocking(compute), reduce());  // the worker stays free to run the reductions
        }
        collecting.reset();
        co_await assign_gradients();
        if (is_sharded()) m_gradient_samples = sample_gradients();
    }

    task<void> step(torch::optim::Optimizer* optimizer) {
        check(*optimizer);
        m_gradients.refresh();
        std::vector<std::uint8_t> is_updated(m_parameters.size());
        std::vector<at::Tensor> foreign_gradients;
        for (const at::Tensor& each : parameters_of(*optimizer)) {
            const auto found = m_indices.find(each.unsafeGetTensorImpl());
            if (found == m_indices.end()) {
                foreign_gradients.push_back(each.grad());
            } else if (m_gradients.is_local(found->second)) {
                throw error(errc::bad_argument,
                            "data_parallel: step() found gradients that only this rank has; end the step with data_parallel::backward");
            } else {
                is_updated[found->second] = 1;
            }
        }
        if (!foreign_gradients.empty()) co_await check_foreign(detail::sample(foreign_gradients));
        if (is_sharded()) {
            co_await check_clipping();
            co_await m_run->all_reduce(is_updated, maximum);
        }

        optimizer->step();
        optimizer->zero_grad();
        m_gradients.expire();
        m_has_stepped = true;
        std::vector<std::vector<at::Tensor>> shares(is_sharded() ? ranks() : 0);
        for (std::size_t i = 0; i < m_parameters.size(); ++i) {
            if (is_updated[i] == 0) continue;
            m_facts[i].was_offered = true;
            m_gradients.set_combined(i, {});
            if (is_sharded()) shares[m_owners[i]].push_back(m_parameters[i]);
        }
        for (std::size_t rank = 0; rank < shares.size(); ++rank) co_await broadcast(shares[rank], rank);
        if (is_sharded()) m_parameter_samples = sample_shares();
        std::vector<at::Tensor> buffers = detail::distinct(m_model->buffers());
        co_await broadcast(std::move(buffers), 0);
    }

    void save(train::checkpoint& to, const torch::optim::Optimizer& optimizer) const {
        check(optimizer);
        save_model(to, *m_model, m_name);
        save_optimizer(to, *m_model, optimizer, !m_owners.empty(), m_name + ".optimizer");
    }

    task<void> load(train::saved_checkpoint from, torch::optim::Optimizer* optimizer) {
        const std::string optimizer_name = m_name + ".optimizer";
        co_await load_model(from, *m_model, m_name);
        co_await load_optimizer(from, *m_model, *optimizer, optimizer_name);
        m_parameter_samples.clear();
    }

private:
    /// What is known about a parameter.
    struct facts {
        at::ScalarType type = at::kFloat;
        at::Device device = at::kCPU;
        bool was_offered = false;                   // an optimizer has it, or could have got it from parameters()
        detail::gradient_bucket* bucket = nullptr;  // null while it is frozen
        std::size_t slot = 0;
    };

    bool is_sharded() const noexcept { return !m_owners.empty() && ranks() > 1; }
    bool is_owned(std::size_t index) const noexcept { return m_owners.empty() || m_owners[index] == m_run->rank(); }

    static std::vector<at::Tensor> parameters_of(const torch::optim::Optimizer& optimizer) {
        std::vector<at::Tensor> all;
        for (const auto& group : optimizer.param_groups()) all.insert(all.end(), group.params().begin(), group.params().end());
        return all;
    }

    void check(const torch::optim::Optimizer& optimizer) const {
        if (!is_sharded()) return;
        for (const at::Tensor& each : parameters_of(optimizer)) {
            const auto found = m_indices.find(each.unsafeGetTensorImpl());
            if (found != m_indices.end() && is_owned(found->second)) continue;
            throw error(errc::bad_argument,
                        "data_parallel: with shard_optimizer, construct the optimizer from data_parallel::parameters()");
        }
    }

    void check_pass(const at::Tensor& loss, double weight) {
        if (!std::isfinite(weight) || weight < 0)
            throw error(errc::bad_argument, "data_parallel: the weight must be finite and not negative");
        if (weight != 0 && !loss.defined()) throw error(errc::bad_argument, "data_parallel: an undefined loss needs weight 0");
        if (!loss.defined() && m_link->is_in_graphs())
            throw error(errc::bad_argument, "data_parallel: with sync_batch_norm, a rank without samples must compute its loss too");
        const std::vector<at::Tensor> now = detail::distinct(m_model->parameters());
        bool is_same = now.size() == m_parameters.size();
        for (std::size_t i = 0; is_same && i < now.size(); ++i)
            is_same = now[i].is_same(m_parameters[i]) && now[i].scalar_type() == m_facts[i].type && now[i].device() == m_facts[i].device;
        if (!is_same && (ranks() > 1 || weight != 1)) {
            throw error(errc::bad_argument,
                        "data_parallel: a parameter was added, replaced, converted or moved; call data_parallel::create again after that");
        }
        if (!std::exchange(m_has_stepped, false) || !m_has_offered) return;
        for (const std::size_t i : m_trainable) {
            if (m_facts[i].was_offered) continue;
            throw error(errc::bad_argument,
                        "data_parallel: a parameter was unfrozen after data_parallel::parameters(), and no optimizer has it; "
                        "call parameters() again, and give the new ones to an optimizer");
        }
    }

    task<void> require_agreement(std::uint64_t hash, const char* otherwise) {
        std::array<std::uint64_t, 2> bounds{hash, ~hash};
        co_await m_run->all_reduce(bounds, minimum);
        if (bounds[0] != ~bounds[1]) throw error(errc::bad_argument, otherwise);
    }

    task<void> check_foreign(at::Tensor gradients) {
        co_await require_agreement(fnv1a(std::string_view(static_cast<const char*>(gradients.const_data_ptr()), gradients.nbytes())),
                                   "data_parallel: the optimizer has a parameter that is not in the model, and whose gradient differs "
                                   "between the ranks; register it in the model");
    }

    /// Returns samples of the gradients of this rank's share, and of the others.
    std::array<at::Tensor, 2> sample_gradients() const {
        std::array<std::vector<at::Tensor>, 2> gradients;
        for (const std::size_t i : m_trainable) gradients.at(is_owned(i) ? 0 : 1).push_back(m_parameters[i].grad());
        return {detail::sample(gradients[0]), detail::sample(gradients[1])};
    }

    /// Refuses gradients that each rank has scaled by the norm of its own share.
    task<void> check_clipping() {
        const std::array<at::Tensor, 2> before = std::exchange(m_gradient_samples, {}), after = sample_gradients();
        const std::optional<double> factor = detail::common_factor(before[0], after[0]);
        std::array<double, 2> bounds{HUGE_VAL, HUGE_VAL};
        if (factor && before[1].equal(after[1])) bounds = {*factor, -*factor};
        co_await m_run->all_reduce(bounds, minimum);
        if (-bounds[1] <= 1.01 * bounds[0]) co_return;
        throw error(errc::bad_argument,
                    "data_parallel: with shard_optimizer, the ranks scaled their shares of the gradients differently; "
                    "clip over the model's parameters, not over data_parallel::parameters()");
    }

    std::vector<at::Tensor> sample_shares() const {
        std::vector<std::vector<at::Tensor>> shares(ranks());
        for (std::size_t i = 0; i < m_parameters.size(); ++i) shares[m_owners[i]].push_back(m_parameters[i]);
        std::vector<at::Tensor> samples;
        samples.reserve(shares.size());
        for (const std::vector<at::Tensor>& share : shares) samples.push_back(detail::sample(share));
        return samples;
    }

    /// Refuses a share that has changed on some ranks only.
    task<void> check_updates() {
        const std::vector<at::Tensor> before = std::exchange(m_parameter_samples, sample_shares());
        std::uint64_t changes = 0;
        for (std::size_t i = 0; i < before.size(); ++i)
            changes = hash_combine(changes + 1, before[i].equal(m_parameter_samples[i]) ? 0 : 1);
        co_await require_agreement(changes,
                                   "data_parallel: with shard_optimizer, parameters changed on some ranks only; "
                                   "call data_parallel::step(optimizer) instead of optimizer.step()");
    }

    /// Makes the buckets hold the parameters that are trainable now, and returns whether those have changed.
    bool arrange_buckets() {
        std::vector<std::size_t> trainable;
        std::vector<at::Tensor> tensors;
        for (std::size_t i = m_parameters.size(); i-- > 0;) {  // the backward pass reaches the last parameters first
            // Until the next step, only its owner knows whether a newly frozen parameter still has a gradient.
            const bool is_pending = m_gradient_samples[0].defined() && m_facts[i].bucket != nullptr;
            if (!m_parameters[i].requires_grad() && !is_pending) continue;
            trainable.push_back(i);
            tensors.push_back(m_parameters[i]);
        }
        if (trainable == m_trainable) return false;
        m_trainable = std::move(trainable);
        m_buckets.clear();
        for (facts& each : m_facts) each.bucket = nullptr;
        auto next = m_trainable.begin();
        for (const std::vector<at::Tensor>& run : detail::coalesce(tensors, m_bucket_bytes)) {
            detail::gradient_bucket& bucket = m_buckets.emplace_back(run, m_wire_type);
            for (std::size_t slot = 0; slot < run.size(); ++slot, ++next) {
                m_facts[*next].bucket = &bucket;
                m_facts[*next].slot = slot;
            }
        }
        return true;
    }

    void begin_buckets(double weight) {
        const auto collect = [this](std::size_t index, const at::Tensor& gradient) {
            if (m_facts[index].bucket == nullptr)
                throw error(errc::bad_argument, "data_parallel: a parameter was unfrozen during backward");
            m_facts[index].bucket->fill(m_facts[index].slot, gradient);
        };
        std::vector<detail::earlier_gradient> earlier = m_gradients.begin_collecting(m_trainable, weight, collect);
        std::span<detail::earlier_gradient> left(earlier);
        for (detail::gradient_bucket& bucket : m_buckets) {
            bucket.begin(weight, left.first(bucket.size()));
            left = left.subspan(bucket.size());
        }
    }

    task<void> assign_gradients() {
        auto next = m_trainable.begin();
        for (detail::gradient_bucket& bucket : m_buckets) {
            const std::vector<detail::gradient_bucket::sum> sums = bucket.finish();
            for (const detail::gradient_bucket::sum& each : sums) {
                if (each.withheld.defined()) co_await m_run->watch(m_group->all_reduce(each.withheld), "the reduction of gradients");
                assign_gradient(*next++, each);
                // Hooks may be random, or differ between the ranks.
                if (each.is_hooked) co_await m_run->watch(m_group->broadcast(each.gradient, 0), "the broadcast of a hook's result");
            }
        }
    }

    void assign_gradient(std::size_t index, const detail::gradient_bucket::sum& reduced) {
        at::Tensor gradient = reduced.gradient;
        const bool is_new = reduced.withheld.defined() ? reduced.withheld[-1].item<bool>() : gradient.defined();
        if (is_new) {
            // The copy keeps a later pass from adding to a tensor that the hook still holds.
            const at::Tensor hooked = m_gradients.run_hooks(index, gradient);
            if (!hooked.is_same(gradient)) gradient.copy_(hooked.detach().to_dense());
        }
        if (reduced.withheld.defined()) gradient.add_(reduced.withheld.narrow(0, 0, gradient.numel()).view(gradient.sizes()));
        m_gradients.set_combined(index, std::move(gradient));
    }

    task<void> reduce() {
        for (detail::gradient_bucket& bucket : m_buckets) {
            at::Tensor full = co_await bucket.wait_until_full();
            co_await m_run->watch(m_group->all_reduce(std::move(full)), "the reduction of gradients");
        }
    }

    task<void> broadcast(std::vector<at::Tensor> tensors, std::size_t root) {
        if (ranks() == 1) co_return;
        const std::vector<std::vector<at::Tensor>> runs = detail::coalesce(tensors, m_bucket_bytes);
        for (const std::vector<at::Tensor>& run : runs) {
            const at::Tensor flat = detail::concatenate(run);
            co_await m_run->watch(m_group->broadcast(flat, root), "the broadcast of parameters");
            if (root != m_run->rank()) detail::scatter(flat, run);
        }
    }

    train::session* m_run;
    torch::nn::Module* m_model;
    std::shared_ptr<tensor_group> m_group;
    std::string m_name;
    std::size_t m_bucket_bytes;
    std::optional<at::ScalarType> m_wire_type;
    std::vector<at::Tensor> m_parameters;  // also the frozen ones
    std::vector<std::size_t> m_owners;     // empty unless the optimizer is sharded
    std::vector<facts> m_facts;
    std::unordered_map<const void*, std::size_t> m_indices;
    std::vector<std::size_t> m_trainable;  // in the order of the buckets
    std::deque<detail::gradient_bucket> m_buckets;
    detail::gradient_tracker m_gradients;
    std::shared_ptr<detail::layer_link> m_link = std::make_shared<detail::layer_link>(ranks());
    bool m_has_offered = false;
    bool m_has_stepped = false;                    // since the last backward pass
    std::vector<at::Tensor> m_parameter_samples;   // by owner
    std::array<at::Tensor, 2> m_gradient_samples;  // if sharded, from a backward pass until the step
};

COVEY_INLINE task<data_parallel> data_parallel::create(train::session& run, torch::nn::Module& model, const data_parallel_options& options,
                                                       std::shared_ptr<tensor_group> group) {
    // NOLINTNEXTLINE(concurrency-mt-unsafe): covey does not change the environment
    if (!has_user_set_openmp_threads()) at::set_num_threads(static_cast<int>(run.cores()));
    return synchronize(std::make_unique<state>(run, model, options, std::move(group)));
}

COVEY_INLINE task<data_parallel> data_parallel::synchronize(std::unique_ptr<state> fresh) {
    co_await fresh->synchronize();
    co_return data_parallel(std::move(fresh));
}

COVEY_INLINE data_parallel::data_parallel(std::unique_ptr<state> ready) noexcept : m_state(std::move(ready)) {}
COVEY_INLINE data_parallel::data_parallel(data_parallel&& other) noexcept = default;
COVEY_INLINE data_parallel& data_parallel::operator=(data_parallel&& other) noexcept = default;
COVEY_INLINE data_parallel::~data_parallel() = default;

COVEY_INLINE std::vector<at::Tensor> data_parallel::parameters() const { return m_state->parameters(); }
COVEY_INLINE task<at::Tensor> data_parallel::forward(unique_function<at::Tensor()> compute) {
    return m_state->run_linked(std::move(compute), -1);
}
COVEY_INLINE void data_parallel::accumulate(const at::Tensor& loss, double weight) { m_state->accumulate(loss, weight); }
COVEY_INLINE task<void> data_parallel::backward(at::Tensor loss, double weight) { return m_state->backward(std::move(loss), weight); }
COVEY_INLINE task<void> data_parallel::backward(at::Tensor loss) {
    return backward(std::move(loss), 1 / static_cast<double>(m_state->ranks()));
}
COVEY_INLINE task<void> data_parallel::step(torch::optim::Optimizer& optimizer) { return m_state->step(&optimizer); }
COVEY_INLINE void data_parallel::save(train::checkpoint& to, const torch::optim::Optimizer& optimizer) const {
    m_state->save(to, optimizer);
}
COVEY_INLINE task<void> data_parallel::load(const train::saved_checkpoint& from, torch::optim::Optimizer& optimizer) {
    return m_state->load(from, &optimizer);
}

}  // namespace covey::libtorch
