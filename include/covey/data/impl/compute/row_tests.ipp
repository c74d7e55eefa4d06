// Turns the filters at the start of a task into tests that its reader can apply.
#pragma once

#include <covey/data/impl/compute/evaluate.ipp>
#include <covey/data/impl/compute/operators.ipp>

namespace covey::data::detail {

/// Returns the conditions that all rows meet before anything can fail or a user's function sees them.
inline std::vector<expression> leading_conditions(const std::vector<step>& steps, schema_ptr schema) {
    std::vector<expression> found;
    for (const step& each : steps) {
        if (const auto* const select = std::get_if<select_step>(&each.what); select != nullptr && select->is_lenient) {
            schema = select_columns(empty_batch(schema), *select)->schema();
            continue;
        }
        const auto* const filter = std::get_if<filter_step>(&each.what);
        if (filter == nullptr) break;
        for (expression& condition : conjuncts_of(filter->condition)) {
            if (is_harmless(condition, *schema)) {
                found.push_back(std::move(condition));
            } else if (!filter->is_early) {
                return found;
            }
        }
    }
    return found;
}

COVEY_INLINE std::vector<row_test> leading_tests(const std::vector<step>& steps, const schema_ptr& schema) {
    std::vector<row_test> tests;
    std::vector<std::vector<formula>> formulas;  // of each test
    for (const expression& condition : leading_conditions(steps, schema)) {
        const std::vector<std::string> names = condition.columns();
        if (names.empty()) continue;
        arrow::FieldVector fields;
        for (const std::string& name : std::set<std::string>(names.begin(), names.end())) fields.push_back(schema->GetFieldByName(name));
        const schema_ptr columns = arrow::schema(std::move(fields));
        const auto same = std::ranges::find_if(tests, [&columns](const row_test& each) { return each.columns->Equals(*columns); });
        const auto index = static_cast<std::size_t>(same - tests.begin());
        if (same == tests.end()) tests.push_back({columns});
        formulas.resize(tests.size());
        formulas[index].push_back(bind_expression(condition, *columns));
    }
    for (std::size_t i = 0; i < tests.size(); ++i) {
        tests[i].passing = [all = std::move(formulas[i])](const arrow::RecordBatch& rows) {
            std::vector<std::uint32_t> kept(static_cast<std::size_t>(rows.num_rows()));
            std::iota(kept.begin(), kept.end(), 0U);
            for (const formula& each : all) keep_matches(each, rows, kept);
            return kept;
        };
    }
    return tests;
}

}  // namespace covey::data::detail
