#include <peerd/apps/time_zone.hpp>

#include <peerd/common/failure.hpp>

#include <cctz/time_zone.h>

namespace peerd {

struct time_zone::rules {
    cctz::time_zone zone;
};

time_zone::time_zone(const std::string& name) {
    // cctz would also open paths, and "localtime", which differs between daemons.
    const bool is_name = !name.empty() && name.size() <= 64 && name[0] >= 'A' && name[0] <= 'Z' &&
                         name.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789/_+-") == std::string::npos;
    cctz::time_zone zone;
    if (!is_name || !cctz::load_time_zone(name, &zone))
        throw_failure(failure_code::bad_argument, "unknown time zone \"" + name + "\"",
                      "use a name such as Europe/Berlin, and install tzdata");
    m_rules = std::make_shared<rules>(rules{zone});
}

std::int64_t time_zone::to_local(std::int64_t utc) const {
    return utc + m_rules->zone.lookup(cctz::time_point<cctz::seconds>(cctz::seconds(utc))).offset;
}

time_zone::occurrences time_zone::to_utc(std::int64_t local) const {
    const cctz::time_zone::civil_lookup found = m_rules->zone.lookup(cctz::civil_second(1970, 1, 1, 0, 0, 0) + local);
    const std::int64_t change = found.trans.time_since_epoch().count();
    if (found.kind == cctz::time_zone::civil_lookup::SKIPPED) return {change, change, true};
    return {found.pre.time_since_epoch().count(), found.post.time_since_epoch().count(), false};
}

}  // namespace peerd
