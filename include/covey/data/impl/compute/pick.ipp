// Finds rows again in another attempt of a partition.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/detail/kernels.hpp>

#include <arrow/io/memory.h>
#include <arrow/ipc/writer.h>

#include <set>

namespace covey::data::detail {

/// Records of writes have these hashes, so they must not change. Nulls do not count, because a source may gain columns.
inline std::vector<std::uint64_t> identify_rows(const arrow::RecordBatch& rows) {
    std::vector<std::uint64_t> sums(static_cast<std::size_t>(rows.num_rows()));
    for (int i = 0; i < rows.num_columns(); ++i) {
        const array_ptr column = rows.column(i);
        if (column->null_count() == column->length()) continue;
        const std::vector<std::uint64_t> hashes = hash_rows(*value_of(rows.SelectColumns({i})), fnv1a(rows.column_name(i)));
        for (std::int64_t row = 0; row < rows.num_rows(); ++row) sums.begin()[row] += column->IsNull(row) ? 0 : hashes.begin()[row];
    }
    return sums;
}

COVEY_INLINE std::uint64_t hash_row(const batch& rows, std::int64_t row) { return identify_rows(*rows->Slice(row, 1)).at(0); }

COVEY_INLINE std::string save_rows(const batch& rows) {
    const auto output = value_of(arrow::io::BufferOutputStream::Create());
    check(arrow::ipc::WriteRecordBatchStream({rows}, arrow::ipc::IpcWriteOptions::Defaults(), output.get()));
    return value_of(output->Finish())->ToString();
}

class picker final : public batch_operator {
public:
    explicit picker(const pick_step& how) : m_kind(how.what), m_wanted(how.hashes.begin(), how.hashes.end()), m_to_drop(how.dropped_rows) {}

    void push(batch rows) override {
        if (m_kind == pick_step::kind::rest) {
            m_first = std::min(m_to_drop, rows->num_rows());
            m_to_drop -= m_first;
            m_output = rows->Slice(m_first);
            return;
        }
        m_kept.clear();
        const std::vector<std::uint64_t> hashes = m_wanted.empty() ? std::vector<std::uint64_t>() : identify_rows(*rows);
        for (std::uint32_t row = 0; row < hashes.size(); ++row) {
            if (m_wanted.extract(hashes[row]).empty()) continue;
            if (m_kind == pick_step::kind::places) {
                m_origins->list_failed(hashes[row], m_origins->place_of(row), nullptr);
            } else {
                m_kept.push_back(row);
            }
        }
        m_output = m_kept.empty() ? rows->Slice(0, 0) : take_rows(rows, make_indices(m_kept));
    }
    void finish() override {
        if (m_kind != pick_step::kind::matching) return;
        for (const std::uint64_t hash : m_wanted) m_origins->list_failed(hash, {}, nullptr);
    }
    batch pull() override { return std::exchange(m_output, nullptr); }

    std::optional<std::int64_t> origin_of(std::int64_t row) override {
        return m_kind == pick_step::kind::rest ? m_first + row : m_kept.at(static_cast<std::size_t>(row));
    }
    void use_origins(input_origins* of_input) override { m_origins = of_input; }

private:
    pick_step::kind m_kind;
    std::multiset<std::uint64_t> m_wanted;
    std::int64_t m_to_drop;
    input_origins* m_origins = nullptr;
    batch m_output;
    std::int64_t m_first = 0;           // of the last output
    std::vector<std::uint32_t> m_kept;  // the same
};

}  // namespace covey::data::detail
