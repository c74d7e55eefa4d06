#pragma once

#include <covey/core/hash.hpp>
#include <covey/libtorch/detail/call_plan.hpp>
#include <covey/libtorch/detail/gathered_parameters.hpp>
#include <covey/libtorch/detail/gradient_tracker.hpp>
#include <covey/libtorch/detail/parallel_strategy.hpp>
#include <covey/libtorch/detail/piece_buckets.hpp>
#include <covey/libtorch/detail/reached_nodes.hpp>
#include <covey/libtorch/detail/separated_ties.hpp>
#include <covey/libtorch/detail/sharded_tensor.hpp>
#include <covey/libtorch/detail/stream_order.hpp>
#include <covey/libtorch/device.hpp>
#include <covey/libtorch/sharding.hpp>
#include <covey/train/session.hpp>

#include <ATen/core/grad_mode.h>
#include <ATen/ops/cat.h>
#include <ATen/ops/zeros_like.h>
#include <c10/core/InferenceMode.h>
#include <c10/util/ScopeExit.h>
#include <c10/util/accumulate.h>
#include <torch/csrc/autograd/autograd.h>
#include <torch/csrc/autograd/function_hook.h>
#include <torch/csrc/autograd/variable.h>
#include <torch/nn/module.h>
#include <torch/optim/optimizer.h>

#include <algorithm>
#include <span>

namespace covey::libtorch {

namespace detail {

/// Between passes each parameter is a sharded tensor, so that optimizers, freezing and clearing need not know about sharding.
///
/// `with_parameters` cuts the autograd graph behind its results. The backward pass runs the parts in reverse, which gives the ranks one
/// order of collective operations even if their graphs differ.
///
/// The large parameters of a call are gathered and reduced together. The small ones of the whole model go with the first gather and the
/// last reduction, so a call that has only those does not communicate.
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
        m_ties = separated_ties(m_parameters, buffers);
        co_await require_agreement(hash_combine(hash_of_layout(m_parameters), hash_of_layout(buffers)),
                                   "data_parallel: the ranks have different models");
        co_await broadcast(std::move(buffers), 0);
        const index_list small = small_parameters(m_parameters, m_bucket_bytes);
        for (std::size_t i = 0; i < m_parameters.size(); ++i) {
            tensor_list one(1, m_parameters[i]);
            if (piece_of(m_parameters[i]) == nullptr) co_await broadcast(std::move(one), 0);
            keep_piece(m_parameters[i], m_run->rank(), ranks());
            m_gathered.add(m_parameters[i], std::ranges::binary_search(small, i));
        }
        m_slots.resize(m_parameters.size());
        m_ties.accept_changes();
    }

    task<at::Tensor> forward(unique_function<at::Tensor()> compute) override {
        for (std::size_t i = 0; i < m_slots.size(); ++i) {
            if (piece_of(m_parameters[i]) == piece_of(m_gathered.sharded(i))) continue;
            throw error(errc::bad_argument, "shard_parameters: a parameter was replaced, converted or moved; do that before it is sharded");
        }
        refuse(m_ties.find_changed());
        co_await require_agreement(0, different_calls);  // a tensor_group may hang if another rank does something else
        co_await drop_unreachable_calls();
        m_hash_of_calls = 1;
        m_gathered.forget();
        m_plan.begin_pass();
        const auto run = [&] {
            const auto end = c10::make_scope_exit([] { current() = nullptr; });
            current() = this;
            at::Tensor result = compute();
            if (!m_plan.is_complete()) {
                depart_from_plan();
                compare_calls(mix64(m_hash_of_calls));
            }
            return result;
        };
        at::Tensor result = co_await run_linked(run, -1);
        m_plan.end_pass();
        m_ties.accept_changes();
        m_gathered_version = m_gathered.version();
        co_return result;
    }

