// Cron expressions, and the decision when a schedule starts a job. No I/O; times are seconds since 1970.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

namespace peerd {

/// Converts between UTC and local time with the system's zone database.
class time_zone {
public:
    /// When the clocks show a local time. `first` and `last` differ if it is repeated. If it is skipped, both are the time of the change.
    struct occurrences {
        std::int64_t first = 0;
        std::int64_t last = 0;
        bool is_skipped = false;
    };

    /// Takes an IANA name such as "Europe/Berlin". Throws std::runtime_error.
    explicit time_zone(const std::string& name);

    std::int64_t to_local(std::int64_t utc) const;
    occurrences to_utc(std::int64_t local) const;

private:
    struct rules;
    std::shared_ptr<const rules> m_rules;
};

/// Minute, hour, day of month, month and weekday, as in crontab(5).
class cron_expression {
public:
    /// Throws std::runtime_error, also for an expression that never matches.
    explicit cron_expression(std::string_view text);

    /// Returns the first firing after `time`. An expression that matches every hour follows real time. Any other fires once for each
    /// matching local time: at the first of two, and at the clock change for one that is skipped.
    std::int64_t next_after(std::int64_t time, const time_zone& zone) const;
    /// Returns the last firing in (`after`, `until`].
    std::optional<std::int64_t> last_between(std::int64_t after, std::int64_t until, const time_zone& zone) const;

private:
    bool matches_day(std::int64_t day) const;
    std::optional<std::int64_t> next_local_minute(std::int64_t minute) const;

    std::uint64_t m_minutes = 0;
    std::uint64_t m_hours = 0;
    std::uint64_t m_days = 0;
    std::uint64_t m_months = 0;
    std::uint64_t m_weekdays = 0;
    bool m_either_day_matches = false;
};

/// For firings that are noticed more than `max_lateness` late. Values are stored.
enum class missed_policy : std::uint8_t {
    once,  ///< the latest one runs
    skip,
};
/// For a firing while the previous job has not ended. Values are stored.
enum class overlap_policy : std::uint8_t {
    skip,
    queue,  ///< it starts when that job ends
    allow,
};
inline constexpr std::int64_t max_lateness = 60;
/// A schedule waits for a clock that is set back, unless that takes longer than this or passes more firings. @{
inline constexpr std::int64_t max_clock_setback = std::int64_t{3} * 3600;
inline constexpr int max_firings_set_back = 3;
/// @}

struct schedule_rule {
    std::string cron;
    std::string zone = "UTC";
    missed_policy missed = missed_policy::once;
    overlap_policy overlap = overlap_policy::skip;
};

struct schedule_progress {
    std::int64_t handled = 0;  ///< every firing up to this time has been decided
    std::int64_t pending = 0;  ///< a firing that is to run, but may not have been submitted; 0: none
    std::int64_t started = 0;  ///< the last firing that was submitted
    std::int64_t skipped = 0;  ///< the last firing that a policy dropped

    friend bool operator==(const schedule_progress&, const schedule_progress&) = default;
};

struct schedule_step {
    bool submits = false;    ///< submit the job of `next.started` first; doing so twice is harmless
    schedule_progress next;  ///< then store this by compare-and-set, if it differs
};

/// Returns the time after which the next firing is looked for: `now` if the clock was set back too far to wait for it.
std::int64_t handled_until(const schedule_rule& rule, const schedule_progress& progress, std::int64_t now);
/// Returns true if `step_schedule` may have something to do.
bool is_due(const schedule_rule& rule, const schedule_progress& progress, std::int64_t now);
/// A firing is stored as pending before it is submitted, so a new leader neither loses nor doubles it. Throws for an invalid rule.
schedule_step step_schedule(const schedule_rule& rule, const schedule_progress& progress, std::int64_t now, bool is_previous_active);

/// Returns an ID such as "nightly-20260329T0100Z".
std::string scheduled_job_id(const std::string& schedule, std::int64_t firing);

}  // namespace peerd
