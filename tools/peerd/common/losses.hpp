// What a replica has written, and is not where it should be. A job fails instead.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace peerd {

/// These are printed.
namespace loss_kind {
inline constexpr const char* failed_commit = "failed_commit";
inline constexpr const char* unconfirmed = "unconfirmed";  ///< a daemon has not said whether its last commit has succeeded
}  // namespace loss_kind

/// Sent in calls.
struct data_loss {
    std::string kind;
    std::string cause;
    std::int64_t age_ms = 0;  ///< of a replica's
    std::uint64_t id = 0;     ///< of a replica's, so that a client reports it once
};
using data_losses = std::vector<data_loss>;

/// Of one start of a replica.
inline constexpr std::ptrdiff_t max_losses_of_kind = 12;

}  // namespace peerd
