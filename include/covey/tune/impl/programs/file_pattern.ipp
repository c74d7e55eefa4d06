#pragma once

#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/study_folder.hpp>

#include <algorithm>
#include <array>
#include <charconv>

namespace covey::tune::detail {

namespace {

namespace fs = std::filesystem;

constexpr std::array<std::pair<std::string_view, std::int64_t>, 3> step_markers{{{"{step}", 0}, {"{step+1}", 1}, {"{step-1}", -1}}};

bool matches_name(std::string_view pattern, std::string_view name, std::int64_t& step) {
    if (pattern.empty()) return name.empty();
    if (pattern.front() == '*') {
        for (std::size_t skipped = 0; skipped <= name.size(); ++skipped) {
            if (matches_name(pattern.substr(1), name.substr(skipped), step)) return true;
        }
        return false;
    }
    for (const auto& [marker, offset] : step_markers) {
        if (!pattern.starts_with(marker)) continue;
        std::int64_t number = 0;
        const std::from_chars_result read = std::from_chars(name.data(), name.data() + name.size(), number);
        if (read.ec != std::errc() || name.front() == '-') return false;
        if (!matches_name(pattern.substr(marker.size()), name.substr(static_cast<std::size_t>(read.ptr - name.data())), step)) return false;
        step = std::min(number, INT64_MAX - 1) - offset;
        return true;
    }
    return name.starts_with(pattern.front()) && matches_name(pattern.substr(1), name.substr(1), step);
}

}  // namespace

path_match match_path(const fs::path& pattern, const fs::path& path) {
    auto name = path.begin();
    for (const fs::path& part : pattern) {
        if (part.empty() || part == ".") continue;
        if (name == path.end()) return path_match::ancestor;
        std::int64_t step = 0;
        if (!matches_name(part.native(), (name++)->native(), step)) return path_match::none;
    }
    return name == path.end() ? path_match::whole : path_match::none;
}

bool has_step_marker(std::string_view text) noexcept {
    return std::any_of(step_markers.begin(), step_markers.end(), [text](const auto& each) { return text.find(each.first) != text.npos; });
}

std::vector<matched_file> match_files(const fs::path& folder, const fs::path& pattern) {
    std::vector<matched_file> found(1);
    for (const fs::path& each : pattern) {
        const std::string part = each.string();
        if (part.empty() || part == ".") continue;
        std::vector<matched_file> inner;
        for (const matched_file& parent : found) {
            for (const fs::path& name : names_in(folder / parent.path)) {
                std::int64_t step = parent.step;
                std::error_code ignored;
                if (matches_name(part, name.native(), step) &&
                    (part.find('*') == std::string::npos || !fs::is_symlink(folder / parent.path / name, ignored)))
                    inner.push_back({parent.path / name, step});
            }
        }
        found = std::move(inner);
    }
    std::erase_if(found, [](const matched_file& each) { return each.path.empty(); });
    return found;
}

std::int64_t last_change_of(const fs::path& path) {
    std::error_code failure, ignored;
    fs::file_time_type latest = fs::last_write_time(path, ignored);
    for (fs::recursive_directory_iterator entry(path, failure), end; !failure && entry != end; entry.increment(failure))
        latest = std::max(latest, entry->last_write_time(ignored));
    return static_cast<std::int64_t>(latest.time_since_epoch().count());
}

}  // namespace covey::tune::detail
