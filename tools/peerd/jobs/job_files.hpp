// The files of submitted jobs: copied between daemons, and kept by the voters of the record store.
#pragma once

#include <peerd/jobs/job_service.hpp>

#include <set>

namespace peerd {

std::vector<std::string> files_of(const job_spec& spec);
/// See job_service::fetch. Throws covey::errc::unreachable if no daemon has one of them.
covey::task<void> fetch_files(record_store& records, program_store& store, std::vector<std::string> hashes);
/// See job_service::replicate.
covey::task<void> replicate_files(record_store& records, std::vector<std::string> hashes);
/// Returns the files that this daemon's copy of the records refers to. Blocks.
std::set<std::string> pinned_files(const record_store& records);

}  // namespace peerd
