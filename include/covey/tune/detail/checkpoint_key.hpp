// The storage keys of checkpoints, which say whose state they hold and how good it was.
#pragma once

#include <covey/tune/detail/space.hpp>

namespace covey::tune::detail {

/// What a key says about its state.
struct checkpoint_key {
    std::size_t trial = 0;
    measurement committed{};

    /// Returns how all keys of a trial begin.
    static std::string prefix_of(std::size_t trial);
    /// Returns nothing for a key without a value, as older programs wrote them.
    static std::optional<checkpoint_key> parse(std::string_view key);
    /// `attempt` makes the key unique.
    std::string text(const std::string& attempt) const;
};

/// Returns true if the state under `key` is better than that under `other`, or as good and later. NaN is worst, and a key that says
/// nothing is never better.
bool is_better_checkpoint(std::string_view key, std::string_view other, direction goal);

}  // namespace covey::tune::detail
