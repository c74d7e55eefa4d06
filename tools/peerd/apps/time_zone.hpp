// Converts between UTC and local time with the system's zone database. Both are seconds since 1970.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

namespace peerd {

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

}  // namespace peerd
