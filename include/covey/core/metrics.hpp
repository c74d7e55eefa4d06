// Counters, gauges and histograms that `peerd dashboard` exports at /metrics.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/metrics_snapshot.hpp>
#include <covey/core/time.hpp>

#include <cstddef>
#include <memory>
#include <string_view>
#include <vector>

namespace covey::detail {
struct metric_series;
}  // namespace covey::detail

namespace covey::metrics {

/// Series per process. Further ones can be updated but are not exported; `snapshot::dropped` counts them.
inline constexpr std::size_t max_series = 10'000;

/// A total that only grows: `metrics::counter rows("app_rows_total", "Rows read.", {{"stage", "parse"}});`
///
/// Like a gauge or a histogram, it is a thread-safe handle to a series in the process's registry. Equal names and labels mean the same
/// series, which outlives its handles. Construction takes a lock and updates do not, so keep the handle on hot paths.
class counter {
public:
    /// Throws errc::bad_argument for a name or label that Prometheus would refuse, or a name that has another type.
    counter(std::string_view name, std::string_view help, label_set labels = {});

    /// Throws errc::bad_argument unless the amount is finite and not negative.
    void add(double amount = 1) const;
    /// Returns the total.
    double value() const noexcept;

private:
    std::shared_ptr<covey::detail::metric_series> m_series;
};

/// A value that goes up and down, initially 0. See `counter` for the rules of handles.
class gauge {
public:
    /// Throws as a counter's constructor does.
    gauge(std::string_view name, std::string_view help, label_set labels = {});

    /// Replaces the value.
    void set(double to) const noexcept;
    /// Adds an amount, which may be negative.
    void add(double amount) const noexcept;
    /// Returns the value.
    double value() const noexcept;

private:
    std::shared_ptr<covey::detail::metric_series> m_series;
};

/// Counts observations in buckets. See `counter` for the rules of handles.
class histogram {
public:
    /// `bounds` are at most 64 finite, ascending upper bounds, equal for all series of a name. The default suits seconds: 0.0001 to 500 in
    /// steps of 1, 2.5 and 5. Throws errc::bad_argument.
    histogram(std::string_view name, std::string_view help, label_set labels = {}, std::vector<double> bounds = {});

    /// Records a value. One that is not finite is counted (NaN above all bounds) but not summed.
    void observe(double value) const noexcept;
    /// Records a time in seconds.
    void observe(duration time) const noexcept { observe(std::chrono::duration<double>(time).count()); }
    /// The same for a duration of any other type.
    template <class Rep, class Period>
    void observe(std::chrono::duration<Rep, Period> time) const noexcept {
        observe(std::chrono::duration<double>(time).count());
    }

private:
    std::shared_ptr<covey::detail::metric_series> m_series;
};

/// Stops exporting a series, and returns whether it existed. Its handles stay valid; a new handle starts a new series.
bool remove(std::string_view name, label_set labels = {});

/// Returns the current values in this process. `peer::metrics_of` reads those of another.
snapshot collect();

}  // namespace covey::metrics

#ifndef COVEY_COMPILED
#include <covey/core/impl/metrics.ipp>
#endif
