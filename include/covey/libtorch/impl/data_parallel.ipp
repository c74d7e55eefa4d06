#pragma once

#include <covey/core/hash.hpp>
#include <covey/libtorch/data_parallel.hpp>
#include <covey/libtorch/detail/footprint.hpp>
#include <covey/libtorch/detail/gradient_tracker.hpp>
#include <covey/libtorch/detail/parallel_strategy.hpp>
#include <covey/libtorch/detail/stream_order.hpp>
#include <covey/libtorch/detail/watched_gradient.hpp>
#include <covey/libtorch/device.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/sched/compute_threads.hpp>
#include <covey/task/when_all.hpp>
#include <covey/train/session.hpp>

#include <ATen/Parallel.h>
#include <torch/nn/module.h>
#include <torch/optim/optimizer.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdlib>
#include <deque>
#include <map>

namespace covey::libtorch {

namespace detail {

/// Returns the rank that updates each parameter. A rank gets a consecutive run of about equal size, so that it reads few blobs of a
/// checkpoint. Frozen parameters are divided separately, in case they are unfrozen. Parameters that share memory have one owner, which
/// applies all their updates to it.
inline std::vector<std::size_t> divide(const std::vector<at::Tensor>& parameters, std::size_t ranks) {
    std::array<std::size_t, 2> total{1, 1}, before{};
    for (const at::Tensor& each : parameters) total.at(each.requires_grad()) += each.nbytes();
    std::vector<std::size_t> owners;
    owners.reserve(parameters.size());
    for (const at::Tensor& each : parameters) {
        owners.push_back((before.at(each.requires_grad()) + each.nbytes() / 2) * ranks / total.at(each.requires_grad()));
        before.at(each.requires_grad()) += each.nbytes();
    }
    const std::vector<std::size_t> firsts = first_tied(parameters);
    for (std::size_t i = 0; i < owners.size(); ++i) owners[i] = owners[firsts[i]];
    return owners;
}

/// Returns the factor between two samples if it is the same for all elements, 1 if it is not, and nothing if it cannot be told.
inline std::optional<double> common_factor(const at::Tensor& before, const at::Tensor& after) {
    if (!before.defined() || before.sizes() != after.sizes() || !before.any().item<bool>() || !after.any().item<bool>())
        return std::nullopt;
    const double factor = after.norm().item<double>() / before.norm().item<double>();
    return after.allclose(before.mul(factor), 1e-2, 0) ? factor : 1;
}

/// The current device belongs to a thread, and a coroutine may continue on another one. So it is selected again for the caller.
template <class T>
task<T> run_on_device(c10::Device device, task<T> operation) {
    select_device(device);
    if constexpr (std::is_void_v<T>) {
        co_await std::move(operation);
        select_device(device);
    } else {
        T result = co_await std::move(operation);
        select_device(device);
        co_return result;
    }
}

template <class T>
task<T> on_device(const parallel_strategy& of, task<T> operation) {
    return of.device().is_cpu() ? std::move(operation) : run_on_device(of.device(), std::move(operation));
}

}  // namespace detail

/// Every rank has the whole model.
class data_parallel::state final : public detail::parallel_strategy {
public:
    state(train::session& run, torch::nn::Module& model, const data_parallel_options& options, std::shared_ptr<tensor_group> group)
        : parallel_strategy(run, model, options, std::move(group)),
          m_owners(options.shard_optimizer ? detail::divide(m_parameters, run.size()) : std::vector<std::size_t>()),
          m_facts(m_parameters.size()),
          m_gradients(m_parameters, m_owners, run.rank(), run.size()) {
        arrange_buckets();
        m_watch->run = &run;
    }
    state(const state&) = delete;
    state& operator=(const state&) = delete;
    ~state() override {
        const std::lock_guard lock(m_watch->mutex);
        m_watch->run = nullptr;
    }

    task<void> synchronize() override {
        std::vector<at::Tensor> all = m_model->parameters();
        for (const at::Tensor& each : m_model->buffers()) all.push_back(each);
        all = detail::distinct(std::move(all));
        std::uint64_t hash = detail::hash_of_layout(all);
        for (const std::size_t first : detail::first_tied(all)) hash = hash_combine(hash + 1, first);
        co_await require_agreement(hash, "data_parallel: the ranks have different models");
        co_await broadcast(std::move(all), 0);
        if (is_replicated()) m_replica_sample = detail::sample(m_parameters).cpu();
    }

    void accumulate(const at::Tensor& loss, double weight) override {
        check_pass(loss, weight);
        m_gradients.accumulate(loss, weight);
    }

    task<void> backward(at::Tensor loss, double weight) override {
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
            detail::select_device(device());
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
        const std::vector<at::Tensor> results = read_results();
        co_await assign_gradients(results);
        if (is_sharded()) m_gradient_samples = sample_gradients();
        if (is_replicated()) co_await check_replicas(results.back());
    }

