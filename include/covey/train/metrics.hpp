// metrics: logs scalars to the terminal, CSV, TensorBoard and an SVG learning curve.
#pragma once

#include <covey/core/option_text.hpp>

#include <chrono>
#include <concepts>
#include <cstdint>
#include <initializer_list>
#include <memory>
#include <span>
#include <string_view>
#include <type_traits>

namespace covey::train {

/// Where metrics go.
struct metrics_options {
    /// The directory for metrics.csv, metrics.svg and TensorBoard's event files. It is created if necessary. Empty means no files.
    option_text directory{};
    /// Whether to print lines to standard error.
    bool terminal = true;
    /// The minimum time between those lines. A line has the latest value of each name that was logged since the previous line.
    std::chrono::milliseconds terminal_interval{1000};
    /// Calls `metrics::allow_rewind` at the start. `train::run` does that by itself when it restarts or resumes.
    bool allow_rewind = false;
};

/// A named number.
struct scalar {
    /// Converts any number to double. The name is not copied.
    template <class Number>
        requires std::is_arithmetic_v<Number>
    scalar(std::string_view label, Number number) noexcept : name(label), value(static_cast<double>(number)) {}

    std::string_view name;  ///< 1 to 200 bytes of UTF-8, without control characters
    double value;           ///< may be NaN or infinite
};

namespace detail {
struct forwarded_value {
    std::int64_t step = 0;
    std::string_view name;
    double value = 0;
};
}  // namespace detail

/// Records named scalars by step, and continues the history that is already in its directory. Use one object for a directory at a time.
/// Its methods are thread-safe and block. Movable.
class metrics {
public:
    /// Discards everything, which suits every rank but one.
    metrics() noexcept;
    /// Reads the directory's history. Throws std::system_error for failed I/O, and errc::bad_argument for a foreign metrics.csv.
    explicit metrics(const metrics_options& options);
    /// Leaves `other` as if default-constructed.
    metrics(metrics&& other) noexcept;
    /// Flushes this object first.
    metrics& operator=(metrics&& other) noexcept;
    /// Flushes, and prints any error.
    ~metrics();

    /// Records values: `log(step, {{"loss", 0.3}, {"accuracy", 0.9}})`. They reach the CSV and event files at once, so they survive a
    /// crash of the process.
    ///
    /// Throws errc::bad_argument, and records nothing, for a negative step, an invalid name or more than 1,000 distinct names, and for a
    /// step that goes back in the directory's history of a name without `allow_rewind`. A failed write does not
    /// interrupt training: it is printed, and the next flush() throws it.
    template <std::integral Step>
    void log(Step step, std::initializer_list<scalar> values) {
        record(static_cast<std::int64_t>(step), {values.begin(), values.size()});
    }
    /// The same, for a list that is built at run time.
    template <std::integral Step>
    void log(Step step, std::span<const scalar> values) {
        record(static_cast<std::int64_t>(step), values);
    }

    /// Says that training has gone back to a checkpoint. The next value of each name replaces its rows at the same or later steps.
    void allow_rewind();
    /// Returns whether it has a directory, and nothing has been logged there yet.
    bool is_new() const;
    /// For the library: records values of other ranks, which are sorted by step but may precede rows of their names.
    void merge(std::span<const detail::forwarded_value> values);

    /// Prints pending values, removes replaced rows from metrics.csv, and draws metrics.svg. Throws std::system_error for failed I/O.
    void flush();

private:
    class state;
    void record(std::int64_t step, std::span<const scalar> values);

    std::unique_ptr<state> m_state;
};

}  // namespace covey::train
