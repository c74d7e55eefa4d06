// Reads the usual pages of a Parquet column of numbers in place: those without nulls, whose values are plain or in a dictionary. It
// touches only the rows that a filter has left, where the Parquet library would decode the levels and values of all.
#pragma once

#include <covey/data/detail/arrow.hpp>

#include <arrow/util/ubsan.h>
#include <parquet/column_page.h>
#include <parquet/column_reader.h>
#include <parquet/schema.h>

#include <algorithm>
#include <bit>
#include <cstring>
#include <deque>
#include <optional>
#include <span>
#include <utility>

namespace covey::data::detail::io {

using page_bytes = std::span<const std::uint8_t>;

/// Some of the next `count` rows.
struct row_choice {
    std::int64_t count = 0;
    std::optional<std::span<const std::uint32_t>> positions{};  ///< ascending; nothing: all rows
    std::int64_t first = 0;                                     ///< the position of the next row

    /// Stores `get(index)` for each chosen row among the next `rows`, and moves past those. Returns the end of the values.
    template <class Value, class Get>
    Value* take(std::int64_t rows, Value* to, Get get) {
        const std::int64_t begin = std::exchange(first, first + rows);
        count -= rows;
        if (positions) {
            auto each = positions->begin();
            for (; each != positions->end() && *each < begin + rows; ++each) *to++ = get(static_cast<std::size_t>(*each - begin));
            positions = std::span(each, positions->end());
            return to;
        }
        for (std::size_t i = 0; i < static_cast<std::size_t>(rows); ++i) to[i] = get(i);
        return to + rows;
    }
};

/// Reads Parquet's hybrid of repeated and bit-packed numbers.
class packed_runs {
public:
    /// A number has at most 32 bits.
    packed_runs(page_bytes bytes, std::size_t bits) noexcept : m_rest(bytes), m_bits(bits) {}

    /// Returns true if the first `count` numbers are runs of ones.
    bool starts_with_ones(std::int64_t count) noexcept {
        for (; count > 0; count -= m_left) {
            if (!start_run() || m_is_packed || number_at(0) != 1) return false;
        }
        return true;
    }

    /// Stores `look_up(number)` for each chosen row. Returns the end of the values, or null if the data ends early.
    template <class Value, class LookUp>
    Value* read(row_choice rows, Value* to, LookUp look_up) {
        while (rows.count > 0) {
            if (m_left == 0 && !start_run()) return nullptr;
            const std::int64_t some = std::min(rows.count, m_left);
            const std::size_t first = m_used;
            const std::size_t bits = m_is_packed ? m_bits : 0;
            m_left -= some;
            m_used += static_cast<std::size_t>(some) * bits;
            if (m_used > 8 * m_run.size()) return nullptr;
            if (m_used / 8 + 8 > m_run.size() + m_rest.size()) {
                to = rows.take(some, to, [&](std::size_t i) { return look_up(number_at(first + i * bits)); });
                continue;
            }
            to = rows.take(some, to, [look_up, first, bits, bytes = m_run.data(), all = mask()](std::size_t i) {
                const std::size_t bit = first + i * bits;
                return look_up(arrow::util::SafeLoadAs<std::uint64_t>(bytes + bit / 8) >> bit % 8 & all);
            });
        }
        return to;
    }

private:
    std::uint64_t mask() const noexcept { return (std::uint64_t{1} << m_bits) - 1; }

    std::uint64_t number_at(std::size_t bit) const noexcept {
        const page_bytes bytes = m_run.subspan(bit / 8);
        std::uint64_t word = 0;
        for (std::size_t i = 0; i < std::min(bytes.size(), sizeof word); ++i) word |= std::uint64_t{bytes[i]} << 8 * i;
        return word >> bit % 8 & mask();
    }

    /// A writer may leave out the padding of the last packed run.
    bool start_run() noexcept {
        std::uint64_t header = 0;
        for (unsigned shift = 0, byte = 128; byte >= 128; shift += 7) {
            if (m_rest.empty() || shift > 32) return false;
            byte = m_rest.front();
            header |= std::uint64_t{byte % 128} << shift;
            m_rest = m_rest.subspan(1);
        }
        m_is_packed = header % 2 == 1;
        m_left = static_cast<std::int64_t>(header / 2 * (m_is_packed ? 8 : 1));
        m_used = 0;
        const std::uint64_t size = m_is_packed ? header / 2 * m_bits : (m_bits + 7) / 8;
        m_run = m_rest.first(std::min<std::uint64_t>(size, m_rest.size()));
        m_rest = m_rest.subspan(m_run.size());
        return m_left > 0 && (m_is_packed || m_run.size() == size);
    }

    page_bytes m_run;
    page_bytes m_rest;
    std::size_t m_bits;
    std::size_t m_used = 0;   // bits of the run
    std::int64_t m_left = 0;  // numbers in it
    bool m_is_packed = false;
};

/// The pages of one column chunk. It passes those that it cannot read in place to the library's reader.
class number_pages {
public:
    static bool suits(const parquet::ColumnDescriptor& stored) {
        const parquet::Type::type type = stored.physical_type();
        return std::endian::native == std::endian::little &&
               (type == parquet::Type::INT32 || type == parquet::Type::INT64 || type == parquet::Type::DOUBLE);
    }

    /// The column is not nested.
    number_pages(std::unique_ptr<parquet::PageReader> pages, const parquet::ColumnDescriptor& stored)
        : m_pages(std::move(pages)),
          m_width(stored.physical_type() == parquet::Type::INT32 ? 4 : 8),
          m_has_levels(stored.max_definition_level() != 0) {
        auto queue = std::make_unique<page_queue>();
        m_queue = queue.get();
        m_library = parquet::ColumnReader::Make(&stored, std::move(queue));
    }

