// Decodes the bytes of a CSV file to UTF-8, in pieces.
#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/csv_dialect.hpp>

#include <arrow/buffer.h>
#include <arrow/io/interfaces.h>
#include <arrow/util/utf8.h>

#include <array>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

namespace covey::data::detail::csv {

/// Stands for what cannot be decoded. It is never valid UTF-8, so the record that holds it is reported with its line.
inline constexpr char undecodable = '\xFF';

inline constexpr std::string_view encoding_cause =
    "the text has a NUL or is not valid UTF-8 or UTF-16; save the file as UTF-8, or set csv.encoding (Excel's plain CSV is often "
    "windows_1252)";

inline bool is_utf8(std::string_view text) {
    arrow::util::InitializeUTF8();
    return arrow::util::ValidateUTF8(text);
}

struct detected_encoding {
    csv_encoding encoding = csv_encoding::utf8;
    std::size_t mark_bytes = 0;
};

/// Finds the encoding from the first bytes of a file. Throws for the kinds of file that are commonly mistaken for CSV.
inline detected_encoding detect_encoding(std::string_view head, csv_encoding wanted, const std::string& path) {
    using namespace std::string_view_literals;
    if (head.starts_with("\xFF\xFE\0\0"sv) || head.starts_with("\0\0\xFE\xFF"sv)) fail_at(path, 1, "the file is UTF-32; save it as UTF-8");
    if (head.starts_with("PK\3\4") || head.starts_with("\xD0\xCF\x11\xE0")) {
        fail_at(path, 1, "the file is a workbook or a ZIP archive; export or extract it as CSV");
    }
    if (head.starts_with("\x1F\x8B")) fail_at(path, 1, "the file is compressed with gzip; add .gz to its name");
    if (head.starts_with(utf8_mark)) return {csv_encoding::utf8, utf8_mark.size()};
    if (head.starts_with("\xFF\xFE")) return {csv_encoding::utf16le, 2};
    if (head.starts_with("\xFE\xFF")) return {csv_encoding::utf16be, 2};
    if (wanted != csv_encoding::automatic) return {wanted, 0};

    // In UTF-16, one byte of each ASCII character is zero.
    head = head.substr(0, 1024);
    std::array<std::size_t, 2> zeros{};
    for (std::size_t i = 0; i < head.size(); ++i) zeros[i % 2] += head[i] == 0 ? 1U : 0U;
    const auto dominates = [&](std::size_t side) { return zeros[side] > 1 + 4 * zeros[1 - side] && zeros[side] * 8 >= head.size(); };
    return {dominates(1) ? csv_encoding::utf16le : dominates(0) ? csv_encoding::utf16be : csv_encoding::utf8, 0};
}

inline void append_utf8(std::uint32_t code, std::string& out) {
    constexpr std::array<std::uint32_t, 4> leads{0x00, 0xC0, 0xE0, 0xF0};
    const unsigned continuations = code < 0x80 ? 0 : code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
    out += static_cast<char>(leads[continuations] | code >> (6 * continuations));
    for (unsigned i = continuations; i-- > 0;) out += static_cast<char>(0x80U | (code >> (6 * i) & 0x3FU));
}

inline void append_windows_1252(std::string_view bytes, std::string& out) {
    // The code points of 0x80 to 0x9F, with 0 for the unassigned ones. All other bytes are their own code points.
    constexpr std::array<std::uint16_t, 32> specials{0x20AC, 0,      0x201A, 0x0192, 0x201E, 0x2026, 0x2020, 0x2021, 0x02C6, 0x2030, 0x0160,
                                                     0x2039, 0x0152, 0,      0x017D, 0,      0,      0x2018, 0x2019, 0x201C, 0x201D, 0x2022,
                                                     0x2013, 0x2014, 0x02DC, 0x2122, 0x0161, 0x203A, 0x0153, 0,      0x017E, 0x0178};
    for (const char c : bytes) {
        const std::uint32_t byte = static_cast<unsigned char>(c);
        append_utf8(byte >= 0x80 && byte < 0xA0 ? specials[byte - 0x80] : byte, out);
    }
}

/// Decodes the complete characters, and returns the number of bytes that they occupy.
inline std::size_t append_utf16(std::string_view bytes, bool big_endian, std::string& out) {
    const auto unit_at = [&](std::size_t at) {
        const std::uint32_t first = static_cast<unsigned char>(bytes[at]);
        const std::uint32_t second = static_cast<unsigned char>(bytes[at + 1]);
        return big_endian ? first << 8U | second : second << 8U | first;
    };
    std::size_t at = 0;
    for (; at + 2 <= bytes.size(); at += 2) {
        std::uint32_t code = unit_at(at);
        if ((code & 0xFC00U) == 0xD800U) {
            if (at + 4 > bytes.size()) break;
            if (const std::uint32_t low = unit_at(at + 2); (low & 0xFC00U) == 0xDC00U) {
                code = 0x10000U + ((code & 0x3FFU) << 10U | (low & 0x3FFU));
                at += 2;
            }
        }
        // An unpaired surrogate becomes a sequence that UTF-8 forbids.
        append_utf8(code, out);
    }
    return at;
}

/// Reads a stream as UTF-8.
class text_input {
public:
    /// Reads a whole file: finds its encoding and drops its byte order mark.
    static text_input of_file(std::shared_ptr<arrow::io::InputStream> stream, const std::string& path, csv_encoding wanted) {
        text_input input(std::move(stream), path);
        while (input.m_bytes.size() < 1024 && input.fetch()) {}
        input.m_found = detect_encoding(input.m_bytes, wanted, path);
        input.m_bytes.erase(0, input.m_found.mark_bytes);
        return input;
    }

    /// Reads a part of a UTF-8 file.
    text_input(std::shared_ptr<arrow::io::InputStream> stream, std::string path) : m_stream(std::move(stream)), m_path(std::move(path)) {}

    const detected_encoding& found() const { return m_found; }

    /// Appends the next piece to `out`. Returns false at the end.
    bool read(std::string& out) {
        const bool more = fetch();
        if (m_bytes.empty()) return false;
        const std::size_t before = out.size();
        std::size_t used = m_bytes.size();
        if (m_found.encoding == csv_encoding::utf8) {
            out += m_bytes;
        } else if (m_found.encoding == csv_encoding::windows_1252) {
            append_windows_1252(m_bytes, out);
        } else {
            used = append_utf16(m_bytes, m_found.encoding == csv_encoding::utf16be, out);
        }
        m_bytes.erase(0, used);
        if (!more && !m_bytes.empty()) {
            out += undecodable;
            m_bytes.clear();
        }
        // A NUL is the usual sign of a wrong encoding or a damaged file.
        for (std::size_t at = out.find('\0', before); at != npos; at = out.find('\0', at)) out[at] = undecodable;
        return true;
    }

private:
    bool fetch() {
        constexpr std::int64_t piece_bytes = 1 << 20;
        if (m_ended) return false;
        const auto piece = m_stream->Read(piece_bytes);
        if (!piece.ok()) throw data_error(bad_record{.file = m_path, .cause = "cannot read the file: " + piece.status().message()});
        m_ended = (*piece)->size() == 0;
        m_bytes += std::string_view(**piece);
        return !m_ended;
    }

    std::shared_ptr<arrow::io::InputStream> m_stream;
    std::string m_path;
    detected_encoding m_found;
    std::string m_bytes;  ///< not decoded yet
    bool m_ended = false;
};

}  // namespace covey::data::detail::csv
