#pragma once

#include <covey/core/hash.hpp>
#include <covey/libtorch/detail/generators.hpp>
#include <covey/libtorch/detail/gradient_buckets.hpp>
#include <covey/libtorch/detail/parallel_strategy.hpp>
#include <covey/libtorch/detail/sharded_tensor.hpp>
#include <covey/libtorch/detail/stored_state.hpp>
#include <covey/libtorch/detail/stream_order.hpp>
#include <covey/libtorch/detail/warning.hpp>
#include <covey/libtorch/device.hpp>
#include <covey/place/team.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/train/session.hpp>

#include <ATen/Parallel.h>
#include <ATen/ops/cat.h>
#include <ATen/ops/zeros.h>
#include <c10/util/accumulate.h>
#include <torch/nn/module.h>
#include <torch/optim/optimizer.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cmath>
#include <unordered_set>

namespace covey::libtorch::detail {

COVEY_INLINE std::vector<at::Tensor> distinct(std::vector<at::Tensor> tensors) {
    std::unordered_set<const void*> seen;
    std::erase_if(tensors, [&seen](const at::Tensor& each) { return !each.defined() || !seen.insert(each.unsafeGetTensorImpl()).second; });
    return tensors;
}

COVEY_INLINE std::uint64_t hash_of_layout(const std::vector<at::Tensor>& tensors) {
    std::uint64_t hash = 0;
    for (const at::Tensor& each : tensors) hash = fnv1a(c10::str(each.sizes(), each.scalar_type(), each.requires_grad()), hash);
    return hash;
}

COVEY_INLINE std::uint64_t hash_of_rates(const torch::optim::Optimizer& optimizer) {
    std::uint64_t hash = 0;
    try {
        for (const auto& group : optimizer.param_groups())
            hash = hash_combine(hash + 1, std::bit_cast<std::uint32_t>(static_cast<float>(group.options().get_lr())));
    } catch (const c10::Error&) {
        return 0;  // a program's own optimizer need not have a learning rate
    }
    return hash;
}

COVEY_INLINE at::Tensor sample(const std::vector<at::Tensor>& tensors) {
    std::vector<at::Tensor> parts;
    for (const at::Tensor& each : tensors) {
        if (!each.defined()) continue;
        const at::Tensor flat = local_part(each).detach().to_dense().reshape({-1});
        const at::Device device = parts.empty() ? flat.device() : parts.front().device();
        parts.push_back(flat.slice(0, 0, flat.numel(), (flat.numel() / 32) | 1).to(device, at::kDouble));
    }
    parts.push_back(parts.empty() ? at::zeros({1}, at::kDouble) : parts.front().new_zeros({1}));
    return at::cat(parts).nan_to_num(0, 0, 0);
}

inline at::Tensor concatenate(const std::vector<at::Tensor>& tensors) {
    std::vector<at::Tensor> rows;
    rows.reserve(tensors.size());
    for (const at::Tensor& each : tensors) rows.push_back(each.detach().reshape({-1}));
    return at::cat(rows);
}

inline void scatter(const at::Tensor& flat, const std::vector<at::Tensor>& tensors) {
    std::int64_t offset = 0;
    for (const at::Tensor& each : tensors) {
        each.detach().copy_(flat.narrow(0, offset, each.numel()).view(each.sizes()));
        offset += each.numel();
    }
}

COVEY_INLINE parallel_strategy::parallel_strategy(train::session& run, torch::nn::Module& model, const data_parallel_options& options,
                                                  std::shared_ptr<tensor_group> group)
    : m_run(&run),
      m_model(&model),
      m_group(std::move(group)),
      m_bucket_bytes(options.bucket_bytes),
      m_parameters(distinct(model.parameters())),
      m_link(std::make_shared<layer_link>(run.size())),
      m_name(options.name),
      m_has_pieces(options.shard_parameters),
      m_separates_seeds(options.separate_seeds),
      m_batches(run.rank(), run.size()),
      m_batch_weight(1 / static_cast<double>(run.size())) {
    if (options.gradients != precision::native) m_wire_type = options.gradients == precision::half ? at::kHalf : at::kBFloat16;
    for (const at::Tensor& each : m_parameters) {
        if (!m_has_pieces && piece_of(each) != nullptr)
            throw error(errc::bad_argument, "data_parallel: the model has sharded parameters; set shard_parameters");
        m_indices.emplace(each.unsafeGetTensorImpl(), m_registrations.size());
        m_registrations.push_back({each.scalar_type(), each.device(), each.requires_grad()});
        if (m_device.is_cpu()) m_device = each.device();
    }
    if (std::none_of(m_parameters.begin(), m_parameters.end(), [](const at::Tensor& each) { return each.requires_grad(); }))
        throw error(errc::bad_argument, "data_parallel: the model has no trainable parameters");
    check_device(m_group != nullptr);
    m_group = m_group != nullptr ? in_stream_order(std::move(m_group)) : make_cpu_group(run.group());
    separate_seeds();
}

COVEY_INLINE void parallel_strategy::check_device(bool has_group) const {
    if (!m_device.is_cuda()) return;
    const std::uint64_t held = m_run->team().call().gpus();
    if (held != 0 && (m_device.index() >= 64 || (held >> m_device.index() & 1) == 0)) {
        warn(c10::str("data_parallel: the model of rank ", m_run->rank(), " is on ", m_device,
                      ", which that rank does not hold; move it to libtorch::device_of(run)"));
    }
    if (!has_group && ranks() > 1 && m_run->rank() == 0)
        warn("data_parallel: without a tensor_group, gradients pass through host memory, which is slow; pass make_nccl_group(...)");
}

COVEY_INLINE std::size_t parallel_strategy::ranks() const noexcept { return m_run->size(); }

COVEY_INLINE std::vector<at::Tensor> parallel_strategy::parameters() {
    m_has_offered = true;
    std::vector<at::Tensor> mine;
    for (std::size_t i = 0; i < m_parameters.size(); ++i) {
        if (!m_parameters[i].requires_grad()) continue;
        m_registrations[i].was_offered = true;
        if (is_owned(i)) mine.push_back(m_parameters[i]);
    }
    return mine;
}

COVEY_INLINE std::string parallel_strategy::name_of(const at::Tensor& tensor) const {
    for (const auto& each : tensors_of(*m_model)) {
        if (each.second.is_same(tensor)) return each.first;
    }
    return {};
}

COVEY_INLINE task<at::Tensor> parallel_strategy::run_linked(unique_function<at::Tensor()> compute, double weight) {
    const task_context& here = co_await get_context();
    m_pass_context = &here;
    const auto all_reduce = [this](const at::Tensor& tensor) {
        before_layer_sum();
        wait(m_run->watch(m_group->all_reduce(tensor), "sync_batch_norm"));
    };
    const auto run = [&] {
        at::internal::lazy_init_num_threads();
        select_device(m_device);
        const layer_link::pass linked(*m_link, all_reduce, weight);
        return compute();
    };
    co_return co_await blocking(run);
}

COVEY_INLINE void parallel_strategy::wait(task<void> operation) const { sync_wait(*m_pass_context, std::move(operation)); }

COVEY_INLINE std::vector<at::Tensor> parallel_strategy::parameters_of(const torch::optim::Optimizer& optimizer) {
    std::vector<at::Tensor> all;
    for (const auto& group : optimizer.param_groups()) all.insert(all.end(), group.params().begin(), group.params().end());
    return all;
}

COVEY_INLINE void parallel_strategy::check_pass(const at::Tensor& loss, double weight) {
    separate_seeds();
    m_batch_weight.next(m_batches.take());  // a pass with its own weight uses up its batch too
    if (!std::isfinite(weight) || weight < 0) throw error(errc::bad_argument, "data_parallel: the weight must be finite and not negative");
    if (weight != 0 && !loss.defined()) throw error(errc::bad_argument, "data_parallel: an undefined loss needs weight 0");
    if (!loss.defined() && m_link->is_in_graphs())
        throw error(errc::bad_argument, "data_parallel: with sync_batch_norm, a rank without samples must compute its loss too");
    const std::vector<at::Tensor> now = distinct(m_model->parameters());
    bool is_same = now.size() == m_parameters.size();
    for (std::size_t i = 0; is_same && i < now.size(); ++i)
        is_same = now[i].is_same(m_parameters[i]) && now[i].scalar_type() == m_registrations[i].type &&
                  now[i].device() == m_registrations[i].device;
    if (!is_same && (ranks() > 1 || weight != 1 || m_has_pieces)) {
        throw error(errc::bad_argument,
                    "data_parallel: a parameter was added, replaced, converted or moved; call data_parallel::create again after that");
    }
    const bool needs_optimizers = std::exchange(m_has_stepped, false) && m_has_offered;
    for (std::size_t i = 0; i < m_parameters.size(); ++i) {
        const bool was_trainable = std::exchange(m_registrations[i].was_trainable, m_parameters[i].requires_grad());
        if (!needs_optimizers || !was_trainable || m_registrations[i].was_offered) continue;
        throw error(errc::bad_argument,
                    "data_parallel: a parameter was unfrozen after data_parallel::parameters(), and no optimizer has it; "
                    "call parameters() again, and give the new ones to an optimizer");
    }
}

COVEY_INLINE void parallel_strategy::separate_seeds() const {
    if (!m_separates_seeds) return;
    separate_seed(c10::kCPU, m_run->rank());
    if (m_device.is_cuda()) separate_seed(m_device, m_run->rank());
}

COVEY_INLINE double parallel_strategy::weight_of_batch() {
    if (const std::optional<double> weight = m_batch_weight.next(m_batches.take())) return *weight;
    throw error(errc::bad_argument,
                "data_parallel: the ranks' shares are uneven, and the passes have not followed the cursor's batches one by one; "
                "call backward(loss, batch.weight())");
}

COVEY_INLINE task<bool> parallel_strategy::agree(std::uint64_t hash, remarks* shared) {
    remarks none;
    remarks& said = shared != nullptr ? *shared : none;
    const std::array flags{&said.is_comparing_calls, &said.reaches_all_calls, &said.has_changed_pieces};
    std::array<std::uint64_t, 2 + std::tuple_size_v<decltype(flags)>> words{hash, ~hash};
    for (std::size_t i = 0; i < flags.size(); ++i) words.at(2 + i) = *flags.at(i) ? 1 : 0;
    co_await m_run->all_reduce(words, maximum);
    for (std::size_t i = 0; i < flags.size(); ++i) *flags.at(i) = words.at(2 + i) != 0;
    const bool is_same = words[0] == ~words[1];
    if (!is_same && said.is_comparing_calls) throw error(errc::bad_argument, different_calls);
    co_return is_same;
}

COVEY_INLINE task<void> parallel_strategy::require_agreement(std::uint64_t hash, const char* otherwise, remarks* shared) {
    const bool is_same = co_await agree(hash, shared);
    if (!is_same) throw error(errc::bad_argument, otherwise);
}

COVEY_INLINE task<void> parallel_strategy::broadcast(std::vector<at::Tensor> tensors, std::size_t root) {
    if (ranks() == 1) co_return;
    const std::vector<std::vector<at::Tensor>> runs = coalesce(tensors, m_bucket_bytes);
    for (const std::vector<at::Tensor>& run : runs) {
        const at::Tensor flat = concatenate(run);
        co_await m_run->watch(m_group->broadcast(flat, root), "the broadcast of parameters");
        if (root != m_run->rank()) scatter(flat, run);
    }
}

COVEY_INLINE task<void> parallel_strategy::gather(at::Tensor rows, const at::Tensor& mine) {
    rows[static_cast<std::int64_t>(m_run->rank())].copy_(mine);
    return m_run->watch(m_group->all_gather(std::move(rows)), "the gathering of parameters");
}

COVEY_INLINE task<void> parallel_strategy::join(at::Tensor* piece, std::vector<std::int64_t> shape) {
    const at::Tensor rows = piece->new_empty({static_cast<std::int64_t>(ranks()), piece->numel()});
    co_await gather(rows, *piece);
    *piece = rows.view({-1}).narrow(0, 0, c10::multiply_integers(shape)).view(shape);
}

COVEY_INLINE task<std::vector<std::uint8_t>> parallel_strategy::parameters_in(const torch::optim::Optimizer* optimizer) {
    std::vector<std::uint8_t> flags(m_parameters.size());
    std::vector<at::Tensor> foreign_gradients;
    for (const at::Tensor& each : parameters_of(*optimizer)) {
        const auto found = m_indices.find(each.unsafeGetTensorImpl());
        if (found != m_indices.end()) flags[found->second] = 1;
        if (found == m_indices.end()) foreign_gradients.push_back(each.grad());
    }
    if (foreign_gradients.empty()) co_return flags;
    const at::Tensor some = sample(foreign_gradients).cpu();
    co_await require_agreement(fnv1a(std::string_view(static_cast<const char*>(some.const_data_ptr()), some.nbytes())),
                               "data_parallel: the optimizer has a parameter that is not in the model, and whose gradient differs "
                               "between the ranks; register it in the model");
    co_return flags;
}

COVEY_INLINE void parallel_strategy::note_step(std::span<const std::uint8_t> is_updated) {
    m_has_stepped = true;
    for (std::size_t i = 0; i < is_updated.size(); ++i)
        m_registrations[i].was_offered = m_registrations[i].was_offered || is_updated[i] != 0;
}

COVEY_INLINE task<double> parallel_strategy::clip_grad_norm(double norm_max) {
    if (!(norm_max > 0)) throw error(errc::bad_argument, "clip_grad_norm: the limit must be positive");
    std::vector<at::Tensor> gradients, norms;
    for (const at::Tensor& each : m_parameters) {
        if (!each.grad().defined()) continue;
        gradients.push_back(gradient_of(each).variable_data());
        norms.push_back(local_elements(gradients.back()).to_dense().to(at::kDouble).norm());
    }
    double squares = 0;
    for (const at::Tensor& each : read_together(std::move(norms))) squares += std::pow(each.item<double>(), 2);
    if (m_has_pieces) squares = co_await m_run->total(squares);
    const double norm = std::sqrt(squares), factor = norm_max / (norm + 1e-6);
    if (factor >= 1) co_return norm;
    for (const at::Tensor& each : gradients) each.mul_(factor);
    co_return norm;
}

COVEY_INLINE void parallel_strategy::save(train::checkpoint& to, const torch::optim::Optimizer& optimizer) const {
    const saving_rank self{m_run->rank(), ranks()};
    save_model_with(to, *m_model, m_name, self);
    save_optimizer_with(to, *m_model, optimizer, has_owners(), m_name + ".optimizer", self);
}

COVEY_INLINE task<void> parallel_strategy::load(train::saved_checkpoint from, torch::optim::Optimizer* optimizer, resume_options options) {
    const std::string optimizer_name = m_name + ".optimizer";
    co_await load_model(from, *m_model, m_name, options);
    restore_options how{.reports = has_owners() || m_run->rank() == 0};
    if (has_owners()) how.has_common_groups = co_await agree(hash_of_rates(*optimizer));
    co_await load_optimizer_with(from, *m_model, *optimizer, optimizer_name, how);
    forget_samples();

    std::vector<std::uint8_t> is_optimized = co_await parameters_in(optimizer);
    if (has_owners()) co_await m_run->all_reduce(is_optimized, maximum);
    std::vector<at::Tensor> optimized;
    for (std::size_t i = 0; i < m_parameters.size(); ++i) {
        if (is_optimized[i] != 0) optimized.push_back(m_parameters[i]);
    }
    if (!options.allow_unused) require_frozen_states_used(from, *m_model, optimizer_name, optimized);
}

COVEY_INLINE task<tensor_map> parallel_strategy::state_dict(bool copies) {
    tensor_map all = tensors_of(*m_model);
    for (auto& each : all) {
        at::Tensor whole = local_part(each.second).detach();
        const piece* const mine = piece_of(each.second);
        if (mine != nullptr) co_await join(&whole, mine->shape);
        if (m_run->rank() != 0) continue;
        if (mine != nullptr || copies) whole = mine == nullptr && whole.is_cpu() ? whole.clone() : whole.cpu();
        each.second = whole;
    }
    if (m_run->rank() != 0) all.clear();
    co_return all;
}

}  // namespace covey::libtorch::detail
