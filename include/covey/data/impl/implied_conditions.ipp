// Derives conditions on single columns from one on several, so that each side of a join can apply its share.
#pragma once

#include <covey/data/impl/expression.ipp>

#include <optional>
#include <set>

namespace covey::data::detail {

/// Returns the operands of `&&` that name only this column, or nothing if there are none.
inline std::optional<expression> part_about(const expression& condition, const std::string& column) {
    std::optional<expression> found;
    for (const expression& each : conjuncts_of(condition)) {
        const std::vector<std::string> names = each.columns();
        if (!names.empty() && std::ranges::count(names, column) == std::ssize(names)) found = found ? *found && each : each;
    }
    return found;
}

/// For `(a == 1 && b == 2) || (a == 3 && b == 4)`, returns `a == 1 || a == 3` and `b == 2 || b == 4`.
inline std::vector<expression> implied_conditions(const expression& condition) {
    const std::vector<expression> alternatives = operands_of(condition, "or_kleene");
    const std::vector<std::string> names = alternatives[0].columns();
    std::vector<expression> implied;
    if (alternatives.size() == 1) return implied;
    for (const std::string& column : std::set<std::string>(names.begin(), names.end())) {
        std::optional<expression> any;
        for (const expression& each : alternatives) {
            const std::optional<expression> part = part_about(each, column);
            any = part && any ? std::optional(*any || *part) : part;
            if (!any) break;
        }
        if (any && any->terms().size() < condition.terms().size()) implied.push_back(*std::move(any));
    }
    return implied;
}

}  // namespace covey::data::detail
