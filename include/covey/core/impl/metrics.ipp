#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/metric_rules.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/core/error.hpp>
#include <covey/core/metrics.hpp>

#include <sys/random.h>

#include <atomic>
#include <map>
#include <mutex>
#include <set>

namespace covey::detail {

struct metric_series {
    explicit metric_series(const std::vector<double>& upper) : bounds(upper), buckets(upper.empty() ? 0 : upper.size() + 1) {}

    void add(double amount) noexcept { value.fetch_add(amount, std::memory_order_relaxed); }

    const std::vector<double> bounds;
    std::vector<std::atomic<std::uint64_t>> buckets;
    std::atomic<double> value{0};
};

class metric_registry {
public:
    /// Never destroyed, so that static objects can use it at any time.
    static metric_registry& of_process() {
        static metric_registry& one = *new metric_registry;
        return one;
    }

    std::shared_ptr<metric_series> find_or_add(const metrics::family& wanted, metrics::label_set labels) {
        normalize(labels);
        if (const char* const why = metric_fault(wanted)) refuse(wanted, why);
        if (const char* const why = metric_fault(labels)) refuse(wanted, why);
        const std::lock_guard lock(m_mutex);
        const auto known = m_entries.find(wanted.name);
        if (known != m_entries.end()) {
            const entry& e = known->second;
            if (e.about.type != wanted.type || e.about.bounds != wanted.bounds)
                refuse(wanted, "it exists with another type or other bounds");
            if (const auto found = e.series.find(labels); found != e.series.end()) return found->second;
        }
        auto made = std::make_shared<metric_series>(wanted.bounds);
        if (m_size >= process_limits::metric_series_max.get()) {
            ++m_dropped;
            return made;
        }
        (known != m_entries.end() ? known->second : add_entry(wanted)).series.emplace(std::move(labels), made);
        ++m_size;
        return made;
    }

    bool remove(const std::string& name, metrics::label_set labels) {
        normalize(labels);
        const std::lock_guard lock(m_mutex);
        const auto known = m_entries.find(name);
        if (known == m_entries.end() || known->second.series.erase(labels) == 0) return false;
        --m_size;
        if (known->second.series.empty()) {
            for (const std::string& each : names_of(known->second.about)) m_names.erase(each);
            m_entries.erase(known);
        }
        return true;
    }

    metrics::snapshot collect() const {
        const std::lock_guard lock(m_mutex);
        metrics::snapshot all{m_id, m_dropped, {}};
        for (const auto& [name, e] : m_entries) {
            metrics::family& out = all.families.emplace_back(e.about);
            for (const auto& [labels, s] : e.series)
                out.samples.push_back({labels, s->value.load(), {s->buckets.begin(), s->buckets.end()}});
        }
        return all;
    }

private:
    struct entry {
        metrics::family about;  // without samples
        std::map<metrics::label_set, std::shared_ptr<metric_series>> series;
    };

    metric_registry() {
        if (::getrandom(&m_id, sizeof m_id, 0) != sizeof m_id)
            m_id = static_cast<std::uint64_t>(std::chrono::system_clock::now().time_since_epoch().count());
    }

    [[noreturn]] static void refuse(const metrics::family& f, std::string_view why) {
        throw error(errc::bad_argument, concat({"cannot register the metric \"", f.name, "\": ", why}));
    }
    static void normalize(metrics::label_set& labels) {
        std::erase_if(labels, [](const auto& label) { return label.second.empty(); });
        std::sort(labels.begin(), labels.end());
    }
    static std::vector<std::string> names_of(const metrics::family& f) {
        return exported_names(f.name, f.type == metrics::kind::histogram);
    }

    entry& add_entry(const metrics::family& about) {
        const std::vector<std::string> names = names_of(about);
        for (const std::string& each : names) {
            if (m_names.contains(each)) refuse(about, concat({"another metric already exports ", each, "; choose another name"}));
        }
        m_names.insert(names.begin(), names.end());
        return m_entries[about.name] = {about, {}};
    }

    mutable std::mutex m_mutex;
    std::map<std::string, entry> m_entries;
    std::set<std::string> m_names;  // including the suffixed ones of histograms
    std::size_t m_size = 0;
    std::uint64_t m_dropped = 0;
    std::uint64_t m_id = 0;
};

inline std::shared_ptr<metric_series> register_metric(metrics::kind type, std::string_view name, std::string_view help,
                                                      metrics::label_set labels, std::vector<double> bounds = {}) {
    if (type == metrics::kind::histogram && bounds.empty())
        bounds = {1e-4, 2.5e-4, 5e-4, 1e-3, 2.5e-3, 5e-3, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500};
    return metric_registry::of_process().find_or_add({std::string(name), std::string(help), type, std::move(bounds), {}},
                                                     std::move(labels));
}

}  // namespace covey::detail

namespace covey::metrics {

COVEY_INLINE counter::counter(std::string_view name, std::string_view help, label_set labels)
    : m_series(detail::register_metric(kind::counter, name, help, std::move(labels))) {}
COVEY_INLINE void counter::add(double amount) const {
    if (!std::isfinite(amount) || amount < 0)
        throw error(errc::bad_argument, "counter::add needs a finite amount of at least 0; use a gauge");
    m_series->add(amount);
}
COVEY_INLINE double counter::value() const noexcept { return m_series->value.load(std::memory_order_relaxed); }

COVEY_INLINE gauge::gauge(std::string_view name, std::string_view help, label_set labels)
    : m_series(detail::register_metric(kind::gauge, name, help, std::move(labels))) {}
COVEY_INLINE void gauge::set(double to) const noexcept { m_series->value.store(to, std::memory_order_relaxed); }
COVEY_INLINE void gauge::add(double amount) const noexcept { m_series->add(amount); }
COVEY_INLINE double gauge::value() const noexcept { return m_series->value.load(std::memory_order_relaxed); }

COVEY_INLINE histogram::histogram(std::string_view name, std::string_view help, label_set labels, std::vector<double> bounds)
    : m_series(detail::register_metric(kind::histogram, name, help, std::move(labels), std::move(bounds))) {}
COVEY_INLINE void histogram::observe(double value) const noexcept {
    const std::vector<double>& bounds = m_series->bounds;
    const auto at = std::isnan(value) ? bounds.end() : std::lower_bound(bounds.begin(), bounds.end(), value);
    m_series->buckets[static_cast<std::size_t>(at - bounds.begin())].fetch_add(1, std::memory_order_relaxed);
    if (std::isfinite(value)) m_series->add(value);
}

COVEY_INLINE bool remove(std::string_view name, label_set labels) {
    return detail::metric_registry::of_process().remove(std::string(name), std::move(labels));
}
COVEY_INLINE snapshot collect() { return detail::metric_registry::of_process().collect(); }

}  // namespace covey::metrics
