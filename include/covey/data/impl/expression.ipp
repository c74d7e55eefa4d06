#pragma once

#include <covey/data/error.hpp>
#include <covey/data/expression.hpp>

#include <algorithm>
#include <array>
#include <charconv>

namespace covey::data {

namespace detail {

inline std::string text_of(const term::value_type& value) {
    const auto show = []<class T>(const T& each) -> std::string {
        if constexpr (std::same_as<T, bool>) {
            return each ? "true" : "false";
        } else if constexpr (std::same_as<T, std::string>) {
            return '"' + each + '"';
        } else if constexpr (std::same_as<T, term::time_value>) {
            return "time(" + std::to_string(each.time_since_epoch().count()) + " us)";
        } else {
            std::array<char, 32> digits{};
            return {digits.data(), std::to_chars(digits.data(), digits.data() + digits.size(), each).ptr};
        }
    };
    return std::visit(show, value);
}

/// Returns null unless the function is written between its arguments.
inline const char* symbol_of(std::string_view function) {
    constexpr std::pair<std::string_view, const char*> symbols[] = {
        {"equal", "=="},           {"not_equal", "!="},     {"less", "<"},       {"less_equal", "<="}, {"greater", ">"},
        {"greater_equal", ">="},   {"and_kleene", "&&"},    {"or_kleene", "||"}, {"add_checked", "+"}, {"subtract_checked", "-"},
        {"multiply_checked", "*"}, {"divide_checked", "/"}, {"%", "%"}};
    for (const auto& [name, symbol] : symbols) {
        if (name == function) return symbol;
    }
    return nullptr;
}

/// Splits nested calls of a function with two arguments.
inline std::vector<expression> operands_of(const expression& condition, std::string_view function) {
    const std::vector<term>& terms = condition.terms();
    std::vector<expression> found;
    for (auto end = terms.end(); end != terms.begin();) {
        auto begin = std::prev(end);
        const bool is_split = begin->what == term::kind::call && begin->arity == 2 && std::get<std::string>(begin->value) == function;
        if (!is_split) {
            for (std::size_t missing = begin->arity; missing != 0; missing = missing - 1 + begin->arity) --begin;
            found.emplace_back(std::vector<term>(begin, end));
        }
        end = begin;
    }
    std::reverse(found.begin(), found.end());
    return found;
}

COVEY_INLINE std::vector<expression> conjuncts_of(const expression& condition) { return operands_of(condition, "and_kleene"); }

}  // namespace detail

COVEY_INLINE expression col(std::string_view name) {
    return expression(std::vector<detail::term>{{.what = detail::term::kind::column, .value = std::string(name)}});
}

COVEY_INLINE expression expression::apply(std::string_view function, const std::vector<expression>& arguments) {
    std::vector<detail::term> all;
    for (const expression& each : arguments) all.insert(all.end(), each.m_terms.begin(), each.m_terms.end());
    all.push_back({detail::term::kind::call, std::string(function), static_cast<std::uint32_t>(arguments.size())});
    return expression(std::move(all));
}

COVEY_INLINE std::vector<std::string> expression::columns() const {
    std::vector<std::string> names;
    for (const detail::term& each : m_terms) {
        if (each.what == detail::term::kind::column) names.push_back(std::get<std::string>(each.value));
    }
    return names;
}

COVEY_INLINE std::string expression::text() const {
    std::vector<std::string> stack;
    for (const detail::term& each : m_terms) {
        if (each.what != detail::term::kind::call) {
            stack.push_back(each.what == detail::term::kind::column ? std::get<std::string>(each.value) : detail::text_of(each.value));
            continue;
        }
        const auto& function = std::get<std::string>(each.value);
        const char* const symbol = each.arity == 2 ? detail::symbol_of(function) : nullptr;
        const std::string separator = symbol != nullptr ? std::string(" ") + symbol + " " : ", ";
        std::string text = symbol != nullptr ? "(" : function + "(";
        const std::size_t first = stack.size() - each.arity;
        const std::size_t end = stack.size() - (function == "with_options" && each.arity > 2 ? 2 : 0);  // without the serialized form
        for (std::size_t i = first; i < end; ++i) text += (i == first ? "" : separator) + stack[i];
        stack.resize(first);
        stack.push_back(text + ")");
    }
    return stack.back();
}

COVEY_INLINE aggregation::aggregation(kind what, std::string_view input) : aggregation(what, input, 0.5) {}

COVEY_INLINE aggregation::aggregation(kind what, std::string_view input, double quantile)
    : m_function(what), m_column(input), m_fraction(quantile) {
    constexpr std::array names{"count", "count", "count_distinct", "sum", "mean", "min", "max", "stddev", "variance", "quantile", "list"};
    if (!(quantile >= 0 && quantile <= 1)) throw data_error("quantile needs a fraction from 0 to 1");
    const std::string which = what == kind::quantile ? "_" + detail::text_of(quantile) : "";
    if (what != kind::count_rows) m_name = names.at(static_cast<std::size_t>(what)) + which + "_" + m_column;
}

COVEY_INLINE aggregation aggregation::as(std::string_view result_name) const {
    aggregation renamed = *this;
    renamed.m_name = result_name;
    return renamed;
}

}  // namespace covey::data
