#pragma once

#include <covey/libtorch/detail/gradient_tracker.hpp>
#include <covey/libtorch/detail/stream_order.hpp>

#include <ATen/core/grad_mode.h>
#include <ATen/ops/arange.h>
#include <torch/csrc/autograd/function.h>
#include <torch/csrc/autograd/graph_task.h>
#include <torch/csrc/autograd/variable.h>

#include <algorithm>

namespace covey::libtorch::detail {

/// Calls two functions around each accumulation into a parameter's gradient, and so after the hooks of the tensor.
class accumulation_hooks {
public:
    using filter = std::function<at::Tensor(const at::Tensor&)>;

    accumulation_hooks(const at::Tensor& parameter, filter before, std::function<void()> after) {
        const bool is_trainable = parameter.requires_grad();
        parameter.set_requires_grad(true);  // a frozen parameter has no accumulator, but keeps this one when it is unfrozen
        m_node = torch::autograd::impl::grad_accumulator(parameter);
        parameter.set_requires_grad(is_trainable);
        m_node->add_pre_hook(std::make_unique<pre_hook>(std::move(before)));
        m_before = m_node->pre_hooks().back().get();
        m_after = m_node->add_post_hook(std::make_unique<post_hook>(std::move(after)));
    }
    accumulation_hooks(const accumulation_hooks&) = delete;
    accumulation_hooks& operator=(const accumulation_hooks&) = delete;
    ~accumulation_hooks() {
        std::erase_if(m_node->pre_hooks(), [this](const auto& each) { return each.get() == m_before; });
        m_node->del_post_hook(m_after);
    }

private:
    using list = torch::autograd::variable_list;
    struct pre_hook final : torch::autograd::FunctionPreHook {
        explicit pre_hook(filter function) : call(std::move(function)) {}
        list operator()(const list& gradients) override { return {call(gradients.at(0))}; }
        filter call;
    };
    struct post_hook final : torch::autograd::FunctionPostHook {
        explicit post_hook(std::function<void()> function) : call(std::move(function)) {}
        list operator()(const list& outputs, const list& /*inputs*/) override {
            call();
            return outputs;
        }
        std::function<void()> call;
    };

    decltype(torch::autograd::impl::grad_accumulator(std::declval<at::Tensor>())) m_node;
    const torch::autograd::FunctionPreHook* m_before = nullptr;
    std::uintptr_t m_after = 0;
};

struct gradient_tracker::entry {
    enum class contents : std::uint8_t {
        foreign,   // nothing, or what the program has put there
        zeros,     // the program has cleared it in place
        combined,  // the sum over the ranks
        local,     // passes that only this rank has seen, possibly on top of a sum
    };
    struct meaning {
        contents kind = contents::foreign;
        double weight = 0;
        bool has_presumed = false;  // some part has a presumed weight
        bool has_known = false;     // some part has a known weight
    };

    void note_version() { version = parameter.grad().defined() ? parameter.grad()._version() : 0; }

