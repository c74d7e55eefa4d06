// The plans whose finished and interrupted writes are in samples/writes_engine1. The first release wrote those, so the plans must not
// change.
#pragma once

#include <covey/data.hpp>

#include <atomic>
#include <map>
#include <stdexcept>
#include <string>

namespace covey_test_earlier {

inline std::atomic<bool> fails_at_end{false};

inline covey::data::batch interruptible(const covey::data::batch& rows) {
    for (const std::int64_t value : covey::data::to_rows<std::int64_t>(rows)) {
        if (value == 7 && fails_at_end) throw std::runtime_error("interrupted");
    }
    return rows;
}

/// Each gives the numbers from 0 to 7.
inline std::map<std::string, covey::data::dataset<>> plans() {
    namespace data = covey::data;
    const data::dataset<> few = data::range(8).select("value");
    const data::dataset<> more = data::range(12).select("value");
    std::map<std::string, data::dataset<>> all{{"plain", few},
                                               {"expression", more.filter(data::col("value") < 8)},
                                               {"shuffle", more.join(more, "value")
                                                               .filter(data::col("value") < 10)
                                                               .group_by("value")
                                                               .aggregate(data::count_distinct("value"), data::stddev("value"))
                                                               .sort("value")
                                                               .limit(8)
                                                               .select("value")}};
    for (auto& each : all) each.second = each.second.map_batches(covey::fn<interruptible>);
    return all;
}

}  // namespace covey_test_earlier
