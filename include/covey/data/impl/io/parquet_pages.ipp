// Opens the columns of a Parquet file so that covey decodes their Snappy pages. The Parquet library still parses and checks the headers.
#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/snappy.hpp>

#include <arrow/buffer.h>
#include <arrow/io/interfaces.h>
#include <parquet/column_page.h>
#include <parquet/column_reader.h>
#include <parquet/file_reader.h>
#include <parquet/metadata.h>

#include <algorithm>

namespace covey::data::detail::io {

/// As in the library's reader, a page is valid until the next one is read.
class snappy_pages final : public parquet::PageReader {
public:
    /// `raw` takes the pages for uncompressed ones.
    explicit snappy_pages(std::unique_ptr<parquet::PageReader> raw) : m_raw(std::move(raw)) {}

    std::shared_ptr<parquet::Page> NextPage() override {
        std::shared_ptr<parquet::Page> page = m_raw->NextPage();
        if (page == nullptr) return nullptr;
        if (page->type() == parquet::PageType::DICTIONARY_PAGE) {
            const auto& raw = static_cast<const parquet::DictionaryPage&>(*page);
            return std::make_shared<parquet::DictionaryPage>(decode(raw, 0, std::nullopt), raw.num_values(), raw.encoding(),
                                                             raw.is_sorted());
        }
        if (page->type() == parquet::PageType::DATA_PAGE) {
            const auto& raw = static_cast<const parquet::DataPageV1&>(*page);
            return std::make_shared<parquet::DataPageV1>(decode(raw, 0, raw.uncompressed_size()), raw.num_values(), raw.encoding(),
                                                         raw.definition_level_encoding(), raw.repetition_level_encoding(),
                                                         raw.uncompressed_size());
        }
        if (page->type() != parquet::PageType::DATA_PAGE_V2) return page;
        const auto& raw = static_cast<const parquet::DataPageV2&>(*page);
        const std::int64_t levels = std::int64_t{raw.definition_levels_byte_length()} + raw.repetition_levels_byte_length();
        if (!raw.is_compressed() || (levels == raw.uncompressed_size() && levels <= raw.size())) return page;
        return std::make_shared<parquet::DataPageV2>(decode(raw, levels, raw.uncompressed_size()), raw.num_values(), raw.num_nulls(),
                                                     raw.num_rows(), raw.encoding(), raw.definition_levels_byte_length(),
                                                     raw.repetition_levels_byte_length(), raw.uncompressed_size());
    }

    void set_max_page_header_size(std::uint32_t size) override { m_raw->set_max_page_header_size(size); }

private:
    [[noreturn]] static void throw_corrupt() { throw data_error("a Snappy page is corrupt"); }

    /// The first `plain_bytes` of the page are not compressed.
    std::shared_ptr<arrow::Buffer> decode(const parquet::Page& page, std::int64_t plain_bytes, std::optional<std::int64_t> expected_bytes) {
        if (plain_bytes < 0 || plain_bytes > page.size()) throw_corrupt();
        std::span<const std::uint8_t> input(page.data() + plain_bytes, page.data() + page.size());
        const std::optional<std::size_t> size = input.empty() ? std::optional<std::size_t>(0) : snappy::take_size(input);
        if (!size) throw_corrupt();
        const std::int64_t total = plain_bytes + static_cast<std::int64_t>(*size);
        if (total > INT32_MAX || total != expected_bytes.value_or(total)) throw_corrupt();
        if (m_decoded == nullptr || m_decoded->size() < total) m_decoded = value_of(arrow::AllocateBuffer(total));
        std::uint8_t* const output = std::copy_n(page.data(), plain_bytes, m_decoded->mutable_data());
        if (!snappy::decoder(input, {output, *size}).run()) throw_corrupt();
        return arrow::SliceBuffer(m_decoded, 0, total);
    }

    std::unique_ptr<parquet::PageReader> m_raw;
    std::shared_ptr<arrow::Buffer> m_decoded;
};

/// An open Parquet file.
struct parquet_source {
    parquet::ParquetFileReader* reader = nullptr;
    std::shared_ptr<arrow::io::RandomAccessFile> bytes{};
    parquet::ReaderProperties properties{};

    /// Leaves other codecs, encryption, damaged offsets and the mistakes of old writers to the library.
    std::shared_ptr<parquet::ColumnReader> open_column(parquet::RowGroupReader& group, int leaf) {
        using version = parquet::ApplicationVersion;
        const std::shared_ptr<parquet::FileMetaData> footer = reader->metadata();
        const std::unique_ptr<parquet::ColumnChunkMetaData> chunk = group.metadata()->ColumnChunk(leaf);
        const bool is_usual = chunk->crypto_metadata() == nullptr && chunk->compression() == parquet::Compression::SNAPPY &&
                              !footer->writer_version().VersionLt(version::PARQUET_816_FIXED_VERSION()) &&
                              !footer->writer_version().VersionLt(version::PARQUET_CPP_10353_FIXED_VERSION());
        std::int64_t start = chunk->data_page_offset();
        if (chunk->has_dictionary_page() && chunk->dictionary_page_offset() > 0) start = std::min(start, chunk->dictionary_page_offset());
        const std::int64_t length = chunk->total_compressed_size();
        if (!is_usual || start < 0 || length < 0 || length > value_of(bytes->GetSize()) - start) return group.Column(leaf);
        const parquet::ColumnDescriptor* const column = footer->schema()->Column(leaf);
        auto raw = parquet::PageReader::Open(properties.GetStream(bytes, start, length), chunk->num_values(),
                                             parquet::Compression::UNCOMPRESSED, properties, *column);
        return parquet::ColumnReader::Make(column, std::make_unique<snappy_pages>(std::move(raw)));
    }
};

}  // namespace covey::data::detail::io
