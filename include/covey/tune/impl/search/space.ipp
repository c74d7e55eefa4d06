#pragma once

#include <covey/core/error.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/util/read_number.hpp>

#include <algorithm>
#include <bit>
#include <charconv>
#include <cmath>
#include <cstdio>
#include <unordered_set>

namespace covey::tune::detail {

namespace {

/// Returns what is wrong with a range, or null.
const char* fault_of(const distribution& range) {
    using enum distribution::type;
    if (range.kind > log_integer) return "has an unknown kind";
    if (range.kind == choice) {
        if (range.alternatives.empty()) return "needs at least one alternative";
        if (range.low != 0 || range.high != static_cast<double>(range.alternatives.size() - 1)) return "lacks some of its alternatives";
        std::vector<std::string_view> texts;
        texts.reserve(range.alternatives.size());
        for (const alternative& each : range.alternatives) {
            if (std::isnan(each.number)) return "has NaN as an alternative";
            texts.emplace_back(each.text);
        }
        std::sort(texts.begin(), texts.end());
        return std::adjacent_find(texts.begin(), texts.end()) != texts.end() ? "has the same alternative twice" : nullptr;
    }
    if (!std::isfinite(range.high - range.low)) return "needs a finite range";
    if (range.low > range.high) return "has a lower bound above its upper bound";
    if (is_logarithmic(range) && range.low <= 0) return "is logarithmic, so its lower bound must be above 0";
    if (is_discrete(range) && std::max(-range.low, range.high) >= max_integer) return "must lie between -2^52 and 2^52";
    if (range.step == 0) return nullptr;
    if (range.kind != uniform || !(range.step > 0) || std::isinf(range.step)) return "needs a uniform range and a finite step above 0";
    if (range.step < 1e-9 * std::max(-range.low, range.high)) return "has a step below a billionth of its bounds; leave the step out";
    return nullptr;
}

/// Each logarithmic integer stands for the numbers that round to it.
double ratio_of(const distribution& range) noexcept { return (range.high + 0.5) / (range.low - 0.5); }

/// Rounds to the twelfth significant digit of `magnitude`.
double round_off(double value, double magnitude) noexcept {
    if (magnitude == 0) return 0;
    const int exponent = static_cast<int>(std::floor(std::log10(std::abs(magnitude)))) - 11;
    const double digits = std::round(value / std::pow(10, exponent));
    if (!std::isfinite(digits)) return value;
    std::array<char, 40> text{};  // decimal text gives the double that a user gets by typing the number
    std::snprintf(text.data(), text.size(), "%jde%d", static_cast<std::intmax_t>(digits), exponent);
    util::read_number(text.data(), value);
    return value;
}

}  // namespace

void check_parameter(std::string_view name, const distribution& range) {
    if (name.empty()) throw error(errc::bad_argument, "tune: a parameter needs a name");
    const char* const fault = fault_of(range);
    if (fault != nullptr) throw error(errc::bad_argument, "tune: the parameter \"" + std::string(name) + "\" " + fault);
}

void check_options(const options& how) {
    const auto require = [](bool holds, const char* what) {
        if (!holds) throw error(errc::bad_argument, std::string("tune::run: ") + what);
    };
    require(how.ranks != 0, "`ranks` must be at least 1");
    require(how.cores > 0, "`cores` must be above 0");
    require(how.timeout >= duration::zero(), "`timeout` must not be negative");
    require(how.time_limit >= duration::zero(), "`time_limit` must not be negative");
    require(how.sample.kind != sampler::method::grid || (how.sample.points >= 2 && how.sample.points <= 1'000'000),
            "grid() needs from 2 to 1,000,000 points");
    if (how.prune.kind == scheduler::method::asha) {
        require(how.prune.factor >= 2 && how.prune.factor <= 1'000'000, "the factor of asha() must be from 2 to 1,000,000");
        require(how.prune.first_step >= 1, "the first step of asha() must be at least 1");
    } else if (how.prune.kind == scheduler::method::pbt) {
        const pbt_options& population = how.prune.population;
        require(population.interval >= 1, "the `interval` of pbt() must be at least 1");
        require(population.fraction > 0 && population.fraction <= 0.5, "the `fraction` of pbt() must be above 0 and at most 0.5");
        require(population.factor >= 1 && std::isfinite(population.factor), "the `factor` of pbt() must be at least 1");
        require(population.resample >= 0 && population.resample <= 1, "`resample` of pbt() must be from 0 to 1");
    }
}

bool has_result(const trial_record& trial) noexcept {
    return !trial.values.empty() && std::all_of(trial.values.begin(), trial.values.end(), [](double each) { return std::isfinite(each); });
}

std::uint64_t size_of(const distribution& range, std::size_t points) noexcept {
    if (is_discrete(range)) return static_cast<std::uint64_t>(range.high - range.low) + 1;
    if (range.step != 0) return static_cast<std::uint64_t>((range.high - range.low) / range.step + 1e-6) + 1;
    return range.low == range.high ? 1 : points;
}

double to_unit(const distribution& range, double value) noexcept {
    if (range.kind == distribution::type::log_integer) return std::log(value / (range.low - 0.5)) / std::log(ratio_of(range));
    if (is_discrete(range)) return (value - range.low + 0.5) / (range.high - range.low + 1);
    if (range.step != 0) return ((value - range.low) / range.step + 0.5) / static_cast<double>(size_of(range, 0));
    const bool is_log = range.kind == distribution::type::log_uniform;
    const double width = is_log ? std::log(range.high) - std::log(range.low) : range.high - range.low;
    if (width == 0) return 0.5;
    return (is_log ? std::log(value) - std::log(range.low) : value - range.low) / width;
}

double from_unit(const distribution& range, double unit) noexcept {
    if (range.step != 0) {
        const auto size = static_cast<double>(size_of(range, 0));
        return from_index(range, size_of(range, 0), static_cast<std::uint64_t>(std::clamp(unit * size, 0.0, size - 1)));
    }
    double value = 0;
    if (range.kind == distribution::type::log_integer) {
        value = std::round((range.low - 0.5) * std::pow(ratio_of(range), unit));
    } else if (is_discrete(range)) {
        value = range.low + std::floor(unit * (range.high - range.low + 1));
    } else if (range.kind == distribution::type::log_uniform) {
        value = std::exp(std::lerp(std::log(range.low), std::log(range.high), unit));
    } else {
        value = std::lerp(range.low, range.high, unit);
    }
    return std::clamp(value, range.low, range.high);
}

std::uint64_t to_index(const distribution& range, std::uint64_t size, double value) noexcept {
    if (is_discrete(range)) return static_cast<std::uint64_t>(value - range.low);
    if (range.step != 0) return std::min(size - 1, static_cast<std::uint64_t>(std::llround((value - range.low) / range.step)));
    return static_cast<std::uint64_t>(std::llround(to_unit(range, value) * static_cast<double>(size - 1)));
}

double from_index(const distribution& range, std::uint64_t size, std::uint64_t index) noexcept {
    if (is_discrete(range)) return range.low + static_cast<double>(index);
    if (index == 0) return range.low;
    const double magnitude = std::max(-range.low, range.high), position = static_cast<double>(index);
    if (range.step != 0) return std::clamp(round_off(range.low + position * range.step, magnitude), range.low, range.high);
    if (index == size - 1) return range.high;
    const double unit = position / static_cast<double>(size - 1), exact = from_unit(range, unit);
    const double rounded = round_off(exact, is_logarithmic(range) ? exact : magnitude);
    return std::abs(to_unit(range, rounded) - unit) < 1e-10 ? rounded : exact;
}

std::optional<double> value_in(const parameter& given, const distribution& range) {
    if (range.kind == distribution::type::choice) {
        const std::vector<alternative>& offered = range.alternatives;
        const std::string text = given.text();
        const auto same = std::find_if(offered.begin(), offered.end(), [&text](const alternative& each) { return each.text == text; });
        return same != offered.end() ? std::optional(static_cast<double>(same - offered.begin())) : std::nullopt;
    }
    double number = given.value;
    if (given.range.kind == distribution::type::choice) {
        const alternative& chosen = given.range.alternatives.at(static_cast<std::size_t>(given.value));
        if (!chosen.is_number) return std::nullopt;
        number = chosen.number;
    }
    const bool fits = number >= range.low && number <= range.high && (!is_discrete(range) || number == std::floor(number));
    if (!fits || range.step == 0) return fits ? std::optional(number) : std::nullopt;
    const double nearest = from_unit(range, to_unit(range, number));
    return std::abs(nearest - number) <= 1e-6 * range.step ? std::optional(nearest) : std::nullopt;
}

std::optional<std::uint64_t> index_in(const parameter& given, const distribution& range, std::uint64_t size) {
    std::optional<double> value = value_in(given, range);
    if (!value && given.range.kind < distribution::type::integer) {
        // A point of an earlier grid may have been computed with a rounding error.
        const parameter rounded{given.name, given.range, round_off(given.value, given.value)};
        value = value_in(rounded, range);
    }
    if (!value) return std::nullopt;
    const std::uint64_t index = to_index(range, size, *value);
    if (is_discrete(range) || range.step != 0 || size == 1) return index;
    const double distance = to_unit(range, *value) - static_cast<double>(index) / static_cast<double>(size - 1);
    return std::abs(distance) <= 1e-9 ? std::optional(index) : std::nullopt;
}

std::uint64_t identity_of(std::string_view name, const distribution& range) noexcept {
    std::uint64_t hash = hash_combine(fnv1a(name), static_cast<std::uint64_t>(range.kind));
    for (const alternative& each : range.alternatives) hash = hash_combine(hash, fnv1a(each.text));
    return range.step != 0 ? hash_combine(hash, std::bit_cast<std::uint64_t>(range.step)) : hash;
}

bool dominates(std::span<const double> a, std::span<const double> b) noexcept {
    bool is_better = false;
    for (std::size_t i = 0; i < a.size(); ++i) {
        if (a[i] > b[i]) return false;
        is_better = is_better || a[i] < b[i];
    }
    return is_better;
}

std::optional<double> parse_number(std::string_view text) {
    double value = 0;
    const std::from_chars_result read = util::read_number(text, value);
    return read.ec == std::errc() && read.ptr == text.data() + text.size() ? std::optional(value) : std::nullopt;
}

std::string format_number(double value, int digits) {
    std::array<char, 40> text{};
    char* const end = text.data() + text.size();
    if (digits > 0) return {text.data(), std::to_chars(text.data(), end, value, std::chars_format::general, digits).ptr};
    if (std::abs(value) < max_integer && value == std::floor(value)) return std::to_string(static_cast<std::int64_t>(value));
    return {text.data(), std::to_chars(text.data(), end, value).ptr};
}

std::string format_real(double value) {
    std::string text = format_number(value);
    if (std::isfinite(value) && text.find('.') == std::string::npos) text.insert(std::min(text.size(), text.find('e')), ".0");
    return text;
}

std::string typed_text(const parameter& shown) { return is_discrete(shown.range) ? shown.text() : format_real(shown.value); }

std::vector<std::string> parameter_names(std::span<const trial_record> trials) {
    std::vector<std::string> names;
    std::unordered_set<std::string_view> known;
    for (const trial_record& trial : trials) {
        for (const parameter& each : trial.parameters) {
            if (known.insert(each.name).second) names.push_back(each.name);
        }
    }
    return names;
}

std::string short_text(const parameter& shown) { return is_discrete(shown.range) ? shown.text() : format_number(shown.value, 4); }

}  // namespace covey::tune::detail
