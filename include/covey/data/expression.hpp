// Expressions over columns, aggregates, and the keys of sorts and joins.
#pragma once

#include <covey/core/config.hpp>
#include <covey/data/decimal.hpp>
#include <covey/data/detail/arrow_fwd.hpp>
#include <covey/data/uuid.hpp>

#include <chrono>
#include <concepts>
#include <cstdint>
#include <initializer_list>
#include <iterator>
#include <optional>
#include <ratio>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

namespace covey::data {

namespace detail {

/// A value that the text of a column name can be made from.
template <class T>
concept name_like = std::convertible_to<const T&, std::string_view>;

/// One element of an expression in postfix order.
struct term {
    enum class kind : std::uint8_t { column, literal, call };
    using time_value = std::chrono::sys_time<std::chrono::microseconds>;
    using value_type = std::variant<bool, std::int64_t, std::uint64_t, double, std::string, time_value>;

    kind what = kind::literal;
    value_type value{};  ///< the constant, or the name of the column or function
    std::uint32_t arity = 0;
};

}  // namespace detail

/// A formula that is evaluated on whole columns, such as `col("price") * col("count") > 100`. Numbers, strings, wall-clock time points,
/// durations and `std::nullopt` convert to constants. As in SQL, an operation on null gives null, and a filter drops those rows.
class expression {
public:
    /// The constant `true`.
    expression() : expression(true) {}
    /// A constant. A string that is compared with a date, time or UUID column is parsed. @{
    template <std::integral T>
    expression(T value) {
        using stored = std::conditional_t<std::same_as<T, bool> || std::same_as<T, std::uint64_t>, T, std::int64_t>;
        m_terms.push_back({.value = static_cast<stored>(value)});
        if constexpr (std::same_as<T, unsigned long long>) {
            if (value > INT64_MAX) m_terms[0].value = std::uint64_t{value};
        }
    }
    template <std::floating_point T>
    expression(T value) {
        m_terms.push_back({.value = static_cast<double>(value)});
    }
    template <detail::name_like T>
    expression(const T& text) {
        m_terms.push_back({.value = std::string(std::string_view(text))});
    }
    template <class Duration>
    expression(std::chrono::sys_time<Duration> time) {
        const auto whole = std::chrono::floor<std::chrono::microseconds>(time);
        m_terms.push_back({.value = whole});
        if constexpr (std::integral<typename Duration::rep> && std::ratio_less_v<typename Duration::period, std::micro>) {
            const std::int64_t rest = std::chrono::floor<std::chrono::nanoseconds>(time - whole).count();
            if (rest != 0) *this = apply("with_nanoseconds", {*this, rest});
        }
    }
    template <std::integral Rep, class Period>
        requires(Period::den == 1 || 1'000'000'000 % Period::den == 0)
    expression(std::chrono::duration<Rep, Period> length) {
        static_assert(Period::num % std::chrono::months::period::num != 0, "covey: months and years vary in length; use add_months");
        constexpr std::int64_t per_second = Period::den == 1               ? 1
                                            : 1000 % Period::den == 0      ? 1000
                                            : 1'000'000 % Period::den == 0 ? 1'000'000
                                                                           : 1'000'000'000;
        const char* const seconds = Period::num % 86'400 == 0 ? "s of days" : "s";
        const char* const unit = per_second == 1 ? seconds : per_second == 1000 ? "ms" : per_second == 1'000'000 ? "us" : "ns";
        *this = apply("duration", {std::chrono::duration<std::int64_t, std::ratio<1, per_second>>(length).count(), unit});
    }
    template <int Precision, int Scale>
    expression(decimal<Precision, Scale> value)
        : expression(expression(value.text()).cast("decimal(" + std::to_string(Precision) + "," + std::to_string(Scale) + ")")) {}
    expression(const uuid& value) : expression(expression(value.text()).cast("uuid")) {}
    expression(std::nullopt_t) : expression(apply("null", {})) {}
    /// @}
    /// For the library. @{
    explicit expression(std::vector<detail::term> terms) noexcept : m_terms(std::move(terms)) {}
    const std::vector<detail::term>& terms() const noexcept { return m_terms; }
    static expression apply(std::string_view function, const std::vector<expression>& arguments);
    /// @}

    /// Comparisons, logic and arithmetic. Integer overflow and division by zero are errors, and dividing integers gives an integer.
    /// The right side of `&&` and `||` cannot fail in a row that the left side decides. @{
    friend expression operator==(const expression& a, const expression& b) { return apply("equal", {a, b}); }
    friend expression operator!=(const expression& a, const expression& b) { return apply("not_equal", {a, b}); }
    friend expression operator<(const expression& a, const expression& b) { return apply("less", {a, b}); }
    friend expression operator<=(const expression& a, const expression& b) { return apply("less_equal", {a, b}); }
    friend expression operator>(const expression& a, const expression& b) { return apply("greater", {a, b}); }
    friend expression operator>=(const expression& a, const expression& b) { return apply("greater_equal", {a, b}); }
    friend expression operator&&(const expression& a, const expression& b) { return apply("and_kleene", {a, b}); }
    friend expression operator||(const expression& a, const expression& b) { return apply("or_kleene", {a, b}); }
    friend expression operator!(const expression& a) { return apply("invert", {a}); }
    friend expression operator+(const expression& a, const expression& b) { return apply("add_checked", {a, b}); }
    friend expression operator-(const expression& a, const expression& b) { return apply("subtract_checked", {a, b}); }
    friend expression operator*(const expression& a, const expression& b) { return apply("multiply_checked", {a, b}); }
    friend expression operator/(const expression& a, const expression& b) { return apply("divide_checked", {a, b}); }
    friend expression operator%(const expression& a, const expression& b) { return apply("%", {a, b}); }
    friend expression operator-(const expression& a) { return apply("negate_checked", {a}); }
    /// @}

    /// Converts to a type that is named as in `read_options::column_types`. It rounds, and a value that does not fit is an error.
    /// Spaces around text are ignored.
    expression cast(std::string_view type) const { return apply("cast", {*this, type}); }
    /// Rounds to 0 to 38 digits after the point, and halves away from zero.
    expression round(int digits = 0) const { return apply("round_to", {*this, digits}); }
    /// True or false, and never null.
    expression is_null() const { return apply("is_null", {*this}); }
    /// Compares with both limits, which are included.
    expression between(const expression& low, const expression& high) const { return *this >= low && *this <= high; }
    /// True if it equals one of these values. @{
    template <std::convertible_to<expression>... Others>
    expression is_in(const expression& first, const Others&... others) const {
        return apply("in", {*this, first, expression(others)...});
    }
    expression is_in(std::initializer_list<expression> values) const { return is_in<std::initializer_list<expression>>(values); }
    template <class Range>
        requires(!detail::name_like<Range>) && std::convertible_to<decltype(*std::begin(std::declval<const Range&>())), expression>
    expression is_in(const Range& values) const {
        std::vector<expression> arguments(1, *this);
        for (const auto& each : values) arguments.emplace_back(each);
        return apply("in", arguments);
    }
    /// @}
    /// A member of a struct.
    expression field(std::string_view name) const { return apply("field", {*this, name}); }

    /// Matches the whole text. In the pattern, `%` stands for any characters and `_` for one; there is no escape.
    expression like(std::string_view pattern) const { return apply("like", {*this, pattern}); }
    /// True if a part of the text matches a regular expression in RE2's syntax.
    expression matches(std::string_view pattern) const { return apply("match_substring_regex", {*this, pattern}); }
    /// Looks for literal text. @{
    expression starts_with(std::string_view part) const { return apply("starts_with", {*this, part}); }
    expression ends_with(std::string_view part) const { return apply("ends_with", {*this, part}); }
    expression contains(std::string_view part) const { return apply("match_substring", {*this, part}); }
    /// @}
    /// The number of Unicode code points.
    expression length() const { return apply("length", {*this}); }
    /// The text in one letter case, without surrounding white space, or with every `part` replaced. @{
    expression lower() const { return apply("utf8_lower", {*this}); }
    expression upper() const { return apply("utf8_upper", {*this}); }
    expression trim() const { return apply("utf8_trim_whitespace", {*this}); }
    expression replace(std::string_view part, std::string_view with) const { return apply("replace", {*this, part, with}); }
    /// @}
    /// The first match of a regular expression, or one of its first eight groups. Null if there is no match.
    expression extract(std::string_view pattern, int group = 0) const { return apply("extract", {*this, pattern, group}); }
    /// Replaces every match of a regular expression. In `with`, `\\1` stands for the first group.
    expression replace_matches(std::string_view pattern, std::string_view with) const {
        return apply("replace_matches", {*this, pattern, with});
    }
    /// The list of the texts between the separators.
    expression split(std::string_view separator) const { return apply("split", {*this, separator}); }
    /// An element of a list, or null if it has none there. The first has the position 1, and the last -1.
    expression element(std::int64_t position) const { return apply("element", {*this, position}); }
    /// At most `count` code points. As in SQL, the first has the position 1.
    expression substring(std::int64_t position, std::int64_t count = INT64_MAX) const {
        return apply("substring", {*this, position, count});
    }

    /// A part of a date or timestamp, in the column's time zone. @{
    expression year() const { return apply("year", {*this}); }
    expression month() const { return apply("month", {*this}); }
    expression day() const { return apply("day", {*this}); }
    /// @}
    /// The same day of a later or earlier month, or else the last day of that month.
    expression add_months(const expression& count) const { return apply("add_months", {*this, count}); }
    /// The start of the "year", "quarter", "month", "week" (a Monday), "day", "hour", "minute" or "second".
    expression truncate_to(std::string_view unit) const { return apply("truncate_to", {*this, unit}); }
    /// Reads text as a timestamp, with a format of `strptime` such as "%d/%m/%Y". Other text is an error. `%f` is a fraction of a
    /// second; `%Z` and ISO weeks are not supported.
    expression parse_time(std::string_view format) const { return apply("parse_time", {*this, format}); }
    /// Writes a date or timestamp as text, in the column's time zone, with the numeric fields and English names of `strftime`, `%z`,
    /// and `%f` for the microseconds.
    expression format_time(std::string_view format) const { return apply("format_time", {*this, format}); }

    /// Returns the names of the columns that it reads.
    std::vector<std::string> columns() const;
    /// Returns the formula as text.
    std::string text() const;

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_terms);
    }

private:
    std::vector<detail::term> m_terms;
};

