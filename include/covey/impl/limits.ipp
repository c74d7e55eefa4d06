// The limits of a peer by name, and their defaults that depend on its memory.
#pragma once

#include <covey/core/detail/process_limits.hpp>
#include <covey/core/detail/quantity.hpp>
#include <covey/net/hello.hpp>
#include <covey/object/detail/budget.hpp>
#include <covey/peer_config.hpp>
#include <covey/wire/frame.hpp>
#include <covey/wire/nesting.hpp>

#include <algorithm>
#include <concepts>

namespace covey {

namespace detail {

/// One "name=value". It is offered each limit in turn, and assigns the one that it names.
class limit_assignment {
public:
    explicit limit_assignment(std::string_view text)
        : m_name(folded_name(text.substr(0, text.find('=')))),
          m_value(text.find('=') == std::string_view::npos ? std::string_view() : text.substr(text.find('=') + 1)) {
        for (const std::string_view prefix : {"links.", "link_limits."}) {
            if (m_name.starts_with(prefix)) m_name.erase(0, prefix.size());
        }
    }

    template <class Field>
    void size(std::string_view name, Field& field, std::uint64_t min, std::uint64_t max = std::uint64_t{1} << 60) {
        if (matches(name)) field = static_cast<Field>(parse(size_quantity, min, max));
    }
    template <std::assignable_from<unsigned> Field>
    void count(std::string_view name, Field&& field, unsigned min, unsigned max = 1'000'000'000) {
        if (matches(name)) std::forward<Field>(field) = static_cast<unsigned>(parse(count_quantity, min, max));
    }
    void time(std::string_view name, duration& field) {
        constexpr std::uint64_t millisecond = 1'000'000, week = millisecond * 1000 * 3600 * 24 * 7;
        if (matches(name)) field = duration(static_cast<duration::rep>(parse(duration_quantity, millisecond, week)));
    }
    /// Returns the new value if the text names this limit.
    std::optional<std::size_t> value_for(const process_limits::limit& limit) {
        if (!matches(limit.name)) return std::nullopt;
        return parse(limit.max == process_limits::any_size ? size_quantity : count_quantity, limit.min, limit.max);
    }
    void require_match() const {
        if (!m_has_matched)
            throw error(errc::bad_argument, concat({"\"", m_name, "\" is not a limit; write name=value, with one of", m_names}));
    }

private:
    bool matches(std::string_view name) {
        m_names.append(m_names.empty() ? " " : ", ").append(name);
        if (name == m_name) m_has_matched = true;
        return name == m_name;
    }
    std::uint64_t parse(const quantity_kind& kind, std::uint64_t min, std::uint64_t max) const {
        const std::uint64_t value = parse_quantity(m_value, kind, m_name);
        if (value >= min && value <= max) return value;
        throw error(errc::bad_argument, concat({m_name, " must be ", format_quantity(min, kind.units), " to ",
                                                format_quantity(max, kind.units), ", not ", m_value}));
    }

    std::string m_name;
    std::string_view m_value;
    std::string m_names;
    bool m_has_matched = false;
};

COVEY_INLINE void apply_process_limits(const peer_config& config) {
    for (const std::string& text : config.process_limits) {
        limit_assignment set(text);
        for (process_limits::limit* limit : process_limits::all) {
            if (const auto value = set.value_for(*limit)) limit->value.store(*value, std::memory_order_relaxed);
        }
        set.require_match();
    }
}

}  // namespace detail

COVEY_INLINE void peer_config::set_limit(std::string_view name_and_value) {
    constexpr std::uint64_t min_bytes = net::hello::body_bytes_least;
    detail::limit_assignment set(name_and_value);
    set.size("message_bytes_max", links.message_bytes_max, min_bytes, wire::extended_size_max);
    set.count("depth_max", depth_max, wire::detail::unchecked_depth);
    set.size("object_memory_max", object_memory_max, 0);
    set.size("spill_max", spill_max, 0);
    set.count("call_credit", call_credit, 1, 1U << 20);
    set.count("spans_max", spans_max, 0);

    set.time("handshake_timeout", links.handshake_timeout);
    set.time("ping_after", links.ping_after);
    set.time("silence_max", links.silence_max);
    set.count("membership_patience", links.membership_patience, 1, 1000);
    set.time("goodbye_timeout", links.goodbye_timeout);
    set.size("body_bytes_max", links.body_bytes_max, min_bytes, UINT32_MAX);
    set.size("handshake_bytes_max", links.handshake_bytes_max, 2 * net::hello::bytes_max, 1U << 16);
    set.size("read_bytes", links.read_bytes, min_bytes, 1U << 22);
    set.size("send_high", links.send_high, min_bytes);
    set.size("send_low", links.send_low, 0);
    set.size("send_max", links.send_max, min_bytes);
    set.count("talk_per_second_max", links.talk_per_second_max, 1);
    set.size("served_bytes_max", links.served_bytes_max, 0);

    set.count("links_max", link_limits.links_max, 1);
    set.count("callers_max", link_limits.callers_max, 0);
    set.count("handshakes_max", link_limits.handshakes_max, 1);
    set.count("waiting_max", link_limits.waiting_max, 1);
    set.count("failures_max", link_limits.failures_max, 1);
    set.time("backoff_min", link_limits.backoff_min);
    set.time("backoff_max", link_limits.backoff_max);
    set.time("retire_after", link_limits.retire_after);
    set.time("replace_within", link_limits.replace_within);

    for (const auto* limit : detail::process_limits::all) {
        if (set.value_for(*limit)) process_limits.emplace_back(name_and_value);
    }
    set.require_match();
}

COVEY_INLINE net::link_config peer_config::effective_links() const {
    const net::link_config defaults;
    net::link_config result = links;
    if (links.message_bytes_max == 0 && links.body_bytes_max == defaults.body_bytes_max)
        result.message_bytes_max =
            std::clamp<std::uint64_t>(detail::peer_memory(memory_mib), links.body_bytes_max, wire::extended_size_max);
    // An idle link must be pinged well before it counts as silent.
    if (links.ping_after == defaults.ping_after) result.ping_after = std::min(links.ping_after, links.silence_max / 4);
    // One message of the max size must not shut out the other calls of its link.
    if (links.served_bytes_max == defaults.served_bytes_max) result.served_bytes_max += result.message_bytes_max;
    return result;
}

}  // namespace covey
