#pragma once

#include <covey/core/hash.hpp>
#include <covey/libtorch/detail/footprint.hpp>
#include <covey/libtorch/detail/gradient_tracker.hpp>
#include <covey/libtorch/detail/parallel_strategy.hpp>
#include <covey/libtorch/detail/piece_buckets.hpp>
#include <covey/libtorch/detail/sharded_tensor.hpp>
#include <covey/libtorch/detail/stream_order.hpp>
#include <covey/libtorch/device.hpp>
#include <covey/libtorch/sharding.hpp>
#include <covey/train/session.hpp>

#include <ATen/core/grad_mode.h>
#include <ATen/ops/cat.h>
#include <ATen/ops/zeros_like.h>
#include <c10/core/DeviceGuard.h>
#include <c10/core/InferenceMode.h>
#include <c10/util/ScopeExit.h>
#include <c10/util/accumulate.h>
#include <torch/csrc/autograd/autograd.h>
#include <torch/csrc/autograd/function.h>
#include <torch/csrc/autograd/function_hook.h>
#include <torch/csrc/autograd/variable.h>
#include <torch/nn/module.h>
#include <torch/optim/optimizer.h>

#include <algorithm>
#include <span>
#include <unordered_set>

namespace covey::libtorch {

namespace detail {

constexpr const char* used_outside =
    "shard_parameters: a parameter was used outside with_parameters, or a tensor that depends on it was not returned from there";

/// The nodes of autograd's graph that a backward pass from some tensors would reach.
class reached_nodes {
public:
    void add(const at::Tensor& root) {
        std::vector<const torch::autograd::Node*> open;
        const auto reach = [&](const torch::autograd::Node* node) {
            if (node != nullptr && m_seen.insert(node).second) open.push_back(node);
        };
        reach(root.grad_fn().get());
        while (!open.empty()) {
            const torch::autograd::Node* const node = open.back();
            open.pop_back();
            for (const torch::autograd::Edge& edge : node->next_edges()) reach(edge.function.get());
        }
    }

    bool contains(const at::Tensor& leaf) const { return m_seen.contains(torch::autograd::impl::try_get_grad_accumulator(leaf).get()); }

private:
    std::unordered_set<const torch::autograd::Node*> m_seen;
};

/// Between passes each parameter is a sharded tensor, so that optimizers, freezing and clearing need not know about sharding.
///
/// `with_parameters` cuts the autograd graph behind its results. The backward pass runs the parts in reverse, which gives the ranks one
/// order of collective operations even if their graphs differ.
///
/// The large parameters of a call are gathered and reduced together. The small ones of the whole model are gathered when a forward pass
/// begins and reduced when a backward pass ends, so a call that has only those does not communicate.
class sharded_strategy final : public parallel_strategy {
public:
    using parallel_strategy::parallel_strategy;

    /// Returns the strategy whose forward pass runs on this thread, or null.
    static sharded_strategy*& current() noexcept {
        thread_local sharded_strategy* running = nullptr;
        return running;
    }

    task<void> synchronize() override {
        if (!lockable_storage<c10::StorageImpl>)
            throw error(errc::bad_argument, "shard_parameters: this libtorch is too old; use a newer one");
        tensor_list buffers = distinct(m_model->buffers());
        require_no_shared_memory(buffers);
        co_await require_agreement(hash_combine(hash_of_layout(m_parameters), hash_of_layout(buffers)),
                                   "data_parallel: the ranks have different models");
        co_await broadcast(std::move(buffers), 0);
        m_small = small_parameters(m_parameters, m_bucket_bytes);
        for (const at::Tensor& each : m_parameters) {
            tensor_list one(1, each);
            if (piece_of(each) == nullptr) co_await broadcast(std::move(one), 0);
            keep_piece(each, m_run->rank(), ranks());
            const std::vector<std::int64_t>& shape = piece_of(each)->shape;
            const at::Tensor mine = local_part(each), rows = mine.new_empty({static_cast<std::int64_t>(ranks()), mine.numel()});
            m_slots.push_back({each.variable_data(), mine, rows, rows.view({-1}).narrow(0, 0, c10::multiply_integers(shape)).view(shape)});
            m_slots.back().is_small = std::binary_search(m_small.begin(), m_small.end(), m_slots.size() - 1);
            release(m_slots.size() - 1);
        }
    }

