// Delta Lake's deletion vectors: the positions of a file's deleted rows, as a 64-bit Roaring bitmap.
#pragma once

#include <covey/data/impl/io/location.ipp>

#include <arrow/util/crc32.h>
#include <arrow/util/endian.h>
#include <arrow/util/ubsan.h>
#include <roaring/roaring64.h>

#include <memory>
#include <optional>

// Weak, so that a program that is linked by hand needs CRoaring only if it reads deletion vectors.
// NOLINTBEGIN(readability-redundant-declaration)
namespace roaring::api {
extern "C" {
[[gnu::weak]] decltype(roaring64_bitmap_portable_deserialize_safe) roaring64_bitmap_portable_deserialize_safe;
[[gnu::weak]] decltype(roaring64_bitmap_internal_validate) roaring64_bitmap_internal_validate;
[[gnu::weak]] decltype(roaring64_bitmap_get_cardinality) roaring64_bitmap_get_cardinality;
[[gnu::weak]] decltype(roaring64_bitmap_contains) roaring64_bitmap_contains;
[[gnu::weak]] decltype(roaring64_bitmap_free) roaring64_bitmap_free;
}
}  // namespace roaring::api
// NOLINTEND(readability-redundant-declaration)

namespace covey::data::detail::io {

/// Decodes Z85, in which five characters stand for four bytes. Returns nothing for other text.
inline std::optional<std::string> decode_z85(std::string_view text) {
    constexpr std::string_view digits = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#";
    if (text.size() % 5 != 0 || text.find_first_not_of(digits) != std::string_view::npos) return std::nullopt;
    std::string bytes;
    for (; !text.empty(); text.remove_prefix(5)) {
        std::uint64_t word = 0;
        for (const char c : text.substr(0, 5)) word = word * digits.size() + digits.find(c);
        if (word > UINT32_MAX) return std::nullopt;
        for (const int shift : {24, 16, 8, 0}) bytes += static_cast<char>(word >> shift);
    }
    return bytes;
}

/// Which rows of a file are deleted.
class deleted_rows {
public:
    /// The file has a deletion vector. Throws data_error if that is damaged.
    explicit deleted_rows(const input_file& file) : m_path(file.deleted.value().path.empty() ? file.path : file.deleted.value().path) {
        if (&roaring::api::roaring64_bitmap_free == nullptr)
            fail(m_path, "deletion vectors need CRoaring; link the program with -Wl,--no-as-needed -lroaring");
        constexpr std::string_view magic = "\xD1\xD3\x39\x64";
        const deletion_vector& vector = file.deleted.value();
        const std::string bytes = vector.path.empty() ? vector.inline_bytes : load(location_of(file).with_path(vector.path), vector);
        if (!bytes.starts_with(magic)) reject("it has an unknown format");
        m_rows.reset(roaring::api::roaring64_bitmap_portable_deserialize_safe(bytes.data() + magic.size(), bytes.size() - magic.size()));
        const char* why = "its bitmap cannot be read";
        if (m_rows == nullptr || !roaring::api::roaring64_bitmap_internal_validate(m_rows.get(), &why))
            reject(why != nullptr ? why : "it is invalid");
        if (roaring::api::roaring64_bitmap_get_cardinality(m_rows.get()) != static_cast<std::uint64_t>(vector.rows))
            reject("it has another number of rows than the log says");
    }

    bool contains(std::int64_t row) const { return roaring::api::roaring64_bitmap_contains(m_rows.get(), static_cast<std::uint64_t>(row)); }

private:
    [[noreturn]] void reject(const std::string& why) const {
        fail(m_path, "the deletion vector is damaged (" + why + "); restore the table");
    }

    /// A file has its version in the first byte, and then vectors, each between its size and its checksum.
    std::string load(const location& file, const deletion_vector& vector) const {
        constexpr std::string_view doing = "cannot read the deletion vector";
        const auto input = file.value_of(file.system()->OpenInputFile(file.native()), doing);
        const std::int64_t offset = std::max<std::int64_t>(vector.offset, 1);
        if (offset + vector.size + 8 > file.value_of(input->GetSize(), doing)) reject("its file ends too soon");
        if (file.value_of(input->ReadAt(0, 1), doing)->ToString() != "\x01") reject("its file has an unknown version");
        const auto stored = file.value_of(input->ReadAt(offset, vector.size + 8), doing);
        if (stored->size() != vector.size + 8) reject("its file ends too soon");
        const auto number_at = [&stored](std::int64_t at) {
            return arrow::bit_util::FromBigEndian(arrow::util::SafeLoadAs<std::uint32_t>(stored->data() + at));
        };
        if (number_at(0) != vector.size) reject("it has another size than the log says");
        std::string bytes(std::string_view(*stored).substr(4, static_cast<std::size_t>(vector.size)));
        if (number_at(4 + vector.size) != arrow::internal::crc32(0, bytes.data(), bytes.size())) reject("its checksum is wrong");
        return bytes;
    }

    std::string m_path;
    std::unique_ptr<roaring::api::roaring64_bitmap_t, decltype(&roaring::api::roaring64_bitmap_free)> m_rows{
        nullptr, roaring::api::roaring64_bitmap_free};
};

}  // namespace covey::data::detail::io