    /// Moves past up to `count` rows of one page, and returns their number, which is 0 at the end. The caller must then read exactly those:
    /// with `read` if `is_in_place`, or else with `library`.
    std::int64_t advance(std::int64_t count) {
        while (m_left <= 0) {
            if (!start_page()) return 0;
        }
        count = std::min(count, m_left);
        m_left -= count;
        return count;
    }

    const std::shared_ptr<parquet::ColumnReader>& library() const noexcept { return m_library; }
    bool is_in_place() const noexcept { return m_is_in_place; }

    /// Returns the end of the chosen values. Throws if the page is damaged.
    template <class Value>
    Value* read(row_choice rows, Value* to) {
        using arrow::util::SafeLoadAs;
        if (!m_indices) {
            const std::uint8_t* const values = m_values.data();
            m_values = m_values.subspan(static_cast<std::size_t>(rows.count) * sizeof(Value));
            return rows.take(rows.count, to, [values](std::size_t index) { return SafeLoadAs<Value>(values + index * sizeof(Value)); });
        }
        const auto look_up = [values = m_dictionary->data(), size = m_dictionary_size](std::uint64_t index) {
            if (index >= size) throw data_error("an index is beyond the dictionary");
            return SafeLoadAs<Value>(values + index * sizeof(Value));
        };
        if (Value* const end = m_indices->read(rows, to, look_up)) return end;
        throw data_error("a page has fewer values than its header says");
    }

private:
    struct page_queue final : parquet::PageReader {
        std::shared_ptr<parquet::Page> NextPage() override {
            if (pages.empty()) return nullptr;
            std::shared_ptr<parquet::Page> first = std::move(pages.front());
            pages.pop_front();
            return first;
        }
        void set_max_page_header_size(std::uint32_t /*size*/) override {}

        std::deque<std::shared_ptr<parquet::Page>> pages;
    };

    bool start_page() {
        m_page = m_pages->NextPage();
        if (m_page == nullptr) return false;
        if (m_page->type() == parquet::PageType::DICTIONARY_PAGE) {
            keep_dictionary(static_cast<const parquet::DictionaryPage&>(*m_page));
        } else if (m_page->type() == parquet::PageType::DATA_PAGE || m_page->type() == parquet::PageType::DATA_PAGE_V2) {
            const auto& page = static_cast<const parquet::DataPage&>(*m_page);
            m_left = page.num_values();
            m_is_in_place = m_left <= 0 || find_values(page);
            if (!m_is_in_place) m_queue->pages.push_back(m_page);
        }
        return true;
    }

    /// It is copied, because the next page reuses its buffer.
    void keep_dictionary(const parquet::DictionaryPage& page) {
        m_dictionary_size = static_cast<std::size_t>(page.num_values());
        const bool is_plain = page.encoding() == parquet::Encoding::PLAIN || page.encoding() == parquet::Encoding::PLAIN_DICTIONARY;
        if (m_dictionary != nullptr || !is_plain || m_dictionary_size > static_cast<std::size_t>(page.size()) / m_width)
            throw data_error("a dictionary page is invalid");
        m_dictionary = value_of(page.buffer()->CopySlice(0, page.size()));
        m_queue->pages.push_back(std::make_shared<parquet::DictionaryPage>(m_dictionary, page.num_values(), page.encoding()));
    }

    /// Returns what follows the levels, if those are simple runs without a null.
    std::optional<page_bytes> after_levels(const parquet::DataPage& page) const {
        const page_bytes all(page.data(), static_cast<std::size_t>(page.size()));
        std::size_t begin = 0;
        std::uint32_t size = 0;
        if (page.type() == parquet::PageType::DATA_PAGE_V2) {
            const auto& second = static_cast<const parquet::DataPageV2&>(page);
            begin = static_cast<std::uint32_t>(second.repetition_levels_byte_length());
            size = static_cast<std::uint32_t>(second.definition_levels_byte_length());
        } else if (m_has_levels) {
            begin = sizeof size;
            if (static_cast<const parquet::DataPageV1&>(page).definition_level_encoding() != parquet::Encoding::RLE || all.size() < begin)
                return std::nullopt;
            std::memcpy(&size, all.data(), sizeof size);
        }
        if (begin + size > all.size() || (m_has_levels && !packed_runs(all.subspan(begin, size), 1).starts_with_ones(m_left)))
            return std::nullopt;
        return all.subspan(begin + size);
    }

    bool find_values(const parquet::DataPage& page) {
        const std::optional<page_bytes> values = after_levels(page);
        if (!values) return false;
        m_values = *values;
        m_indices.reset();
        if (page.encoding() == parquet::Encoding::PLAIN) return m_values.size() / m_width >= static_cast<std::size_t>(m_left);
        const bool has_indices =
            page.encoding() == parquet::Encoding::RLE_DICTIONARY || page.encoding() == parquet::Encoding::PLAIN_DICTIONARY;
        if (!has_indices || m_dictionary == nullptr || m_values.empty() || m_values.front() > 32) return false;
        m_indices.emplace(m_values.subspan(1), m_values.front());
        return true;
    }

    std::unique_ptr<parquet::PageReader> m_pages;
    std::size_t m_width;
    bool m_has_levels;
    std::shared_ptr<parquet::ColumnReader> m_library;
    page_queue* m_queue = nullptr;  // which that owns
    std::shared_ptr<arrow::Buffer> m_dictionary;
    std::size_t m_dictionary_size = 0;
    std::shared_ptr<parquet::Page> m_page;
    std::int64_t m_left = 0;  // rows in it
    bool m_is_in_place = false;
    page_bytes m_values;
    std::optional<packed_runs> m_indices;
};

}  // namespace covey::data::detail::io
