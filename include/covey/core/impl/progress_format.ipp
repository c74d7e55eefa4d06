#pragma once

#include <covey/core/detail/utf8.hpp>
#include <covey/core/progress.hpp>

#include <algorithm>

namespace covey {

namespace detail::progress_text {

/// Appends as much of `label` as fits in `max_width` columns and returns its width. Characters of three or more bytes count as wide.
inline std::size_t append_label(std::string& line, std::string_view label, std::size_t max_width) {
    std::size_t width = 0;
    while (!label.empty()) {
        const std::size_t length = printable_length(label);
        const std::size_t next = width + (length >= 3 ? 2 : 1);
        if (next > max_width) break;
        width = next;
        line += length == 0 ? std::string_view("?") : label.substr(0, length);
        label.remove_prefix(std::max<std::size_t>(length, 1));
    }
    return width;
}

inline std::string clock_time(double seconds) {
    if (seconds >= 1000 * 3600.0) return ">999h";
    const auto whole = static_cast<unsigned>(seconds);
    char text[32];
    if (whole >= 3600) {
        std::snprintf(text, sizeof text, "%u:%02u:%02u", whole / 3600, whole / 60 % 60, whole % 60);
    } else {
        std::snprintf(text, sizeof text, "%u:%02u", whole / 60, whole % 60);
    }
    return text;
}

inline std::string rate(double per_second) {
    struct unit {
        double size;
        const char* name;
    };
    unit chosen{1.0 / 3600, "/h"};
    for (const unit larger : {unit{1.0 / 60, "/min"}, unit{1, "/s"}, unit{1e3, "k/s"}, unit{1e6, "M/s"}, unit{1e9, "G/s"}}) {
        if (per_second >= larger.size) chosen = larger;
    }
    char text[48];
    std::snprintf(text, sizeof text, "%.1f%s", per_second / chosen.size, chosen.name);
    return text;
}

/// Scales `done / total` to 0..`full`. Only a complete job reaches `full`.
inline std::size_t scaled(std::uint64_t done, std::uint64_t total, std::size_t full) noexcept {
    if (done >= total) return full;
    return std::min(full - 1, static_cast<std::size_t>(static_cast<double>(done) * static_cast<double>(full) / static_cast<double>(total)));
}

/// Returns everything after the label and the bar, in ASCII.
inline std::string figures(const progress_snapshot& p) {
    std::string text = std::to_string(p.done);
    if (p.total) {
        text = std::to_string(scaled(p.done, *p.total, 100)) + "% " + text + '/' + std::to_string(*p.total);
    } else {
        text += " done";
    }
    if (p.failed != 0) text.append(" (").append(std::to_string(p.failed)).append(" failed)");
    const double seconds = std::max(0.0, std::chrono::duration<double>(p.elapsed).count());
    const double per_second = seconds > 0 ? static_cast<double>(p.done) / seconds : 0;
    if (per_second > 0) text.append(", ").append(rate(per_second));
    text.append(", ").append(clock_time(seconds)).append(" elapsed");
    if (!p.total || p.done >= *p.total) return text;
    if (p.ended) {
        text += ", stopped";
    } else if (per_second > 0) {
        text.append(", ").append(clock_time(static_cast<double>(*p.total - p.done) / per_second + 0.5)).append(" left");
    }
    return text;
}

}  // namespace detail::progress_text

COVEY_INLINE std::string format_progress(const progress_snapshot& progress, std::size_t columns) {
    namespace text = detail::progress_text;
    constexpr std::size_t max_label = 200;
    constexpr std::size_t max_bar = 30;
    constexpr std::size_t bar_step = 5;  // keeps the bar from resizing whenever a figure gains a digit
    constexpr std::string_view separator = ": ";
    constexpr std::string_view brackets = "[] ";

    // The figures get space first, then the label, then the bar.
    const std::string figures = text::figures(progress);
    if (columns != 0 && columns <= figures.size() + separator.size()) return figures.substr(0, columns);
    std::size_t space = columns == 0 ? SIZE_MAX : columns - figures.size();
    std::string line;
    if (const std::size_t width = text::append_label(line, progress.label, std::min(max_label, space - separator.size())); width != 0) {
        line += separator;
        space -= width + separator.size();
    }
    if (columns != 0 && progress.total && space >= bar_step + brackets.size()) {
        const std::size_t width = std::min(max_bar, (space - brackets.size()) / bar_step * bar_step);
        const std::size_t filled = text::scaled(progress.done, *progress.total, width);
        line.append("[").append(filled, '#').append(width - filled, '.').append("] ");
    }
    return line + figures;
}

}  // namespace covey
