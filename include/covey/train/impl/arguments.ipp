#pragma once

#include <covey/train/arguments.hpp>
#include <covey/wire/demangle.hpp>

#include <array>
#include <charconv>
#include <cmath>
#include <map>

namespace covey::train::detail {

COVEY_INLINE recorded_argument record_function(const std::type_info& name) {
    std::string text = covey::detail::demangle(name.name());
    // The demangler writes "function_name<&NAME>" or "function_name<&(NAME(PARAMETERS))>".
    text.erase(std::min(text.size() - 1, text.rfind("(covey::train::session&")));
    text.erase(0, text.find('&') + 1);
    if (text.starts_with('(') && !text.starts_with("(anonymous")) text.erase(0, 1);
    return {"the function", fnv1a(text), text};
}

COVEY_INLINE recorded_argument record_number(std::string name, long double number) {
    std::array<char, 32> digits{};
    char* const end = digits.data() + digits.size();
    const bool is_large_integer = std::abs(number) >= 0x1p53L && std::abs(number) < 0x1p64L;  // which a double would round
    const char* const last = is_large_integer ? std::to_chars(digits.data(), end, static_cast<std::uint64_t>(std::abs(number))).ptr
                                              : std::to_chars(digits.data(), end, static_cast<double>(number)).ptr;
    const std::string text = (is_large_integer && number < 0 ? "-" : "") + std::string(std::as_const(digits).data(), last);
    return {std::move(name), fnv1a(text), text};
}

COVEY_INLINE void mark_changeable(recorded_arguments& all, const std::string& argument, std::string_view fields) {
    do {
        const std::string_view field = fields.substr(0, fields.find(','));
        fields.remove_prefix(std::min(fields.size(), fields.find_first_not_of(", ", field.size())));
        const std::string name = field.empty() ? argument : argument + "." + std::string(field);
        bool is_found = false;
        for (recorded_argument& each : all) {
            if (each.name == name || each.name.starts_with(name + ".")) is_found = each.may_change = true;
        }
        if (!is_found) throw error(errc::bad_argument, "train::may_change: there is no " + name + "; name members of a plain struct");
    } while (!fields.empty());
}

COVEY_INLINE std::string find_change(std::span<const recorded_argument> stored, std::span<const recorded_argument> now) {
    std::map<std::string_view, const recorded_argument*> earlier;
    for (const recorded_argument& each : stored) earlier.emplace(each.name, &each);
    for (const recorded_argument& each : now) {
        const auto found = earlier.extract(each.name);
        if (each.may_change) continue;
        if (found.empty()) return each.name + " is new";
        const recorded_argument& old = *found.mapped();
        if (old.digest == each.digest) continue;
        return old.text.empty() || each.text.empty() ? each.name + " differs" : each.name + " was " + old.text + " and is " + each.text;
    }
    for (const auto& each : earlier) {
        if (!each.second->may_change) return each.second->name + " is gone";
    }
    return {};
}

}  // namespace covey::train::detail
