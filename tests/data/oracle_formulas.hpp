// Random expressions, each for covey and as SQL. The SQL has a cast or a macro only where docs/reference/datasets.md says they differ.
#pragma once

#include <covey/data.hpp>

#include <data/oracle_tables.hpp>

#include <algorithm>
#include <optional>

namespace covey_test_oracle {

namespace data = covey::data;

/// Comparing with NaN gives what it does in C++. DuckDB's columns have no zones of their own, so a trial adds the macros `to_local` and
/// `from_local` for its zone.
inline constexpr const char* sql_macros =
    "CREATE OR REPLACE MACRO ieee(a, b, usual, with_nan) AS CASE WHEN a IS NULL OR b IS NULL THEN NULL "
    "WHEN isnan(a::DOUBLE) OR isnan(b::DOUBLE) THEN with_nan ELSE usual END;\n";

struct formula {
    data::expression ours;
    std::string sql;
    kind what = kind::boolean;
    bool is_literal = false;
};

inline bool is_number(kind what) { return what <= kind::real; }
inline bool is_instant(kind what) { return what >= kind::date && what <= kind::zoned; }

class formula_maker {
public:
    formula_maker(dice& random, const std::vector<column>& columns) : m_random(random), m_columns(columns) {}

    /// Returns a formula of any kind that is not a literal.
    formula any(int depth) {
        const column source = m_random.one_of(m_columns);
        if (source.what > kind::uuid) return number(depth);
        const bool has_one_spelling = source.what <= kind::decimal || source.what == kind::date || source.what == kind::uuid;
        if (has_one_spelling && m_random.chance(0.2)) return through_text(source);
        if (is_number(source.what)) return number(depth);
        if (is_instant(source.what) && m_random.chance(0.15)) {
            const std::string local = source.what == kind::zoned ? "to_local(" + source.name + ")" : source.name;
            return {data::col(source.name).cast("date"), local + "::DATE", kind::date};
        }
        return m_random.chance(0.2) ? condition(depth) : of_kind(source.what, depth);
    }

    formula condition(int depth) {
        const std::uint64_t choice = m_random.below(depth > 0 ? 10 : 7);
        if (choice >= 7) {
            const formula a = condition(depth - 1);
            const formula b = condition(depth - 1);
            if (choice == 7) return {!a.ours, "(NOT " + a.sql + ")"};
            return choice == 8 ? formula{a.ours && b.ours, infix(a, "AND", b)} : formula{a.ours || b.ours, infix(a, "OR", b)};
        }
        const column source = m_random.one_of(m_columns);
        if (choice == 0 || source.what > kind::uuid) return {data::col(source.name).is_null(), "(" + source.name + " IS NULL)"};
        const formula a = m_random.chance(0.6)     ? named(source)
                          : is_number(source.what) ? number(depth - 1)
                                                   : of_kind(source.what, depth - 1);
        if (a.what == kind::text && choice <= 2) return search(a);
        if (choice == 1) {
            const formula first = literal_for(a.what);
            const formula second = literal_for(a.what);
            const std::string sql = "(" + a.sql + " = " + first.sql + " OR " + a.sql + " = " + second.sql + ")";
            return {a.ours.is_in({first.ours, second.ours}), sql};
        }
        const formula b = m_random.chance(0.6) ? literal_for(a.what)
                          : is_number(a.what)  ? number(depth - 1)
                          : is_instant(a.what) ? instant(a.what, depth - 1)
                                               : of_kind(a.what, depth - 1);
        return m_random.chance(0.8) ? compared(a, b) : compared(b, a);
    }

private:
    static formula named(const column& source) { return {data::col(source.name), source.name, source.what}; }
    static std::string infix(const formula& a, const std::string& symbol, const formula& b) {
        return "(" + a.sql + " " + symbol + " " + b.sql + ")";
    }