    task<at::Tensor> forward(unique_function<at::Tensor()> compute) override {
        for (std::size_t i = 0; i < m_slots.size(); ++i) {
            if (piece_of(m_parameters[i]) == piece_of(m_slots[i].sharded)) continue;
            throw error(errc::bad_argument, "shard_parameters: a parameter was replaced, converted or moved; do that before it is sharded");
        }
        co_await require_agreement(0, different_calls);  // a tensor_group may hang if another rank does something else
        co_await drop_unreachable_calls();
        m_hash_of_calls = 1;
        const auto run = [&] {
            const auto end = c10::make_scope_exit([] { current() = nullptr; });
            current() = this;
            gather_small();
            return compute();
        };
        at::Tensor result = co_await run_linked(run, -1);
        m_small_version = version_of_small();
        co_await require_agreement(mix64(m_hash_of_calls), different_calls);
        co_return result;
    }

    tensor_list run_gathered(const tensor_list& parameters, unique_function<tensor_list()>& compute) {
        call made{indices_of(parameters)};
        if (made.parameters.empty()) return compute();
        if (m_is_gathered)
            throw error(errc::bad_argument, "with_parameters: the calls are nested; list all parameters in the outer one only");
        m_hash_of_calls = hash_combine(m_hash_of_calls, at::GradMode::is_enabled() ? 1 : 2);
        for (const std::size_t each : made.parameters) m_hash_of_calls = hash_combine(m_hash_of_calls + 1, each);
        if (!large_among(made.parameters).empty()) wait(require_agreement(m_hash_of_calls, different_calls));

        const auto end = c10::make_scope_exit([&] { release(made.parameters); });
        acquire(made.parameters);
        tensor_list results = compute();
        for (at::Tensor& each : results) {
            if (each.defined() && each.requires_grad() && at::GradMode::is_enabled()) each = made.cut(each);
            if (each.defined()) each = each.clone();  // it may be a view of a parameter, and a leaf cannot be changed in place
        }
        for (const std::size_t i : made.parameters) {  // keeps changes in place
            m_slots[i].mine.copy_(m_slots[i].rows[static_cast<std::int64_t>(m_run->rank())]);
        }
        if (at::GradMode::is_enabled()) m_calls.push_back(made);
        return results;
    }

    void accumulate(const at::Tensor& /*loss*/, double /*weight*/) override { throw error(errc::bad_argument, local_pass); }

    task<void> backward(at::Tensor loss, double weight) override {
        check_pass(loss, weight);
        const bool has_changed = m_parameter_sample.defined() && !m_parameter_sample.equal(sample(m_parameters));
        std::uint64_t hash = hash_combine(hash_of_layout(m_parameters), m_calls.size());
        for (const at::Tensor& each : m_parameters) hash = hash_combine(hash + 1, torch::autograd::impl::hooks(each).empty() ? 0 : 1);
        const bool is_same = co_await agree(hash_combine(hash + 1, take_edits()));
        if (!is_same) {
            co_await require_agreement(hash, "shard_parameters: the ranks have frozen or hooked different parameters");
            throw error(errc::bad_argument, different_updates);
        }
        co_await check_seeds();
        if (has_changed)
            throw error(errc::bad_argument, "shard_parameters: call data_parallel::step(optimizer) instead of optimizer.step()");
        if (std::exchange(m_have_gradients_expired, false)) {
            for (const at::Tensor& each : m_parameters) each.mutable_grad().reset();
        }
        const auto run = [&] {
            run_backward(loss, weight);
            return at::Tensor();
        };
        co_await run_linked(run, weight);
        co_await finish_gradients();
        m_parameter_sample = sample(m_parameters);
    }

    task<void> step(torch::optim::Optimizer* optimizer) override {
        const std::vector<std::uint8_t> is_updated = co_await parameters_in(optimizer);
        co_await require_agreement(hash_combine(take_edits(), hash_of_rates(*optimizer)), different_updates);
        select_device(device());
        optimizer->step();
        optimizer->zero_grad();
        take_edits();
        note_step(is_updated);
        forget_samples();
        m_have_gradients_expired = true;
        tensor_list buffers = distinct(m_model->buffers());
        co_await broadcast(std::move(buffers), 0);
    }

private:
    static constexpr const char* different_calls =
        "with_parameters: the ranks made different calls; make each on all ranks, also on those without samples for it";
    static constexpr const char* local_pass =
        "shard_parameters: a backward pass needs all ranks; call data_parallel::backward for every micro-batch, once for each forward pass";

