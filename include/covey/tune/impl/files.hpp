// The files of a study other than its database: old checkpoints and the report.
#pragma once

#include <covey/tune/impl/coordinator.hpp>

namespace covey::tune::detail {

/// Deletes the checkpoints that were replaced. What cannot be deleted is left to `sweep_checkpoints`.
task<void> collect_garbage(std::shared_ptr<coordinator> shared);
/// Deletes all checkpoints that no trial refers to, such as those of a process that died before its commit. No trial may be running.
/// Throws study_error, before it deletes anything, if an unfinished trial's checkpoint is missing.
/// The sweep before the first trial finds each trial's best checkpoint, which the study's file does not name.
task<void> sweep_checkpoints(std::shared_ptr<coordinator> shared, bool is_first);

/// Throws study_error if a report could not be written to this path, or would replace the study. Blocks.
void check_report_path(const std::string& path, std::string_view study);
/// Replaces the file atomically. Blocks. Only warns of a failure, so that the caller still gets its results.
void write_report(const std::string& path, const results& found);

}  // namespace covey::tune::detail