    task<void> step(torch::optim::Optimizer* optimizer) override {
        check(*optimizer);
        if (m_gradients.has_local()) m_gradients.refresh();
        std::vector<std::uint8_t> is_updated = co_await parameters_in(optimizer);
        for (std::size_t i = 0; i < m_parameters.size(); ++i) {
            if (is_updated[i] == 0 || !m_gradients.is_local(i)) continue;
            throw error(errc::bad_argument,
                        "data_parallel: step() found gradients that only this rank has; end the step with data_parallel::backward");
        }
        if (is_sharded()) {
            check_ties();
            co_await m_run->all_reduce(is_updated, maximum);
            co_await check_rates(detail::hash_of_rates(*optimizer), &m_has_common_rates[is_updated]);
            co_await check_gradients();
        }

        detail::select_device(device());
        optimizer->step();
        optimizer->zero_grad();
        m_gradients.expire();
        note_step(is_updated);
        std::vector<std::vector<at::Tensor>> shares(is_sharded() ? ranks() : 0);
        for (std::size_t i = 0; i < m_parameters.size(); ++i) {
            if (is_updated[i] == 0) continue;
            m_gradients.set_combined(i, {});
            if (is_sharded()) shares[m_owners[i]].push_back(m_parameters[i]);
        }
        for (std::size_t rank = 0; rank < shares.size(); ++rank) co_await broadcast(shares[rank], rank);
        if (is_sharded()) m_parameter_samples = sample_shares();
        std::vector<at::Tensor> buffers = detail::distinct(m_model->buffers());
        co_await broadcast(std::move(buffers), 0);
    }

    void save(train::checkpoint& to, const torch::optim::Optimizer& optimizer) const override {
        check(optimizer);
        parallel_strategy::save(to, optimizer);
    }

private:
    /// Where the gradient of a parameter is collected.
    struct facts {
        detail::gradient_bucket* bucket = nullptr;  // null while it is frozen
        std::size_t slot = 0;
    };

    bool is_sharded() const noexcept { return !m_owners.empty() && ranks() > 1; }
    bool is_replicated() const noexcept { return m_owners.empty() && ranks() > 1; }
    void forget_samples() noexcept override { m_parameter_samples.clear(); }
    bool has_owners() const noexcept override { return !m_owners.empty(); }
    bool is_owned(std::size_t index) const noexcept override { return m_owners.empty() || m_owners[index] == m_run->rank(); }

    void check(const torch::optim::Optimizer& optimizer) const {
        if (!is_sharded()) return;
        for (const at::Tensor& each : parameters_of(optimizer)) {
            const auto found = m_indices.find(each.unsafeGetTensorImpl());
            if (found != m_indices.end() && is_owned(found->second)) continue;
            throw error(errc::bad_argument,
                        "data_parallel: with shard_optimizer, construct the optimizer from data_parallel::parameters()");
        }
    }

    /// Refuses parameters of different owners that have been tied since they were divided.
    void check_ties() {
        std::vector<const void*> addresses;
        addresses.reserve(m_parameters.size());
        for (const at::Tensor& each : m_parameters) addresses.push_back(each.has_storage() ? each.const_data_ptr() : nullptr);
        if (addresses == m_addresses) return;
        const std::vector<std::size_t> firsts = detail::first_tied(m_parameters);
        for (std::size_t i = 0; i < firsts.size(); ++i) {
            if (m_owners[i] == m_owners[firsts[i]]) continue;
            throw error(errc::bad_argument, "data_parallel: with shard_optimizer, \"" + name_of(m_parameters[firsts[i]]) + "\" and \"" +
                                                name_of(m_parameters[i]) + "\" were tied too late; tie them before data_parallel::create");
        }
        m_addresses = std::move(addresses);
    }

    /// Returns samples of the gradients of this rank's share, and of the others.
    std::array<at::Tensor, 2> sample_gradients() const {
        std::array<std::vector<at::Tensor>, 2> gradients;
        for (const std::size_t i : m_trainable) gradients.at(is_owned(i) ? 0 : 1).push_back(m_parameters[i].grad());
        return {detail::sample(gradients[0]), detail::sample(gradients[1])};
    }

    /// Returns whether the program has treated this rank's share as `clip_grad_norm_` does, and not the other gradients. Returns nothing
    /// if there are not both kinds.
    std::optional<bool> has_measured_share() const {
        // Clipping each tensor by its own norm is right, and looks different unless the share is one tensor.
        const bool is_single = std::count_if(m_trainable.begin(), m_trainable.end(),
                                             [this](std::size_t i) { return is_owned(i) && m_parameters[i].grad().defined(); }) < 2;
        std::array<std::int64_t, 2> counts{-1, -1};
        for (const std::size_t i : m_trainable) {
            std::int64_t& count = counts.at(is_owned(i) ? 0 : 1);
            count = std::max(count, detail::watched_gradient::clips_of(m_parameters[i].grad(), is_single));
        }
        return counts[0] < 0 || counts[1] < 0 ? std::nullopt : std::optional(counts[0] > counts[1]);
    }