    /// What belongs to one parameter.
    struct slot {
        at::Tensor sharded, mine;  // the parameter between passes, and its piece
        at::Tensor rows, whole;    // share a storage, which is locked between uses, and then empty unless the parameter is small
        bool is_small = false;
        // During a backward pass, the parameter holds only this rank's whole gradient, and has no hooks.
        at::Tensor sum{};
        at::Tensor withheld{};   // the earlier gradient of a parameter with hooks
        at::Tensor unreduced{};  // this rank's whole gradient
        bool is_hooked = false;
        bool had_sum = false;  // before this pass
        bool is_used = false;  // by this pass on this rank
    };

    /// A call of `with_parameters` whose backward pass has not run.
    struct call {
        std::vector<std::size_t> parameters;
        tensor_list outputs{}, leaves{};  // the rest of the graph begins at the leaves
        std::shared_ptr<bool> takes_gradients = std::make_shared<bool>(false);

        at::Tensor cut(const at::Tensor& output) {
            outputs.push_back(output);
            leaves.push_back(output.detach().requires_grad_());
            leaves.back().register_hook([is_allowed = takes_gradients](const at::Tensor& /*gradient*/) {
                if (!*is_allowed) throw error(errc::bad_argument, local_pass);
            });
            return leaves.back();
        }
    };

    void forget_samples() noexcept override { m_parameter_sample.reset(); }

    /// Each parameter gets a piece of its own, which would undo a tie through memory.
    void require_no_shared_memory(const tensor_list& buffers) const {
        tensor_list all = m_parameters;
        all.insert(all.end(), buffers.begin(), buffers.end());
        const std::vector<std::size_t> firsts = first_tied(all);
        for (std::size_t i = 0; i < all.size(); ++i) {
            if (firsts[i] == i || firsts[i] >= m_parameters.size()) continue;
            throw error(errc::bad_argument,
                        "shard_parameters: \"" + name_of(all[firsts[i]]) + "\" and \"" + name_of(all[i]) +
                            "\" share memory, which sharding would undo; use one tensor in both places, or shard_optimizer");
        }
    }

    std::vector<std::size_t> indices_of(const tensor_list& parameters) const {
        std::vector<std::size_t> indices;
        for (const at::Tensor& each : distinct(parameters)) {
            const auto found = m_indices.find(each.unsafeGetTensorImpl());
            if (found != m_indices.end()) {
                indices.push_back(found->second);
            } else if (piece_of(each) != nullptr) {
                throw error(errc::bad_argument, "with_parameters: a sharded parameter belongs to another model; register both in one");
            }
        }
        return indices;
    }

    index_list large_among(index_list indices) const {
        std::erase_if(indices, [this](std::size_t i) { return m_slots[i].is_small; });
        return indices;
    }

    /// Fills the storages of these parameters, and unlocks them. The group never gets one of those, because after a failure it may have to
    /// keep its memory, which `release` takes away.
    void gather_whole(std::span<const std::size_t> indices) {
        const c10::InferenceMode ordinary_tensors(false);  // the group writes to them on another thread
        for (const index_list& bucket : divide_by_type(m_parameters, indices)) {
            tensor_list pieces;
            for (const std::size_t i : bucket) pieces.push_back(m_slots[i].mine);
            const at::Tensor mine = pieces.size() == 1 ? pieces.front() : at::cat(pieces);
            const at::Tensor rows = mine.new_empty({static_cast<std::int64_t>(ranks()), mine.numel()});
            wait(gather(rows, mine));
            const c10::DeviceGuard on_device(rows.device());
            std::int64_t offset = 0;
            for (const std::size_t i : bucket) {
                const slot& each = m_slots[i];
                const c10::Storage& storage = each.rows.storage();
                set_access_error(each.rows, nullptr);
                if (!each.is_small) storage.set_data_ptr_noswap(storage.allocator()->allocate(each.rows.nbytes()));
                each.rows.copy_(rows.narrow(1, offset, each.mine.numel()));
                offset += each.mine.numel();
            }
        }
    }

