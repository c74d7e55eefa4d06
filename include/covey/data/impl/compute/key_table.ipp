// The hash table of aggregates and joins.
#pragma once

#include <covey/data/detail/types.hpp>
#include <covey/data/impl/compute/word_table.ipp>

#include <arrow/array/array_binary.h>
#include <arrow/type_traits.h>

#include <array>
#include <cstring>
#include <optional>
#include <span>
#include <utility>

namespace covey::data::detail {

/// Throws data_error unless columns of this type can be hashed.
inline void check_key_type(const arrow::DataType& type) {
    if (type.byte_width() > 0 || type.id() == arrow::Type::NA || type.id() == arrow::Type::BOOL || arrow::is_base_binary_like(type.id()))
        return;
    throw_not_a_key(type);
}

/// The keys of a few rows as words, which are equal if and only if the keys are. Text is its length and its padded bytes. A null is zero
/// or empty, and adds the number of its column after the last one.
class encoded_keys {
public:
    using words = std::span<const std::uint64_t>;

    /// The columns are results of `canonical_key`.
    void assign(const arrow::ArrayVector& columns, std::int64_t first, std::size_t count) {
        m_first = first;
        m_ends.assign(count, 0);
        for (const array_ptr& column : columns) {
            visit_text(*column, [this](std::size_t i, std::string_view text) { m_ends[i] += words_in(text.size()); });
            visit_nulls(*column, [this](std::size_t i) { ++m_ends[i]; });
        }
        std::size_t fixed = 0;
        for (const array_ptr& column : columns) fixed += words_in(static_cast<std::size_t>(std::max(column->type()->byte_width(), 1)));
        std::size_t total = 0;
        for (std::size_t& end : m_ends) end = std::exchange(total, total + end + fixed);  // it reaches the end as the row is written
        m_words.assign(total, 0);
        for (const array_ptr& column : columns) append(*column);
        for (std::size_t k = 0; k < columns.size(); ++k) visit_nulls(*columns[k], [&](std::size_t i) { m_words[m_ends[i]++] = k; });
    }

    words operator[](std::size_t i) const noexcept { return {m_words.data() + (i == 0 ? 0 : m_ends[i - 1]), m_words.data() + m_ends[i]}; }

private:
    static std::size_t words_in(std::size_t bytes) noexcept { return (bytes + 7) / 8; }
    std::int64_t row(std::size_t i) const noexcept { return m_first + static_cast<std::int64_t>(i); }

    template <class Visit>
    void visit_nulls(const arrow::Array& column, Visit visit) const {
        if (column.null_count() == 0) return;
        for (std::size_t i = 0; i < m_ends.size(); ++i) {
            if (column.IsNull(row(i))) visit(i);
        }
    }

    /// Does nothing for a column of fixed width.
    template <class Visit>
    void visit_text(const arrow::Array& column, Visit visit) const {
        const auto visit_all = [&, has_nulls = column.null_count() != 0](const auto& texts) {
            for (std::size_t i = 0, count = m_ends.size(); i < count; ++i)
                visit(i, has_nulls && texts.IsNull(row(i)) ? std::string_view() : texts.GetView(row(i)));
        };
        if (arrow::is_binary_like(column.type_id())) visit_all(static_cast<const arrow::BinaryArray&>(column));
        if (arrow::is_large_binary_like(column.type_id())) visit_all(static_cast<const arrow::LargeBinaryArray&>(column));
    }

    /// `width` is a compile-time constant for the common sizes, so that the copy is one instruction.
    template <class Width>
    void append_fixed(const arrow::Array& column, Width width) {
        const bool has_nulls = column.null_count() != 0;
        const auto* const values = column.data()->GetValues<std::uint8_t>(1, (column.offset() + m_first) * column.type()->byte_width());
        std::uint64_t* const to = m_words.data();
        std::size_t* const ends = m_ends.data();
        for (std::size_t i = 0, count = m_ends.size(); i < count; ++i) {
            if (!has_nulls || column.IsValid(row(i))) std::memcpy(to + ends[i], values + i * width, width);
            ends[i] += words_in(width);
        }
    }

