// Reads flat Parquet columns for a filter: first those that it tests, and the others only for the rows that pass.
#pragma once

#include <covey/data/detail/kernels.hpp>
#include <covey/data/impl/io/parquet_columns.ipp>

namespace covey::data::detail::io {

/// What it learns about the tests depends only on the rows, so reading a split twice gives the same batches.
class selective_reader {
public:
    /// Leaves out the tests that need other columns than those in `schema`. They must outlive it.
    selective_reader(std::span<const row_test> tests, schema_ptr schema) : m_schema(std::move(schema)) {
        for (const row_test& each : tests) {
            test added{&each};
            for (const auto& field : each.columns->fields()) {
                const int index = m_schema->GetFieldIndex(field->name());
                if (index >= 0 && m_schema->field(index)->type()->Equals(*field->type()))
                    added.columns.push_back(static_cast<std::size_t>(index));
                if (arrow::is_base_binary_like(field->type()->id())) added.cost = 0.5;
            }
            if (added.columns.size() == each.columns->fields().size()) m_tests.push_back(std::move(added));
        }
    }

    /// Reads the next `count` rows of each column, and returns at least those that pass all tests.
    batch read(std::vector<flat_column>& columns, std::int64_t count, bool applies_tests) {
        m_selected.reset();
        arrow::ArrayVector arrays(columns.size());
        const auto column = [&](std::size_t i) {
            if (arrays[i] == nullptr) arrays[i] = columns[i].read(count, m_selected ? &*m_selected : nullptr);
            return arrays[i];
        };
        const auto rows_left = [&] { return m_selected ? std::ssize(*m_selected) : count; };
        std::ranges::sort(m_tests, {}, [](const test& each) { return std::pair(each.cost + each.passed, each.what); });
        for (test& each : m_tests) {
            if (!applies_tests || rows_left() == 0) break;
            each.pause = std::max(each.pause - 1, 0);
            if (each.pause > 0) continue;
            arrow::ArrayVector tested = vector_of(each.columns, column);
            std::vector<std::uint32_t> kept =
                each.what->passing(*arrow::RecordBatch::Make(each.what->columns, rows_left(), std::move(tested)));
            each.passed = static_cast<double>(kept.size()) / static_cast<double>(rows_left());
            if (each.passed <= passed_max) {
                narrow(arrays, std::move(kept));
            } else {
                each.pause = pause_batches;
            }
        }
        for (std::size_t i = 0; i < arrays.size(); ++i) column(i);
        return arrow::RecordBatch::Make(m_schema, rows_left(), std::move(arrays));
    }

    /// Returns which of the rows that were read last gave this row of the result.
    std::int64_t origin_of(std::int64_t row) const { return m_selected ? m_selected->at(static_cast<std::size_t>(row)) : row; }

private:
    // The filter tests the rows again, so a test that most of them pass is a waste.
    static constexpr double passed_max = 0.6;
    static constexpr int pause_batches = 8;

    struct test {
        const row_test* what = nullptr;
        std::vector<std::size_t> columns{};
        double cost = 0;    // puts text after numbers that about as many rows pass
        double passed = 0;  // the fraction, when it last ran
        int pause = 0;      // batches until it runs again
    };

    void narrow(arrow::ArrayVector& arrays, std::vector<std::uint32_t> kept) {
        const arrow::UInt32Array indices(std::ssize(kept), arrow::Buffer::Wrap(kept));
        for (array_ptr& each : arrays) {
            if (each != nullptr) each = kept.empty() ? each->Slice(0, 0) : take_values(each, indices);
        }
        if (m_selected) {
            for (std::uint32_t& row : kept) row = (*m_selected)[row];
        }
        m_selected = std::move(kept);
    }

    schema_ptr m_schema;
    std::vector<test> m_tests;
    std::optional<std::vector<std::uint32_t>> m_selected;  // of the last rows; nothing: all
};

}  // namespace covey::data::detail::io