    void gather_small() {
        const auto end = c10::make_scope_exit([this] { release(m_small); });
        gather_whole(m_small);
        m_small_version = version_of_small();
    }

    /// Grows with every change to the piece of a small parameter.
    std::int64_t version_of_small() const {
        std::int64_t version = 0;
        for (const std::size_t i : m_small) version += m_slots[i].mine._version();
        return version;
    }

    void acquire(const index_list& indices) {
        m_is_gathered = true;
        gather_whole(large_among(indices));
        for (const std::size_t i : indices) {
            set_access_error(m_slots[i].rows, nullptr);
            m_parameters[i].set_data(m_slots[i].whole);
        }
    }

    /// Frees or locks the memory even though the graph has saved views of it. The backward pass uses the same storage again.
    void release(std::size_t index) {
        const slot& each = m_slots[index];
        m_parameters[index].set_data(each.sharded);
        if (!each.is_small) each.rows.storage().set_data_ptr_noswap(at::DataPtr(nullptr, each.rows.device()));
        set_access_error(each.rows, used_outside);
    }

    void release(std::span<const std::size_t> indices) {
        for (const std::size_t each : indices) release(each);
        m_is_gathered = false;
    }

    /// Forgets forward passes whose results are gone.
    task<void> drop_unreachable_calls() {
        if (m_calls.empty()) co_return;
        std::vector<std::uint8_t> is_kept(m_calls.size());
        for (std::size_t i = m_calls.size(); i-- > 0;) {  // in reverse, because the graph of a call holds the leaves of earlier ones
            call& each = m_calls[i];
            is_kept[i] =
                std::any_of(each.leaves.begin(), each.leaves.end(), [](const at::Tensor& leaf) { return leaf.use_count() > 1; }) ? 1 : 0;
            if (is_kept[i] != 0) continue;
            each.outputs.clear();
            each.leaves.clear();
        }
        co_await m_run->all_reduce(is_kept, maximum);
        for (std::size_t i = m_calls.size(); i-- > 0;) {
            if (is_kept[i] == 0) m_calls.erase(m_calls.begin() + static_cast<std::ptrdiff_t>(i));
        }
    }

    void run_backward(const at::Tensor& loss, double weight) {
        std::vector<std::vector<std::unique_ptr<torch::autograd::FunctionPreHook>>> hooks(m_slots.size());
        const auto swap_hooks = [&] {
            for (std::size_t i = 0; i < hooks.size(); ++i) hooks[i].swap(torch::autograd::impl::hooks(m_parameters[i]));
        };
        swap_hooks();
        const auto end = c10::make_scope_exit([&] {
            swap_hooks();
            for (const call& each : m_calls) *each.takes_gradients = false;
        });
        for (std::size_t i = 0; i < m_slots.size(); ++i) {
            slot& each = m_slots[i];
            each.is_hooked = !hooks[i].empty();
            each.sum = each.withheld = each.unreduced = at::Tensor();
            (each.is_hooked ? each.withheld : each.sum) = local_part(gradient_of(m_parameters[i]));
            each.had_sum = each.sum.defined();
            each.is_used = false;
            m_parameters[i].mutable_grad().reset();
        }
        for (const call& each : m_calls) *each.takes_gradients = true;

        if (loss.defined()) require_gathered({loss}, {});
        // The graph is retained because the operations between two calls may lead to several later ones.
        if (weight != 0 || (m_link->is_in_graphs() && loss.requires_grad())) loss.backward({}, true);
        std::vector<std::uint8_t> is_reached = prepare_calls();
        bool is_current = true;
        for (std::size_t i = m_calls.size(); i-- > 0;) {
            // The later calls may have led here in a way that their graphs did not show.
            if (is_reached[i] == 0 && !std::exchange(is_current, true)) is_reached = prepare_calls();
            if (is_reached[i] == 0) continue;  // it may belong to the next micro-batch
            *m_calls[i].takes_gradients = false;
            backward_through(m_calls[i], weight);
            m_calls.erase(m_calls.begin() + static_cast<std::ptrdiff_t>(i));
            is_current = false;
        }
        for (const at::Tensor& each : m_parameters) require_no_gradient(each);
        reduce_remaining(weight);
    }