    tensor_list run_gathered(const tensor_list& parameters, unique_function<tensor_list()>& compute) {
        call made{indices_of(parameters)};
        if (made.parameters.empty()) return compute();
        if (m_is_gathered)
            throw error(errc::bad_argument, "with_parameters: the calls are nested; list all parameters in the outer one only");
        m_hash_of_calls = hash_combine(m_hash_of_calls, at::GradMode::is_enabled() ? 1 : 2);
        for (const std::size_t each : made.parameters) m_hash_of_calls = hash_combine(m_hash_of_calls + 1, each);
        m_gathered.free_large();
        call_plan::call next{m_hash_of_calls, m_gathered.missing(made.parameters)};
        if (!m_plan.expects(next)) {
            depart_from_plan();
            if (!next.gathered.empty()) compare_calls(m_hash_of_calls);
        }
        m_plan.add(std::move(next));

        // The backward pass begins with the last call, whose parameters therefore stay.
        const auto end = c10::make_scope_exit([&] { release(made.parameters, m_plan.is_complete() && at::GradMode::is_enabled()); });
        acquire(made.parameters);
        tensor_list results = compute();
        for (at::Tensor& each : results) {
            if (each.defined() && each.requires_grad() && at::GradMode::is_enabled()) each = made.cut(each);
            if (each.defined()) each = each.clone();  // it may be a view of a parameter, and a leaf cannot be changed in place
        }
        m_gathered.keep_changes(made.parameters);
        if (at::GradMode::is_enabled()) m_calls.push_back(made);
        return results;
    }

    void accumulate(const at::Tensor& /*loss*/, double /*weight*/) override { throw error(errc::bad_argument, local_pass); }

    task<void> backward(at::Tensor loss, double weight) override {
        check_pass(loss, weight);
        const bool has_changed = m_parameter_sample.defined() && !m_parameter_sample.equal(sample(m_parameters));
        std::uint64_t hash = hash_combine(hash_of_layout(m_parameters), m_calls.size());
        for (const at::Tensor& each : m_parameters) hash = hash_combine(hash + 1, torch::autograd::impl::hooks(each).empty() ? 0 : 1);
        const bool runs_loss = weight != 0 || (m_link->is_in_graphs() && loss.requires_grad());
        remarks shared{.reaches_all_calls = std::ranges::count(reached_calls(runs_loss ? loss : at::Tensor()), 0) == 0,
                       .has_changed_pieces = m_gathered.version() != m_gathered_version};
        const bool is_same = co_await agree(hash_combine(hash + 1, take_edits()), &shared);
        if (!is_same) {
            co_await require_agreement(hash, "shard_parameters: the ranks have frozen or hooked different parameters");
            throw error(errc::bad_argument, different_updates);
        }
        if (shared.has_changed_pieces) m_gathered.forget();
        m_gathered_version = m_gathered.version();
        if (has_changed)
            throw error(errc::bad_argument, "shard_parameters: call data_parallel::step(optimizer) instead of optimizer.step()");
        if (std::exchange(m_have_gradients_expired, false)) {
            for (const at::Tensor& each : m_parameters) each.mutable_grad().reset();
        }
        const auto run = [&] {
            run_backward(loss, runs_loss, shared.reaches_all_calls, weight);
            return at::Tensor();
        };
        co_await run_linked(run, weight);
        co_await finish_gradients();
        m_parameter_sample = sample(m_parameters);
    }

    task<void> step(torch::optim::Optimizer* optimizer) override {
        const std::vector<std::uint8_t> is_updated = co_await parameters_in(optimizer);
        co_await require_agreement(hash_combine(take_edits(), hash_of_rates(*optimizer)), different_updates);
        refuse(m_ties.find_changed());
        refuse(m_ties.find_updated(parameters_of(*optimizer)));
        m_gathered.forget();
        select_device(device());
        optimizer->step();
        optimizer->zero_grad();
        take_edits();
        note_step(is_updated);
        forget_samples();
        m_have_gradients_expired = true;
        tensor_list buffers = distinct(m_model->buffers());
        co_await broadcast(std::move(buffers), 0);
        m_ties.accept_changes();
    }

private:
    static constexpr const char* local_pass =
        "shard_parameters: a backward pass needs all ranks; call data_parallel::backward for every micro-batch, once for each forward pass";

    /// The gradient of a parameter during a backward pass. The parameter itself then holds only this rank's whole gradient, and no hooks.
    struct slot {
        at::Tensor sum{};
        at::Tensor withheld{};   // the earlier gradient of a parameter with hooks
        at::Tensor unreduced{};  // this rank's whole gradient
        bool is_hooked = false;
        bool had_gradient = false;  // before this pass
        bool is_used = false;       // by this pass on this rank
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

    void before_layer_sum() override {
        if (current() != this) return;
        depart_from_plan();
        m_plan.mark_unpredictable();
    }

    void depart_from_plan() {
        for (const call_plan::call& each : m_plan.depart()) {
            for (const index_list& bucket : divide_by_type(m_parameters, each.gathered)) gather_rows(bucket);
        }
    }

