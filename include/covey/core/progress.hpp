// A progress display for long jobs: count, rate and time left.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/option_text.hpp>
#include <covey/core/time.hpp>

#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>

namespace covey {

/// The state of a job at one moment.
struct progress_snapshot {
    std::string_view label{};              ///< Name of the job, in UTF-8. May be empty.
    std::uint64_t done = 0;                ///< Finished items, including failed ones.
    std::uint64_t failed = 0;              ///< Items that finished with an error.
    std::optional<std::uint64_t> total{};  ///< Number of items, if known.
    duration elapsed{};                    ///< Time since the job started.
    bool ended = false;                    ///< The job has completed or was abandoned, so it has no time left.
};

/// Formats one line without a newline, such as `tiles: 25% 50/200, 5.0/s, 0:10 elapsed, 0:30 left`. The rate is the average since the start.
/// With `columns` above zero the line has at most that width, and includes a bar if the total is known and there is space.
/// Control characters and invalid UTF-8 in the label become `?`. Does no I/O and reads no clock.
std::string format_progress(const progress_snapshot& progress, std::size_t columns = 0);

/// How a progress_bar writes its updates.
enum class progress_style {
    automatic,  ///< `terminal` if the output is a terminal and TERM is not `dumb`, otherwise `lines`.
    terminal,   ///< Redraw one line in place.
    lines,      ///< Append a plain line for each update in which the count has changed.
};

/// Options of a progress_bar.
struct progress_options {
    option_text label{};                               ///< Name of the job.
    std::optional<std::uint64_t> total{};              ///< Number of items, if known.
    progress_style style = progress_style::automatic;  ///< How updates are written.
    duration interval{};                               ///< Time between updates. Zero: 100 ms for `terminal`, 5 s for `lines`.
    std::FILE* output = nullptr;                       ///< Must outlive the bar. Null: standard error.
};

/// Shows the progress of a job until it is finished or destroyed, and then prints a summary line. All methods are thread-safe.
///
/// The bar draws from its own thread, so it keeps updating while every worker is busy, and counting never waits for output.
/// If several bars use the terminal style, one is drawn at a time and each prints its summary. Write errors are ignored.
class progress_bar {
public:
    /// Starts the clock. Throws `std::invalid_argument` if the interval is negative or longer than 24 hours.
    explicit progress_bar(const progress_options& options = {});
    ~progress_bar();
    progress_bar(const progress_bar&) = delete;
    progress_bar& operator=(const progress_bar&) = delete;

    /// Counts items that succeeded.
    void add(std::uint64_t count = 1) noexcept;
    /// Counts items that failed. They also count as done.
    void add_failed(std::uint64_t count = 1) noexcept;
    /// Sets the total, for a job that discovers its size as it runs.
    void set_total(std::uint64_t total) noexcept;
    /// Returns the current state. Its label is valid for the lifetime of the bar.
    progress_snapshot snapshot() const noexcept;
    /// Stops the clock and waits until the summary is written. Nothing is printed afterwards.
    void finish() noexcept;

private:
    struct state;
    detail::owning_ptr<state> m_state;
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/core/impl/progress_bar.ipp>
#include <covey/core/impl/progress_format.ipp>
#endif
