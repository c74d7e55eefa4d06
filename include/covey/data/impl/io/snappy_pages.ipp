// Parquet pages that snappy_decoder decompresses.
#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/snappy.hpp>

#include <arrow/io/interfaces.h>
#include <parquet/column_page.h>
#include <parquet/column_reader.h>
#include <parquet/metadata.h>

#include <algorithm>

namespace covey::data::detail::io {

class snappy_pages final : public parquet::PageReader {
public:
    /// Returns null for a column that is left to the Parquet library, as are those of writers whose mistakes it corrects.
    static std::unique_ptr<parquet::PageReader> open(const std::shared_ptr<arrow::io::RandomAccessFile>& file,
                                                     parquet::ReaderProperties properties, const parquet::FileMetaData& footer,
                                                     const parquet::ColumnChunkMetaData& chunk, int leaf) {
        using version = parquet::ApplicationVersion;
        const bool suits = chunk.compression() == arrow::Compression::SNAPPY && chunk.crypto_metadata() == nullptr &&
                           !footer.writer_version().VersionLt(version::PARQUET_816_FIXED_VERSION()) &&
                           !footer.writer_version().VersionLt(version::PARQUET_CPP_10353_FIXED_VERSION());
        if (!suits) return nullptr;
        std::int64_t start = chunk.data_page_offset();
        if (chunk.has_dictionary_page() && chunk.dictionary_page_offset() > 0) start = std::min(start, chunk.dictionary_page_offset());
        const std::int64_t size = chunk.total_compressed_size();
        if (start < 0 || size < 0 || size > value_of(file->GetSize()) - start) return nullptr;
        return std::make_unique<snappy_pages>(parquet::PageReader::Open(properties.GetStream(file, start, size), chunk.num_values(),
                                                                        arrow::Compression::UNCOMPRESSED, properties,
                                                                        *footer.schema()->Column(leaf)));
    }

    /// `stored` yields the pages as the file has them.
    explicit snappy_pages(std::unique_ptr<parquet::PageReader> stored) : m_stored(std::move(stored)) {}

    std::shared_ptr<parquet::Page> NextPage() override {
        std::shared_ptr<parquet::Page> page = m_stored->NextPage();
        if (page == nullptr) return nullptr;
        if (page->type() == parquet::PageType::DICTIONARY_PAGE) {
            const auto& given = static_cast<const parquet::DictionaryPage&>(*page);
            uncompress(given, 0, -1);
            return std::make_shared<parquet::DictionaryPage>(m_buffer, given.num_values(), given.encoding(), given.is_sorted());
        }
        if (page->type() == parquet::PageType::DATA_PAGE) {
            const auto& given = static_cast<const parquet::DataPageV1&>(*page);
            uncompress(given, 0, given.uncompressed_size());
            return std::make_shared<parquet::DataPageV1>(m_buffer, given.num_values(), given.encoding(), given.definition_level_encoding(),
                                                         given.repetition_level_encoding(), given.uncompressed_size());
        }
        if (page->type() != parquet::PageType::DATA_PAGE_V2) return page;
        const auto& given = static_cast<const parquet::DataPageV2&>(*page);
        if (!given.is_compressed()) return page;
        uncompress(given, std::int64_t{given.definition_levels_byte_length()} + given.repetition_levels_byte_length(),
                   given.uncompressed_size());
        return std::make_shared<parquet::DataPageV2>(m_buffer, given.num_values(), given.num_nulls(), given.num_rows(), given.encoding(),
                                                     given.definition_levels_byte_length(), given.repetition_levels_byte_length(),
                                                     given.uncompressed_size());
    }

    void set_max_page_header_size(std::uint32_t size) override { m_stored->set_max_page_header_size(size); }

private:
    /// The first `plain` bytes are not compressed. `expected` is the size of the result, or negative if it is not known.
    void uncompress(const parquet::Page& page, std::int64_t plain, std::int64_t expected) {
        const auto require = [](bool is_valid) {
            if (!is_valid) throw data_error("a page is not valid Snappy data");
        };
        require(plain >= 0 && plain <= page.size());
        snappy_decoder decoder({page.data() + plain, static_cast<std::size_t>(page.size() - plain)});
        const bool has_values = page.size() != plain && expected != plain;
        const std::size_t length = has_values ? decoder.size().value_or(0) : 0;
        const std::int64_t total = plain + static_cast<std::int64_t>(length);
        require(total <= INT32_MAX && (expected < 0 || total == expected));
        check(m_buffer->Resize(total, false));
        std::copy_n(page.data(), plain, m_buffer->mutable_data());
        require(!has_values || decoder.decode({m_buffer->mutable_data() + plain, length}));
    }

    std::unique_ptr<parquet::PageReader> m_stored;
    std::shared_ptr<arrow::ResizableBuffer> m_buffer = value_of(arrow::AllocateResizableBuffer(0));
};

}  // namespace covey::data::detail::io
