#include <peerd/apps/cron.hpp>

#include <peerd/common/failure.hpp>

#include <cctz/time_zone.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <ctime>
#include <iterator>
#include <limits>
#include <sstream>
#include <vector>

namespace peerd {

namespace {

constexpr std::int64_t minutes_per_day = 1440;
constexpr std::int64_t seconds_per_day = 86400;

struct cron_field {
    const char* name;
    unsigned min;
    unsigned max;
    std::string_view words;  // three letters each, for the values from `min` on
};

[[noreturn]] void reject_cron(const std::string& why) { throw_failure(failure_code::bad_argument, "invalid cron expression: " + why); }

[[noreturn]] void reject_cron_value(std::string_view text, const cron_field& field) {
    const std::string words = field.words.empty() ? "" : ", or three letters such as " + std::string(field.words.substr(3, 3));
    reject_cron(std::string("the ") + field.name + " cannot be \"" + std::string(text) + "\"; it takes " + std::to_string(field.min) +
                " to " + std::to_string(field.max) + words);
}

unsigned parse_cron_value(std::string_view text, const cron_field& field) {
    for (unsigned i = 0; i < field.words.size(); i += 3) {
        if (text == field.words.substr(i, 3)) return field.min + i / 3;
    }
    unsigned value = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
    if (error != std::errc() || end != text.data() + text.size() || value < field.min || value > field.max) reject_cron_value(text, field);
    return value;
}

std::uint64_t parse_cron_item(std::string_view text, const cron_field& field) {
    const std::size_t slash = text.find('/');
    const bool has_step = slash != std::string_view::npos;
    const unsigned step = has_step ? parse_cron_value(text.substr(slash + 1), {"step", 1, field.max - field.min + 1, ""}) : 1;
    text = text.substr(0, slash);
    unsigned first = field.min;
    unsigned last = field.max;
    if (text != "*") {
        const std::size_t dash = text.find('-');
        first = parse_cron_value(text.substr(0, dash), field);
        if (dash != std::string_view::npos) {
            last = text.ends_with("-sun") && first != 0 && field.max == 7 ? 7 : parse_cron_value(text.substr(dash + 1), field);
        } else if (!has_step) {
            last = first;
        }
    }
    if (first > last) reject_cron("the range " + std::string(text) + " runs backwards; put the lower value first, or use two ranges");
    std::uint64_t bits = 0;
    for (unsigned value = first; value <= last; value += step) bits |= std::uint64_t{1} << value;
    return bits;
}

std::uint64_t parse_cron_field(std::string_view text, const cron_field& field) {
    for (std::uint64_t bits = 0;;) {
        const std::size_t comma = text.find(',');
        bits |= parse_cron_item(text.substr(0, comma), field);
        if (comma == std::string_view::npos) return bits;
        text.remove_prefix(comma + 1);
    }
}

std::vector<std::string> split_cron_fields(std::string text) {
    constexpr const char* macros[][2] = {{"@hourly", "0 * * * *"},  {"@daily", "0 0 * * *"},   {"@midnight", "0 0 * * *"},
                                         {"@weekly", "0 0 * * 0"},  {"@monthly", "0 0 1 * *"}, {"@yearly", "0 0 1 1 *"},
                                         {"@annually", "0 0 1 1 *"}};
    for (char& c : text) c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
    for (const auto& [macro, meaning] : macros) {
        if (text == macro) text = meaning;
    }
    if (text.starts_with('@')) reject_cron(text + " is not supported; use @hourly, @daily, @weekly, @monthly, @yearly or five fields");
    std::istringstream words(text);
    std::vector<std::string> fields{std::istream_iterator<std::string>(words), {}};
    if (fields.size() != 5) reject_cron("it needs five fields, as in \"30 2 * * *\"");
    return fields;
}

bool has_cron_value(std::uint64_t bits, std::int64_t value) { return ((bits >> value) & 1) != 0; }

}  // namespace

cron_expression::cron_expression(std::string_view text) {
    const std::vector<std::string> fields = split_cron_fields(std::string(text));
    m_minutes = parse_cron_field(fields[0], {"minute", 0, 59, ""});
    m_hours = parse_cron_field(fields[1], {"hour", 0, 23, ""});
    m_days = parse_cron_field(fields[2], {"day of month", 1, 31, ""});
    m_months = parse_cron_field(fields[3], {"month", 1, 12, "janfebmaraprmayjunjulaugsepoctnovdec"});
    m_weekdays = parse_cron_field(fields[4], {"weekday", 0, 7, "sunmontuewedthufrisat"});
    m_weekdays |= m_weekdays >> 7;  // 7 is Sunday, too
    m_either_day_matches = fields[2][0] != '*' && fields[4][0] != '*';
    if (!next_local_minute(0)) reject_cron("those months have no such day");
}

bool cron_expression::matches_day(std::int64_t day) const {
    const std::chrono::sys_days days{std::chrono::days(day)};
    const std::chrono::year_month_day date(days);
    const bool by_date = has_cron_value(m_days, static_cast<unsigned>(date.day()));
    const bool by_weekday = has_cron_value(m_weekdays, std::chrono::weekday(days).c_encoding());
    return has_cron_value(m_months, static_cast<unsigned>(date.month())) &&
           (m_either_day_matches ? by_date || by_weekday : by_date && by_weekday);
}

std::optional<std::int64_t> cron_expression::next_local_minute(std::int64_t minute) const {
    constexpr std::int64_t max_days = std::int64_t{41} * 366;  // 29 February can take 40 years to fall on a weekday again
    const std::int64_t first_day = minute / minutes_per_day;
    for (std::int64_t day = first_day; day < first_day + max_days; ++day) {
        if (!matches_day(day)) continue;
        for (std::int64_t at = day == first_day ? minute % minutes_per_day : 0; at < minutes_per_day; ++at) {
            if (has_cron_value(m_hours, at / 60) && has_cron_value(m_minutes, at % 60)) return day * minutes_per_day + at;
        }
    }
    return std::nullopt;
}

std::int64_t cron_expression::next_after(std::int64_t time, const time_zone& zone) const {
    const bool follows_real_time = m_hours == (std::uint64_t{1} << 24) - 1;
    // If the clocks are about to go back, earlier local times come again.
    const std::int64_t from = std::min(zone.to_local(time), zone.to_local(time + seconds_per_day) - seconds_per_day);
    std::int64_t earliest_repeat = std::numeric_limits<std::int64_t>::max();
    for (auto minute = next_local_minute(std::max<std::int64_t>(from / 60, 0)); minute; minute = next_local_minute(*minute + 1)) {
        const time_zone::occurrences when = zone.to_utc(*minute * 60);
        if (follows_real_time && when.is_skipped) continue;
        if (when.first > time) return std::min(when.first, earliest_repeat);
        if (follows_real_time && when.last > time) earliest_repeat = std::min(earliest_repeat, when.last);
    }
    return earliest_repeat;
}

std::optional<std::int64_t> cron_expression::last_between(std::int64_t after, std::int64_t until, const time_zone& zone) const {
    if (next_after(after, zone) > until) return std::nullopt;
    // Bisects for the last time that still has a firing ahead, so years of downtime take a few dozen steps.
    for (std::int64_t beyond = until; beyond - after > 1;) {
        const std::int64_t middle = after + (beyond - after) / 2;
        (next_after(middle, zone) <= until ? after : beyond) = middle;
    }
    return next_after(after, zone);
}

std::int64_t handled_until(const schedule_rule& rule, const schedule_progress& progress, std::int64_t now) {
    if (progress.handled <= now) return progress.handled;
    if (progress.handled - now > max_clock_setback) return now;
    const cron_expression cron(rule.cron);
    const time_zone zone(rule.zone);
    std::int64_t firing = now;
    for (int i = 0; i <= max_firings_set_back; ++i) firing = cron.next_after(firing, zone);
    return firing <= progress.handled ? now : progress.handled;
}

bool is_due(const schedule_rule& rule, const schedule_progress& progress, std::int64_t now) {
    return progress.pending != 0 || handled_until(rule, progress, now) != progress.handled ||
           cron_expression(rule.cron).next_after(progress.handled, time_zone(rule.zone)) <= now;
}

schedule_step step_schedule(const schedule_rule& rule, const schedule_progress& progress, std::int64_t now, bool is_previous_active) {
    schedule_step step{false, progress};
    if (progress.pending != 0) {
        if (is_previous_active && rule.overlap == overlap_policy::queue) return step;
        step.submits = true;
        step.next.started = progress.pending;
        step.next.pending = 0;
    } else if (handled_until(rule, progress, now) != progress.handled) {
        step.next.handled = now;
    } else if (const auto firing = cron_expression(rule.cron).last_between(progress.handled, now, time_zone(rule.zone))) {
        const bool is_dropped = (rule.missed == missed_policy::skip && now - *firing > max_lateness) ||
                                (rule.overlap == overlap_policy::skip && is_previous_active);
        step.next.handled = *firing;
        (is_dropped ? step.next.skipped : step.next.pending) = *firing;
    }
    return step;
}

std::string scheduled_job_id(const std::string& schedule, std::int64_t firing) {
    const std::time_t time = firing;
    std::tm parts{};
    gmtime_r(&time, &parts);
    char text[64];
    return schedule + std::string(text, std::strftime(text, sizeof text, "-%Y%m%dT%H%MZ", &parts));
}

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
