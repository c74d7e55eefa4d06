#include <peerd/bundles/ignore_rules.hpp>

#include <algorithm>

#include <fnmatch.h>

namespace peerd {

namespace {

std::vector<std::string> split_at_slashes(std::string_view path) {
    std::vector<std::string> parts(1);
    for (const char each : path) each == '/' ? static_cast<void>(parts.emplace_back()) : parts.back().push_back(each);
    return parts;
}

/// A space after a backslash stays.
std::string_view without_final_spaces(std::string_view line) {
    std::size_t length = 0;
    for (std::size_t at = 0; at < line.size(); ++at) {
        if (line[at] != ' ') length = (line[at] == '\\' ? ++at : at) + 1;
    }
    return line.substr(0, length);
}

/// Only the last "**" is ever tried again, so the time is at most the product of the two lengths.
bool matches_parts(const std::vector<std::string>& patterns, const std::vector<std::string>& names) {
    std::size_t pattern = 0, name = 0, retry_pattern = 0, retry_name = 0;
    while (name < names.size()) {
        if (pattern < patterns.size() && patterns[pattern] == "**") {
            retry_pattern = ++pattern;
            retry_name = name;
        } else if (pattern < patterns.size() && fnmatch(patterns[pattern].c_str(), names[name].c_str(), 0) == 0) {
            ++pattern;
            ++name;
        } else if (retry_pattern != 0) {
            pattern = retry_pattern;
            name = ++retry_name;
        } else {
            return false;
        }
    }
    return pattern == patterns.size();
}

}  // namespace

void ignore_rules::add_lines(std::string_view text) {
    if (constexpr std::string_view byte_order_mark = "\xef\xbb\xbf"; text.starts_with(byte_order_mark))
        text.remove_prefix(byte_order_mark.size());
    while (!text.empty()) {
        std::string_view line = text.substr(0, text.find('\n'));
        text.remove_prefix(std::min(line.size() + 1, text.size()));
        if (line.ends_with('\r')) line.remove_suffix(1);
        if (!line.starts_with('#')) add_rule(without_final_spaces(line));
    }
}

void ignore_rules::add_rule(std::string_view line) {
    rule added{{}, line.starts_with('!'), line.ends_with('/')};
    if (added.keeps) line.remove_prefix(1);
    if (added.is_for_folders) line.remove_suffix(1);
    if (line.empty()) return;
    added.parts = split_at_slashes(line);
    if (added.parts.size() == 1) added.parts.insert(added.parts.begin(), "**");
    if (added.parts[0].empty()) added.parts.erase(added.parts.begin());
    for (std::string& each : added.parts) {
        if (each.size() > 2 && each.find_first_not_of('*') == std::string::npos) each = "**";
    }
    if (added.parts.back() == "**") added.parts.emplace_back("*");
    m_rules.push_back(std::move(added));
}

std::optional<bool> ignore_rules::is_ignored(std::string_view path, bool is_folder) const {
    const std::vector<std::string> names = split_at_slashes(path);
    for (auto each = m_rules.rbegin(); each != m_rules.rend(); ++each) {
        if ((is_folder || !each->is_for_folders) && matches_parts(each->parts, names)) return !each->keeps;
    }
    return std::nullopt;
}

}  // namespace peerd
