// What all requests of the client share.
//
// Each takes the connection first, and blocks. It returns its result or throws what `current_failure` describes. It writes only progress
// and warnings, to standard error.
#pragma once

#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_client.hpp>
#include <peerd/launch/process.hpp>

namespace peerd {

/// For options that do not fit together. A command then exits with 2.
[[noreturn]] inline void throw_misuse(std::string what) { throw start_failure{std::move(what), 2}; }

/// Returns true once so many seconds have passed since it was made, and never without a number.
std::function<bool()> timer_for(std::optional<double> seconds);

}  // namespace peerd