/// The column of this name, or else the only one that differs from it in letter case.
expression col(std::string_view name);

/// Calls one of Arrow's element-wise compute functions, such as `call("utf8_length", col("name"))` or `call("is_null", col("age"))`.
/// `days_between` counts days, and `add`, `subtract`, `multiply` and `negate` wrap around where the operators fail.
template <std::convertible_to<expression>... Args>
expression call(std::string_view function, const Args&... arguments) {
    return expression::apply(function, {expression(arguments)...});
}

/// The same with arguments that are listed at run time.
inline expression call(std::string_view function, const std::vector<expression>& arguments) {
    return expression::apply(function, arguments);
}

/// The same with the function's options, such as `arrow::compute::PadOptions(5, "0")`. Throws data_error if they have another type. @{
expression call(std::string_view function, const arrow::compute::FunctionOptions& options, std::vector<expression> arguments);
template <std::convertible_to<expression>... Args>
expression call(std::string_view function, const arrow::compute::FunctionOptions& options, const Args&... arguments) {
    return data::call(function, options, std::vector<expression>{expression(arguments)...});
}
/// @}

/// Gives `then` where the condition is true, and `otherwise` where it is false or null. A branch cannot fail in the other's rows.
inline expression if_else(const expression& condition, const expression& then, const expression& otherwise) {
    return expression::apply("if", {condition, then, otherwise});
}

