#include <peerd/common/text.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>

namespace peerd {

void print_json(const nlohmann::json& what, int indent) {
    std::puts(what.dump(indent, ' ', false, nlohmann::json::error_handler_t::replace).c_str());
}

std::string time_text(std::chrono::nanoseconds t) {
    const auto ns = static_cast<double>(t.count());
    const auto [ns_per_unit, unit] = ns < 1e6 ? std::pair(1e3, "us") : ns < 1e9 ? std::pair(1e6, "ms") : std::pair(1e9, "s");
    char text[32];
    std::snprintf(text, sizeof text, "%.1f %s", ns / ns_per_unit, unit);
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

void print_columns(const std::vector<std::vector<std::string>>& rows) {
    for (const std::string& line : covey::util::align_columns(rows)) std::puts(line.c_str());
}

}  // namespace peerd
