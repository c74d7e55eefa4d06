// Decides what becomes of a job whose start has ended. `peerd run` keeps the state in memory, and the scheduler in the job's record.
#pragma once

#include <covey/util/backoff.hpp>

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

namespace peerd {

inline constexpr covey::util::backoff restart_backoff{std::chrono::milliseconds(250), std::chrono::seconds(32)};

/// Why a start ends. The lowest counts, because it may have caused the others.
struct start_trouble {
    enum class kind : std::uint8_t { cannot_start, refused, lost, failed };

    kind what = kind::failed;
    std::int64_t at_us = INT64_MAX;  ///< since 1970; the maximum without a failure of its own
    int exit_code = 0;
    std::string reason;

    bool operator<(const start_trouble& other) const noexcept { return std::pair(what, at_us) < std::pair(other.what, other.at_us); }
};

struct restart_rules {
    std::uint32_t max_restarts = 0;
    bool has_ranks = false;
    bool is_only_for_losses = false;
};

struct restart_verdict {
    std::optional<covey::duration> pause;  ///< before the next start; nothing: the job has failed
    std::string reason;                    ///< of that failure
};

/// Judges a start that has failed, and updates the state: the number of restarts, and the first failure of ranks.
inline restart_verdict judge_failure(restart_rules rules, int exit_code, const std::string& reason, std::uint32_t& restarts,
                                     std::optional<std::string>& first_failure) {
    if (rules.has_ranks && !first_failure) first_failure = reason;
    // With these codes, a shell says that a program is missing or cannot be executed.
    const bool is_hopeless = rules.has_ranks && (exit_code == 126 || exit_code == 127);
    if (restarts < rules.max_restarts && !is_hopeless) return {restart_backoff.at(restarts++), {}};
    return {std::nullopt, first_failure && *first_failure != reason ? reason + "; at first, " + *first_failure : reason};
}

}  // namespace peerd
