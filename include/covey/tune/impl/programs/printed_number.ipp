#pragma once

#include <covey/tune/detail/printed_number.hpp>
#include <covey/util/read_number.hpp>

#include <algorithm>
#include <array>
#include <charconv>
#include <string>
#include <utility>

namespace covey::tune::detail {

namespace {

bool is_ascii_letter(char c) noexcept { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }
/// These join the parts of names such as `val_loss`, `val/loss` and `val-loss`.
bool is_in_name(char c) noexcept { return is_ascii_letter(c) || (c >= '0' && c <= '9') || c == '_' || c == '/' || c == '-' || c == '.'; }

std::size_t count_digits(std::string_view text, std::size_t from = 0) noexcept {
    return from < text.size() ? std::min(text.size(), text.find_first_not_of("0123456789", from)) - from : 0;
}

std::string_view leading_word(std::string_view text) noexcept {
    return text.substr(0, static_cast<std::size_t>(std::find_if_not(text.begin(), text.end(), is_ascii_letter) - text.begin()));
}

std::string_view unit_in(std::string_view rest) noexcept {
    constexpr auto units = std::to_array<std::string_view>(
        {"ns", "us", "ms", "s", "sec", "min", "h", "kB", "KB", "MB", "GB", "KiB", "MiB", "GiB", "k", "K", "M", "G", "B"});
    const std::string_view word = leading_word(rest.substr(rest.starts_with(' ') ? 1 : 0));
    const bool is_name = rest.substr(std::min(rest.size(), word.size() + 1)).find_first_of("=:_") == 0;
    if (rest.starts_with(' ')) return !is_name && std::find(units.begin(), units.end(), word) != units.end() ? word : std::string_view();
    return word.size() <= 3 ? word : std::string_view();
}

std::string_view skip_spaces(std::string_view text) noexcept { return text.substr(std::min(text.size(), text.find_first_not_of(' '))); }

/// Returns true for what follows the digits in "1.5 e-3" and "2 * 10^-3".
bool is_detached_exponent(std::string_view rest) noexcept {
    rest = skip_spaces(rest);
    if (rest.find_first_of("eE") == 0 && rest.find_first_of("+-") == 1) return count_digits(rest, 2) != 0;
    for (const std::string_view times : {"*", "x", "\xc3\x97", "\xc2\xb7"}) {
        if (!rest.starts_with(times)) continue;
        const std::string_view power = skip_spaces(rest.substr(times.size()));
        return power.starts_with("10^") || power.starts_with("10**") || power.starts_with("10\xe2\x81");  // the last is a superscript
    }
    return false;
}

std::string_view kind_before(std::string_view text) {
    constexpr auto kinds = std::to_array<std::pair<std::string_view, std::string_view>>({{"train", "train"},
                                                                                         {"training", "train"},
                                                                                         {"val", "val"},
                                                                                         {"valid", "val"},
                                                                                         {"validation", "val"},
                                                                                         {"eval", "val"},
                                                                                         {"dev", "val"},
                                                                                         {"test", "test"},
                                                                                         {"best", "best"}});
    text = text.substr(0, text.find_last_not_of(" :]") + 1);
    std::string word(std::find_if_not(text.rbegin(), text.rend(), is_ascii_letter).base(), text.end());
    for (char& c : word) c = static_cast<char>(c | 0x20);
    const auto* const found = std::find_if(kinds.begin(), kinds.end(), [&word](const auto& each) { return each.first == word; });
    return found != kinds.end() ? found->second : std::string_view();
}

/// Returns the second number of "0.9 -> 0.5", of "5-fold: 0.9" or of a list.
std::optional<double> rival_in(std::string_view rest, bool is_list, bool is_integer) {
    const bool is_label = is_integer && rest.starts_with('-') && !leading_word(rest.substr(1)).empty();
    if (is_label) rest.remove_prefix(std::min(rest.size(), rest.find_first_of("0123456789")));
    const bool needs_no_mark = is_label || (is_list && rest.starts_with(' '));
    rest = skip_spaces(rest);
    for (const std::string_view mark : {"->", "-->", "=>", "\xe2\x86\x92", ",", ""}) {
        if (!rest.starts_with(mark) || (mark == "," && !is_list) || (mark.empty() && !needs_no_mark)) continue;
        const std::string_view text = skip_spaces(rest.substr(mark.size()));
        double value = 0;
        if (count_digits(text, text.starts_with('-') ? 1 : 0) == 0) break;
        if (util::read_number(text, value).ec == std::errc()) return value;
    }
    return std::nullopt;
}

/// Returns true if `rest` may belong to the number that has been read from `number`.
bool may_continue(std::string_view number, std::string_view rest, bool is_counter) noexcept {
    if (number.starts_with('-')) number.remove_prefix(1);
    const std::size_t whole = count_digits(number);
    const bool is_integer = whole == number.size();
    const std::string_view word = leading_word(rest);
    if (word.size() == 1 && std::string_view("kKMGBT").find(word) != std::string_view::npos) return true;
    if (rest.empty()) return false;
    const char mark = rest.front();
    const std::size_t following = count_digits(rest, 1);
    if (is_counter) return is_integer && whole <= 3 && (mark == ',' || mark == '_') && following == 3 && !rest.substr(4).starts_with('.');

    if (is_detached_exponent(rest)) return true;
    if (!word.empty()) {  // "1h30m", "0x1f", and Fortran's "1.5D-3"
        const bool has_sign = (word == "d" || word == "D") && rest.find_first_of("+-") == 1;
        return word.size() <= 3 && count_digits(rest, word.size() + (has_sign ? 1 : 0)) != 0;
    }
    if (is_integer && (rest.starts_with("\xc2\xa0") || rest.starts_with("\xe2\x80\xaf"))) return true;  // spaces that group digits
    if (following == 0) return false;
    if (mark == '.' || mark == ':') return true;
    if (mark == ' ') return is_integer && whole <= 3 && following == 3 && rest.find_first_of(".,", 4) == 4 && count_digits(rest, 5) != 0;
    const bool may_be_grouped = number.size() == whole + 4 && count_digits(number, whole + 1) == 3 && !number.starts_with('0');
    return (mark == ',' && may_be_grouped) || (is_integer && (mark == ',' || mark == '_' || mark == '\''));
}

/// Adds the numbers after the name at `at`.
void add_numbers(std::string_view line, std::size_t at, std::size_t name_size, bool is_counter, std::vector<printed_number>& to) {
    const std::string_view named = line.substr(at);
    const std::size_t start = named.find_first_not_of(" \t:=\"'[", name_size);
    if (start == name_size || start == std::string_view::npos) return;
    std::string_view text = named.substr(start);
    for (const std::string_view wrapper : {"tensor(", "np.float32(", "np.float64(", "+"}) {
        if (text.starts_with(wrapper)) text.remove_prefix(wrapper.size());
    }
    printed_number found;
    const std::from_chars_result read = util::read_number(text, found.value);
    if (read.ec == std::errc::invalid_argument) return;
    const std::string_view number = text.substr(0, static_cast<std::size_t>(read.ptr - text.data())), rest = text.substr(number.size());
    if (is_ascii_letter(number.back()) && !leading_word(rest).empty()) return;  // "info" is not infinite
    found.text = named.substr(0, std::min(named.find(' ', named.size() - rest.size() + 1), start + 40));
    found.unit = unit_in(rest);
    found.is_ambiguous = read.ec != std::errc() || may_continue(number, rest, is_counter);
    found.kind = kind_before(line.substr(0, at));
    to.push_back(found);
    const bool is_list = named.substr(name_size, start - name_size).find('[') != std::string_view::npos;
    const std::optional<double> rival = rival_in(rest, is_list, count_digits(number) == number.size());
    if (rival && !is_counter) to.emplace_back(found).value = *rival;
}

}  // namespace

std::vector<printed_number> numbers_after(std::string_view line, std::string_view name, bool is_counter) {
    std::vector<printed_number> all;
    if (name == "[" && line.starts_with('[')) {  // the rounds of XGBoost and LightGBM, but not "[12:30:00]"
        const std::size_t digits = count_digits(line, 1);
        if (digits != 0 && line.substr(1 + digits).starts_with(']')) add_numbers(line, 0, 0, is_counter, all);
        if (!all.empty()) return all;
    }
    for (std::size_t at = line.find(name); !name.empty() && at != std::string_view::npos; at = line.find(name, at + 1)) {
        if (at != 0 && is_in_name(line[at - 1])) continue;
        add_numbers(line, at, name.size(), is_counter, all);
    }
    return all;
}

std::optional<double> number_after(std::string_view line, std::string_view name) {
    const std::vector<printed_number> all = numbers_after(line, name);
    return all.empty() || all.front().is_ambiguous ? std::nullopt : std::optional(all.front().value);
}

}  // namespace covey::tune::detail
