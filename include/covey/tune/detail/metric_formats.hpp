// Reads the metrics that a program states: JSON, CSV and TensorBoard's events.
#pragma once

#include <covey/tune/detail/metric_rules.hpp>

#include <bitset>
#include <iosfwd>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace covey::tune::detail {

struct metric_names {
    std::vector<std::string> metrics;
    std::string step;  ///< may be empty
    std::vector<selector> selection{};
};

/// The values that a program has stated together.
struct metric_record {
    using field_set = std::bitset<256>;  ///< hashes of names

    std::optional<double> step{};
    std::vector<std::optional<double>> values{};  ///< by metric
    std::string unreadable{};                     ///< a name and its value, if that is no number
    bool is_selected = true;
    field_set fields{};       ///< all names that have a value
    std::bitset<8> blanks{};  ///< by metric: it is empty or null
    bool is_earlier = false;  ///< an earlier attempt has written it

    bool has_values() const noexcept;
    /// NaN equals NaN.
    bool is_same(const metric_record& other) const noexcept;
};

/// These return the records that name a metric, and leave out an incomplete one at the end. @{

/// Takes one document, or one on each line. Each outermost object and each object in an array is a record. The members of an inner object
/// are named `outer.inner`.
std::vector<metric_record> read_json_records(std::string_view text, const metric_names& names);
/// The first row has the names, separated by commas, tabs or semicolons. The last one counts without its newline only if the file `is_complete`.
std::vector<metric_record> read_csv_records(std::string_view text, const metric_names& names, bool is_complete);
/// Consecutive scalars of one step are a record. The name "step" stands for that step.
std::vector<metric_record> read_event_records(std::istream& in, const metric_names& names);
/// @}

}  // namespace covey::tune::detail
