// Lets the layers of a model, which are not coroutines, sum tensors over the ranks.
#pragma once

#include <ATen/core/Tensor.h>

#include <atomic>
#include <functional>
#include <memory>

namespace covey::libtorch::detail {

/// Shared by a data_parallel and the autograd graphs of its forward passes. Those passes run off the workers, so they may block.
class layer_link : public std::enable_shared_from_this<layer_link> {
public:
    /// Connects the link, and makes it the calling thread's current one, while a pass runs.
    class pass {
    public:
        /// `all_reduce` blocks. `weight` is that of a backward pass, or negative for a forward pass.
        pass(layer_link& link, std::function<void(const at::Tensor&)> all_reduce, double weight);
        pass(const pass&) = delete;
        pass& operator=(const pass&) = delete;
        ~pass();

    private:
        layer_link* m_link;
    };

    explicit layer_link(std::size_t ranks) noexcept : m_ranks(ranks) {}

    /// Returns the link of the pass that runs on this thread, or null.
    static layer_link*& current() noexcept;
    /// Returns the sum over the ranks, through which gradients flow back to all of them.
    at::Tensor sum(const at::Tensor& mine, bool has_samples);
    /// Returns true if backward passes communicate, so that every rank must run them.
    bool is_in_graphs() const noexcept { return m_is_in_graphs; }

private:
    at::Tensor sum_gradient(const at::Tensor& gradient, bool has_samples) const;

    std::size_t m_ranks;
    std::function<void(const at::Tensor&)> m_all_reduce;
    double m_weight = -1;
    std::atomic<bool> m_is_in_graphs{false};
};

}  // namespace covey::libtorch::detail
