#pragma once

#include <covey/tune/detail/printed_number.hpp>
#include <covey/util/read_number.hpp>

#include <algorithm>

namespace covey::tune::detail {

namespace {

constexpr std::string_view blanks = " \t";

bool is_ascii_letter(char c) noexcept { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }
bool is_ascii_digit(char c) noexcept { return c >= '0' && c <= '9'; }
/// These join the parts of names such as `val_loss`, `val/loss` and `val-loss`.
bool is_in_name(char c) noexcept { return is_ascii_letter(c) || is_ascii_digit(c) || c == '_' || c == '/' || c == '-' || c == '.'; }

std::string_view skip(std::string_view text, std::string_view these) noexcept {
    return text.substr(std::min(text.size(), text.find_first_not_of(these)));
}

/// Returns true if this text may follow a number.
bool ends_number(std::string_view rest, bool is_step) noexcept {
    if (rest.empty() || std::string_view(" \t;|%)]}\"").find(rest.front()) != std::string_view::npos) return true;
    if (is_step && (rest.front() == '/' || rest.front() == ':')) return true;
    return std::string_view(",.:'").find(rest.front()) != std::string_view::npos && (rest.size() == 1 || !is_ascii_digit(rest[1]));
}

/// Removes the number with which the text starts, if any. `next` is the text that a pattern expects after it.
std::optional<printed_number> take_number(std::string_view& text, bool is_step, std::string_view next = {}) {
    const std::string_view digits = text.substr(text.starts_with('+') ? 1 : 0);
    double value = 0;
    const std::from_chars_result read = util::read_number(digits, value);
    if (read.ec == std::errc::invalid_argument) return std::nullopt;
    auto size = static_cast<std::size_t>(read.ptr - digits.data());
    if (digits[size - 1] == '.' && next.starts_with('.')) --size;
    const std::string_view rest = digits.substr(size);
    const bool is_whole = ends_number(rest, is_step) || (!next.empty() && rest.starts_with(next.front()));
    if (!is_whole && is_ascii_letter(digits[size - 1])) return std::nullopt;  // "info" is not infinite
    const std::string_view word = text.substr(0, std::min<std::size_t>(text.find_first_of(blanks), 40));
    text = rest;
    return printed_number{is_whole && read.ec == std::errc() ? std::optional(value) : std::nullopt, word};
}

/// Removes what a part of a pattern without `*` matches at the start of the text, and adds the numbers of this name.
bool take_part(std::string_view& text, std::string_view part, std::string_view name, std::vector<printed_number>& to) {
    while (!part.empty()) {
        const std::size_t close = part.front() == '{' ? part.find_first_of("{}", 1) : std::string_view::npos;
        if (close != std::string_view::npos && part[close] == '}') {
            const bool is_wanted = part.substr(1, close - 1) == name;
            part.remove_prefix(close + 1);
            text = skip(text, blanks);
            const std::optional<printed_number> number = take_number(text, false, part);
            if (!number) return false;
            if (is_wanted) to.push_back(*number);
        } else if (part.front() == ' ') {
            if (text.find_first_of(blanks) != 0) return false;
            text = skip(text, blanks);
            part = skip(part, " ");
        } else {
            if (!text.starts_with(part.front())) return false;
            text.remove_prefix(1);
            part.remove_prefix(1);
        }
    }
    return true;
}

/// Moves `at` behind the first match of the part that does not begin within a word or a number.
bool find_part(std::string_view line, std::size_t& at, std::string_view part, std::string_view name, std::vector<printed_number>& to) {
    if (part.empty()) return true;
    const bool starts_word = part.front() == '{' || is_ascii_letter(part.front()) || is_ascii_digit(part.front());
    for (const std::size_t count = to.size(); at < line.size(); ++at) {
        const bool is_in_gap = at != 0 && blanks.find(line[at - 1]) != blanks.npos && blanks.find(line[at]) != blanks.npos;
        if (is_in_gap || (starts_word && at != 0 && is_in_name(line[at - 1]) && is_in_name(line[at]))) continue;
        std::string_view rest = line.substr(at);
        if (take_part(rest, part, name, to)) {
            at = line.size() - rest.size();
            return true;
        }
        to.resize(count);
    }
    return false;
}

}  // namespace

std::vector<printed_number> numbers_after(std::string_view line, std::string_view name, bool is_step) {
    std::vector<printed_number> all;
    if (name == "[") {
        if (line.starts_with('[') && !take_part(line, "[{step}]", "step", all)) all.clear();
        return all;
    }
    for (std::size_t at = line.find(name); !name.empty() && at != std::string_view::npos; at = line.find(name, at + 1)) {
        const std::string_view after = line.substr(at + name.size());
        std::string_view text = skip(after, is_step ? " \t:=\"'[" : " \t:=\"'");
        if ((at != 0 && is_in_name(line[at - 1])) || text.size() == after.size()) continue;
        if (const std::optional<printed_number> number = take_number(text, is_step)) all.push_back(*number);
    }
    return all;
}

std::vector<printed_number> numbers_in_pattern(std::string_view line, std::string_view pattern, std::string_view name) {
    std::vector<printed_number> all;
    for (std::size_t at = 0;;) {
        const std::size_t count = all.size();
        bool matches = true;
        for (std::size_t start = 0, end = 0; matches && start < pattern.size(); start = end + 1) {
            end = std::min(pattern.size(), pattern.find('*', start));
            matches = find_part(line, at, pattern.substr(start, end - start), name, all);
        }
        if (!matches) all.resize(count);
        if (all.size() == count) return all;
    }
}

}  // namespace covey::tune::detail