    void append(const arrow::Array& column) {
        const int width = column.type()->byte_width();
        if (width == 4) return append_fixed(column, std::integral_constant<std::size_t, 4>());
        if (width == 8) return append_fixed(column, std::integral_constant<std::size_t, 8>());
        if (width > 0) return append_fixed(column, static_cast<std::size_t>(width));
        visit_text(column, [this](std::size_t i, std::string_view text) {
            m_words[m_ends[i]] = text.size();
            copy_text(m_words.data() + m_ends[i] + 1, text.data(), text.size());
            m_ends[i] += 1 + words_in(text.size());
        });
        if (arrow::is_base_binary_like(column.type_id())) return;
        for (std::size_t i = 0; i < m_ends.size(); ++i) {
            m_words[m_ends[i]++] = column.IsValid(row(i)) && static_cast<const arrow::BooleanArray&>(column).Value(row(i)) ? 1 : 0;
        }
    }

    std::int64_t m_first = 0;
    std::vector<std::size_t> m_ends;
    std::vector<std::uint64_t> m_words;
};

/// Numbers distinct keys in the order of their first rows. Null equals null. Unlike Arrow's Grouper, it prefetches what a few hundred
/// rows will touch, which matters once the table has outgrown the processor's cache.
class key_table {
public:
    static constexpr std::uint32_t absent = word_table::absent;

    std::uint32_t size() const noexcept { return m_size + m_words.size(); }
    /// Includes the average unused capacity.
    std::int64_t bytes() const noexcept { return 12 * std::ssize(m_entries) + 8 * std::ssize(m_slots) + m_words.bytes(); }

    /// Returns the number of each row's key. The columns, of which there is at least one, always have the same types. @{
    std::vector<std::uint32_t> insert(const arrow::ArrayVector& columns) { return number(columns, true); }
    std::vector<std::uint32_t> find(const arrow::ArrayVector& columns) { return number(columns, false); }
    /// @}

private:
    struct slot {
        std::uint32_t hash = 0;
        std::uint32_t entry = 0;  // 0 if the slot is free
    };

    struct cached_key {
        std::uint64_t word = 0;
        std::uint32_t number = 0;
    };

    static std::uint32_t hash_of(encoded_keys::words key) noexcept {
        constexpr std::uint64_t odd = 0x9E37'79B9'7F4A'7C15;
        std::uint64_t hash = 0;
        for (const std::uint64_t word : key) {
            hash = (hash ^ word) * odd;
            hash ^= hash >> 32;
        }
        return static_cast<std::uint32_t>(hash * odd >> 32);
    }

    /// Returns the first slot from `at` on that is free or has this hash.
    std::size_t candidate(std::uint32_t hash, std::size_t at) const noexcept {
        const std::size_t mask = m_slots.size() - 1;
        for (at &= mask; m_slots[at].entry != 0 && m_slots[at].hash != hash;) at = (at + 1) & mask;
        return at;
    }

    /// Returns each row's keys as one word, if they are short texts without nulls. A text is a one bit and then its bytes.
    static std::optional<std::vector<std::uint64_t>> short_keys(const arrow::ArrayVector& columns) {
        const auto is_plain_text = [](const array_ptr& each) { return arrow::is_binary_like(each->type_id()) && each->null_count() == 0; };
        if (columns.size() > 4 || !std::ranges::all_of(columns, is_plain_text)) return std::nullopt;
        const std::size_t bits = 63 / columns.size();
        std::vector<std::uint64_t> words(static_cast<std::size_t>(columns[0]->length()));
        for (const array_ptr& column : columns) {
            const std::int32_t* const starts = static_cast<const arrow::BinaryArray&>(*column).raw_value_offsets();
            const std::uint8_t* const bytes = static_cast<const arrow::BinaryArray&>(*column).raw_data();
            for (std::size_t row = 0; row < words.size(); ++row) {
                const std::int32_t length = starts[row + 1] - starts[row];
                if (static_cast<std::size_t>(length) * 8 >= bits) return std::nullopt;
                std::uint64_t word = length == 0 ? 1 : 256U + bytes[starts[row]];
                for (std::int32_t i = 1; i < length; ++i) word = word << 8 | bytes[starts[row] + i];
                words[row] = words[row] << bits | word;
            }
        }
        return words;
    }

