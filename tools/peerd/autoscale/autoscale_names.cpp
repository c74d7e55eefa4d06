#include <peerd/autoscale/autoscale_names.hpp>

#include <covey/util/hex.hpp>

#include <algorithm>

namespace peerd {

bool is_name_part(std::string_view text, std::size_t max_size) {
    const auto is_letter = [](char c) { return c >= 'a' && c <= 'z'; };
    const auto is_allowed = [&](char c) { return is_letter(c) || (c >= '0' && c <= '9') || c == '-'; };
    return !text.empty() && text.size() <= max_size && is_letter(text.front()) && text.back() != '-' &&
           std::all_of(text.begin(), text.end(), is_allowed);
}

std::string make_node_name(const std::string& owner, const std::string& type, std::uint32_t random) {
    std::uint32_t checksum = 2166136261U ^ random;  // FNV-1a. Running nodes carry it, so it must never change.
    const std::string hashed = owner + "/" + type;
    for (const char c : hashed) checksum = (checksum ^ static_cast<unsigned char>(c)) * 16777619U;
    return owner + "-" + type + "-" + covey::util::to_hex(random, 8) + covey::util::to_hex(checksum >> 16, 4);
}

std::optional<std::string> type_of_node(const std::string& owner, std::string_view name) {
    constexpr std::size_t digits = 12;
    if (name.size() < owner.size() + digits + 3) return std::nullopt;
    std::string type(name.substr(owner.size() + 1, name.size() - owner.size() - digits - 2));
    const auto random = static_cast<std::uint32_t>(covey::util::from_hex(name.substr(name.size() - digits, 8)).value_or(0));
    if (!is_name_part(type, type.size()) || make_node_name(owner, type, random) != name) return std::nullopt;
    return type;
}

std::vector<std::string> names_in(std::string_view text) {
    constexpr std::string_view allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_";
    std::vector<std::string> names;
    for (std::size_t begin = text.find_first_of(allowed); begin != std::string_view::npos;) {
        const std::size_t end = std::min(text.find_first_not_of(allowed, begin), text.size());
        names.emplace_back(text.substr(begin, end - begin));
        begin = text.find_first_of(allowed, end);
    }
    return names;
}

}  // namespace peerd
