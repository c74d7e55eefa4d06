// Expressions over columns, aggregates, and the keys of sorts and joins.
#pragma once

#include <covey/core/config.hpp>

#include <chrono>
#include <concepts>
#include <cstdint>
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

/// A formula that Arrow evaluates on whole columns, such as `col("price") * col("count") > 100`. Numbers, strings and wall-clock time
/// points convert to constants. As in SQL, an operation on null gives null, and a filter drops those rows.
class expression {
public:
    /// The constant `true`.
    expression() : expression(true) {}
    /// A constant. A string that is compared with a date or time column is parsed as ISO 8601. @{
    template <std::integral T>
    expression(T value) {
        using stored = std::conditional_t<std::same_as<T, bool> || std::same_as<T, std::uint64_t>, T, std::int64_t>;
        m_terms.push_back({.value = static_cast<stored>(value)});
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
        m_terms.push_back({.value = std::chrono::floor<std::chrono::microseconds>(time)});
    }
    /// @}
    /// For the library. @{
    explicit expression(std::vector<detail::term> terms) noexcept : m_terms(std::move(terms)) {}
    const std::vector<detail::term>& terms() const noexcept { return m_terms; }
    static expression apply(std::string_view function, const std::vector<expression>& arguments);
    /// @}

    /// Comparisons, logic and arithmetic. Integer overflow and division by zero are errors, and dividing integers gives an integer. @{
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
    /// @}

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
template <std::convertible_to<expression>... Args>
expression call(std::string_view function, const Args&... arguments) {
    return expression::apply(function, {expression(arguments)...});
}

/// One result column of `aggregate`. Nulls are ignored; a group without values gives null, or a count of 0.
class aggregation {
public:
    /// The function.
    enum class kind : std::uint8_t { count_rows, count, count_distinct, sum, mean, min, max, stddev, variance };

    /// Counts rows.
    aggregation() = default;
    /// Applies a function to a column. The result is named like `sum_price`.
    aggregation(kind what, std::string_view input);

    /// Returns a copy whose result column has this name.
    aggregation as(std::string_view result_name) const;
    /// Returns a part of the description. @{
    kind function() const noexcept { return m_function; }
    const std::string& column() const noexcept { return m_column; }
    const std::string& name() const noexcept { return m_name; }
    /// @}

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_function, m_column, m_name);
    }

private:
    kind m_function = kind::count_rows;
    std::string m_column;
    std::string m_name = "count";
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
