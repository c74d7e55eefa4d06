#pragma once

#include <covey/tune/detail/metric_rules.hpp>
#include <covey/tune/detail/space.hpp>

#include <optional>

namespace covey::tune::detail {

namespace {

bool has_digit_at(std::string_view line, std::size_t at) noexcept { return at < line.size() && line[at] >= '0' && line[at] <= '9'; }

/// The point of "0.5" belongs to that word.
bool continues_word_at(std::string_view line, std::size_t at) noexcept {
    if (at >= line.size()) return false;
    if (line[at] == '.') return has_digit_at(line, at - 1) && has_digit_at(line, at + 1);
    return has_digit_at(line, at) || line[at] == '_' || ((line[at] | 0x20) >= 'a' && (line[at] | 0x20) <= 'z');
}

}  // namespace

bool selector::matches_field(std::string_view field, std::string_view text) const {
    if (!name.empty() && field != name) return false;
    const std::optional<double> number = parse_number(value);
    return text == value || (number && number == parse_number(text));
}

bool selector::matches_line(std::string_view line) const {
    const std::string& first = name.empty() ? value : name;
    for (std::size_t at = line.find(first); at != std::string_view::npos; at = line.find(first, at + 1)) {
        if (continues_word_at(line, at - 1) && continues_word_at(line, at)) continue;
        const std::size_t start = name.empty() ? at : line.find_first_not_of(" \t=:\"'[", at + name.size());
        if (start == std::string_view::npos || !line.substr(start).starts_with(value)) continue;
        const std::size_t end = start + value.size();
        if (!continues_word_at(line, end - 1) || !continues_word_at(line, end)) return true;
    }
    return false;
}

std::string metric_rules::describe_selection() const {
    std::string text;
    for (const selector& each : selection)
        text.append(text.empty() ? " with " : " and ").append(each.name).append(each.name.empty() ? "" : "=").append(each.value);
    return text;
}

}  // namespace covey::tune::detail