    void compare_calls(std::uint64_t hash) {
        remarks shared{.is_comparing_calls = true};
        wait(require_agreement(hash, different_calls, &shared));
    }

    void refuse(const separated_ties::tie* broken) const {
        if (broken == nullptr) return;
        throw error(errc::bad_argument, "shard_parameters: \"" + name_of(broken->parameter) + "\" and \"" + name_of(broken->other) +
                                            "\" share memory, but a change to one would not reach the other once they are sharded; "
                                            "use one tensor in both places, or shard_optimizer");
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

    at::Tensor gather_rows(const index_list& bucket) {
        const c10::InferenceMode ordinary_tensors(false);  // the group writes to them on another thread
        tensor_list pieces;
        for (const std::size_t i : bucket) pieces.push_back(m_gathered.mine(i));
        const at::Tensor mine = pieces.size() == 1 ? pieces.front() : at::cat(pieces);
        at::Tensor rows = mine.new_empty({static_cast<std::int64_t>(ranks()), mine.numel()});
        wait(gather(rows, mine));
        return rows;
    }

    void acquire(const index_list& indices) {
        m_is_gathered = true;
        m_gathered.free_large(indices);
        for (const index_list& bucket : divide_by_type(m_parameters, m_gathered.missing(indices)))
            m_gathered.fill(bucket, gather_rows(bucket));
        m_gathered.unlock(indices);
    }

    void release(const index_list& indices, bool stays_filled) {
        m_gathered.lock(indices);
        if (!stays_filled) m_gathered.free_large();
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

    void run_backward(const at::Tensor& loss, bool runs_loss, bool reaches_all_calls, double weight) {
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
            each.had_gradient = each.sum.defined() || each.withheld.defined();
            each.is_used = false;
            m_parameters[i].mutable_grad().reset();
        }
        for (const call& each : m_calls) *each.takes_gradients = true;

        if (loss.defined()) require_gathered({loss}, {});
        // The graph is retained because the operations between two calls may lead to several later ones.
        if (runs_loss) loss.backward({}, true);
        backward_through_calls(reaches_all_calls ? std::vector<std::uint8_t>(m_calls.size(), 1) : reached_on_any_rank(), weight);
        for (const at::Tensor& each : m_parameters) require_no_gradient(each);
    }

    void backward_through_calls(std::vector<std::uint8_t> is_reached, double weight) {
        std::vector<std::uint8_t> is_pending(m_slots.size());
        const auto reduce_pending = [&](const auto& is_due) {
            index_list due;
            for (std::size_t i = 0; i < is_pending.size(); ++i) {
                if (is_due(i) && std::exchange(is_pending[i], 0) != 0) due.push_back(i);
            }
            reduce(due, weight);
        };
        // The gradients of the last call wait for the first one that is tied to it, so that they are sent only once.
        const index_list held = m_calls.empty() ? index_list() : m_calls.back().parameters;
        const std::size_t held_until = first_call_with_large(held);
        bool is_current = true;
        for (std::size_t i = m_calls.size(); i-- > 0;) {
            // The later calls may have led here in a way that their graphs did not show.
            if (is_reached[i] == 0 && !std::exchange(is_current, true)) is_reached = reached_on_any_rank();
            if (is_reached[i] == 0) continue;  // it may belong to the next micro-batch
            *m_calls[i].takes_gradients = false;
            backward_through(m_calls[i], weight);
            for (const std::size_t k : m_calls[i].parameters) is_pending[k] = m_parameters[k].requires_grad() ? 1 : 0;
            m_calls.erase(m_calls.begin() + static_cast<std::ptrdiff_t>(i));
            is_current = false;
            const bool is_last = std::ranges::find(is_reached, 1) == is_reached.begin() + static_cast<std::ptrdiff_t>(i);
            if (is_last) continue;
            reduce_pending([&](std::size_t k) { return !m_gathered.is_small(k) && (i <= held_until || std::ranges::count(held, k) == 0); });
        }
        reduce_pending([](std::size_t /*index*/) { return true; });
    }

    /// Returns the position of the first call that has one of the large ones among these parameters, or the number of calls.
    std::size_t first_call_with_large(index_list indices) const {
        std::erase_if(indices, [this](std::size_t i) { return m_gathered.is_small(i); });
        const auto has_one = [&](const call& each) {
            return std::ranges::find_first_of(each.parameters, indices) != each.parameters.end();
        };
        return static_cast<std::size_t>(std::ranges::find_if(m_calls, has_one) - m_calls.begin());
    }

    /// Returns a flag for each call that has gradients on this rank, or will get them from `loss` or a later call.
    std::vector<std::uint8_t> reached_calls(const at::Tensor& loss) const {
        std::vector<std::uint8_t> flags(m_calls.size());
        reached_nodes reached;
        if (loss.defined()) reached.add(loss);
        for (std::size_t i = m_calls.size(); i-- > 0;) {
            const call& each = m_calls[i];
            for (std::size_t k = 0; k < each.leaves.size(); ++k) {
                if (!each.leaves[k].grad().defined() && !reached.contains(each.leaves[k])) continue;
                flags[i] = 1;
                reached.add(each.outputs[k]);
            }
        }
        return flags;
    }

    std::vector<std::uint8_t> reached_on_any_rank() const {
        std::vector<std::uint8_t> flags = reached_calls({});
        wait(m_run->all_reduce(flags, maximum));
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
            const auto end = c10::make_scope_exit([&] { release(part.parameters, false); });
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
    }

    /// Adds the weighted sum of the ranks' unreduced gradients to the pieces.
    void reduce(std::span<const std::size_t> indices, double weight) {
        for (const index_list& bucket : divide_by_type(m_parameters, indices)) {
            std::vector<std::int64_t> widths;
            for (const std::size_t i : bucket) widths.push_back(m_gathered.mine(i).numel());
            at::Tensor rows = m_gathered.mine(bucket.front()).new_zeros({static_cast<std::int64_t>(ranks()), c10::sum_integers(widths)});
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
                if (!each.sum.defined()) each.sum = at::zeros_like(m_gathered.mine(bucket[k]));
                each.sum.add_(pieces[k]);
            }
        }
    }

