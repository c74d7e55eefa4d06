// The control functions that trials call on the peer of their study. Each may be repeated.
#pragma once

#include <covey/tune/detail/messages.hpp>
#include <covey/tune/detail/state_format.hpp>
#include <covey/tune/record.hpp>

namespace covey::tune::detail {

/// See the methods of `study`. @{
task<bool> serve_begin(std::uint64_t run, attempt_id attempt, bool is_local);
task<std::optional<double>> serve_suggest(std::uint64_t run, attempt_id attempt, std::string name, distribution range);
task<bool> serve_report(std::uint64_t run, attempt_id attempt, measurement point, std::string checkpoint);
task<std::optional<std::string>> serve_checkpoint(std::uint64_t run, attempt_id attempt);
task<void> serve_folder(std::uint64_t run, attempt_id attempt, std::string folder);
task<std::int64_t> serve_earliest_end(std::uint64_t run);
/// @}

/// Returns `run_description::preamble`.
task<std::string> serve_preamble(std::uint64_t run);

/// Write and read a state for a trial that has no access to the storage. @{
task<void> serve_put(std::uint64_t run, std::string key, state_bytes state);
task<state_bytes> serve_get(std::uint64_t run, std::string key);
/// @}

}  // namespace covey::tune::detail
