// Warnings of values that may not arrive as they were sent. They work as those of task/detail/argument_warnings.hpp.
#pragma once

#if defined(__GNUC__) && !defined(__NVCC__)
#pragma GCC system_header
// clang-format off
# 8 __FILE__
// clang-format on
#endif

#include <covey/core/config.hpp>

#include <string_view>

namespace covey::wire::detail {

/// Prints a warning to stderr, unless this process has printed the same one before.
void warn_once(std::string_view text) noexcept;

}  // namespace covey::wire::detail

#ifndef COVEY_COMPILED
#include <covey/wire/impl/warnings.ipp>
#endif