    /// Returns a flag for each call that has gradients on some rank, or will get them from a later call. Gathers the small parameters
    /// again if they have changed since the forward pass.
    std::vector<std::uint8_t> prepare_calls() {
        std::vector<std::uint8_t> flags(m_calls.size());
        reached_nodes reached;
        for (std::size_t i = m_calls.size(); i-- > 0;) {
            const call& each = m_calls[i];
            for (std::size_t k = 0; k < each.leaves.size(); ++k) {
                if (!each.leaves[k].grad().defined() && !reached.contains(each.leaves[k])) continue;
                flags[i] = 1;
                reached.add(each.outputs[k]);
            }
        }
        flags.push_back(version_of_small() != m_small_version ? 1 : 0);
        wait(m_run->all_reduce(flags, maximum));
        if (flags.back() != 0) gather_small();
        flags.pop_back();
        return flags;
    }

    /// Refuses a graph that leads to other parameters than these, whose gradients would not be reduced.
    void require_gathered(const tensor_list& roots, std::span<const std::size_t> gathered) const {
        reached_nodes reached;
        for (const at::Tensor& each : roots) reached.add(each);
        for (std::size_t i = 0; i < m_parameters.size(); ++i) {
            if (reached.contains(m_parameters[i]) && std::find(gathered.begin(), gathered.end(), i) == gathered.end())
                throw error(errc::bad_argument, used_outside);
        }
    }

    /// Catches what the graph does not show, such as a backward pass within a custom function.
    static void require_no_gradient(const at::Tensor& parameter) {
        if (parameter.grad().defined()) throw error(errc::bad_argument, used_outside);
    }

    void backward_through(const call& part, double weight) {
        tensor_list outputs, gradients;
        for (std::size_t i = 0; i < part.leaves.size(); ++i) {
            const at::Tensor gradient = std::exchange(part.leaves[i].mutable_grad(), {});
            if (!gradient.defined() && !m_link->is_in_graphs()) continue;
            outputs.push_back(part.outputs[i]);
            gradients.push_back(gradient.defined() ? gradient : at::zeros_like(part.leaves[i]));
        }
        require_gathered(outputs, part.parameters);
        for (const std::size_t i : part.parameters) require_no_gradient(m_parameters[i]);
        {
            const auto end = c10::make_scope_exit([&] { release(part.parameters); });
            acquire(part.parameters);
            if (!outputs.empty()) torch::autograd::backward(outputs, gradients, true);
        }
        for (const std::size_t i : part.parameters) {
            slot& each = m_slots[i];
            const at::Tensor gradient = std::exchange(m_parameters[i].mutable_grad(), {});
            if (!gradient.defined() || weight == 0) continue;
            each.unreduced = each.unreduced.defined() ? each.unreduced.add(gradient.to_dense()) : gradient.to_dense();
            each.is_used = true;
        }
        index_list large = large_among(part.parameters);
        std::erase_if(large, [this](std::size_t i) { return !m_parameters[i].requires_grad(); });
        reduce(large, weight);
    }

    /// Reduces the small parameters, and leaves those that no rank has used without a gradient, as in one process.
    void reduce_remaining(double weight) {
        std::vector<std::uint8_t> is_used;
        is_used.reserve(m_slots.size());
        for (const slot& each : m_slots) is_used.push_back(each.is_used ? 1 : 0);
        wait(m_run->all_reduce(is_used, maximum));
        index_list small;
        for (std::size_t i = 0; i < m_slots.size(); ++i) {
            if (is_used[i] != 0 && m_slots[i].is_small) small.push_back(i);
            if (is_used[i] == 0 && !m_slots[i].had_sum) m_slots[i].sum.reset();
        }
        reduce(small, weight);
    }

    /// Adds the weighted sum of the ranks' unreduced gradients to the pieces.
    void reduce(std::span<const std::size_t> indices, double weight) {
        for (const index_list& bucket : divide_by_type(m_parameters, indices)) {
            std::vector<std::int64_t> widths;
            for (const std::size_t i : bucket) widths.push_back(m_slots[i].mine.numel());
            at::Tensor rows = m_slots[bucket.front()].mine.new_zeros({static_cast<std::int64_t>(ranks()), c10::sum_integers(widths)});
            std::int64_t offset = 0;
            for (std::size_t k = 0; k < bucket.size(); offset += widths[k++]) {
                const at::Tensor gradient = std::exchange(m_slots[bucket[k]].unreduced, {});
                if (gradient.defined()) copy_to_rows(rows.narrow(1, offset, widths[k]), gradient);
            }
            rows = rows.mul_(weight).to(m_wire_type.value_or(rows.scalar_type()));
            wait(m_run->watch(m_group->reduce_scatter(rows), "the reduction of gradients"));
            const tensor_list pieces = rows[static_cast<std::int64_t>(m_run->rank())].split_with_sizes(widths);
            for (std::size_t k = 0; k < bucket.size(); ++k) {
                slot& each = m_slots[bucket[k]];
                if (!each.sum.defined()) each.sum = at::zeros_like(each.mine);
                each.sum.add_(pieces[k]);
            }
        }
    }

