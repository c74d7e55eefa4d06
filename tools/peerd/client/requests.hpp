// What all requests of the client share.
//
// Each takes the connection first, and blocks. It returns its result or throws what `current_failure` describes. It writes only progress
// and warnings, to standard error.
#pragma once

#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_client.hpp>
#include <peerd/launch/process.hpp>

#include <covey/core/detail/concat.hpp>

#include <cstdio>

namespace peerd {

/// For options that do not fit together. A command then exits with 2.
[[noreturn]] inline void throw_misuse(std::string what) { throw start_failure{std::move(what), 2}; }

/// Print one line on standard error, from texts and numbers. What is not printable is replaced. @{
void tell_user(const auto&... pieces) { std::fprintf(stderr, "peerd: %s\n", printable(covey::detail::concat({pieces...})).c_str()); }
void warn_user(const auto&... pieces) { tell_user("warning: ", pieces...); }
/// @}

/// Returns true once so many seconds have passed since it was made, and never without a number.
inline std::function<bool()> timer_for(std::optional<double> seconds) {
    return [seconds, began = std::chrono::steady_clock::now()] {
        return seconds && std::chrono::duration<double>(std::chrono::steady_clock::now() - began).count() >= *seconds;
    };
}

}  // namespace peerd
