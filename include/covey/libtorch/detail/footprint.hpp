// Finds tensors that share memory, as those do that are tied with `set_data` or are views of each other.
#pragma once

#include <ATen/core/Tensor.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace covey::libtorch::detail {

/// The bytes that the elements of a dense tensor occupy. It does not keep them allocated.
class footprint {
public:
    explicit footprint(const at::Tensor& tensor);

    std::uintptr_t begin() const noexcept { return m_begin; }
    std::uintptr_t end() const noexcept { return m_end; }
    /// Returns whether the two have, or had, a byte in common.
    bool overlaps(const footprint& other) const;

private:
    c10::weak_intrusive_ptr<c10::StorageImpl> m_storage;
    at::Device m_device;
    std::uintptr_t m_begin = 0, m_end = 0;
    std::vector<std::int64_t> m_sizes, m_strides;  // of the bytes
    bool m_has_gaps;
};

/// Returns for each tensor the index of the first one that it shares memory with, directly or through others. That is its own index if
/// there is none. A sharded parameter counts with the memory that it had when it was whole.
std::vector<std::size_t> first_tied(std::span<const at::Tensor> tensors);

/// Returns a flag for each tensor that shares memory with another.
std::vector<bool> are_tied(std::span<const at::Tensor> tensors);

/// A whole tensor or the elements of a piece, and the values that it is to have.
struct assignment {
    std::string name;
    at::Tensor target, values;
};

/// Copies the values into targets that share memory. If they contradict each other, it changes nothing and returns two of the names.
std::optional<std::pair<std::string, std::string>> assign_tied(std::span<const assignment> all);

}  // namespace covey::libtorch::detail
