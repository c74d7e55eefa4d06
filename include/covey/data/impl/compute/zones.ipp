// Local times of timestamps with a zone.
#pragma once

#include <covey/data/detail/types.hpp>

#include <arrow/array/array_primitive.h>
#include <arrow/array/builder_binary.h>
#include <arrow/compute/api_scalar.h>
#include <arrow/compute/cast.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <string>
#include <vector>

namespace covey::data::detail {

/// A zone's file lists its transitions up to this year, and has a rule for the later ones, which Arrow ignores.
inline constexpr std::chrono::year last_listed_year{2037};

/// Returns true for the few zones whose transitions follow no rule, and are listed for longer.
inline bool lists_later_transitions(const std::string& zone) {
    namespace chrono = std::chrono;
    const chrono::sys_seconds first = chrono::sys_days((last_listed_year + chrono::years(2)) / 1 / 1);
    std::vector<std::int64_t> weeks(53);
    for (std::size_t i = 0; i < weeks.size(); ++i) weeks[i] = (first + chrono::weeks(i)).time_since_epoch().count();
    const arrow::TimestampArray times(arrow::timestamp(arrow::TimeUnit::SECOND, zone), std::ssize(weeks), arrow::Buffer::Wrap(weeks));
    const arrow::Datum local = value_of(arrow::compute::LocalTimestamp(times));
    const auto* const seconds = local.array()->GetValues<std::int64_t>(1);
    return !std::equal(weeks.begin(), weeks.end(), seconds, [&](std::int64_t a, std::int64_t b) { return b - a == seconds[0] - weeks[0]; });
}

/// Returns the days from the last listed year with the same weekdays. Years begin in March here, so that leap days do not matter.
inline std::int64_t days_after_listed_year(std::int64_t day) noexcept {
    namespace chrono = std::chrono;
    constexpr std::int64_t days_in_400_years = 146'097;  // a whole number of weeks
    constexpr std::int64_t end = chrono::sys_days(last_listed_year / 12 / 31).time_since_epoch().count();
    if (day < end) return 0;
    const std::int64_t cycles = (day - end) / days_in_400_years * days_in_400_years;
    const chrono::year_month_day date{chrono::sys_days(chrono::days(day - cycles))};
    const chrono::sys_days march = (date.year() - chrono::years(date.month() < chrono::March ? 1 : 0)) / 3 / 1;
    for (chrono::year year = last_listed_year;;) {
        const std::int64_t days = (march - chrono::sys_days(--year / 3 / 1)).count();
        if (days % 7 == 0) return cycles + days;
    }
}

/// Applies `change`, which adds or removes the zone's offset, so that daylight saving time goes on after the last listed year.
template <class Change>
array_ptr with_zone_rules(const array_ptr& times, const std::string& zone, Change change) {
    const std::int64_t ticks_per_day = nanoseconds_per_tick(*arrow::date32()) / nanoseconds_per_tick(*times->type());
    const auto* const ticks = times->data()->GetValues<std::int64_t>(1);
    const type_ptr span = arrow::duration(static_cast<const arrow::TimestampType&>(*times->type()).unit());
    bool has_late_time = false;
    const array_ptr shifts = compute_rows<std::int64_t>(span, {times}, [&](std::int64_t row) {
        const std::int64_t days = days_after_listed_year(ticks[row] / ticks_per_day);
        has_late_time = has_late_time || days != 0;
        return days * ticks_per_day;
    });
    if (!has_late_time || lists_later_transitions(zone)) return change(times).make_array();
    return value_of(arrow::compute::Add(change(value_of(arrow::compute::Subtract(times, shifts))), shifts)).make_array();
}

/// Returns the times on the clocks of the column's zone.
inline array_ptr local_times(const array_ptr& instants) {
    return with_zone_rules(instants, zone_of(*instants->type()),
                           [](const arrow::Datum& in) { return value_of(arrow::compute::LocalTimestamp(in)); });
}

/// The inverse. A local time that occurs twice is the later one, and one that the clocks skip moves on by the gap.
inline array_ptr instants_in(const std::string& zone, const array_ptr& local) {
    namespace cp = arrow::compute;
    const cp::AssumeTimezoneOptions options(zone, cp::AssumeTimezoneOptions::AMBIGUOUS_LATEST,
                                            cp::AssumeTimezoneOptions::NONEXISTENT_EARLIEST);
    return with_zone_rules(local, zone, [&options](const arrow::Datum& in) {
        const arrow::Datum before_gap = value_of(cp::AssumeTimezone(in, options));
        const arrow::Datum into_gap = value_of(cp::Subtract(in, value_of(cp::LocalTimestamp(before_gap))));
        return value_of(cp::Add(before_gap, into_gap));
    });
}

/// Returns true for a timestamp whose text has an offset instead of "Z".
inline bool has_local_text(const arrow::DataType& type) { return !zone_of(type).empty() && zone_of(type) != "UTC"; }

/// Returns local times with their offsets, as utf8. An offset in ISO 8601 has no seconds, so a time whose offset has some, such as Paris
/// until 1911, is written in UTC. Arrow's cast would drop them and so change the instant.
inline array_ptr format_local_times(const array_ptr& instants) {
    const array_ptr local = local_times(instants);
    const std::int64_t ticks_per_minute = 60'000'000'000 / nanoseconds_per_tick(*instants->type());
    const auto* const ticks = instants->data()->GetValues<std::int64_t>(1);
    const auto* const local_ticks = local->data()->GetValues<std::int64_t>(1);
    const auto minutes_ahead = [&](std::int64_t row) {
        std::int64_t offset = 0;  // it overflows if the local time has wrapped around
        const bool is_whole = !__builtin_sub_overflow(local_ticks[row], ticks[row], &offset) && offset % ticks_per_minute == 0;
        return is_whole ? offset / ticks_per_minute : 0;
    };
    const array_ptr shown = compute_rows<std::int64_t>(
        local->type(), {instants}, [&](std::int64_t row) { return minutes_ahead(row) == 0 ? ticks[row] : local_ticks[row]; });
    const arrow::StringArray clocks(value_of(arrow::compute::Cast(*shown, arrow::utf8()))->data());
    std::string text;
    return compute_texts(clocks, [&](std::int64_t row) -> std::string_view {
        const std::int64_t minutes = minutes_ahead(row);
        text.assign(clocks.GetView(row)).append(minutes < 0 ? "-" : "+");
        return text.append(std::to_string(10'000 + std::abs(minutes) / 60 * 100 + std::abs(minutes) % 60), 1);
    });
}

}  // namespace covey::data::detail
