// The values of a process's metrics, as data that can be sent in a call.
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

/// Counters, gauges and histograms of programs and libraries.
namespace covey::metrics {

/// Label names and values. Their order does not matter, and an empty value is the same as no label.
using label_set = std::vector<std::pair<std::string, std::string>>;

/// The type of a metric.
enum class kind : std::uint8_t { counter, gauge, histogram };

/// The value of one series, which is a metric with one set of labels.
struct sample {
    label_set labels;                    ///< sorted by name
    double value = 0;                    ///< for a histogram, the sum of its observations
    std::vector<std::uint64_t> buckets;  ///< for a histogram, the count in each bucket alone; the last is above all bounds
};

/// All series of one name.
struct family {
    std::string name;             ///< as Prometheus shows it
    std::string help;             ///< from the first registration
    kind type = kind::counter;    ///< of all its series
    std::vector<double> bounds;   ///< for a histogram, the inclusive upper bounds of the buckets
    std::vector<sample> samples;  ///< sorted by labels
};

/// All metrics of a process. Different values need not be from the same instant.
struct snapshot {
    std::uint64_t process = 0;     ///< a random number that is equal for the peers of one process
    std::uint64_t dropped = 0;     ///< registrations beyond `max_series`
    std::vector<family> families;  ///< sorted by name
};

}  // namespace covey::metrics
