// Follows what the gradient of each parameter means on this rank, through backward passes and whatever the program does between them.
#pragma once

#include <covey/libtorch/detail/gradient_buckets.hpp>
#include <covey/libtorch/detail/pass_weights.hpp>
#include <covey/train/cursor.hpp>

#include <functional>
#include <memory>
#include <mutex>

namespace covey::libtorch::detail {

/// Returns the result of the parameter's hooks.
at::Tensor run_hooks(const at::Tensor& parameter, at::Tensor gradient);

/// Invariant: the gradient that one process would have is the sum over the ranks of `weight` times their gradient.
class gradient_tracker {
public:
    /// Receives the gradients of a pass instead of the parameters, by their index.
    using collector = std::function<void(std::size_t, const at::Tensor&)>;

    /// `owners` has the rank that updates each parameter, or is empty if all ranks do.
    gradient_tracker(const std::vector<at::Tensor>& parameters, std::span<const std::size_t> owners, std::size_t rank, std::size_t ranks);
    gradient_tracker(const gradient_tracker&) = delete;
    gradient_tracker& operator=(const gradient_tracker&) = delete;
    ~gradient_tracker();

    /// Runs a backward pass that only adds to this rank's gradients.
    void accumulate(const at::Tensor& loss, double weight);
    /// Returns whether this is the only rank and no gradient needs a factor.
    bool is_trivial() const noexcept;

    /// Takes the gradients of these parameters, suspends their hooks and sends the next pass to `to`. Throws errc::bad_argument if the
    /// gradients cannot be combined into those of one process.
    std::vector<earlier_gradient> begin_collecting(std::span<const std::size_t> indices, double weight, collector to);
    /// Restores the hooks, also after a failure.
    void end_collecting() noexcept;
    /// Gives a parameter a gradient that is the same on all ranks.
    void set_combined(std::size_t index, at::Tensor gradient);

    /// Notices gradients that the program has cleared.
    void refresh();
    /// Returns whether a gradient has passes that only this rank has seen.
    bool is_local(std::size_t index) const noexcept;
    bool has_local() const noexcept;
    /// Makes the next backward pass clear all gradients first.
    void expire() noexcept { m_has_expired = true; }

private:
    struct entry;
    at::Tensor on_gradient(std::size_t index, const at::Tensor& gradient);
    void begin_pass();
    bool has_linear_hooks(std::size_t index);
    double combined_weight(const entry& of) const noexcept;
    double earlier_weight(std::size_t index, double weight, pass_weights::verdict presumed);

    std::size_t m_ranks;
    bool m_is_sharded;
    std::vector<entry> m_entries;
    train::detail::weight_log m_batches;
    pass_weights m_weights;

    std::mutex m_mutex;  // for the hooks, because autograd has a thread for each device
    collector m_collector;
    int m_pass = -1;  // autograd's number for the latest one
    double m_pass_weight = 0;
    bool m_is_weight_given = false;
    bool m_has_expired = false;
    bool m_is_partly_cleared = false;
};

}  // namespace covey::libtorch::detail
