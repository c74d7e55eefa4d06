// Delta Lake's deletion vectors: the positions of a file's deleted rows, as a 64-bit Roaring bitmap.
#pragma once

#include <covey/data/impl/io/location.ipp>

#include <arrow/util/crc32.h>

#include <optional>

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

/// Which rows of a range of a file are deleted.
class deleted_rows {
public:
    /// The file has a deletion vector. Throws data_error if that is damaged.
    deleted_rows(const input_file& file, std::int64_t first_row, std::int64_t rows)
        : m_path(file.deleted.value().path.empty() ? file.path : file.deleted.value().path),
          m_first(static_cast<std::uint64_t>(first_row)),
          m_is_deleted(static_cast<std::size_t>(rows)) {
        constexpr std::uint64_t magic = 1'681'511'377;
        const deletion_vector& vector = file.deleted.value();
        const std::string bytes = vector.path.empty() ? vector.inline_bytes : load(location_of(file).with_path(vector.path), vector);
        std::string_view rest = bytes;
        if (little_endian(rest, 4) != magic) reject("it has an unknown format");
        for (std::uint64_t bitmaps = little_endian(rest, 8); bitmaps != 0; --bitmaps) {
            const std::uint64_t high = little_endian(rest, 4);
            if (high > INT32_MAX) reject("a position is negative");
            add_bitmap(high << 32, rest);
        }
        if (m_count != static_cast<std::uint64_t>(vector.rows)) reject("it has another number of rows than the log says");
    }

    bool contains(std::int64_t row) const { return m_is_deleted.at(static_cast<std::uint64_t>(row) - m_first); }

private:
    [[noreturn]] void reject(const std::string& why) const {
        fail(m_path, "the deletion vector is damaged (" + why + "); restore the table");
    }

    std::string_view take(std::string_view& rest, std::uint64_t size) const {
        if (size > rest.size()) reject("it ends too soon");
        const std::string_view some = rest.substr(0, size);
        rest.remove_prefix(size);
        return some;
    }
    std::uint64_t little_endian(std::string_view& rest, std::size_t size) const {
        const std::string_view bytes = take(rest, size);
        std::uint64_t value = 0;
        for (std::size_t i = size; i-- > 0;) value = value << 8 | static_cast<unsigned char>(bytes[i]);
        return value;
    }
    std::uint32_t big_endian(std::string_view& rest) const { return __builtin_bswap32(static_cast<std::uint32_t>(little_endian(rest, 4))); }

    /// A file has its version in the first byte, and then vectors, each between its size and its checksum.
    std::string load(const location& file, const deletion_vector& vector) const {
        constexpr std::string_view doing = "cannot read the deletion vector";
        const auto input = file.value_of(file.system()->OpenInputFile(file.native()), doing);
        const std::int64_t offset = std::max<std::int64_t>(vector.offset, 1);
        if (offset + vector.size + 8 > file.value_of(input->GetSize(), doing)) reject("its file ends too soon");
        if (file.value_of(input->ReadAt(0, 1), doing)->ToString() != "\x01") reject("its file has an unknown version");
        const auto stored = file.value_of(input->ReadAt(offset, vector.size + 8), doing);
        std::string_view rest(*stored);
        if (big_endian(rest) != vector.size) reject("it has another size than the log says");
        const std::string_view bytes = take(rest, static_cast<std::uint64_t>(vector.size));
        if (big_endian(rest) != arrow::internal::crc32(0, bytes.data(), bytes.size())) reject("its checksum is wrong");
        return std::string(bytes);
    }

    /// Reads a 32-bit bitmap. Each of its containers has the positions with the same upper 16 bits, as runs, a list or bits.
    void add_bitmap(std::uint64_t base, std::string_view& rest) {
        constexpr std::uint64_t with_runs = 12'347;
        constexpr std::uint64_t without_runs = 12'346;
        constexpr std::uint64_t list_size_max = 4096;
        constexpr std::uint64_t container_size = 1 << 16;
        const std::uint64_t cookie = little_endian(rest, 4);
        const bool has_runs = cookie % container_size == with_runs;
        if (!has_runs && cookie != without_runs) reject("a bitmap has an unknown format");
        const std::uint64_t containers = has_runs ? cookie / container_size + 1 : little_endian(rest, 4);
        const auto bit = [](std::string_view bits, std::uint64_t i) {
            return (static_cast<unsigned char>(bits[i / 8]) >> (i % 8) & 1) != 0;
        };
        const std::string_view are_runs = take(rest, has_runs ? (containers + 7) / 8 : 0);
        std::string_view headers = take(rest, 4 * containers);
        if (!has_runs || containers >= 4) take(rest, 4 * containers);  // their offsets
        for (std::uint64_t i = 0; i < containers; ++i) {
            const std::uint64_t first = base + little_endian(headers, 2) * container_size;
            const std::uint64_t size = little_endian(headers, 2) + 1;
            if (has_runs && bit(are_runs, i)) {
                for (std::uint64_t runs = little_endian(rest, 2); runs != 0; --runs) {
                    const std::uint64_t start = little_endian(rest, 2);
                    add_run(first + start, little_endian(rest, 2) + 1);
                }
            } else if (size <= list_size_max) {
                for (std::uint64_t k = 0; k < size; ++k) add_run(first + little_endian(rest, 2), 1);
            } else {
                const std::string_view bits = take(rest, container_size / 8);
                for (std::uint64_t k = 0; k < container_size; ++k) {
                    if (bit(bits, k)) add_run(first + k, 1);
                }
            }
        }
    }

    void add_run(std::uint64_t begin, std::uint64_t length) {
        if (begin < std::exchange(m_end, begin + length)) reject("its positions are not in order");
        m_count += length;
        const std::uint64_t end = std::min(m_end, m_first + m_is_deleted.size());
        for (std::uint64_t row = std::max(begin, m_first); row < end; ++row) m_is_deleted[row - m_first] = true;
    }

    std::string m_path;
    std::uint64_t m_first;
    std::vector<bool> m_is_deleted;
    std::uint64_t m_end = 0;  // of the last run
    std::uint64_t m_count = 0;
};

}  // namespace covey::data::detail::io
