// Finds the files that a Python stage names, such as its weights, so that a resumed write can warn when they are replaced.
#pragma once

#include <algorithm>
#include <filesystem>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace covey::python::detail {

/// Returns the size and time of a file, or of the files directly in a small folder. Returns nothing for any other text, and for logs.
inline std::string stamp_of(std::string_view name) {
    namespace fs = std::filesystem;
    constexpr std::size_t files_max = 100;
    const auto stamp = [](const fs::path& file) {
        std::error_code error;
        const std::uintmax_t size = fs::file_size(file, error);
        if (error || size == 0 || file.extension() == ".log") return std::string();
        return std::to_string(size) + " " + std::to_string(fs::last_write_time(file, error).time_since_epoch().count()) + "\n";
    };
    std::error_code error;
    const fs::file_status status = fs::status(name, error);
    if (!fs::is_directory(status)) return stamp(name);
    const bool is_shared = (status.permissions() & fs::perms::sticky_bit) != fs::perms::none;
    if (is_shared || name.find_first_not_of("./") == std::string_view::npos) return {};
    std::multiset<std::string> all;
    for (fs::directory_iterator each(name, error); !error && each != fs::directory_iterator(); each.increment(error)) {
        all.insert(stamp(each->path()));
        if (all.size() > files_max) return {};
    }
    std::string text;
    for (const std::string& each : all) text += each;
    return text;
}

/// Returns the stamps of what the strings in Python code name, unless a mode for writing follows them.
inline std::string stamps_in(std::string_view code) {
    std::vector<std::string_view> strings;
    for (std::size_t open = code.find_first_of("\"'"); open != std::string_view::npos; open = code.find_first_of("\"'", open + 1)) {
        const std::size_t close = code.find_first_of(code[open] == '"' ? "\"\n" : "'\n", open + 1);
        if (close == std::string_view::npos || code[close] == '\n') continue;
        strings.push_back(code.substr(open + 1, close - open - 1));
        open = close;
    }
    const std::set<std::string_view> writing{"a", "ab", "a+", "w", "wb", "w+", "x", "xb"};
    std::set<std::string_view> names(strings.begin(), strings.end());
    for (std::size_t i = 1; i < strings.size(); ++i) {
        if (writing.contains(strings[i])) names.erase(strings[i - 1]);
    }
    std::string text;
    for (const std::string_view each : names) text += stamp_of(each);
    return text;
}

}  // namespace covey::python::detail
