// The steps of a random shuffle.
#pragma once

#include <covey/data/impl/compute/key_table.ipp>
#include <covey/data/impl/compute/reorder.ipp>

#include <cmath>

namespace covey::data::detail {

/// Appends the column of hashes. As a `spread`, it replaces the hash of every row that has occurred before.
class row_hasher final : public batch_operator {
public:
    explicit row_hasher(const permute_step& how) noexcept : m_how(how) {}

    void push(batch rows) override {
        std::vector<std::uint64_t> hashes;
        if (m_how.part == permute_step::phase::assign) {
            hashes = hash_rows(*rows, m_how.seed);
        } else {
            if (rows->num_rows() != 0) hashes = spread(rows->columns().back());
            rows = value_of(rows->RemoveColumn(rows->num_columns() - 1));
        }
        const auto column = std::make_shared<arrow::Int64Array>(rows->num_rows(), arrow::Buffer::FromVector(std::move(hashes)));
        m_output = value_of(rows->AddColumn(rows->num_columns(), "(shuffle hash)", column));
    }
    batch pull() override { return std::exchange(m_output, nullptr); }

private:
    std::vector<std::uint64_t> spread(const array_ptr& given) {
        const auto* const values = given->data()->GetValues<std::uint64_t>(1);
        const std::vector<std::uint32_t> ids = m_table.insert({given});
        m_counts.resize(m_table.size());
        std::vector<std::uint64_t> hashes(ids.size());
        for (std::size_t i = 0; i < ids.size(); ++i) hashes[i] = hash_combine(values[i], m_counts[ids[i]]++);
        return hashes;
    }

    permute_step m_how;
    key_table m_table;
    std::vector<std::uint64_t> m_counts;  // of the rows with each hash
    batch m_output;
};

/// Returns the order of the rows by their buckets, and then by their hashes. Equal rows go to different places in their bucket.
inline array_ptr order_by_hash(const arrow::Array& hashes) {
    constexpr int bucket_bits = std::countr_zero(bucket_count);
    const auto* const values = hashes.data()->GetValues<std::uint64_t>(1);
    std::vector<std::pair<std::uint64_t, std::uint32_t>> ranked(static_cast<std::size_t>(hashes.length()));
    for (std::uint32_t row = 0; row < ranked.size(); ++row) ranked[row] = {std::rotr(values[row], bucket_bits), row};
    std::ranges::sort(ranked);
    std::uint64_t repeats = 0;
    bool has_repeats = false;
    for (std::size_t i = 1; i < ranked.size(); ++i) {
        const std::uint64_t hash = values[ranked[i].second];
        repeats = hash == values[ranked[i - 1].second] ? repeats + 1 : 0;
        if (repeats == 0) continue;
        ranked[i].first = hash << (64 - bucket_bits) | hash_combine(hash, repeats) >> bucket_bits;
        has_repeats = true;
    }
    if (has_repeats) std::ranges::sort(ranked);
    return make_indices(vector_of(ranked, [](const auto& each) { return each.second; }));
}

inline std::unique_ptr<batch_operator> make_permuter(const permute_step& how, size_limits sizes) {
    if (how.part != permute_step::phase::order) return std::make_unique<row_hasher>(how);
    auto order = [](batch& rows) {
        const array_ptr hashes = rows->columns().back();
        rows = value_of(rows->RemoveColumn(rows->num_columns() - 1));
        return order_by_hash(*hashes);
    };
    return std::make_unique<reorderer<decltype(order)>>(order, sizes);
}

// The lowest hashes are a sample that has all or none of a set of equal rows. It may miss one large set, which its bucket shows.
COVEY_INLINE bool has_many_equal_rows(const std::vector<const block*>& blocks) {
    std::vector<std::uint64_t> lowest;
    std::vector<std::int64_t> sizes(bucket_count);
    std::int64_t rows = 0;
    for (const block* each : blocks) {
        const std::vector<std::uint64_t> before = std::exchange(lowest, {});
        std::ranges::merge(before, each->index.lowest_hashes, std::back_inserter(lowest));
        lowest.resize(std::min(lowest.size(), sampled_hashes_max));
        const std::vector<std::uint32_t>& ends = each->index.bucket_ends;
        for (std::size_t i = 0; i < bucket_count; ++i) sizes[i] += ends[i] - (i == 0 ? 0 : ends[i - 1]);
        rows += each->rows();
    }
    const double mean = static_cast<double>(rows) / bucket_count;
    return std::ranges::adjacent_find(lowest) != lowest.end() ||
           static_cast<double>(std::ranges::max(sizes)) > mean + 6 * std::sqrt(mean) + 8;
}

}  // namespace covey::data::detail