    /// Runs the hooks on whole gradients. Tells all ranks which gradients are not finite, so that their loss scalers skip alike.
    task<void> finish_gradients() {
        tensor_list are_finite(m_slots.size());
        for (std::size_t i = 0; i < m_slots.size(); ++i) {
            slot& each = m_slots[i];
            if (each.is_hooked && each.sum.defined()) {
                at::Tensor whole = each.sum;
                co_await join(&whole, piece_of(each.sharded)->shape);
                select_device(device());
                copy_overlap(each.sum, piece_of(each.sharded)->begin(), run_hooks(m_parameters[i], whole).detach().to_dense(), 0);
            }
            if (each.withheld.defined()) each.sum = each.sum.defined() ? each.sum.add_(each.withheld) : each.withheld;
            each.withheld.reset();
            if (!each.sum.defined()) continue;
            m_parameters[i].mutable_grad() = make_sharded(std::exchange(each.sum, {}), *piece_of(each.sharded));
            are_finite[i] = local_elements(m_parameters[i].grad()).isfinite().all();
        }
        std::vector<std::uint8_t> is_infinite;
        for (const at::Tensor& each : read_together(std::move(are_finite)))
            is_infinite.push_back(each.defined() && !each.item<bool>() ? 1 : 0);
        co_await m_run->all_reduce(is_infinite, maximum);
        for (std::size_t i = 0; i < m_slots.size(); ++i) {
            if (piece* const mine = piece_of(m_parameters[i].grad())) mine->has_overflowed = is_infinite[i] != 0;
        }
    }

    /// Returns a hash of what the program has done to the parameters and gradients since the last call.
    std::uint64_t take_edits() {
        std::uint64_t hash = 0;
        for (const at::Tensor& parameter : m_parameters) {
            for (piece* const each : {piece_of(parameter), piece_of(gradient_of(parameter))})
                hash = hash_combine(hash + 1, each != nullptr ? std::exchange(each->edits, 0) : 1);
        }
        return hash;
    }

    std::vector<slot> m_slots;
    std::vector<call> m_calls;
    index_list m_small;
    std::int64_t m_small_version = 0;   // of the pieces that the small parameters hold
    std::uint64_t m_hash_of_calls = 0;  // of the current forward pass
    bool m_is_gathered = false;
    bool m_have_gradients_expired = false;
    at::Tensor m_parameter_sample;  // from a backward pass until the step
};

COVEY_INLINE std::unique_ptr<parallel_strategy> make_sharded_strategy(train::session& run, torch::nn::Module& model,
                                                                      const data_parallel_options& options,
                                                                      std::shared_ptr<tensor_group> group) {
    return std::make_unique<sharded_strategy>(run, model, options, std::move(group));
}

COVEY_INLINE tensor_list parameters_of(const torch::nn::Module& layer) { return layer.parameters(); }

COVEY_INLINE tensor_list run_gathered(const tensor_list& parameters, unique_function<tensor_list()> compute) {
    if (sharded_strategy::current() != nullptr) return sharded_strategy::current()->run_gathered(parameters, compute);
    if (std::any_of(parameters.begin(), parameters.end(), [](const at::Tensor& each) { return piece_of(each) != nullptr; }))
        throw error(errc::bad_argument, "with_parameters: the parameters are sharded; run the model within data_parallel::forward");
    return compute();
}

}  // namespace detail

COVEY_INLINE void shard(torch::nn::Module& layer, const train::session& run) {
    for (const at::Tensor& each : detail::distinct(layer.parameters())) detail::keep_piece(each, run.rank(), run.size());
}

}  // namespace covey::libtorch