    std::vector<std::uint32_t> number(arrow::ArrayVector columns, bool inserts) {
        constexpr std::uint32_t cached_keys_max = 64;
        for (array_ptr& each : columns) each = canonical_key(each);
        if (columns.size() == 1 && word_table::suits(*columns[0]->type()))
            return inserts ? m_words.insert(*columns[0]) : m_words.find(*columns[0]);
        const auto words = inserts && m_size != 0 && m_size <= cached_keys_max ? short_keys(columns) : std::nullopt;
        if (!words) return look_up(columns, inserts);
        m_cache.resize(1024);
        std::vector<std::uint32_t> numbers(words->size());
        for (std::size_t row = 0, misses = 0; row < numbers.size(); ++row) {
            cached_key& cached = m_cache[(*words)[row] * 0x9E37'79B9'7F4A'7C15 >> 54];
            if (cached.word != (*words)[row]) {
                const bool is_last = ++misses > cached_keys_max;
                arrow::ArrayVector rest = columns;
                for (array_ptr& each : rest) each = each->Slice(static_cast<std::int64_t>(row), is_last ? each->length() : 1);
                std::ranges::copy(look_up(rest, true), &numbers[row]);
                if (is_last) break;
                cached = {(*words)[row], numbers[row]};
            }
            numbers[row] = cached.number;
        }
        return numbers;
    }

    std::vector<std::uint32_t> look_up(const arrow::ArrayVector& columns, bool inserts) {
        constexpr std::size_t step = 256;
        std::vector<std::uint32_t> numbers(static_cast<std::size_t>(columns.at(0)->length()));
        std::array<std::uint32_t, step> hashes{};
        std::array<std::size_t, step> starts{};
        for (std::size_t first = 0; first < numbers.size(); first += step) {
            const std::size_t count = std::min(step, numbers.size() - first);
            if (inserts && 2 * (m_size + count) > m_slots.size()) grow();
            m_keys.assign(columns, static_cast<std::int64_t>(first), count);
            for (std::size_t i = 0; i < count; ++i) {
                hashes[i] = hash_of(m_keys[i]);
                __builtin_prefetch(&m_slots[hashes[i] & (m_slots.size() - 1)]);
            }
            for (std::size_t i = 0; i < count; ++i) {
                starts[i] = candidate(hashes[i], hashes[i]);
                const std::size_t entry = m_slots[starts[i]].entry;
                __builtin_prefetch(&m_entries[entry]);
                __builtin_prefetch(&m_entries[std::min(entry + m_keys[i].size(), m_entries.size() - 1)]);
            }
            for (std::size_t i = 0; i < count; ++i) numbers[first + i] = number(m_keys[i], hashes[i], starts[i], inserts);
        }
        return numbers;
    }

    [[gnu::always_inline]] std::uint32_t number(encoded_keys::words key, std::uint32_t hash, std::size_t at, bool inserts) {
        for (at = candidate(hash, at); m_slots[at].entry != 0; at = candidate(hash, at + 1)) {
            const std::uint64_t* const entry = &m_entries[m_slots[at].entry];
            if (*entry >> 32 != key.size()) continue;
            std::uint64_t difference = 0;
            for (std::size_t i = 0; i < key.size(); ++i) difference |= key[i] ^ entry[i + 1];
            if (difference == 0) return static_cast<std::uint32_t>(*entry);
        }
        if (!inserts) return absent;
        if (m_entries.size() + key.size() >= absent)
            throw data_error("one task has 32 GiB of distinct keys; lower block_kib, or shorten the keys");
        m_slots[at] = {hash, static_cast<std::uint32_t>(m_entries.size())};
        m_entries.push_back(std::uint64_t{key.size()} << 32 | m_size);
        for (const std::uint64_t word : key) m_entries.push_back(word);
        return m_size++;
    }

    void grow() {
        const pooled_vector<slot> old = std::exchange(m_slots, pooled_vector<slot>(2 * m_slots.size()));
        for (const slot& each : old) {
            if (each.entry == 0) continue;
            std::size_t at = candidate(each.hash, each.hash);
            while (m_slots[at].entry != 0) at = candidate(each.hash, at + 1);
            m_slots[at] = each;
        }
    }

    pooled_vector<slot> m_slots = pooled_vector<slot>(1024);                   // a power of two, at most half full
    pooled_vector<std::uint64_t> m_entries = pooled_vector<std::uint64_t>(1);  // each is its length and number, and then its key
    std::uint32_t m_size = 0;
    encoded_keys m_keys;
    std::vector<cached_key> m_cache;  // of a few short keys, by their words
    word_table m_words;               // has all keys if it suits them
};

}  // namespace covey::data::detail
