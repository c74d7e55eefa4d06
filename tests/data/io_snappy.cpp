// The Snappy decoder against the library that Arrow uses.
#include <covey/core/random.hpp>
#include <covey/data/detail/snappy.hpp>

#include <data/io_support.hpp>

#include <arrow/io/file.h>
#include <arrow/table.h>
#include <arrow/util/compression.h>
#include <parquet/arrow/writer.h>

#include <vector>

namespace covey_test_data_snappy {

namespace snappy = covey::data::detail::snappy;
using bytes = std::vector<std::uint8_t>;

std::optional<bytes> decoded(std::span<const std::uint8_t> input) {
    const std::optional<std::size_t> size = snappy::take_size(input);
    bytes output(size.value_or(0));
    return size && snappy::decoder(input, output).run() ? std::optional(output) : std::nullopt;
}

std::optional<bytes> decoded_by(arrow::util::Codec& library, const bytes& input) {
    bytes output(22 * input.size() + 1);
    const arrow::Result<std::int64_t> size = library.Decompress(std::ssize(input), input.data(), std::ssize(output), output.data());
    if (!size.ok()) return std::nullopt;
    output.resize(static_cast<std::size_t>(*size));
    return output;
}

/// Returns noise, runs and repetitions of all lengths and distances.
bytes sample(covey::random_source& random) {
    bytes all;
    for (std::uint64_t pieces = random.next() % 60; pieces > 0; --pieces) {
        const std::uint64_t length = 1 + random.next() % (random.next() % 8 == 0 ? 400 : 20);
        const bool repeats = !all.empty() && random.next() % 3 != 0;
        const std::size_t distance =
            repeats ? 1 + random.next() % std::min<std::size_t>(all.size(), random.next() % 2 == 0 ? 20 : 9999) : 0;
        for (std::uint64_t i = 0; i < length; ++i)
            all.push_back(static_cast<std::uint8_t>(repeats ? all[all.size() - distance] : random.next()));
    }
    return all;
}

TEST_CASE("Snappy data is decoded or refused as by the library, also when it is damaged", "[data]") {
    const std::unique_ptr<arrow::util::Codec> library = arrow::util::Codec::Create(arrow::Compression::SNAPPY).ValueOrDie();
    covey::random_source random(70);
    int refused = 0;
    for (int round = 0; round < 1000; ++round) {
        CAPTURE(round);
        const bytes plain = sample(random);
        bytes packed(static_cast<std::size_t>(library->MaxCompressedLen(std::ssize(plain), plain.data())));
        const std::int64_t size = library->Compress(std::ssize(plain), plain.data(), std::ssize(packed), packed.data()).ValueOrDie();
        packed.resize(static_cast<std::size_t>(size));
        REQUIRE((decoded(packed) == plain));
        for (int damage = 0; damage < 20; ++damage) {
            bytes damaged(packed.begin(), damage == 0 ? packed.begin() + size / 2 + 1 : packed.end());
            damaged[random.next() % damaged.size()] = static_cast<std::uint8_t>(random.next());
            const std::optional<bytes> expected = decoded_by(*library, damaged);
            REQUIRE((decoded(damaged) == expected));
            refused += expected ? 0 : 1;
        }
    }
    CHECK(refused > 2000);
}

TEST_CASE("Snappy elements that the library does not write are decoded", "[data]") {
    CHECK(decoded(bytes{5, 0xFC, 1, 0, 0, 0, 'a', 'b', 0x0B, 2, 0, 0, 0}) == bytes{'a', 'b', 'a', 'b', 'a'});
    CHECK_FALSE(decoded(bytes{5, 0xFC, 0xFF, 0xFF, 0xFF, 0xFF, 'a'}).has_value());
    CHECK_FALSE(decoded(bytes{0xFF, 0xFF, 0xFF, 0xFF, 0x0F, 0, 'a'}).has_value());
}

TEST_CASE("Snappy pages of both versions are read, with and without dictionaries", "[data]") {
    namespace io = covey_test::io;
    const covey_test::temporary_directory folder;
    std::string text = "[[null, null, null]";
    for (int i = 0; i < 3000; ++i)
        text += ",[" + (i % 9 == 0 ? "null" : std::to_string(i / 4)) + ",\"row " + std::to_string(i % 70) + "\",null]";
    const covey::data::batch rows = io::make_batch(
        {arrow::field("a", arrow::int64()), arrow::field("b", arrow::utf8()), arrow::field("c", arrow::int32())}, text + "]");
    for (const auto version : {parquet::ParquetDataPageVersion::V1, parquet::ParquetDataPageVersion::V2}) {
        for (const bool has_dictionary : {false, true}) {
            parquet::WriterProperties::Builder how;
            how.compression(parquet::Compression::SNAPPY)->data_page_version(version)->data_pagesize(512)->write_batch_size(200);
            if (!has_dictionary) how.disable_dictionary();
            const std::string path = folder.file("a.parquet");
            const auto file = io::value_of(arrow::io::FileOutputStream::Open(path));
            io::check(parquet::arrow::WriteTable(*io::value_of(arrow::Table::FromRecordBatches({rows})), arrow::default_memory_pool(), file,
                                                 2000, how.build()));
            io::check(file->Close());
            CHECK(io::scan(io::at(path)).whole()->Equals(*rows));
        }
    }
}

}  // namespace covey_test_data_snappy
