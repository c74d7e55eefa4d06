// The weight of a backward pass for which the program gives none.
#pragma once

#include <algorithm>
#include <optional>
#include <span>

namespace covey::libtorch::detail {

/// A state machine without I/O.
class batch_weight {
public:
    /// `equal` is the weight without a cursor.
    explicit batch_weight(double equal) noexcept : m_equal(equal) {}

    /// Takes the weights of the batches since the previous pass. Returns that of this pass, or nothing if it cannot be known.
    std::optional<double> next(std::span<const double> drawn) noexcept {
        m_is_ahead = m_is_ahead || drawn.size() > 1;
        if (drawn.empty()) return m_latest.value_or(m_equal);
        const double before = m_latest.value_or(drawn.front());
        m_latest = drawn.back();
        const bool is_uniform = std::ranges::all_of(drawn, [before](double each) { return each == before; });
        return m_is_ahead && !is_uniform ? std::nullopt : m_latest;
    }

private:
    double m_equal;
    std::optional<double> m_latest;
    bool m_is_ahead = false;  // the program has drawn several batches for one pass, so a pass may belong to an earlier one
};

}  // namespace covey::libtorch::detail
