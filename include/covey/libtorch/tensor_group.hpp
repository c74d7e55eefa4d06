// tensor_group: collective operations on tensors.
#pragma once

#include <covey/task/task.hpp>

#include <ATen/core/Tensor.h>

#include <cstddef>
#include <memory>
#include <utility>

namespace covey {
class cpu_group;
}

namespace covey::libtorch {

/// Operations work in place on contiguous tensors, and all ranks await them in the same order. The result is complete when the await ends.
class tensor_group {
public:
    tensor_group() = default;
    tensor_group(const tensor_group&) = delete;
    tensor_group& operator=(const tensor_group&) = delete;
    virtual ~tensor_group() = default;

    /// Replaces each element by its sum over the ranks. Throws errc::bad_argument unless the type is float, double, half or bfloat16.
    virtual task<void> all_reduce(at::Tensor tensor) = 0;
    /// Copies the tensor of rank `root` to the other ranks.
    virtual task<void> broadcast(at::Tensor tensor, std::size_t root) = 0;
    /// Copies row r of rank r to the other ranks. The tensor has one row for each rank. By default it broadcasts each row.
    virtual task<void> all_gather(at::Tensor rows);
    /// As `all_reduce`, which it is by default, but rank r needs only row r of the result.
    virtual task<void> reduce_scatter(at::Tensor rows) { return all_reduce(std::move(rows)); }
    /// Returns whether each operation orders itself after the work that is in libtorch's current stream when it is called. If not,
    /// `data_parallel` waits for that work before it calls the operation.
    virtual bool follows_stream() const noexcept { return false; }
};

/// Returns a group that copies GPU tensors through host memory. It follows libtorch's stream. `ranks` must outlive it.
std::shared_ptr<tensor_group> make_cpu_group(const cpu_group& ranks);

namespace detail {
void check_contiguous(const at::Tensor& tensor);
[[noreturn]] void throw_not_reducible(const at::Tensor& tensor);
}  // namespace detail

}  // namespace covey::libtorch
