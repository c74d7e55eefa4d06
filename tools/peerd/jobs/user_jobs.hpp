// Converts between a job as a caller gives and sees it, and as it is stored.
#pragma once

#include <peerd/common/callers.hpp>
#include <peerd/jobs/job_record.hpp>
#include <peerd/records/record_store.hpp>

namespace peerd {

/// Of a user's settings, only the options remain, with stored names.
job_settings adopt_settings(const caller& who, job_settings given);
/// Sets the owner too. Throws std::runtime_error for the id of another owner.
job_spec adopt_spec(const caller& who, job_spec given);
/// Returns one of the caller's own jobs with the caller's names.
job_record show_job(const caller& who, job_record job);

}  // namespace peerd
