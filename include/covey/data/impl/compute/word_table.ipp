// The hash table for a key of one machine word, which most joins have.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/detail/kernels.hpp>

#include <bit>
#include <cstring>
#include <limits>
#include <utility>

namespace covey::data::detail {

/// As key_table, for one column with values of 4 or 8 bytes. A slot holds its key, so a lookup touches memory once.
class word_table {
public:
    static constexpr std::uint32_t absent = std::numeric_limits<std::uint32_t>::max();

    static bool suits(const arrow::DataType& type) { return type.byte_width() == 4 || type.byte_width() == 8; }

    std::uint32_t size() const noexcept { return m_size; }
    std::int64_t bytes() const noexcept { return std::int64_t{sizeof(slot)} * std::ssize(m_slots); }

    void reserve(std::size_t keys) {
        if (2 * keys <= m_slots.size()) return;
        while (std::size_t{1} << m_bits < 2 * keys) ++m_bits;
        const pooled_vector<slot> old = std::exchange(m_slots, pooled_vector<slot>(std::size_t{1} << m_bits));
        for (const slot& each : old) {
            if (each.number != absent) slot_of(each.key) = each;
        }
    }

    std::vector<std::uint32_t> insert(const arrow::Array& column) {
        const words keys(column);
        std::vector<std::uint32_t> numbers(static_cast<std::size_t>(column.length()));
        const bool has_nulls = column.null_count() != 0;
        if (m_slots.empty()) reserve(numbers.size());  // a join inserts all its keys at once
        m_present.clear();
        for (std::size_t row = 0; row < numbers.size(); ++row) {
            if (has_nulls && column.IsNull(static_cast<std::int64_t>(row))) {
                if (m_null == absent) m_null = m_size++;
                numbers[row] = m_null;
                continue;
            }
            if (2 * std::size_t{m_size} >= m_slots.size()) reserve(std::size_t{m_size} + 1);
            if (row + lookahead < numbers.size()) __builtin_prefetch(&m_slots[home(keys[row + lookahead])]);
            const std::uint64_t key = keys[row];
            slot& found = slot_of(key);
            if (found.number == absent) found = {key, m_size++};
            numbers[row] = found.number;
            m_min = std::min(m_min, key);
            m_max = std::max(m_max, key);
        }
        return numbers;
    }

    std::vector<std::uint32_t> find(const arrow::Array& column) {
        const words keys(column);
        std::vector<std::uint32_t> numbers(static_cast<std::size_t>(column.length()), absent);
        const std::vector<std::uint32_t> rows = candidates(keys, numbers.size());
        for (std::size_t i = 0; i < rows.size(); ++i) {
            if (i + lookahead < rows.size()) __builtin_prefetch(&m_slots[home(keys[rows[i + lookahead]])]);
            numbers[rows[i]] = slot_of(keys[rows[i]]).number;
        }
        if (column.null_count() == 0) return numbers;
        for (std::size_t row = 0; row < numbers.size(); ++row) {
            if (column.IsNull(static_cast<std::int64_t>(row))) numbers[row] = m_null;
        }
        return numbers;
    }

private:
    static constexpr std::size_t lookahead = 24;

    struct [[gnu::packed]] slot {
        std::uint64_t key = 0;
        std::uint32_t number = absent;
    };

    struct words {
        explicit words(const arrow::Array& column)
            : is_wide(column.type()->byte_width() == 8),
              bytes(column.data()->GetValues<std::uint8_t>(1, column.offset() * (is_wide ? 8 : 4))) {}

        std::uint64_t operator[](std::size_t row) const noexcept {
            std::uint64_t wide = 0;
            std::uint32_t narrow = 0;
            is_wide ? std::memcpy(&wide, bytes + 8 * row, 8) : std::memcpy(&narrow, bytes + 4 * row, 4);
            return wide | narrow;
        }

        bool is_wide;
        const std::uint8_t* bytes;
    };

    /// Consecutive keys rarely collide. The upper bits are mixed first, so that no stride makes long runs of slots.
    std::size_t home(std::uint64_t key) const noexcept { return (key + mix64(key >> 16)) * 0x9E37'79B9'7F4A'7C15 >> (64 - m_bits); }

    /// Returns the slot that has the key, or else a free one.
    slot& slot_of(std::uint64_t key) noexcept {
        std::size_t at = home(key);
        while (m_slots[at].key != key && m_slots[at].number != absent) at = (at + 1) & ((std::size_t{1} << m_bits) - 1);
        return m_slots[at];
    }

    /// Returns the rows whose key may be in the table. A bitmap that fits the cache rules out most others, and all if the keys are dense.
    std::vector<std::uint32_t> candidates(words keys, std::size_t count) {
        if (m_slots.empty()) return {};
        const std::uint64_t mask = std::bit_ceil(std::clamp<std::uint64_t>(m_max - m_min, 63, 8 * m_slots.size() - 1) + 1) - 1;
        if (m_present.empty()) {
            m_present.resize(mask / 64 + 1);
            for (const slot& each : m_slots) m_present[(each.key & mask) / 64] |= std::uint64_t{each.number != absent} << each.key % 64;
        }
        std::vector<std::uint32_t> rows(count);
        std::size_t kept = 0;
        for (std::uint32_t row = 0; row < count; ++row) {
            const std::uint64_t key = keys[row];
            rows[kept] = row;
            kept += m_present[(key & mask) / 64] >> key % 64 & 1;
        }
        rows.resize(kept);
        return rows;
    }

    pooled_vector<slot> m_slots;  // empty, or 2 to the power of m_bits, and at most half full
    std::size_t m_bits = 7;
    std::uint32_t m_size = 0;
    std::uint32_t m_null = absent;
    std::uint64_t m_min = std::numeric_limits<std::uint64_t>::max();
    std::uint64_t m_max = 0;
    std::vector<std::uint64_t> m_present;  // by the lower bits of a key; empty until it is needed
};

}  // namespace covey::data::detail
