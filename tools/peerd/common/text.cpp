#include <peerd/common/text.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>

namespace peerd {

std::string printable(std::string text) {
    for (std::size_t i = 0; i < text.size(); ++i) {
        const auto c = static_cast<unsigned char>(text[i]);
        // U+0080 to U+009F control terminals, too.
        const bool is_second = c == 0xc2 && i + 1 < text.size() && static_cast<unsigned char>(text[i + 1]) < 0xa0;
        if (c < 0x20 || c == 0x7f || is_second) text.replace(i, is_second ? 2 : 1, "?");
    }
    return text;
}

std::size_t width_of(std::string_view text) noexcept {
    return static_cast<std::size_t>(std::count_if(text.begin(), text.end(), [](char c) { return (c & 0xc0) != 0x80; }));
}

void print_json(const nlohmann::json& what, int indent) {
    std::puts(what.dump(indent, ' ', false, nlohmann::json::error_handler_t::replace).c_str());
}

std::string time_text(std::chrono::nanoseconds t) {
    const auto ns = static_cast<double>(t.count());
    char text[32];
    if (ns < 1e6) {
        std::snprintf(text, sizeof text, "%.1f us", ns / 1e3);
    } else if (ns < 1e9) {
        std::snprintf(text, sizeof text, "%.1f ms", ns / 1e6);
    } else {
        std::snprintf(text, sizeof text, "%.1f s", ns / 1e9);
    }
    return text;
}

std::string bytes_text(std::uint64_t bytes) {
    const double mib = static_cast<double>(bytes) / (1 << 20);
    char text[32];
    if (mib < 1024) {
        std::snprintf(text, sizeof text, "%.0f MiB", mib);
    } else {
        std::snprintf(text, sizeof text, "%.1f GiB", mib / 1024);
    }
    return text;
}

std::vector<std::string> align(const std::vector<std::vector<std::string>>& rows) {
    std::vector<std::size_t> widths;
    for (const auto& row : rows) {
        widths.resize(std::max(widths.size(), row.size()));
        for (std::size_t i = 0; i < row.size(); ++i) widths[i] = std::max(widths[i], width_of(row[i]));
    }
    std::vector<std::string> lines;
    for (const auto& row : rows) {
        std::string line;
        for (std::size_t i = 0; i < row.size(); ++i) {
            line += printable(row[i]);
            if (i + 1 < row.size()) line.append(widths[i] - width_of(row[i]) + 2, ' ');
        }
        lines.push_back(std::move(line));
    }
    return lines;
}

void print_columns(const std::vector<std::vector<std::string>>& rows) {
    for (const std::string& line : align(rows)) std::puts(line.c_str());
}

}  // namespace peerd
