#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/quantity.hpp>
#include <covey/core/error.hpp>
#include <covey/mesh/detail/row_index.hpp>
#include <covey/mesh/exchange.hpp>
#include <covey/mesh/settings.hpp>
#include <covey/wire/aggregate.hpp>

#include <array>
#include <utility>

namespace covey::mesh {

namespace detail {

constexpr setting time_setting(std::string_view name, duration config::* member, duration least, duration most, std::string_view meaning) {
    return {name, member, static_cast<std::uint64_t>(least.count()), static_cast<std::uint64_t>(most.count()), false, meaning};
}
constexpr setting count_setting(std::string_view name, unsigned config::* member, unsigned least, unsigned most, std::string_view meaning) {
    return {name, member, least, most, false, meaning};
}
constexpr setting size_setting(std::string_view name, std::size_t config::* member, std::size_t least, std::size_t most,
                               std::string_view meaning, bool is_bytes = false) {
    return {name, member, least, most, is_bytes, meaning};
}

inline constexpr duration interval_min = std::chrono::milliseconds(1);
inline constexpr duration day = std::chrono::hours(24);

inline constexpr std::array all_settings{
    time_setting("probe_interval", &config::probe_interval, interval_min, day, "time between probes"),
    time_setting("quiet_probe_interval", &config::quiet_probe_interval, interval_min, day,
                 "time between probes while the mesh is quiet, if longer"),
    time_setting("probe_timeout", &config::probe_timeout, interval_min, day, "wait before indirect and TCP probes"),
    time_setting("probe_give_up", &config::probe_give_up, interval_min, day, "wait before suspecting a member; more than probe_timeout"),
    count_setting("indirect_probes", &config::indirect_probes, 0, 16, "members asked to probe indirectly"),
    count_setting("inconclusive_max", &config::inconclusive_max, 0, 1000, "probes ignored when no helper answers"),
    count_setting("health_max", &config::health_max, 0, 64, "max factor by which an unhealthy peer extends its timeouts"),
    count_setting("suspicion_multiplier", &config::suspicion_multiplier, 1, 64,
                  "times log10(members) probe intervals: the shortest suspicion"),
    count_setting("suspicion_factor_max", &config::suspicion_factor_max, 1, 64, "max suspicion time as a multiple of the min"),
    time_setting("suspicion_floor", &config::suspicion_floor, duration::zero(), day, "lower bound of the suspicion time"),
    time_setting("mark_half_life", &config::mark_half_life, interval_min, day, "half-life of a member's failure score"),
    count_setting("flaky_marks", &config::flaky_marks, 1, 1'000'000, "score at which a member becomes flaky"),
    count_setting("steady_marks", &config::steady_marks, 0, 1'000'000, "score at which it recovers; less than flaky_marks"),
    count_setting("accuser_marks", &config::accuser_marks, 1, 1'000'000, "refuted accusations after which an accuser is not believed"),
    time_setting("gossip_interval", &config::gossip_interval, interval_min, day, "time between gossip rounds"),
    count_setting("gossip_fanout", &config::gossip_fanout, 1, 64, "members contacted per gossip round"),
    count_setting("retransmit_multiplier", &config::retransmit_multiplier, 1, 64, "times 1 + log10(members): transmissions of each update"),
    time_setting("gossip_to_dead", &config::gossip_to_dead, duration::zero(), day, "how long dead members still receive gossip"),
    time_setting("load_interval", &config::load_interval, interval_min, day, "min time between load updates"),
    time_setting("push_pull_interval", &config::push_pull_interval, interval_min, day, "time between table syncs; longer above 32 members"),
    size_setting("exchange_bytes", &config::exchange_bytes, 8192, exchange_bytes_max / 2, "max size of a sync reply while the mesh forms",
                 true),
    size_setting("exchange_bytes_per_second", &config::exchange_bytes_per_second, 8192, std::size_t{1} << 32,
                 "sync reply budget while the mesh forms; at least exchange_bytes", true),
    size_setting("settled_bytes", &config::settled_bytes, 1024, std::size_t{1} << 32,
                 "sync reply budget per 3 s in a settled mesh; at most exchange_bytes_per_second", true),
    count_setting("join_fanout", &config::join_fanout, 1, 16, "seeds asked at the same time"),
    time_setting("join_retry_first", &config::join_retry_first, interval_min, day, "first delay before retrying the seeds"),
    time_setting("join_retry_max", &config::join_retry_max, interval_min, day, "max delay before retrying the seeds"),
    time_setting("leave_linger", &config::leave_linger, interval_min, day, "max time that a leaving peer still answers"),
    time_setting("dead_retry", &config::dead_retry, interval_min, day, "time between attempts to reach a dead member"),
    time_setting("split_memory", &config::split_memory, interval_min, day, "how long dead members count towards a suspected partition"),
    time_setting("tombstone_time", &config::tombstone_time, std::chrono::seconds(1), 30 * day, "how long dead members are remembered"),
    size_setting("packet_bytes_max", &config::packet_bytes_max, 1024, 65000, "the largest datagram", true),
    size_setting("members_max", &config::members_max, 2, 2'000'000, "max members"),
    size_setting("tombstones_max", &config::tombstones_max, 0, 2'000'000, "max dead members remembered"),
    size_setting("broadcasts_max", &config::broadcasts_max, 16, std::size_t{1} << 20, "max queued gossip updates"),
    size_setting("outputs_max", &config::outputs_max, 64, std::size_t{1} << 24, "max queued datagrams; more are dropped"),
};

static_assert(wire::member_count<config> == all_settings.size(), "a member of config that has no line above, or the other way round");
static_assert(2 * 2'000'000 < row_index::rows_max, "members_max and tombstones_max together");

inline std::string in_largest_unit(const setting& s, std::uint64_t value) {
    namespace core = covey::detail;
    if (std::holds_alternative<duration config::*>(s.member)) return value == 0 ? "0s" : core::format_quantity(value, core::duration_units);
    return core::format_quantity(value, s.is_bytes ? core::size_quantity.units.subspan(1) : core::count_quantity.units);  // MiB at most
}

inline std::uint64_t value_of(const setting& s, const config& c) {
    return std::visit(
        [&c](auto member) {
            if constexpr (std::same_as<decltype(member), duration config::*>) {
                // What is negative is too large for every setting.
                return static_cast<std::uint64_t>((c.*member).count());
            } else {
                return static_cast<std::uint64_t>(c.*member);
            }
        },
        s.member);
}

inline void set(const setting& s, config& c, std::uint64_t value) {
    std::visit(
        [&c, value](auto member) {
            if constexpr (std::same_as<decltype(member), duration config::*>) {
                c.*member = duration(static_cast<duration::rep>(value));
            } else {
                c.*member = static_cast<std::remove_reference_t<decltype(c.*member)>>(value);
            }
        },
        s.member);
}

[[noreturn]] inline void refuse(const setting& s, std::string_view value, std::string_view why) {
    throw error(errc::bad_argument, covey::detail::concat({"membership setting ", s.name, "=", value, ": ", why, " (", s.meaning, ")"}));
}

inline std::uint64_t read_value(const setting& s, std::string_view text) {
    namespace core = covey::detail;
    const bool is_time = std::holds_alternative<duration config::*>(s.member);
    const core::quantity_kind& kind = is_time ? core::duration_quantity : s.is_bytes ? core::size_quantity : core::count_quantity;
    const std::optional<std::uint64_t> n = kind.read(text);
    if (!n) refuse(s, text, core::concat({"write ", kind.form, "; allowed is ", allowed(s)}));
    if (*n < s.least || *n > s.most) refuse(s, text, core::concat({"allowed is ", allowed(s)}));
    return *n;
}

}  // namespace detail

COVEY_INLINE std::span<const setting> settings() noexcept { return detail::all_settings; }

COVEY_INLINE std::string text_of(const setting& s, const config& c) {
    const std::uint64_t value = detail::value_of(s, c);
    if (std::holds_alternative<duration config::*>(s.member) && value > static_cast<std::uint64_t>(duration::max().count()))
        return covey::detail::concat({static_cast<std::int64_t>(value), "ns"});
    return detail::in_largest_unit(s, value);
}

COVEY_INLINE std::string allowed(const setting& s) {
    return covey::detail::concat({detail::in_largest_unit(s, s.least), " to ", detail::in_largest_unit(s, s.most)});
}

COVEY_INLINE void change(config& c, std::string_view name_and_value) {
    const std::size_t equals = name_and_value.find('=');
    const std::string name = covey::detail::folded_name(name_and_value.substr(0, equals));
    for (const setting& s : settings()) {
        if (s.name != name) continue;
        if (equals == std::string_view::npos) detail::refuse(s, "", covey::detail::concat({"a value is missing, ", allowed(s)}));
        const std::string_view value = name_and_value.substr(equals + 1);
        return detail::set(s, c, detail::read_value(s, value));
    }
    std::string names;
    for (const setting& s : settings()) names += covey::detail::concat({(names.empty() ? "" : ", "), s.name});
    throw error(errc::bad_argument,
                covey::detail::concat({"\"", name_and_value, "\" is not a membership setting; write name=value, with one of ", names}));
}

COVEY_INLINE void check(const config& c) {
    for (const setting& s : settings()) {
        const std::uint64_t value = detail::value_of(s, c);
        if (value < s.least || value > s.most) detail::refuse(s, text_of(s, c), covey::detail::concat({"allowed is ", allowed(s)}));
    }
    const auto require = [&c](bool good, std::string_view name, std::string_view relation, std::string_view other) {
        if (good) return;
        const setting* first = nullptr;
        const setting* second = nullptr;
        for (const setting& s : settings()) {
            if (s.name == name) first = &s;
            if (s.name == other) second = &s;
        }
        detail::refuse(*first, text_of(*first, c),
                       covey::detail::concat({"must be ", relation, " ", other, ", which is ", text_of(*second, c)}));
    };
    require(c.probe_give_up > c.probe_timeout, "probe_give_up", "more than", "probe_timeout");
    require(c.steady_marks < c.flaky_marks, "steady_marks", "less than", "flaky_marks");
    require(c.exchange_bytes_per_second >= c.exchange_bytes, "exchange_bytes_per_second", "at least", "exchange_bytes");
    require(c.settled_bytes <= c.exchange_bytes_per_second, "settled_bytes", "at most", "exchange_bytes_per_second");
    require(c.join_retry_max >= c.join_retry_first, "join_retry_max", "at least", "join_retry_first");
}

COVEY_INLINE config profile::named(std::string_view name) {
    const std::string lower = covey::detail::folded(name);
    if (lower == "local") return local();
    if (lower == "lan") return lan();
    if (lower == "wan") return wan();
    throw error(errc::bad_argument, covey::detail::concat({"\"", name, "\" is not a membership profile: local, lan or wan"}));
}

}  // namespace covey::mesh