    /// Runs the hooks on whole gradients.
    task<void> run_gradient_hooks() {
        std::vector<std::uint8_t> is_used;
        is_used.reserve(m_slots.size());
        for (const slot& each : m_slots) is_used.push_back(each.is_used ? 1 : 0);
        co_await m_run->all_reduce(is_used, maximum);
        for (std::size_t i = 0; i < m_slots.size(); ++i) {
            const slot& each = m_slots[i];
            if (!each.is_hooked || !each.sum.defined() || is_used[i] == 0) continue;
            const piece& layout = *piece_of(m_gathered.sharded(i));
            at::Tensor whole = each.sum;
            co_await join(&whole, layout.shape);
            select_device(device());
            copy_overlap(each.sum, layout.begin(), run_hooks(m_parameters[i], whole).detach().to_dense(), 0);
        }
    }

    /// Leaves the parameters that no rank has used without a gradient, as in one process. Tells all ranks which gradients are not finite,
    /// so that their loss scalers skip alike.
    task<void> finish_gradients() {
        if (std::ranges::any_of(m_slots, &slot::is_hooked)) co_await run_gradient_hooks();
        tensor_list are_finite(m_slots.size());
        for (std::size_t i = 0; i < m_slots.size(); ++i) {
            slot& each = m_slots[i];
            if (each.withheld.defined()) each.sum = each.sum.defined() ? each.sum.add_(each.withheld) : each.withheld;
            each.withheld.reset();
            if (!each.sum.defined()) continue;
            m_parameters[i].mutable_grad() = make_sharded(std::exchange(each.sum, {}), *piece_of(m_gathered.sharded(i)));
            are_finite[i] = local_elements(m_parameters[i].grad()).isfinite().all();
        }
        std::vector<std::uint8_t> flags;  // two for each parameter: whether it is used, and whether it has overflowed
        for (const at::Tensor& each : read_together(std::move(are_finite))) {
            flags.push_back(m_slots[flags.size() / 2].is_used ? 1 : 0);
            flags.push_back(each.defined() && !each.item<bool>() ? 1 : 0);
        }
        co_await m_run->all_reduce(flags, maximum);
        for (std::size_t i = 0; i < m_slots.size(); ++i) {
            if (flags[2 * i] == 0 && !m_slots[i].had_gradient) m_parameters[i].mutable_grad().reset();
            if (piece* const mine = piece_of(m_parameters[i].grad())) mine->has_overflowed = flags[2 * i + 1] != 0;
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
    call_plan m_plan;
    separated_ties m_ties;
    gathered_parameters m_gathered;
    std::int64_t m_gathered_version = 0;  // of the pieces that m_gathered was filled from
    std::uint64_t m_hash_of_calls = 0;    // of the current forward pass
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