/// The first value that is not null.
template <std::convertible_to<expression>... Args>
expression coalesce(const expression& first, const Args&... others) {
    return data::call("coalesce", first, others...);
}

/// The texts one after the other, or null if one of them is.
template <std::convertible_to<expression>... Args>
expression concat(const expression& first, const Args&... others) {
    return data::call("concat", first, others...);
}

namespace detail {
/// Returns the operands of the outermost `&&`s, from left to right.
std::vector<expression> conjuncts_of(const expression& condition);
}  // namespace detail

/// One result column of `aggregate`. Nulls are ignored; a group without values gives null, or a count of 0.
class aggregation {
public:
    /// The function.
    enum class kind : std::uint8_t { count_rows, count, count_distinct, sum, mean, min, max, stddev, variance, quantile, list };

    /// Counts rows.
    aggregation() = default;
    /// Applies a function to a column. The result is named like `sum_price`.
    aggregation(kind what, std::string_view input);
    /// The same with the fraction of a quantile. Throws data_error unless it is from 0 to 1.
    aggregation(kind what, std::string_view input, double quantile);

    /// Returns a copy whose result column has this name.
    aggregation as(std::string_view result_name) const;
    /// Returns a part of the description. @{
    kind function() const noexcept { return m_function; }
    const std::string& column() const noexcept { return m_column; }
    const std::string& name() const noexcept { return m_name; }
    double fraction() const noexcept { return m_fraction; }
    /// @}

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_function, m_column, m_name, m_fraction);
    }

