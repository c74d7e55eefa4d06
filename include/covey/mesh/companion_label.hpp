// The label of a peer that belongs to another one.
#pragma once

#include <string_view>

namespace covey {

/// The label of a *companion*: a serving peer that another peer has started on its own host, and calls by its id. Members do not warn
/// that it runs another program, expect no launcher to report its crash, and do not count it when they judge a partition.
inline constexpr std::string_view companion_label = "companion_of";

}  // namespace covey
