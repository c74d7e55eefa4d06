// The files of submitted jobs: copied between daemons, and kept by the voters of the record store.
#pragma once

#include <peerd/bundles/program_store.hpp>
#include <peerd/jobs/job_record.hpp>
#include <peerd/records/record_store.hpp>

namespace peerd {

/// Each record below this prefix holds hashes, separated by spaces, that the voters keep and pin as they do the files of active jobs.
inline constexpr const char* pinned_files_prefix = "pin/";

/// Returns the value of a record below `pinned_files_prefix`.
inline std::string pin_list(const std::vector<std::string>& hashes) {
    std::string list;
    for (const std::string& each : hashes) list.append(list.empty() ? "" : " ").append(each);
    return list;
}

std::vector<std::string> files_of(const job_spec& spec);
/// Returns the files that the active jobs and the pins among these records refer to.
std::set<std::string> files_of(const record_map& records);
/// Returns false if that daemon lacks the file or does not answer. Throws if `store` cannot keep it.
covey::task<bool> copy_job_file(program_store& store, covey::peer_id from, const std::string& hash);

/// Thread-safe.
class job_files {
public:
    /// Pins the files that the records refer to.
    job_files(record_store& records, program_store& store);

    record_store& records() const noexcept { return m_records; }
    program_store& store() const noexcept { return m_store; }

    /// Returns when a majority of the voters has these files on disk. Some daemon must have them.
    covey::task<void> replicate(std::vector<std::string> hashes);
    /// Copies those that this daemon lacks from other daemons. Throws covey::errc::unreachable if no daemon has one of them.
    covey::task<void> fetch(std::vector<std::string> hashes);
    /// The same, but it tries for half a minute.
    covey::task<void> fetch_for_launch(std::vector<std::string> hashes);
    /// On a voter, pins the files that the records refer to, and fetches those that it lacks. Call it periodically.
    covey::task<void> keep();

private:
    record_store& m_records;
    program_store& m_store;
};

}  // namespace peerd
