// Predicts the calls of with_parameters from the previous forward pass.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <utility>
#include <vector>

namespace covey::libtorch::detail {

/// All ranks have the same plan, so those that follow it need not compare their calls. A rank that departs from it first takes part in the
/// remaining gathers, which the others may be waiting in, and then compares each call.
///
/// There is a plan after the first pass, and after two equal passes in a row.
class call_plan {
public:
    struct call {
        std::uint64_t hash = 0;  ///< covers the earlier calls of the pass too
        std::vector<std::size_t> gathered{};

        bool operator==(const call&) const = default;
    };

    void begin_pass() noexcept {
        m_made.clear();
        m_is_following = m_has_plan;
        m_is_predictable = true;
    }

    /// Returns whether the pass follows the plan, and this is its next call.
    bool expects(const call& next) const {
        return m_is_following && m_made.size() < m_previous.size() && m_previous[m_made.size()] == next;
    }
    /// Returns whether the pass has made exactly the planned calls.
    bool is_complete() const noexcept { return m_is_following && m_made.size() == m_previous.size(); }
    void add(call made) { m_made.push_back(std::move(made)); }

    /// Returns the planned calls that the pass has not made, or none if it has departed before.
    std::span<const call> depart() noexcept {
        if (!std::exchange(m_is_following, false)) return {};
        return std::span(m_previous).subspan(m_made.size());
    }

    /// Says that the pass has other collective operations between its gathers, which a departing rank could not supply.
    void mark_unpredictable() noexcept { m_is_predictable = false; }

    void end_pass() noexcept {
        m_has_plan = (std::exchange(m_is_first, false) || m_made == m_previous) && m_is_predictable;
        m_is_following = false;
        m_previous.swap(m_made);
    }

private:
    std::vector<call> m_previous, m_made;
    bool m_is_first = true, m_has_plan = false, m_is_following = false, m_is_predictable = true;
};

}  // namespace covey::libtorch::detail
