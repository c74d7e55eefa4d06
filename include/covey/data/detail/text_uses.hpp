// Finds the columns that a plan treats as text, so that a Hive key of that name stays text, and those whose order it uses.
#pragma once

#include <covey/data/detail/source.hpp>
#include <covey/data/detail/step.hpp>

#include <arrow/util/string.h>

#include <algorithm>
#include <set>
#include <string_view>

namespace covey::data::detail {

/// Returns true if the text starts as the shape does, in which `0` stands for a digit.
inline bool starts_like(std::string_view text, std::string_view shape) {
    const auto matches = [](char wanted, char c) { return wanted == '0' ? c >= '0' && c <= '9' : c == wanted; };
    return text.size() >= shape.size() && std::equal(shape.begin(), shape.end(), text.begin(), matches);
}
inline bool is_date_text(std::string_view text) { return text.size() == 10 && starts_like(text, "0000-00-00"); }
inline bool is_timestamp_text(std::string_view text) {
    return starts_like(text, "0000-00-00 00:00") || starts_like(text, "0000-00-00T00:00");
}

struct text_uses {
    std::vector<std::string> operands;  ///< of text functions, or beside text constants that are not times
    std::vector<std::string> fields;    ///< of row types
    std::vector<std::string> ordered;   ///< sorted, compared by their order or summed, in lower case

    void add(const column_type& row) {
        for (const column_type& each : row.children) {
            if (each.kind == column_kind::string) fields.push_back(each.name);
        }
    }

    void add(const expression& formula) {
        std::vector<const term*> stack;
        for (const term& each : formula.terms()) {
            const std::vector<const term*> arguments(stack.end() - each.arity, stack.end());
            stack.resize(stack.size() - each.arity);
            stack.push_back(&each);
            if (each.what != term::kind::call) continue;
            const auto& function = std::get<std::string>(each.value);
            const bool is_text = takes_text(function, arguments);
            for (const term* const argument : arguments) {
                if (argument->what != term::kind::column) continue;
                if (is_text) operands.push_back(std::get<std::string>(argument->value));
                if (function.starts_with("less") || function.starts_with("greater")) add_ordered(std::get<std::string>(argument->value));
            }
        }
    }

    /// Add the later steps first.
    void add(const step::operation& what) {
        if (const auto* const filter = std::get_if<filter_step>(&what)) add(filter->condition);
        if (const auto* const column = std::get_if<column_step>(&what)) {
            const std::vector<term>& terms = column->value.terms();
            if (remove_ordered(column->name) && terms.size() == 1 && terms[0].what == term::kind::column)
                add_ordered(std::get<std::string>(terms[0].value));
            add(column->value);
        }
        if (const auto* const function = std::get_if<function_step>(&what)) add_function(function->input, function->is_filter);
        if (const auto* const conform = std::get_if<conform_step>(&what)) add_function(conform->type, false);
        if (const auto* const sort = std::get_if<sort_step>(&what)) {
            for (const sort_key& key : sort->keys) add_ordered(key.column);
        }
        if (const auto* const aggregate = std::get_if<aggregate_step>(&what)) {
            using kind = aggregation::kind;
            for (const aggregation& each : aggregate->results) remove_ordered(each.name());
            for (const aggregation& each : aggregate->results) {
                const kind how = each.function();
                if (how != kind::count_rows && how != kind::count && how != kind::count_distinct && how != kind::list)
                    add_ordered(each.column());
            }
        }
        if (const auto* const rename = std::get_if<rename_step>(&what)) {
            if (remove_ordered(rename->to)) add_ordered(rename->from);
            for (std::vector<std::string>* const names : {&operands, &fields}) {
                if (std::ranges::count(*names, rename->to) != 0) names->push_back(rename->from);
            }
        }
    }

    /// Only a filter passes its columns on.
    void add_function(const column_type& input, bool is_filter) {
        add(input);
        if (!is_filter) ordered.clear();
    }

private:
    void add_ordered(const std::string& name) { ordered.push_back(arrow::internal::AsciiToLower(name)); }
    bool remove_ordered(const std::string& name) { return std::erase(ordered, arrow::internal::AsciiToLower(name)) != 0; }

    static bool takes_text(const std::string& function, const std::vector<const term*>& arguments) {
        static const std::set<std::string_view> always{"like",
                                                       "starts_with",
                                                       "ends_with",
                                                       "length",
                                                       "substring",
                                                       "replace",
                                                       "concat",
                                                       "parse_time",
                                                       "split",
                                                       "extract",
                                                       "replace_matches",
                                                       "match_substring",
                                                       "match_substring_regex"};
        static const std::set<std::string_view> beside_text{"equal",         "not_equal", "less", "less_equal", "greater",
                                                            "greater_equal", "in",        "if",   "if_else",    "coalesce"};
        const auto is_other_text = [](const term* each) {
            const auto* const text = each->what == term::kind::literal ? std::get_if<std::string>(&each->value) : nullptr;
            return text != nullptr && !is_date_text(*text) && !is_timestamp_text(*text);
        };
        return always.contains(function) || function.starts_with("utf8_") || function.starts_with("ascii_") ||
               function.starts_with("binary_") || (beside_text.contains(function) && std::ranges::any_of(arguments, is_other_text));
    }
};

}  // namespace covey::data::detail
