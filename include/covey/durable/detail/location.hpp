// Resolves options and the variables of a job into a place in storage.
#pragma once

#include <covey/durable/options.hpp>
#include <covey/storage/store.hpp>

#include <cstdint>
#include <string>
#include <string_view>

namespace covey::durable::detail {

struct journal_options {
    std::uint64_t token = 0;
    unsigned write_retries = 0;
    std::uint64_t compact_bytes = 0;
    bool discard_damaged_tail = false;
};

struct journal_place {
    storage::store store;
    journal_options options;
};

/// Where a journal is, before storage has been looked at.
struct journal_address {
    journal_place place;
    /// Where programs of earlier versions keep the journal of any job with this ID. Empty: nowhere else.
    storage::store shared_by_id;
    std::uint64_t min_token = 0;  ///< of this job
};

/// Returns the address of the journal in `folder` below the location of the options. Throws errc::bad_argument.
journal_address locate(const open_options& options, std::string_view folder);
/// Chooses the shared journal only if an earlier start of this very job has written it.
task<journal_place> resolve(const journal_address* address);

/// Returns "kind/name". Throws errc::bad_argument unless the name is one path component.
std::string folder_of(std::string_view kind, std::string_view name);

struct job_identity {
    storage::store cluster;
    std::string id;
    std::uint64_t token = 0;
    std::uint64_t min_token = 0;  ///< no start of this job has a lower one; 0: unknown
    std::string unique_name;      ///< unlike the ID, no other job has it
};

/// Reads the variables that `peerd submit` sets. Throws errc::bad_argument if they are missing or malformed.
job_identity current_job();

}  // namespace covey::durable::detail
