#pragma once

#include <covey/core/hash.hpp>
#include <covey/libtorch/data_parallel.hpp>
#include <covey/libtorch/detail/gradient_buckets.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/when_all.hpp>
#include <covey/train/session.hpp>

#include <ATen/Parallel.h>
#include <ATen/ops/cat.h>
#include <c10/core/impl/VirtualGuardImpl.h>
#include <torch/nn/module.h>
#include <torch/optim/optimizer.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdlib>
#include <deque>
#include <unordered_set>

namespace covey::libtorch {

namespace detail {

/// Removes undefined tensors and the repetitions of tied ones.
inline std::vector<at::Tensor> distinct(std::vector<at::Tensor> tensors) {
    std::unordered_set<const void*> seen;
    std::erase_if(tensors, [&seen](const at::Tensor& each) { return !each.defined() || !seen.insert(each.unsafeGetTensorImpl()).second; });
    return tensors;
}

/// Gives each rank a consecutive run of about equal size, so that it reads few blobs of a checkpoint.
inline std::vector<std::vector<at::Tensor>> divide(const std::vector<at::Tensor>& parameters, std::size_t ranks) {
    std::size_t total = 1, before = 0;
    for (const at::Tensor& each : parameters) total += each.nbytes();
    std::vector<std::vector<at::Tensor>> shares(ranks);
    for (const at::Tensor& each : parameters) {
        shares[(before + each.nbytes() / 2) * ranks / total].push_back(each);
        before += each.nbytes();
    }
    return shares;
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
          m_trainable(detail::distinct(model.parameters())) {
        std::erase_if(m_trainable, [](const at::Tensor& each) { return !each.requires_grad(); });
        if (m_trainable.empty()) throw error(errc::bad_argument, "data_parallel: the model has no trainable parameters");
        if (options.shard_optimizer) m_shares = detail::divide(m_trainable, run.size());
        std::optional<at::ScalarType> wire_type;
        if (options.gradients != precision::native) wire_type = options.gradients == precision::half ? at::kHalf : at::kBFloat16;
        // The backward pass reaches the last parameters first.
        const std::vector<at::Tensor> reversed(m_trainable.rbegin(), m_trainable.rend());
        for (const auto& each : detail::coalesce(reversed, m_bucket_bytes)) m_buckets.emplace_back(each, wire_type);
    }

    std::size_t ranks() const noexcept { return m_run->size(); }
    std::vector<at::Tensor> parameters() const { return m_shares.empty() ? m_trainable : m_shares[m_run->rank()]; }

    task<void> synchronize() {
        std::vector<at::Tensor> all = m_model->parameters();
        for (const at::Tensor& each : m_model->buffers()) all.push_back(each);
        all = detail::distinct(std::move(all));
        std::uint64_t hash = 0;
        for (const at::Tensor& each : all) hash = fnv1a(c10::str(each.sizes(), each.scalar_type(), each.requires_grad()), hash);
        std::array<std::uint64_t, 2> bounds{hash, ~hash};
        co_await m_run->all_reduce(bounds, minimum);
        if (bounds[0] != ~bounds[1]) throw error(errc::bad_argument, "data_parallel: the ranks have different models");
        co_await broadcast(std::move(all), 0);
    }

    task<void> backward(at::Tensor loss, double weight) {
        if (!std::isfinite(weight) || weight < 0)
            throw error(errc::bad_argument, "data_parallel: the weight must be finite and not negative");
        if (weight != 0 && !loss.defined()) throw error(errc::bad_argument, "data_parallel: an undefined loss needs weight 0");
        if (ranks() == 1 && weight == 1) co_return loss.backward();

        const auto deactivate = [](state* self) {
            for (detail::gradient_bucket& bucket : self->m_buckets) bucket.end();
        };
        const std::unique_ptr<state, decltype(deactivate)> guard(this, deactivate);
        for (detail::gradient_bucket& bucket : m_buckets) bucket.begin(weight);
        const auto compute = [this, &loss, weight] {
            at::internal::lazy_init_num_threads();
            if (weight != 0) loss.backward();
            for (detail::gradient_bucket& bucket : m_buckets) bucket.complete();
        };
        if (m_buckets.size() == 1) {
            compute();
            co_await reduce();
        } else {
            co_await when_all(blocking(compute), reduce());  // the worker stays free to run the reductions
        }
        for (detail::gradient_bucket& bucket : m_buckets) bucket.assign();
    }

    task<void> step(torch::optim::Optimizer* optimizer) {
        check(*optimizer);
        optimizer->step();
        for (const at::Tensor& each : m_trainable) each.mutable_grad().reset();
        for (std::size_t rank = 0; rank < m_shares.size(); ++rank) co_await broadcast(m_shares[rank], rank);
        std::vector<at::Tensor> buffers = detail::distinct(m_model->buffers());
        co_await broadcast(std::move(buffers), 0);
    }

    void save(train::checkpoint& to, const torch::optim::Optimizer& optimizer) const {
        check(optimizer);
        save_model(to, *m_model, m_name);
        save_optimizer(to, *m_model, optimizer, !m_shares.empty(), m_name + ".optimizer");
    }

    task<void> load(train::saved_checkpoint from, torch::optim::Optimizer* optimizer) {
        const std::string optimizer_name = m_name + ".optimizer";
        co_await load_model(from, *m_model, m_name);
        co_await load_optimizer(from, *m_model, *optimizer, optimizer_name);
    }

private:
    void check(const torch::optim::Optimizer& optimizer) const {
        if (m_shares.empty()) return;
        std::size_t count = 0;
        for (const auto& group : optimizer.param_groups()) count += group.params().size();
        if (count != m_shares[m_run->rank()].size())
            throw error(errc::bad_argument,
                        "data_parallel: with shard_optimizer, construct the optimizer from data_parallel::parameters()");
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
    std::vector<at::Tensor> m_trainable;
    std::vector<std::vector<at::Tensor>> m_shares;  // by rank; empty unless the optimizer is sharded
    std::deque<detail::gradient_bucket> m_buckets;
};

COVEY_INLINE task<data_parallel> data_parallel::create(train::session& run, torch::nn::Module& model, const data_parallel_options& options,
                                                       std::shared_ptr<tensor_group> group) {
    // NOLINTNEXTLINE(concurrency-mt-unsafe): covey does not change the environment
    if (std::getenv("OMP_NUM_THREADS") == nullptr) at::set_num_threads(static_cast<int>(run.cores()));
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
