// Reading flat Parquet columns. number_pages or the Parquet library decodes the pages, and this fills the arrays, which the library's own
// reader does several times more slowly for text and decimals.
#pragma once

#include <covey/data/detail/types.hpp>
#include <covey/data/impl/io/number_pages.ipp>
#include <covey/data/impl/io/snappy_pages.ipp>

#include <arrow/buffer_builder.h>
#include <parquet/arrow/schema.h>
#include <parquet/column_reader.h>
#include <parquet/file_reader.h>
#include <parquet/metadata.h>

#include <algorithm>
#include <limits>
#include <span>
#include <vector>

namespace covey::data::detail::io {

/// The bytes of a Parquet file, and how to read them.
struct parquet_input {
    std::shared_ptr<arrow::io::RandomAccessFile> file;
    parquet::ReaderProperties properties;
};

/// Reads a column that is not nested, from a row group on.
class flat_column {
public:
    static bool suits(const parquet::arrow::SchemaField& column, const parquet::SchemaDescriptor& schema) {
        if (!column.is_leaf()) return false;
        const parquet::ColumnDescriptor& stored = *schema.Column(column.column_index);
        if (stored.max_repetition_level() != 0 || stored.max_definition_level() > 1) return false;
        const arrow::Type::type id = column.field->type()->id();
        const bool is_decimal = id == arrow::Type::DECIMAL128;
        switch (stored.physical_type()) {
            case parquet::Type::INT32: return is_decimal || id == arrow::Type::INT32 || id == arrow::Type::DATE32;
            case parquet::Type::INT64: return is_decimal || id == arrow::Type::INT64 || id == arrow::Type::TIMESTAMP;
            case parquet::Type::DOUBLE: return id == arrow::Type::DOUBLE;
            case parquet::Type::BYTE_ARRAY: return arrow::is_binary_like(id);
            case parquet::Type::FIXED_LEN_BYTE_ARRAY: return is_decimal && stored.type_length() > 0 && stored.type_length() <= 16;
            default: return false;
        }
    }

    /// The file and its input must outlive it.
    flat_column(parquet::ParquetFileReader& file, const parquet_input& input, const parquet::arrow::SchemaField& column, int first_group)
        : m_file(&file), m_input(&input), m_type(column.field->type()), m_leaf(column.column_index), m_next_group(first_group) {}

    /// Returns the next rows, or only those of them at the ascending positions `selected`. Throws if the data is damaged, or ends early.
    array_ptr read(std::int64_t count, const std::vector<std::uint32_t>* selected) {
        const wanted_rows rows{count, selected != nullptr ? std::ssize(*selected) : count, selected};
        const parquet::ColumnDescriptor& stored = *m_file->metadata()->schema()->Column(m_leaf);
        const bool is_decimal = m_type->id() == arrow::Type::DECIMAL128;
        switch (stored.physical_type()) {
            case parquet::Type::INT32:
                return is_decimal ? read_fixed<parquet::Int32Type, int128>(rows) : read_fixed<parquet::Int32Type, std::int32_t>(rows);
            case parquet::Type::INT64:
                return is_decimal ? read_fixed<parquet::Int64Type, int128>(rows) : read_fixed<parquet::Int64Type, std::int64_t>(rows);
            case parquet::Type::DOUBLE: return read_fixed<parquet::DoubleType, double>(rows);
            case parquet::Type::BYTE_ARRAY: return read_texts(rows);
            default: break;
        }
        return read_fixed<parquet::FLBAType, int128>(rows, [length = stored.type_length()](parquet::FixedLenByteArray big_endian) {
            if (big_endian.ptr == nullptr) return int128{0};
            int128 value = big_endian.ptr[0] < 128 ? 0 : -1;
            for (int i = 0; i < length; ++i) value = value << 8 | big_endian.ptr[i];
            return value;
        });
    }

private:
    struct wanted_rows {
        std::int64_t read = 0;
        std::int64_t kept = 0;
        const std::vector<std::uint32_t>* selected = nullptr;  // null: all
    };

    [[noreturn]] static void throw_too_short() { throw data_error("the data ends before the row count in the footer"); }

    void start_group() {
        m_group = m_file->RowGroup(m_next_group++);
        const parquet::FileMetaData& footer = *m_file->metadata();
        const parquet::ColumnDescriptor& stored = *footer.schema()->Column(m_leaf);
        auto pages = snappy_pages::open(m_input->file, m_input->properties, footer, *m_group->metadata()->ColumnChunk(m_leaf), m_leaf);
        if (pages == nullptr) pages = m_group->GetColumnPageReader(m_leaf);
        if (number_pages::suits(stored)) {
            m_numbers = std::make_unique<number_pages>(std::move(pages), stored);
            m_reader = m_numbers->library();
        } else {
            m_reader = parquet::ColumnReader::Make(&stored, std::move(pages));
        }
        m_rows_left = m_group->metadata()->num_rows();
    }

