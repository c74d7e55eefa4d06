#pragma once

#include <covey/core/error.hpp>
#include <covey/tune/detail/space.hpp>

#include <cmath>
#include <limits>

namespace covey::tune {

namespace {

[[noreturn]] void refuse_parameter(const trial_record& of, std::string_view name, const char* why) {
    throw error(errc::bad_argument, "tune: the parameter \"" + std::string(name) + "\" of trial " + std::to_string(of.number) + " " + why);
}

const parameter& parameter_of(const trial_record& of, std::string_view name) {
    const parameter* const found = of.find(name);
    if (found == nullptr) refuse_parameter(of, name, "does not exist; test for a conditional parameter with find()");
    return *found;
}

}  // namespace

std::string parameter::text() const {
    return range.kind == distribution::type::choice ? range.alternatives.at(static_cast<std::size_t>(value)).text
                                                    : detail::format_number(value);
}

std::string_view to_string(trial_state state) noexcept {
    const auto index = static_cast<std::size_t>(state);
    return index < detail::state_names.size() ? detail::state_names[index] : "invalid";
}

double trial_record::value() const noexcept {
    if (!values.empty()) return values.front();
    return reports.empty() ? std::numeric_limits<double>::quiet_NaN() : reports.back().value;
}

const parameter* trial_record::find(std::string_view name) const noexcept {
    for (const parameter& each : parameters) {
        if (each.name == name) return &each;
    }
    return nullptr;
}

double trial_record::real(std::string_view name) const {
    const parameter& found = parameter_of(*this, name);
    if (found.range.kind != distribution::type::choice) return found.value;
    const alternative& chosen = found.range.alternatives.at(static_cast<std::size_t>(found.value));
    if (!chosen.is_number) refuse_parameter(*this, name, "is not a number; use text()");
    return chosen.number;
}

std::int64_t trial_record::integer(std::string_view name) const {
    const double found = real(name);
    if (found != std::floor(found) || std::abs(found) >= detail::max_integer)
        refuse_parameter(*this, name, "is not an integer; use real()");
    return static_cast<std::int64_t>(found);
}

std::string trial_record::text(std::string_view name) const { return parameter_of(*this, name).text(); }

}  // namespace covey::tune
