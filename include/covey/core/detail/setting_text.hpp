// Words, lists and addresses in settings, as people type them. Nothing here depends on the locale.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::detail {

inline constexpr std::uint16_t default_port = 7400;

/// Removes white space at both ends, including no-break spaces from copied text.
inline std::string_view trim(std::string_view text) noexcept {
    for (std::size_t before = 0; std::exchange(before, text.size()) != text.size();) {
        for (const std::string_view space : {" ", "\t", "\r", "\n", "\xC2\xA0"}) {
            if (text.starts_with(space)) text.remove_prefix(space.size());
            if (text.ends_with(space)) text.remove_suffix(space.size());
        }
    }
    return text;
}

/// Trims the text and converts ASCII letters to lower case.
inline std::string folded(std::string_view text) {
    std::string result(trim(text));
    for (char& c : result) {
        if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
    }
    return result;
}

/// Folds a name, and writes `separator` for both '-' and '_'.
inline std::string folded_name(std::string_view text, char separator = '_') {
    std::string result = folded(text);
    std::replace(result.begin(), result.end(), separator == '_' ? '-' : '_', separator);
    return result;
}

/// Returns the trimmed, non-empty items between commas.
inline std::vector<std::string> split_list(std::string_view text) {
    std::vector<std::string> items;
    while (!text.empty()) {
        const std::string_view item = text.substr(0, text.find(','));
        if (!trim(item).empty()) items.emplace_back(trim(item));
        text.remove_prefix(std::min(item.size() + 1, text.size()));
    }
    return items;
}

inline std::optional<bool> read_switch(std::string_view text) {
    const std::string word = folded(text);
    if (word == "1" || word == "true" || word == "yes" || word == "on") return true;
    if (word == "0" || word == "false" || word == "no" || word == "off") return false;
    return std::nullopt;
}

/// Adds the port to a host name or address without one. Text that is neither stays, for the address parser to refuse.
inline std::string with_default_port(std::string_view text, std::uint16_t port = default_port) {
    std::string host(trim(text));
    const std::string lower = folded(host), suffix = ':' + std::to_string(port);
    if (lower == "localhost" || lower.starts_with("localhost:")) host = lower;
    const auto has_only = [&lower](std::string_view allowed) { return lower.find_first_not_of(allowed) == std::string::npos; };
    if (has_only("0123456789")) return host;  // empty, or a port without a host
    if (has_only("abcdefghijklmnopqrstuvwxyz0123456789.-_") || (host.starts_with('[') && host.ends_with(']'))) return host + suffix;
    // Without brackets, the end of "::1:7400" could be a port or part of the address.
    const std::size_t colon = host.rfind(':');
    if (!has_only("0123456789abcdef:") || host.find(':') == colon) return host;
    const bool may_be_port = host[colon - 1] != ':' && host.find_first_not_of("0123456789", colon + 1) == std::string::npos;
    return may_be_port ? host : '[' + host + ']' + suffix;
}

/// Counts insertions, deletions, replacements and swaps of neighbours.
inline std::size_t edit_distance(std::string_view a, std::string_view b) {
    std::vector<std::size_t> older(b.size() + 1), old(b.size() + 1), row(b.size() + 1);
    for (std::size_t j = 0; j <= b.size(); ++j) row[j] = j;
    for (std::size_t i = 1; i <= a.size(); ++i) {
        older.swap(old);
        old.swap(row);
        row[0] = i;
        for (std::size_t j = 1; j <= b.size(); ++j) {
            row[j] = std::min({old[j] + 1, row[j - 1] + 1, old[j - 1] + (a[i - 1] == b[j - 1] ? 0 : 1)});
            if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1]) row[j] = std::min(row[j], older[j - 2] + 1);
        }
    }
    return row.back();
}

/// Returns the name that `typed` probably means: it differs by a typo, or by whole words at the end. Empty if there is none.
inline std::string_view closest_name(std::string_view typed, std::span<const std::string_view> names) {
    const std::string wanted = folded_name(typed);
    const std::size_t max_typos = wanted.size() < 6 ? 1 : 2;
    std::string_view best;
    std::size_t best_distance = SIZE_MAX;
    for (const std::string_view each : names) {
        const std::string name = folded_name(each);
        const std::size_t distance = edit_distance(wanted, name);
        const bool is_close = distance <= max_typos || wanted.starts_with(name + '_') || name.starts_with(wanted + '_');
        if (!is_close || distance >= best_distance) continue;
        best = each;
        best_distance = distance;
    }
    return best;
}

}  // namespace covey::detail