    /// Calls `take` with the values of a few rows at a time, in which a null is zero or empty. Returns the validity bitmap, or null.
    template <class Physical, class Take>
    std::shared_ptr<arrow::Buffer> decode(wanted_rows rows, Take take) {
        constexpr std::int64_t step = 2048;
        using value = typename Physical::c_type;
        std::vector<value> values(static_cast<std::size_t>(std::min(rows.read, step)));
        std::vector<std::int16_t> levels(values.size());
        std::shared_ptr<arrow::Buffer> validity;
        for (std::int64_t done = 0, taken = 0; done < rows.read;) {
            while (m_rows_left <= 0) start_group();
            std::int64_t count = std::min({step, rows.read - done, m_rows_left});
            if (m_numbers != nullptr) count = m_numbers->advance(count);
            if (count <= 0) throw_too_short();
            if constexpr (std::is_arithmetic_v<value>) {
                if (m_numbers != nullptr && m_numbers->is_in_place()) {
                    row_choice chosen{.count = count, .first = done};
                    if (rows.selected != nullptr) chosen.positions = std::span(*rows.selected).subspan(static_cast<std::size_t>(taken));
                    const std::span<const value> some(values.data(), m_numbers->read(chosen, values.data()));
                    take(some);
                    taken += std::ssize(some);
                    done += count;
                    m_rows_left -= count;
                    continue;
                }
            }
            std::int64_t present = 0;
            const std::int64_t asked = count;
            count = static_cast<parquet::TypedColumnReader<Physical>&>(*m_reader).ReadBatch(asked, levels.data(), nullptr, values.data(),
                                                                                            &present);
            const bool has_count = m_numbers != nullptr ? count == asked : count > 0;
            if (!has_count || (present != count && present != std::count(levels.begin(), levels.begin() + count, 1))) throw_too_short();
            const bool has_nulls = present != count;
            for (std::int64_t i = count; i-- > present;) values.begin()[i] = levels.begin()[i] == 1 ? values.begin()[--present] : value{};
            std::int64_t kept = count;
            if (rows.selected != nullptr) {
                const auto first = rows.selected->begin() + taken;
                kept = std::lower_bound(first, rows.selected->end(), done + count) - first;
                for (std::int64_t i = 0; i < kept; ++i) values.begin()[i] = values.begin()[first[i] - done];
                for (std::int64_t i = 0; has_nulls && i < kept; ++i) levels.begin()[i] = levels.begin()[first[i] - done];
            }
            if (has_nulls && validity == nullptr) {
                validity = value_of(arrow::AllocateEmptyBitmap(rows.kept));
                arrow::bit_util::SetBitsTo(validity->mutable_data(), 0, rows.kept, true);
            }
            for (std::int64_t i = 0; has_nulls && i < kept; ++i) {
                if (levels.begin()[i] != 1) arrow::bit_util::ClearBit(validity->mutable_data(), taken + i);
            }
            take(std::span<const value>(values.data(), static_cast<std::size_t>(kept)));
            taken += kept;
            done += count;
            m_rows_left -= count;
        }
        return validity;
    }

    template <class Physical, class Stored, class Convert = std::identity>
    array_ptr read_fixed(wanted_rows rows, Convert to_stored = {}) {
        const std::shared_ptr<arrow::Buffer> values = value_of(arrow::AllocateBuffer(rows.kept * std::int64_t{sizeof(Stored)}));
        auto* to = values->mutable_data_as<Stored>();
        const auto validity = decode<Physical>(rows, [&](auto some) { to = std::transform(some.begin(), some.end(), to, to_stored); });
        return arrow::MakeArray(arrow::ArrayData::Make(m_type, rows.kept, {validity, values}));
    }

    array_ptr read_texts(wanted_rows rows) {
        const std::shared_ptr<arrow::Buffer> offsets = value_of(arrow::AllocateBuffer((rows.kept + 1) * 4));
        auto* last_offset = offsets->mutable_data_as<std::int32_t>();
        *last_offset = 0;
        arrow::BufferBuilder bytes;
        check(bytes.Reserve(m_last_text_bytes + m_last_text_bytes / 16));
        const auto validity = decode<parquet::ByteArrayType>(rows, [&](std::span<const parquet::ByteArray> some) {
            std::int64_t end = bytes.length();
            for (const parquet::ByteArray& each : some) *++last_offset = static_cast<std::int32_t>(end += each.len);
            if (end >= std::numeric_limits<std::int32_t>::max())
                throw data_error("a few rows have 2 GiB of text, which the footer does not tell");
            check(bytes.Reserve(end - bytes.length()));
            std::uint8_t* to = bytes.mutable_data() + bytes.length();
            for (const parquet::ByteArray each : some) copy_text(std::exchange(to, to + each.len), each.ptr, each.len);
            bytes.UnsafeAdvance(end - bytes.length());
        });
        m_last_text_bytes = bytes.length();
        const bool shrinks = bytes.length() < bytes.capacity() / 2;
        return arrow::MakeArray(arrow::ArrayData::Make(m_type, rows.kept, {validity, offsets, value_of(bytes.Finish(shrinks))}));
    }

    parquet::ParquetFileReader* m_file;
    const parquet_input* m_input;
    type_ptr m_type;
    int m_leaf;
    int m_next_group;
    std::shared_ptr<parquet::RowGroupReader> m_group;
    std::shared_ptr<parquet::ColumnReader> m_reader;
    std::unique_ptr<number_pages> m_numbers;  // if it suits the column
    std::int64_t m_rows_left = 0;             // in the row group
    std::int64_t m_last_text_bytes = 0;
};

}  // namespace covey::data::detail::io