    /// Converts a column to text, and perhaps parses that.
    formula through_text(const column& source) {
        formula text{data::col(source.name).cast("string"), source.name + "::VARCHAR", kind::text};
        if (source.what == kind::uuid || m_random.chance(0.4)) return text;
        if (source.what == kind::date) {
            return {data::concat(text.ours, " 7.25").parse_time("%Y-%m-%d %S.%f"),
                    "strptime(" + text.sql + " || ' 7.25', '%Y-%m-%d %S.%f')", kind::time};
        }
        text = {data::concat(" ", text.ours), "(' ' || " + text.sql + ")"};
        return m_random.one_of<formula>({{text.ours.cast("int64"), text.sql + "::BIGINT", kind::integer},
                                         {text.ours.cast("decimal(30,1)"), text.sql + "::DECIMAL(30,1)", kind::decimal},
                                         {text.ours.cast("double"), text.sql + "::DOUBLE", kind::real}});
    }

    /// DuckDB rounds a long decimal twice on its way to a double, but text only once.
    static std::string as_double(const formula& a) { return a.sql + (a.what == kind::decimal ? "::VARCHAR::DOUBLE" : "::DOUBLE"); }

    std::optional<formula> some_column(kind what) {
        std::vector<column> fitting;
        std::ranges::copy_if(m_columns, std::back_inserter(fitting), [what](const column& each) { return each.what == what; });
        return fitting.empty() ? std::nullopt : std::optional(named(m_random.one_of(fitting)));
    }