    /// Refuses gradients that each rank has clipped by the norm of its own share, or that only some ranks have cleared.
    task<void> check_gradients() {
        const std::optional<bool> is_measured = has_measured_share();
        const std::array<at::Tensor, 2> earlier = std::exchange(m_gradient_samples, {}), now = sample_gradients();
        const std::vector<at::Tensor> read = detail::read_together({earlier[0], earlier[1], now[0], now[1]});
        const std::span<const at::Tensor> before = std::span(read).first(2), after = std::span(read).last(2);
        const std::optional<double> factor = detail::common_factor(before[0], after[0]);
        const bool has_own = after[0].any().item<bool>(), has_others = after[1].any().item<bool>();
        enum : std::uint8_t { factor_max, negated_factor_min, measured, not_measured, cleared, not_cleared };
        std::array<double, 6> found{0, -HUGE_VAL};
        if (factor && before[1].equal(after[1])) found = {*factor, -*factor};
        if (is_measured) found.at(*is_measured ? measured : not_measured) = 1;
        if (before[0].defined()) {  // in the first step after a backward pass
            if (has_own) found[not_cleared] = 1;
            if (!has_own && !has_others && before[1].any().item<bool>()) found[cleared] = 1;
        }
        co_await m_run->all_reduce(found, maximum);
        if (found[cleared] != 0 && found[not_cleared] != 0) throw error(errc::bad_argument, different_updates);
        if (found[factor_max] <= -1.01 * found[negated_factor_min] && found[measured] <= found[not_measured]) co_return;
        throw error(errc::bad_argument,
                    "data_parallel: with shard_optimizer, each rank clipped its own share of the gradients; "
                    "clip over the model's parameters, not over data_parallel::parameters()");
    }

    /// Refuses learning rates that move apart. They may differ from the start, if the shares have different parameter groups.
    task<void> check_rates(std::uint64_t hash, std::optional<bool>* was_same) {
        const bool is_same = co_await agree(hash);
        if (!was_same->has_value()) *was_same = is_same;
        if (!is_same && *was_same == true) throw error(errc::bad_argument, different_updates);
    }

