// The Snappy decoder. Its oracle is Arrow's codec.
#include <covey/data/detail/snappy.hpp>

#include <data/io_support.hpp>
#include <support/seeds.hpp>

#include <arrow/util/compression.h>

#include <random>

namespace io_snappy_test {
using namespace covey_test::io;
using bytes = std::vector<std::uint8_t>;

std::optional<bytes> decoded(const bytes& compressed) {
    snappy_decoder decoder(compressed);
    bytes result(decoder.size().value_or(0));
    return decoder.decode(result) ? std::optional(result) : std::nullopt;
}

std::optional<bytes> decoded_by(arrow::util::Codec& codec, const bytes& compressed) {
    bytes result(32 * compressed.size());
    const arrow::Result<std::int64_t> size = codec.Decompress(std::ssize(compressed), compressed.data(), std::ssize(result), result.data());
    result.resize(static_cast<std::size_t>(size.ValueOr(0)));
    return size.ok() ? std::optional(result) : std::nullopt;
}

/// Returns valid data with elements of every form, also those that no compressor chooses.
bytes random_elements(std::mt19937_64& random) {
    bytes body;
    const auto put = [&body](std::uint64_t number, std::uint64_t count) {
        for (std::uint64_t i = 0; i < count; ++i) body.push_back(static_cast<std::uint8_t>(number >> 8 * i));
    };
    std::uint64_t size = 0;
    for (std::uint64_t left = random() % 300; left > 0; --left) {
        const std::uint64_t kind = size == 0 ? 0 : random() % 4;
        std::uint64_t length = kind == 1 ? 4 + random() % 8 : 1 + random() % (random() % 2 == 0 ? 20 : 64);
        const std::uint64_t reach = random() % 2 == 0 ? 20 : kind == 1 ? 2047 : 65535;
        const std::uint64_t offset = 1 + random() % std::clamp<std::uint64_t>(size, 1, reach);
        if (kind == 0) {
            const std::uint64_t length_bytes = length > 60 || random() % 8 == 0 ? 1 + random() % 4 : 0;
            if (length_bytes > 1) length += random() % 300;
            put(4 * (length_bytes == 0 ? length - 1 : 59 + length_bytes), 1);
            put(length - 1, length_bytes);
            for (std::uint64_t i = 0; i < length; ++i) put(random(), 1);
        } else {
            put(kind == 1 ? offset / 256 * 32 + (length - 4) * 4 + 1 : (length - 1) * 4 + kind, 1);
            put(offset, kind == 3 ? 4 : kind);
        }
        size += length;
    }
    bytes all;
    for (; size >= 128; size /= 128) all.push_back(static_cast<std::uint8_t>(size % 128 + 128));
    all.push_back(static_cast<std::uint8_t>(size));
    all.insert(all.end(), body.begin(), body.end());
    return all;
}

TEST_CASE("Snappy data is decoded or rejected as by the library", "[data][io]") {
    const auto codec = value_of(arrow::util::Codec::Create(arrow::Compression::SNAPPY));
    covey_test::run_seeds(200, [&codec](std::uint64_t seed) {
        CAPTURE(seed);
        std::mt19937_64 random(seed);
        const bytes valid = random_elements(random);
        REQUIRE(decoded(valid).has_value());
        CHECK((decoded(valid) == decoded_by(*codec, valid)));
        for (int round = 0; round < 20; ++round) {
            bytes damaged(valid.begin(), valid.end() - (round == 0 ? 1 : 0));
            if (round != 0) damaged[random() % damaged.size()] = static_cast<std::uint8_t>(random());
            CHECK((decoded(damaged) == decoded_by(*codec, damaged)));
        }
    });
    CHECK_FALSE(snappy_decoder(bytes{0xFF, 0xFF, 0xFF, 0xFF, 0x0F, 0}).size());
}

}  // namespace io_snappy_test