    formula literal_for(kind what) {
        if (what == kind::boolean) return m_random.chance(0.5) ? formula{true, "true", what, true} : formula{false, "false", what, true};
        if (what == kind::text) {
            const auto text = m_random.one_of<std::string>({"", "a", "A", "a_b", "éa", "b"});
            return {text, "'" + text + "'", what, true};
        }
        if (what == kind::time_of_day) return {"12:30:00.25", "TIME '12:30:00.25'", what, true};
        if (what == kind::binary) return {"a", "'a'::BLOB", what, true};
        if (what == kind::uuid) {
            const auto text =
                m_random.one_of<std::string>({"123E4567-E89B-12D3-A456-426614174000", "80000000-0000-0000-0000-000000000000"});
            return {text, "UUID '" + text + "'", what, true};
        }
        if (is_instant(what)) {
            const auto text =
                m_random.one_of<std::string>({"2024-02-29", "2024-01-31", "2024-02-29 12:30:00.25", "1970-01-01", "9999-12-31"});
            return {text, "TIMESTAMP '" + text + "'", kind::time, true};
        }
        if (m_random.chance(0.5)) {
            const auto text = m_random.one_of<std::string>({"0.1", "0.35", "1.5", "19.99", "-0.05", "2.5"});
            return {std::stod(text), "(" + text + ")", kind::real, true};
        }
        const auto value = m_random.one_of<std::int64_t>({-7, -1, 0, 1, 2, 7, 100, 300, 16'777'217, 9'007'199'254'740'993});
        return {value, "(" + std::to_string(value) + ")", kind::integer, true};
    }

    /// Where an exact number meets a floating-point one, the result is a double. Only a decimal makes a fractional literal exact.
    static kind match_numbers(formula& a, formula& b, bool is_compared) {
        for (auto [self, other] : {std::pair(&a, &b), std::pair(&b, &a)}) {
            if (self->what != kind::real || other->what == kind::real) continue;
            if (self->is_literal && (other->what == kind::decimal || is_compared)) return kind::decimal;
            if (!other->is_literal) other->sql = as_double(*other);
            return kind::real;
        }
        return a.what == kind::real ? kind::real : a.what == kind::decimal || b.what == kind::decimal ? kind::decimal : kind::integer;
    }

    formula compared(formula a, formula b) {
        const bool has_reals = is_number(a.what) && match_numbers(a, b, true) == kind::real;
        const std::vector<formula> all{{a.ours == b.ours, infix(a, "=", b)}, {a.ours != b.ours, infix(a, "<>", b)},
                                       {a.ours < b.ours, infix(a, "<", b)},  {a.ours <= b.ours, infix(a, "<=", b)},
                                       {a.ours > b.ours, infix(a, ">", b)},  {a.ours >= b.ours, infix(a, ">=", b)}};
        const std::size_t index = m_random.below(all.size());
        if (!has_reals) return all[index];
        return {all[index].ours, "ieee(" + a.sql + ", " + b.sql + ", " + all[index].sql + (index == 1 ? ", true)" : ", false)")};
    }

    formula search(const formula& text) {
        const auto part = m_random.one_of<std::string>({"a", "%", "_", "_a", "a%", "%a%b", "%\\%", "", "a_b%", "%_%_"});
        const std::string arguments = "(" + text.sql + ", '" + part + "')";
        switch (m_random.below(6)) {
            case 0: return {text.ours.starts_with(part), "starts_with" + arguments};
            case 1: return {text.ours.ends_with(part), "ends_with" + arguments};
            case 2: return {text.ours.contains(part), "contains" + arguments};
            case 3: return {text.ours.matches("^.?a.*b$"), "regexp_matches(" + text.sql + ", '^.?a.*b$')"};
            default: return {text.ours.like(part), "(" + text.sql + " LIKE '" + part + "')"};
        }
    }

    formula number(int depth) {
        const column source = m_random.one_of(m_columns);
        if (source.what == kind::record) {
            const bool is_decimal = m_random.chance(0.5);
            return {data::col(source.name).field(is_decimal ? "m" : "n"), source.name + (is_decimal ? ".m" : ".n"),
                    is_decimal ? kind::decimal : kind::integer};
        }
        if (source.what == kind::text) return {data::col(source.name).length(), "length(" + source.name + ")", kind::integer};
        if (is_instant(source.what)) {
            const data::expression time = data::col(source.name);
            const std::string argument = source.what == kind::zoned ? "(to_local(" + source.name + "))" : "(" + source.name + ")";
            return m_random.one_of<formula>({{time.year(), "year" + argument, kind::integer},
                                             {time.month(), "month" + argument, kind::integer},
                                             {time.day(), "day" + argument, kind::integer}});
        }
        if (!is_number(source.what))
            return {data::col(source.name).is_null().cast("int32"), "(" + source.name + " IS NULL)::INTEGER", kind::integer};
        if (depth <= 0 || m_random.chance(0.2)) return named(source);

        formula a = signed_number(depth - 1);
        if (m_random.chance(0.2)) return converted(a);
        formula b = m_random.chance(0.5) ? literal_for(a.what) : signed_number(depth - 1);
        if (m_random.chance(0.3)) std::swap(a, b);
        const formula is_divisor = {b.ours != 0, "(" + b.sql + " <> 0)"};
        const kind what = match_numbers(a, b, false);
        const auto guarded = [&](const data::expression& quotient, const std::string& symbol, kind result) {
            return formula{data::if_else(is_divisor.ours, quotient, std::nullopt),
                           "(CASE WHEN " + is_divisor.sql + " THEN " + infix(a, symbol, b) + " END)", result};
        };
        switch (m_random.below(7)) {
            case 0: return {a.ours + b.ours, infix(a, "+", b), what};
            case 1: return {a.ours - b.ours, infix(a, "-", b), what};
            case 2: return {a.ours * b.ours, infix(a, "*", b), what};
            case 3:
                for (formula* each : {&a, &b}) each->sql = what == kind::decimal ? as_double(*each) : each->sql;
                return guarded(a.ours / b.ours, what == kind::integer ? "//" : "/", what == kind::integer ? what : kind::real);
            case 4: return guarded(a.ours % b.ours, "%", what);
            default: return either(a, b, what, depth);
        }
    }

    /// DuckDB widens a mix of signed and unsigned integers more than is needed.
    formula signed_number(int depth) {
        const formula found = number(depth);
        return found.what != kind::natural ? found
                                           : formula{found.ours.cast("decimal(20,0)"), found.sql + "::DECIMAL(20,0)", kind::decimal};
    }

    formula converted(const formula& a) {
        switch (m_random.below(5)) {
            case 0: return {a.ours.cast("int64"), a.sql + "::BIGINT", kind::integer};
            case 1: return {a.ours.cast("double"), as_double(a), kind::real};
            case 2: return {-a.ours, "(- " + a.sql + ")", a.what};
            default: break;
        }
        if (m_random.chance(0.5)) return {a.ours.round(1), "round(" + a.sql + ", 1)", a.what};
        if (a.what == kind::real) return {a.ours.cast("float"), a.sql + "::FLOAT", kind::real};
        return {a.ours.cast("decimal(30,1)"), a.sql + "::DECIMAL(30,1)", kind::decimal};
    }

    formula either(formula a, formula b, kind what, int depth) {
        if (what == kind::decimal) {  // at 38 digits, DuckDB would round to the smaller scale
            const std::string first = std::exchange(a.sql, "(" + a.sql + " + cast_to_type(0, " + b.sql + "))");
            b.sql = "(" + b.sql + " + cast_to_type(0, " + first + "))";
        }
        if (m_random.chance(0.4)) return {data::coalesce(a.ours, b.ours), "coalesce(" + a.sql + ", " + b.sql + ")", what};
        const formula test = condition(depth - 1);
        return {data::if_else(test.ours, a.ours, b.ours), "(CASE WHEN " + test.sql + " THEN " + a.sql + " ELSE " + b.sql + " END)", what};
    }

    /// Prefers another kind of date or time.
    formula instant(kind fallback, int depth) {
        const auto what = m_random.one_of<kind>({kind::date, kind::time, kind::zoned});
        return of_kind(some_column(what) ? what : fallback, depth);
    }

    /// There is a column of this kind, which is not a number.
    formula of_kind(kind what, int depth) {
        if (depth <= 0) return some_column(what).value();
        const formula a = of_kind(what, depth - 1);
        const formula b = some_column(what).value();
        if (m_random.chance(0.25) || what == kind::boolean || what > kind::zoned) return either(a, b, what, depth);
        if (what == kind::text) {
            return m_random.one_of<formula>({{a.ours.upper(), "upper(" + a.sql + ")", what},
                                             {a.ours.lower(), "lower(" + a.sql + ")", what},
                                             {a.ours.trim(), "trim(" + a.sql + ", ' ' || chr(10))", what},
                                             {a.ours.substring(2, 2), "substring(" + a.sql + ", 2, 2)", what},
                                             {a.ours.substring(2), "substring(" + a.sql + ", 2)", what},
                                             {a.ours.replace("a", "xa"), "replace(" + a.sql + ", 'a', 'xa')", what},
                                             {data::concat(a.ours, "-", b.ours), "(" + a.sql + " || '-' || " + b.sql + ")", what}});
        }
        const std::string keep = what == kind::date ? "::DATE" : "";  // DuckDB makes timestamps of these
        const auto unit = m_random.one_of<std::string>({"year", "quarter", "month", "week", "day"});
        const auto on_clock = [&](const std::string& before, const std::string& after) {
            return what == kind::zoned ? "from_local(" + before + "to_local(" + a.sql + ")" + after + ")" : before + a.sql + after + keep;
        };
        return m_random.one_of<formula>({{a.ours - std::chrono::days(29), "(" + a.sql + " - INTERVAL 29 DAY)" + keep, what},
                                         {a.ours.add_months(13), on_clock("(", " + INTERVAL 13 MONTH)"), what},
                                         {a.ours.truncate_to(unit), on_clock("date_trunc('" + unit + "', ", ")"), what},
                                         what == kind::date
                                             ? formula{a.ours + 30, "(" + a.sql + " + 30)", what}
                                             : formula{a.ours + std::chrono::minutes(90), "(" + a.sql + " + INTERVAL 90 MINUTE)", what}});
    }

    dice& m_random;
    const std::vector<column>& m_columns;
};

}  // namespace covey_test_oracle
