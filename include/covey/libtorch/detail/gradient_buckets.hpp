// Collects gradients into flat buffers while the backward pass runs.
#pragma once

#include <covey/libtorch/detail/stream_order.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <ATen/core/Tensor.h>

#include <atomic>
#include <optional>
#include <span>
#include <vector>

namespace covey::libtorch::detail {

/// Divides tensors into consecutive runs that have one type and device, and end once they reach `bytes_max`.
std::vector<std::vector<at::Tensor>> coalesce(std::span<const at::Tensor> tensors, std::size_t bytes_max);

/// What a parameter holds when a backward pass begins.
struct earlier_gradient {
    at::Tensor value;
    double weight = 0;       ///< this rank's factor for it in the sum over the ranks
    bool is_hooked = false;  ///< hooks will transform the sum of the new gradients alone, so it is withheld from the bucket
};

/// The gradients of some parameters, followed by one flag for each that is nonzero if it has a gradient. The sum of the flags over the
/// ranks tells a parameter that no rank used, which keeps an undefined gradient as it would in one process. A rank with hooks sets the flag to
/// -infinity, or to +infinity if it withholds an earlier gradient.
class gradient_bucket {
public:
    gradient_bucket(const std::vector<at::Tensor>& parameters, std::optional<at::ScalarType> wire_type);

    std::size_t size() const noexcept { return m_slots.size(); }
    /// Starts a backward pass, with one earlier gradient for each parameter.
    void begin(double weight, std::span<earlier_gradient> earlier);
    /// Adds the gradient of the current pass. Different parameters may be filled concurrently.
    void fill(std::size_t index, const at::Tensor& gradient);
    /// After the backward pass: fills in the parameters that it did not reach.
    void complete();
    task<void> wait_until_full();
    /// Sums the full buffer over the ranks. It does not wait for the work that the device was given after the last gradient.
    task<void> reduce(tensor_group& ranks) const;
    /// After the reduction: returns the flags, on the device.
    at::Tensor flags() const;

    /// The sum over the ranks for one parameter.
    struct sum {
        at::Tensor gradient;  ///< a view of the buffer; undefined if no rank had one
        /// Defined if any rank has withheld a gradient, and then still to be reduced: this rank's, and a last element that is nonzero if
        /// it added to `gradient`.
        at::Tensor withheld;
        bool is_hooked = false;  ///< on any rank
    };
    /// Returns the result for each parameter, given the flags as doubles on the CPU.
    std::vector<sum> finish(const at::Tensor& read_flags);

private:
    struct slot {
        at::Tensor view;
        earlier_gradient earlier;
        bool is_filled = false, is_used = false;
    };

    std::vector<slot> m_slots;
    at::Tensor m_flat, m_flags, m_wire;
    double m_weight = 1;
    std::atomic<std::size_t> m_missing{0};
    std::shared_ptr<const c10::Event> m_written;  // on a GPU
    event m_full;
};

}  // namespace covey::libtorch::detail
