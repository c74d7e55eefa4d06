// Parquet pages of numbers, decompressed by another function of the Snappy library that Arrow has loaded. conda-forge's build makes three
// library calls for each short copy in the function that Arrow uses, which then takes nearly twice as long as RawUncompressToIOVec.
#pragma once

#include <covey/data/detail/arrow.hpp>

#include <arrow/io/interfaces.h>
#include <parquet/column_page.h>
#include <parquet/column_reader.h>
#include <parquet/metadata.h>

#include <algorithm>

#include <dlfcn.h>
#include <sys/uio.h>

namespace covey::data::detail::io {

/// Both are null if Arrow has no shared Snappy.
struct snappy_library {
    static const snappy_library& loaded() {
        static const snappy_library found{
            reinterpret_cast<decltype(measure)>(::dlsym(RTLD_DEFAULT, "_ZN6snappy21GetUncompressedLengthEPKcmPm")),
            reinterpret_cast<decltype(uncompress)>(::dlsym(RTLD_DEFAULT, "_ZN6snappy20RawUncompressToIOVecEPKcmPK5iovecm"))};
        return found;
    }

    bool (*measure)(const char*, std::size_t, std::size_t*) = nullptr;
    bool (*uncompress)(const char*, std::size_t, const iovec*, std::size_t) = nullptr;
};

class snappy_pages final : public parquet::PageReader {
public:
    /// Returns null for a column that is left to the Parquet library, as are those of writers whose mistakes it corrects.
    static std::unique_ptr<parquet::PageReader> open(const std::shared_ptr<arrow::io::RandomAccessFile>& file,
                                                     parquet::ReaderProperties properties, const parquet::FileMetaData& footer,
                                                     const parquet::ColumnChunkMetaData& chunk, int leaf) {
        using version = parquet::ApplicationVersion;
        const snappy_library& library = snappy_library::loaded();
        const bool suits = library.measure != nullptr && library.uncompress != nullptr &&
                           chunk.compression() == arrow::Compression::SNAPPY && chunk.type() != parquet::Type::BYTE_ARRAY &&
                           chunk.crypto_metadata() == nullptr && !footer.writer_version().VersionLt(version::PARQUET_816_FIXED_VERSION()) &&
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
        constexpr std::size_t ratio_max = 32;  // a copy of 64 bytes takes three
        const auto require = [](bool is_valid) {
            if (!is_valid) throw data_error("a page is not valid Snappy data");
        };
        require(plain >= 0 && plain <= page.size());
        const char* const compressed = reinterpret_cast<const char*>(page.data()) + plain;
        const auto size = static_cast<std::size_t>(page.size() - plain);
        std::size_t length = 0;
        const bool has_values = size != 0 && expected != plain;
        require(!has_values || (snappy_library::loaded().measure(compressed, size, &length) && length <= ratio_max * size));
        const std::int64_t total = plain + static_cast<std::int64_t>(length);
        require(total <= INT32_MAX && (expected < 0 || total == expected));
        check(m_buffer->Resize(total, false));
        std::copy_n(page.data(), plain, m_buffer->mutable_data());
        const iovec output{m_buffer->mutable_data() + plain, length};
        require(length == 0 || snappy_library::loaded().uncompress(compressed, size, &output, 1));
    }

    std::unique_ptr<parquet::PageReader> m_stored;
    std::shared_ptr<arrow::ResizableBuffer> m_buffer = value_of(arrow::AllocateResizableBuffer(0));
};

}  // namespace covey::data::detail::io
