// The type rules of regular expressions, lists, time formatting, and Arrow's functions with options.
#pragma once

#include <covey/data/impl/compute/bind_functions.ipp>

#include <arrow/array/builder_primitive.h>

#include <ctime>
#include <iomanip>
#include <sstream>

namespace covey::data::detail::binding {

/// Arrow extracts only named groups, so the whole text is replaced by the group.
inline formula text_extracted(operands all) {
    const std::int64_t group = integer_constant(all[2]);
    if (group < 0 || group > 8) throw data_error("extract needs a group from 0 to 8");
    const auto search = std::make_shared<cp::MatchSubstringOptions>(text_constant(all[1]));
    const auto rewrite = std::make_shared<cp::ReplaceSubstringOptions>(R"(\A(?s:.*?)()" + search->pattern + R"()(?s:.*)\z)",
                                                                       "\\" + std::to_string(group + 1));
    const auto extract = [search, rewrite, group](const arrow::ArrayVector& in) {
        const arrow::Datum matches = value_of(cp::CallFunction("match_substring_regex", {in[0]}, search.get()));
        const arrow::Datum matching = value_of(cp::IfElse(matches, in[0], arrow::MakeNullScalar(in[0]->type())));
        arrow::Result<arrow::Datum> found = cp::CallFunction("replace_substring_regex", {matching}, rewrite.get());
        // Arrow's message counts the group that is added above.
        if (found.status().message().starts_with("Invalid replacement string"))
            throw data_error("the pattern lacks the group " + std::to_string(group) + "; groups count from 1, and 0 is the whole match");
        return value_of(std::move(found)).make_array();
    };
    extract({repeat(arrow::StringScalar(""), 1)});  // throws for an invalid pattern
    return own_call(extract, list_of(as_text(std::move(all[0]))), false);
}

inline formula matches_replaced(operands all) {
    const auto options = std::make_shared<cp::ReplaceSubstringOptions>(text_constant(all[1]), text_constant(all[2]));
    return arrow_call("replace_substring_regex", list_of(as_text(std::move(all[0]))), true, options);
}

inline formula text_split(operands all) {
    const auto options = std::make_shared<cp::SplitPatternOptions>(text_constant(all[1]));
    if (options->pattern.empty()) throw data_error("split needs a separator of at least one character");
    return arrow_call("split_pattern", list_of(as_text(std::move(all[0]))), false, options);
}

template <class Lists>
array_ptr take_element(const Lists& lists, std::int64_t position) {
    arrow::Int64Builder indices;
    for (std::int64_t row = 0; row < lists.length(); ++row) {
        const std::int64_t length = lists.IsNull(row) ? 0 : lists.value_length(row);
        const std::int64_t index = position < 0 ? length + position : position - 1;
        check(index < 0 || index >= length ? indices.AppendNull() : indices.Append(lists.value_offset(row) + index));
    }
    return value_of(cp::Take(*lists.values(), *value_of(indices.Finish())));
}

inline formula list_element(operands all) {
    const std::int64_t position = integer_constant(all[1]);
    if (position == 0) throw data_error("element counts from 1, or from -1 at the end");
    if (has_type(all[0], arrow::Type::NA)) return std::move(all[0]);
    if (!arrow::is_list(all[0].type->id())) throw data_error("element needs a list, not " + all[0].type->ToString());
    const auto take = [position](const arrow::ArrayVector& in) {
        array_ptr elements;
        visit_lists(*in[0], [&](const auto& lists) { elements = take_element(lists, position); });
        return elements;
    };
    return own_call(take, list_of(std::move(all[0])), false);
}

/// Arrow's `strftime` appends the fraction to `%S`, and lacks `%f`.
class time_formatter {
public:
    explicit time_formatter(std::string format) : m_format(std::move(format)) {
        constexpr std::string_view known = "aAbBdefFGHIjmMpRSTuUVwWyYz%";
        for (std::size_t at = m_format.find('%'); at != std::string::npos; at = m_format.find('%', at + 2)) {
            if (at + 1 < m_format.size() && known.find(m_format[at + 1]) != std::string_view::npos) continue;
            throw data_error("format_time does not support \"" + m_format.substr(at, 2) + "\"; after %, use one of " + std::string(known));
        }
    }