    at::Tensor parameter;
    bool is_owned = true;
    meaning gradient;
    std::int64_t version = 0;  // of the gradient, when it was last seen
    std::size_t linear_hooks = 0;
    std::unique_ptr<accumulation_hooks> hooks;
    std::vector<std::unique_ptr<torch::autograd::FunctionPreHook>> suspended;
};

COVEY_INLINE gradient_tracker::gradient_tracker(const std::vector<at::Tensor>& parameters, std::span<const std::size_t> owners,
                                                std::size_t rank, std::size_t ranks)
    : m_ranks(ranks),
      m_is_sharded(!owners.empty()),
      m_entries(parameters.size()),
      m_batches(rank, ranks),
      m_weights(1 / static_cast<double>(ranks)) {
    for (std::size_t i = 0; i < parameters.size(); ++i) {
        entry& each = m_entries[i];
        each.parameter = parameters[i];
        each.is_owned = owners.empty() || owners[i] == rank;
        if (!each.parameter.is_floating_point() && !each.parameter.is_complex()) continue;
        if (!each.parameter.is_leaf())
            throw error(errc::bad_argument, "data_parallel: a parameter is the result of an operation; register a detached tensor");
        each.hooks = std::make_unique<accumulation_hooks>(
            each.parameter, [this, i](const at::Tensor& gradient) { return on_gradient(i, gradient); }, [&each] { each.note_version(); });
    }
}

COVEY_INLINE gradient_tracker::~gradient_tracker() = default;

/// A sharded optimizer clears only its own gradients, so those of the owner count.
COVEY_INLINE double gradient_tracker::combined_weight(const entry& of) const noexcept {
    if (m_is_sharded) return of.is_owned ? 1 : 0;
    return 1 / static_cast<double>(m_ranks);
}

COVEY_INLINE void gradient_tracker::refresh() {
    std::vector<at::Tensor> is_nonzero(m_entries.size());  // defined for the gradients that have changed
    for (std::size_t i = 0; i < m_entries.size(); ++i) {
        const at::Tensor& gradient = m_entries[i].parameter.grad();
        if (gradient.defined() && gradient._version() != m_entries[i].version) is_nonzero[i] = gradient.to_dense().any();
    }
    is_nonzero = read_together(std::move(is_nonzero));
    bool has_cleared_own = false, has_kept_other = false;
    for (std::size_t i = 0; i < m_entries.size(); ++i) {
        entry& each = m_entries[i];
        const bool was_local = each.gradient.kind == entry::contents::local;
        if (!each.parameter.grad().defined()) {
            each.gradient = {};
        } else if (is_nonzero[i].defined() && !is_nonzero[i].item<bool>()) {
            each.gradient = {entry::contents::zeros, combined_weight(each)};
        }
        each.note_version();
        const bool is_kept = each.gradient.kind == entry::contents::local;
        has_cleared_own = has_cleared_own || (each.is_owned && was_local && !is_kept);
        has_kept_other = has_kept_other || (!each.is_owned && is_kept);
    }
    m_is_partly_cleared = has_kept_other && (m_is_partly_cleared || has_cleared_own);
}

COVEY_INLINE void gradient_tracker::begin_pass() {
    if (std::exchange(m_has_expired, false)) {
        for (const entry& each : m_entries) each.parameter.mutable_grad().reset();
    }
    refresh();
    m_weights.add_batches(m_batches.take());
}

COVEY_INLINE at::Tensor gradient_tracker::on_gradient(std::size_t index, const at::Tensor& gradient) {
    entry& each = m_entries[index];
    if (!gradient.defined() || !each.parameter.requires_grad()) return gradient;
    if (m_collector) {
        m_collector(index, gradient);
        return {};
    }
    const std::lock_guard lock(m_mutex);
    const int pass = torch::autograd::get_current_graph_task_id();
    if (std::exchange(m_pass, pass) != pass && !m_is_weight_given) {
        begin_pass();
        m_pass_weight = m_weights.next();
    }

    entry::meaning& held = each.gradient;
    if (held.kind != entry::contents::foreign && held.weight == 0) {
        each.parameter.mutable_grad().reset();
        held.kind = entry::contents::foreign;
    }
    if (held.kind == entry::contents::foreign || (held.kind == entry::contents::zeros && m_pass_weight != 0)) held.weight = m_pass_weight;
    held.has_known = held.has_known || held.kind == entry::contents::combined || m_is_weight_given;
    held.has_presumed = held.has_presumed || !m_is_weight_given;
    held.kind = entry::contents::local;
    if (m_pass_weight == held.weight) return gradient;
    return m_pass_weight != 0 ? gradient.mul(m_pass_weight / held.weight) : at::Tensor();
}

COVEY_INLINE void gradient_tracker::accumulate(const at::Tensor& loss, double weight) {
    begin_pass();
    m_weights.next();
    if (weight == 0) return;
    const auto reset = [](bool* flag) { *flag = false; };
    const std::unique_ptr<bool, decltype(reset)> guard(&m_is_weight_given, reset);
    m_is_weight_given = true;
    m_pass_weight = weight;
    loss.backward();
}

COVEY_INLINE bool gradient_tracker::is_trivial() const noexcept {
    const auto is_plain = [](const entry& each) { return each.gradient.kind == entry::contents::foreign || each.gradient.weight == 1; };
    return m_ranks == 1 && std::all_of(m_entries.begin(), m_entries.end(), is_plain);
}

COVEY_INLINE bool gradient_tracker::is_local(std::size_t index) const noexcept {
    const entry::meaning& held = m_entries[index].gradient;
    return held.kind == entry::contents::local && (m_ranks != 1 || held.weight != 1);
}

COVEY_INLINE bool gradient_tracker::has_local() const noexcept {
    return std::any_of(m_entries.begin(), m_entries.end(), [](const entry& each) { return each.gradient.kind == entry::contents::local; });
}

COVEY_INLINE at::Tensor run_hooks(const at::Tensor& parameter, at::Tensor gradient) {
    const auto& hooks = torch::autograd::impl::hooks(parameter);
    if (hooks.empty()) return gradient;
    const at::NoGradGuard no_graph;
    torch::autograd::variable_list values{std::move(gradient)};
    for (const auto& hook : hooks) values = (*hook)(values);
    return values.at(0);
}

/// Only linear hooks commute with the sum over the ranks. Tries them on made-up gradients, once after each registration.
COVEY_INLINE bool gradient_tracker::has_linear_hooks(std::size_t index) {
    entry& each = m_entries[index];
    const auto& registered = torch::autograd::impl::get_autograd_meta(each.parameter)->cpp_hooks_list_;
    if (registered == nullptr || registered->size() == each.linear_hooks) return true;
    constexpr double factor = -1024;
    const at::Tensor probe =
        at::arange(each.parameter.numel(), at::kDouble).cos().view(each.parameter.sizes()).to(each.parameter.options());
    const at::Tensor small = run_hooks(each.parameter, probe.clone()), large = run_hooks(each.parameter, probe.mul(factor));
    if (!large.div(factor).allclose(small, 1e-2, 1e-2 * small.abs().mean().item<double>())) return false;
    each.linear_hooks = registered->size();
    return true;
}

COVEY_INLINE double gradient_tracker::earlier_weight(std::size_t index, double weight, pass_weights::verdict presumed) {
    const entry::meaning& held = m_entries[index].gradient;
    if (held.kind == entry::contents::foreign) return weight;
    if (held.kind == entry::contents::local && m_ranks != 1 && !has_linear_hooks(index)) {
        throw error(errc::bad_argument,
                    "data_parallel: a gradient hook that is not linear ran on one rank's part of a micro-batch; "
                    "call data_parallel::backward for every micro-batch");
    }
    if (!held.has_presumed || presumed == pass_weights::verdict::confirmed) return held.weight;
    if (!held.has_known && presumed == pass_weights::verdict::uniform) return weight;
    throw error(errc::bad_argument,
                "data_parallel: the weights of the micro-batches that went through Tensor::backward are uneven or unknown; "
                "call data_parallel::accumulate(loss, weight) instead");
}

COVEY_INLINE std::vector<earlier_gradient> gradient_tracker::begin_collecting(std::span<const std::size_t> indices, double weight,
                                                                              collector to) {
    begin_pass();
    if (m_is_partly_cleared) {
        throw error(errc::bad_argument,
                    "data_parallel: with shard_optimizer, the optimizer cleared only its share of the accumulated gradients; "
                    "call zero_grad() on the model instead");
    }
    const pass_weights::verdict presumed = m_weights.finish(weight);
    std::vector<earlier_gradient> taken;
    taken.reserve(indices.size());
    for (const std::size_t index : indices) taken.push_back({{}, earlier_weight(index, weight, presumed)});
    for (std::size_t i = 0; i < indices.size(); ++i) {
        entry& each = m_entries[indices[i]];
        each.suspended.swap(torch::autograd::impl::hooks(each.parameter));
        each.gradient = {};
        taken[i].value = std::exchange(each.parameter.mutable_grad(), {});
        taken[i].is_hooked = !each.suspended.empty();
    }
    m_collector = std::move(to);
    return taken;
}

COVEY_INLINE void gradient_tracker::end_collecting() noexcept {
    m_collector = nullptr;
    for (entry& each : m_entries) {
        if (!each.suspended.empty()) torch::autograd::impl::hooks(each.parameter) = std::exchange(each.suspended, {});
    }
}

COVEY_INLINE void gradient_tracker::set_combined(std::size_t index, at::Tensor gradient) {
    entry& each = m_entries[index];
    each.gradient = {gradient.defined() ? entry::contents::combined : entry::contents::foreign, combined_weight(each)};
    each.parameter.mutable_grad() = std::move(gradient);
    each.note_version();
}

}  // namespace covey::libtorch::detail
