// Checks that the peers of a job mean the same directory by a location.
#pragma once

#include <covey/durable/detail/location.hpp>

#include <optional>
#include <string>
#include <string_view>

namespace covey::durable::detail {

/// A journal that has yet to be opened.
struct journal_request {
    journal_request() = default;
    /// Throws as `locate`.
    journal_request(const open_options& options, std::string_view folder);

    journal_address address;
    std::optional<std::string> shared_location;  ///< as in the options; nothing: it need not be shared
};

/// Throws storage::storage_error if a peer that answers has another directory at this location, which is empty for the job's.
task<void> require_shared(std::string location);
/// As `resolve`, after that check.
task<journal_place> resolve_shared(const journal_request* request);

}  // namespace covey::durable::detail