    array_ptr operator()(const arrow::ArrayVector& in) const {
        constexpr std::int64_t second = 1'000'000'000;
        const array_ptr local = zone_of(*in[0]->type()).empty() ? in[0] : local_times(in[0]);
        const exact_values instants(*in[0]);
        const exact_values clocks(*local);
        const std::int64_t tick = nanoseconds_per_tick(*local->type());
        std::ostringstream text;
        text.imbue(std::locale::classic());
        text.fill('0');
        return compute_texts(*local, [&](std::int64_t row) {
            const int128 nanoseconds = clocks[row] * tick;
            const auto fraction = static_cast<std::int64_t>((nanoseconds % second + second) % second);
            const auto seconds = static_cast<std::time_t>((nanoseconds - fraction) / second);
            std::tm parts{};
            if (::gmtime_r(&seconds, &parts) == nullptr) throw data_error("a time is too far from the present to be formatted");
            text.str({});
            write(text, parts, fraction / 1000, static_cast<std::int64_t>((clocks[row] - instants[row]) * tick / second / 60));
            return text.view();
        });
    }

private:
    void write(std::ostream& text, const std::tm& parts, std::int64_t microseconds, std::int64_t minutes_ahead) const {
        for (std::size_t i = 0; i < m_format.size(); ++i) {
            if (m_format[i] != '%') {
                text.put(m_format[i]);
            } else if (const char field = m_format[++i]; field == 'f') {
                text << std::setw(6) << microseconds;
            } else if (field == 'z') {
                text << (minutes_ahead < 0 ? '-' : '+') << std::setw(4)
                     << std::abs(minutes_ahead) / 60 * 100 + std::abs(minutes_ahead) % 60;
            } else if (field == 'Y' || field == 'F') {
                text << std::internal << std::setw(4) << std::int64_t{parts.tm_year} + 1900
                     << std::put_time(&parts, field == 'F' ? "-%m-%d" : "");
            } else {
                text << std::put_time(&parts, std::string{'%', field}.c_str());
            }
        }
    }

    std::string m_format;
};

inline formula time_formatted(operands all) {
    const time_formatter formatter(text_constant(all[1]));
    return own_call(formatter, list_of(as_instant(std::move(all[0]))));
}

/// Arrow does not check the type of the options that a kernel gets.
inline void check_options(const std::string& name, const cp::FunctionOptions& options) {
    const auto function = value_of(cp::GetFunctionRegistry()->GetFunction(name));
    if (function->kind() != cp::Function::SCALAR)
        throw data_error(name + " does not work on one row at a time; use aggregate or map_batches");
    const std::string& wanted = function->doc().options_class;
    if (wanted != options.type_name()) {
        throw data_error(name + " takes " + (wanted.empty() ? "no options" : wanted) + ", not " + options.type_name());
    }
    if (name == "replace_substring" && static_cast<const cp::ReplaceSubstringOptions&>(options).pattern.empty()) {
        throw data_error("replace_substring needs a pattern of at least one character");  // Arrow would not return
    }
}

/// The last operands are the function's name, and the options as text, by their type and serialized. It is no call of Arrow's for
/// pruning, which ignores some options.
inline formula call_with_options(operands all) {
    if (all.size() < 5) throw data_error("a call with options needs one or more arguments");
    const std::string name = text_constant(all.end()[-4]);
    const std::shared_ptr<cp::FunctionOptions> options =
        value_of(cp::FunctionOptions::Deserialize(text_constant(all.end()[-2]), *arrow::Buffer::FromString(text_constant(all.back()))));
    check_options(name, *options);
    all.resize(all.size() - 4);
    const auto call = [name, options](const arrow::ArrayVector& in) {
        return value_of(cp::CallFunction(name, std::vector<arrow::Datum>(in.begin(), in.end()), options.get())).make_array();
    };
    return own_call(call, std::move(all));
}

}  // namespace covey::data::detail::binding

namespace covey::data {

COVEY_INLINE expression call(std::string_view function, const arrow::compute::FunctionOptions& options, std::vector<expression> arguments) {
    detail::initialize_arrow();
    detail::binding::check_options(std::string(function), options);
    const std::string saved = detail::value_of(options.Serialize(), "cannot send these options")->ToString();
    arguments.insert(arguments.end(), {function, options.ToString(), options.type_name(), saved});
    return expression::apply("with_options", arguments);
}

}  // namespace covey::data
