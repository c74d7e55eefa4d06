// Selecting the partitions of a Delta table by a condition.
#pragma once

#include <covey/data/detail/formula.hpp>
#include <covey/data/impl/io/partitions.ipp>

#include <map>

namespace covey::data::detail::io {

class partition_condition {
public:
    /// Throws unless it is a condition on the partition columns `keys` of a table with these columns.
    partition_condition(const location& table, const expression& condition, const arrow::Schema& columns,
                        const std::vector<std::string>& keys) {
        m_keys = arrow::schema(vector_of(keys, [&columns](const std::string& key) { return columns.field(column_index(columns, key)); }));
        for (const std::string& name : condition.columns()) {
            if (find_column(*m_keys, name) >= 0) continue;
            fail(table.path, "cannot replace partitions by " + in_quotes(name) + ", because the partition columns are " +
                                 describe(*m_keys) + "; use only those in the condition");
        }
        m_bound = bind_expression(condition, *m_keys);
        if (m_bound.type->id() != arrow::Type::BOOL) fail(table.path, "the condition for replacing partitions must be true or false");
    }

    /// The file's values are in the order of the keys.
    bool matches(const input_file& file) {
        if (const auto known = m_results.find(file.partition_values); known != m_results.end()) return known->second;
        arrow::ArrayVector values;
        for (const auto& entry : file.partition_values) {
            values.push_back(repeat(*partition_scalar(file, entry, m_keys->fields().at(values.size())->type()), 1));
        }
        const batch row = arrow::RecordBatch::Make(m_keys, 1, std::move(values));
        return m_results[file.partition_values] = matching_rows(m_bound, row)->num_rows() == 1;
    }

private:
    schema_ptr m_keys;
    formula m_bound;
    std::map<partition_list, bool> m_results;
};

}  // namespace covey::data::detail::io