private:
    kind m_function = kind::count_rows;
    std::string m_column;
    std::string m_name = "count";
    double m_fraction = 0.5;
};

/// The number of rows, in the column `count`.
inline aggregation count() { return {}; }
/// A function of a column's values. `stddev` and `variance` are those of a sample. @{
inline aggregation count(std::string_view column) { return {aggregation::kind::count, column}; }
inline aggregation count_distinct(std::string_view column) { return {aggregation::kind::count_distinct, column}; }
inline aggregation sum(std::string_view column) { return {aggregation::kind::sum, column}; }
inline aggregation mean(std::string_view column) { return {aggregation::kind::mean, column}; }
inline aggregation min(std::string_view column) { return {aggregation::kind::min, column}; }
inline aggregation max(std::string_view column) { return {aggregation::kind::max, column}; }
inline aggregation stddev(std::string_view column) { return {aggregation::kind::stddev, column}; }
inline aggregation variance(std::string_view column) { return {aggregation::kind::variance, column}; }
/// @}

/// The exact quantile of numbers as a double, interpolated between the two nearest. It is named like `quantile_0.9_price`. One task
/// holds all values of a group, outside the memory budget.
inline aggregation quantile(std::string_view column, double fraction) { return {aggregation::kind::quantile, column, fraction}; }
/// The quantile 0.5, named like `median_price`.
inline aggregation median(std::string_view column) { return quantile(column, 0.5).as("median_" + std::string(column)); }

/// A list of the values, in the order of their rows. It is named like `list_price`. One task holds all values of a group, outside
/// the memory budget.
inline aggregation collect_list(std::string_view column) { return {aggregation::kind::list, column}; }

/// A column to sort by. A name converts to an ascending key.
struct sort_key {
    sort_key() = default;
    /// Sorts by this column.
    template <detail::name_like T>
    sort_key(const T& name, bool largest_first = false) : column(std::string_view(name)), is_descending(largest_first) {}

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(column, is_descending);
    }

    std::string column;          ///< its name
    bool is_descending = false;  ///< the largest value comes first
};

/// Sorts from the largest value to the smallest.
inline sort_key descending(std::string_view column) { return {column, true}; }

/// Two columns that a join compares. A name converts to a key that both sides have.
struct join_key {
    /// The column has this name on both sides.
    template <detail::name_like T>
    join_key(const T& name) : join_key(name, name) {}
    /// The names differ.
    join_key(std::string_view left_name, std::string_view right_name) : left(left_name), right(right_name) {}

    std::string left;   ///< in the dataset whose `join` is called
    std::string right;  ///< in its argument
};

/// Which rows a join returns. A null key matches nothing.
enum class join_kind : std::uint8_t {
    inner,  ///< every matching pair
    left,   ///< those, and the left rows without a match
    right,  ///< those, and the right rows without a match
    full,   ///< those, and the rows of both sides without a match
    semi,   ///< the left rows with a match, once each
    anti,   ///< the left rows without a match
};

}  // namespace covey::data
