// Collects gradients into flat buffers while the backward pass runs.
#pragma once

#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <ATen/core/Tensor.h>
#include <c10/core/Event.h>

#include <atomic>
#include <optional>
#include <span>
#include <vector>

namespace covey::libtorch::detail {

/// Divides tensors into consecutive runs that have one type and device, and end once they reach `bytes_max`.
std::vector<std::vector<at::Tensor>> coalesce(std::span<const at::Tensor> tensors, std::size_t bytes_max);

/// The gradients of some parameters, followed by one flag for each that is nonzero if it has a gradient. The sum of the flags over the
/// ranks tells a parameter that no rank used, which keeps an undefined gradient as it would in one process.
class gradient_bucket {
public:
    gradient_bucket(const std::vector<at::Tensor>& parameters, std::optional<at::ScalarType> wire_type);
    gradient_bucket(const gradient_bucket&) = delete;
    gradient_bucket& operator=(const gradient_bucket&) = delete;
    ~gradient_bucket();

    /// Takes the parameters' earlier gradients, and activates the hooks.
    void begin(double weight);
    /// After the backward pass: fills in the parameters that it did not reach.
    void complete();
    /// Waits until the buffer is full, and returns what is to be reduced.
    task<at::Tensor> wait_until_full();
    /// After the reduction: makes the buffer the parameters' gradients.
    void assign();
    /// Deactivates the hooks, also after a failure.
    void end() noexcept { m_is_active = false; }

private:
    struct slot {
        at::Tensor parameter, view, earlier;
        unsigned hook = 0;
        bool is_filled = false, is_used = false;
    };
    void fill(std::size_t index, const at::Tensor& gradient);

    std::vector<slot> m_slots;
    at::Tensor m_flat, m_flags, m_wire;
    double m_weight = 1;
    std::atomic<bool> m_is_active{false};
    std::atomic<std::size_t> m_missing{0};
    std::optional<c10::Event> m_written;  // on a GPU
    event m_full;
};

}  // namespace covey::libtorch::detail
