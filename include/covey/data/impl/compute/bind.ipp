// Binds an expression: finds the type rule of each call. docs/reference/datasets.md states the rules.
#pragma once

#include <covey/data/impl/compute/bind_functions.ipp>
#include <covey/data/impl/compute/bind_operators.ipp>
#include <covey/data/impl/compute/bind_text.ipp>

namespace covey::data::detail::binding {

struct rule {
    std::size_t arity;  ///< 0: one or more
    std::function<formula(operands)> apply;
};

/// The names that Arrow also has keep their meaning, except that `abs` and `power` do not wrap around.
inline const std::map<std::string, rule>& rules() {
    static const std::map<std::string, rule> all = [] {
        std::map<std::string, rule> made;
        for (const char* name : {"equal", "not_equal", "less", "less_equal", "greater", "greater_equal"}) {
            made[name] = {2, [name](operands in) { return comparison(name, std::move(in)); }};
        }
        for (const auto& entry : std::map<std::string, char>{{"add", '+'}, {"subtract", '-'}, {"multiply", '*'}, {"divide", '/'}}) {
            for (const std::string& name : {entry.first, entry.first + "_checked"}) {
                made[name] = {2, [name, symbol = entry.second](operands in) { return arithmetic(name, symbol, std::move(in)); }};
            }
        }
        made["%"] = {2, [](operands in) {
                         for (formula& each : in) each = require(std::move(each), is_number, arrow::int64(), "a number");
                         return arithmetic("%", '%', std::move(in));
                     }};
        for (const char* name : {"and_kleene", "or_kleene"}) {
            made[name] = {2, [name](operands in) {
                              return guarded_call(name, list_of(as_condition(std::move(in[0])), as_condition(std::move(in[1]))));
                          }};
        }
        made["invert"] = {1, [](operands in) { return arrow_call("invert", list_of(as_condition(std::move(in[0]))), false); }};
        made["in"] = {0, membership};
        made[std::string(key_set_function)] = {
            2, [](operands in) {
                const auto contains = [set = std::make_shared<const std::string>(text_constant(in[1]))](const arrow::ArrayVector& keys) {
                    return in_key_set(keys[0], *set);
                };
                return own_call(contains, list_of(require(std::move(in[0]), suits_key_set, arrow::int64(), "an integer")), false);
            }};
        made["if"] = {3, [](operands in) { return conditional(std::move(in), true); }};
        made["if_else"] = {3, [](operands in) { return conditional(std::move(in), false); }};
        made["coalesce"] = {0, first_valid};
        made["cast"] = {2, [](operands in) { return converted(std::move(in[0]), type_named(text_constant(in[1]), "the cast")); }};
        made["field"] = {2, [](operands in) { return member_of(std::move(in[0]), text_constant(in[1])); }};
        made["round_to"] = {2, rounded};
        for (const std::string name : {"abs", "power"}) {
            made[name] = {0, [name](operands in) { return other_call(name + "_checked", std::move(in)); }};
        }

        made["like"] = {2, [](operands in) {
                            const auto match = [pattern = text_constant(in[1])](const arrow::ArrayVector& texts) {
                                return match_like(texts[0], pattern);
                            };
                            return own_call(match, list_of(as_text(std::move(in[0]))), false);
                        }};
        for (const char* name : {"starts_with", "ends_with", "match_substring", "match_substring_regex"}) {
            made[name] = {2, [name](operands in) { return text_search(name, std::move(in)); }};
        }
        for (const char* name : {"utf8_lower", "utf8_upper", "utf8_trim_whitespace"}) {
            made[name] = {1, [name](operands in) { return arrow_call(name, list_of(as_text(std::move(in[0]))), false); }};
        }
        made["length"] = {1, [](operands in) { return as_count(arrow_call("utf8_length", list_of(as_text(std::move(in[0]))), false)); }};
        made["substring"] = {3, text_part};
        made["replace"] = {3, text_replaced};
        made["concat"] = {0, text_joined};
        made["extract"] = {3, text_extracted};
        made["replace_matches"] = {3, matches_replaced};
        made["split"] = {2, text_split};
        made["element"] = {2, list_element};
        made["format_time"] = {2, time_formatted};
        made["with_options"] = {0, call_with_options};

        for (const char* name : {"year", "month", "day"}) {
            made[name] = {1, [name](operands in) { return calendar_part(name, as_instant(std::move(in[0]))); }};
        }
        for (const char* name : {"hour", "minute", "quarter", "week", "day_of_week", "day_of_year", "is_leap_year", "iso_calendar",
                                 "iso_week", "iso_year", "us_week", "us_year", "year_month_day"}) {
            made[name] = {1, [name](operands in) { return calendar_part(name, std::move(in[0])); }};
        }
        made["local_timestamp"] = {1, [](operands in) { return local_time(as_instant(std::move(in[0]))); }};
        made["duration"] = {2, duration_constant};
        made["with_nanoseconds"] = {2, time_constant};
        made["add_months"] = {2, months_later};
        made["truncate_to"] = {2, [](operands in) { return truncated_time(std::move(in[0]), text_constant(in[1])); }};
        made["parse_time"] = {2, [](operands in) {
                                  const auto parse = [format = text_constant(in[1])](const arrow::ArrayVector& texts) {
                                      return parse_times(texts[0], format);
                                  };
                                  return own_call(parse, list_of(as_text(std::move(in[0]))));
                              }};
        return made;
    }();
    return all;
}

inline formula bind_call(const std::string& name, operands arguments) {
    if (name == "null" && arguments.empty()) return constant(arrow::MakeNullScalar(arrow::null()));
    const auto found = rules().find(name);
    if (found == rules().end()) return other_call(name, std::move(arguments));
    const std::size_t arity = found->second.arity;
    if (arity == 0 ? arguments.empty() : arguments.size() != arity) {
        throw data_error(name + " needs " + (arity == 0 ? "one or more" : std::to_string(arity)) + " arguments");
    }
    return found->second.apply(std::move(arguments));
}

}  // namespace covey::data::detail::binding

namespace covey::data::detail {

COVEY_INLINE formula bind_expression(const expression& given, const arrow::Schema& schema) {
    initialize_arrow();
    std::vector<formula> stack;
    for (const term& each : given.terms()) {
        if (each.what == term::kind::literal) {
            stack.push_back(binding::literal(each.value));
        } else if (each.what == term::kind::column) {
            const int index = column_index(schema, std::get<std::string>(each.value));
            stack.push_back({.what = formula::kind::column, .type = schema.field(index)->type(), .column = index});
        } else {
            binding::operands arguments(std::make_move_iterator(stack.end() - each.arity), std::make_move_iterator(stack.end()));
            stack.resize(stack.size() - each.arity);
            stack.push_back(binding::bind_call(std::get<std::string>(each.value), std::move(arguments)));
        }
    }
    return std::move(stack.back());
}

}  // namespace covey::data::detail