    /// Refuses replicas that have changed differently since the last call. It compares changes, not values, because the rounding errors
    /// of different processors add up.
    task<void> check_replicas(at::Tensor now) {
        const at::Tensor before = std::exchange(m_replica_sample, now);
        if (before.sizes() != now.sizes()) co_return;
        const at::Tensor bounds = now.sub(before).repeat({2, 1});
        bounds[1].neg_();
        const std::span<double> elements(bounds.mutable_data_ptr<double>(), static_cast<std::size_t>(bounds.numel()));
        co_await m_run->all_reduce(elements, maximum);
        const auto is_short = [](const at::Tensor& each) { return each.element_size() == 2; };
        const double rounding = std::any_of(m_parameters.begin(), m_parameters.end(), is_short) ? 2e-2 : 1e-6;
        const at::Tensor tolerance = now.abs().mul(rounding).add(bounds.max(), 0.01);
        if (bounds.sum(0).gt(tolerance).any().item<bool>()) throw error(errc::bad_argument, different_updates);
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
        std::vector<at::Tensor> samples = std::exchange(m_parameter_samples, sample_shares());
        const std::size_t earlier = samples.size();
        samples.insert(samples.end(), m_parameter_samples.begin(), m_parameter_samples.end());
        samples = detail::read_together(std::move(samples));
        std::uint64_t changes = 0;
        for (std::size_t i = 0; i < earlier; ++i) changes = hash_combine(changes + 1, samples[i].equal(samples[earlier + i]) ? 0 : 1);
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

    /// Returns the flags of each bucket, followed by the sample for `check_replicas`.
    std::vector<at::Tensor> read_results() const {
        std::vector<at::Tensor> results;
        results.reserve(m_buckets.size() + 1);
        for (const detail::gradient_bucket& bucket : m_buckets) results.push_back(bucket.flags());
        if (is_replicated()) results.push_back(detail::sample(m_parameters));
        return detail::read_together(std::move(results));
    }

    task<void> assign_gradients(std::span<const at::Tensor> flags) {
        auto next = m_trainable.begin();
        for (std::size_t i = 0; i < m_buckets.size(); ++i) {
            const std::vector<detail::gradient_bucket::sum> sums = m_buckets[i].finish(flags[i]);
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
            if (reduced.is_hooked) detail::select_device(device());
            // The copy keeps a later pass from adding to a tensor that the hook still holds.
            const at::Tensor hooked = detail::run_hooks(m_parameters[index], gradient);
            if (!hooked.is_same(gradient)) gradient.copy_(hooked.detach().to_dense());
        }
        if (reduced.withheld.defined()) gradient.add_(reduced.withheld.narrow(0, 0, gradient.numel()).view(gradient.sizes()));
        if (is_sharded() && gradient.defined()) gradient = at::detail::make_tensor<detail::watched_gradient>(gradient, m_watch);
        m_gradients.set_combined(index, std::move(gradient));
    }

    task<void> reduce() {
        for (detail::gradient_bucket& bucket : m_buckets) {
            co_await bucket.wait_until_full();
            co_await m_run->watch(bucket.reduce(*m_group), "the reduction of gradients");
        }
    }

    std::vector<std::size_t> m_owners;     // empty unless the optimizer is sharded
    std::vector<const void*> m_addresses;  // of the parameters, when their ties were last checked
    std::vector<facts> m_facts;
    std::vector<std::size_t> m_trainable;  // in the order of the buckets
    std::deque<detail::gradient_bucket> m_buckets;
    detail::gradient_tracker m_gradients;
    std::vector<at::Tensor> m_parameter_samples;   // by owner
    std::array<at::Tensor, 2> m_gradient_samples;  // if sharded, from a backward pass until the step
    at::Tensor m_replica_sample;
    std::shared_ptr<detail::gradient_watch> m_watch = std::make_shared<detail::gradient_watch>();
    std::map<std::vector<std::uint8_t>, std::optional<bool>> m_has_common_rates;  // in the first step, by an optimizer's parameters
};

COVEY_INLINE task<data_parallel> data_parallel::create(train::session& run, torch::nn::Module& model, const data_parallel_options& options,
                                                       std::shared_ptr<tensor_group> group) {
    // NOLINTNEXTLINE(concurrency-mt-unsafe): covey does not change the environment
    if (!has_user_set_openmp_threads()) at::set_num_threads(static_cast<int>(run.cores()));
    if (options.shard_parameters) return synchronize(detail::make_sharded_strategy(run, model, options, std::move(group)));
    return synchronize(std::make_unique<state>(run, model, options, std::move(group)));
}

COVEY_INLINE task<data_parallel> data_parallel::synchronize(std::unique_ptr<detail::parallel_strategy> fresh) {
    co_await detail::on_device(*fresh, fresh->synchronize());
    co_return data_parallel(std::move(fresh));
}

COVEY_INLINE data_parallel::data_parallel(std::unique_ptr<detail::parallel_strategy> ready) noexcept : m_state(std::move(ready)) {}
COVEY_INLINE data_parallel::data_parallel(data_parallel&& other) noexcept = default;
COVEY_INLINE data_parallel& data_parallel::operator=(data_parallel&& other) noexcept = default;
COVEY_INLINE data_parallel::~data_parallel() = default;

COVEY_INLINE std::vector<at::Tensor> data_parallel::parameters() const { return m_state->parameters(); }
COVEY_INLINE task<at::Tensor> data_parallel::forward(unique_function<at::Tensor()> compute) {
    return detail::on_device(*m_state, m_state->forward(std::move(compute)));
}
COVEY_INLINE void data_parallel::accumulate(const at::Tensor& loss, double weight) { m_state->accumulate(loss, weight); }
COVEY_INLINE task<void> data_parallel::backward(at::Tensor loss, double weight) {
    return detail::on_device(*m_state, m_state->backward(std::move(loss), weight));
}
COVEY_INLINE task<void> data_parallel::backward(at::Tensor loss) { return backward(std::move(loss), m_state->weight_of_batch()); }
COVEY_INLINE task<double> data_parallel::clip_grad_norm(double norm_max) {
    return detail::on_device(*m_state, m_state->clip_grad_norm(norm_max));
}
COVEY_INLINE task<tensor_map> data_parallel::state_dict() { return detail::on_device(*m_state, m_state->state_dict(false)); }
COVEY_INLINE task<tensor_map> data_parallel::snapshot() { return detail::on_device(*m_state, m_state->state_dict(true)); }
COVEY_INLINE task<void> data_parallel::step(torch::optim::Optimizer& optimizer) {
    return detail::on_device(*m_state, m_state->step(&optimizer));
}
COVEY_INLINE void data_parallel::save(train::checkpoint& to, const torch::optim::Optimizer& optimizer) const {
    m_state->save(to, optimizer);
}
COVEY_INLINE task<void> data_parallel::load(const train::saved_checkpoint& from, torch::optim::Optimizer& optimizer,
                                            resume_options options) {
    return detail::on_device(*m_state, m_state->load(from, &optimizer, options));
}

}  // namespace covey::libtorch
