// Decodes the bytes of a CSV file to UTF-8, in pieces.
#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/csv_dialect.hpp>
#include <covey/data/detail/text_decoder.hpp>

#include <arrow/buffer.h>
#include <arrow/io/interfaces.h>

#include <array>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace covey::data::detail::csv {

inline constexpr std::string_view encoding_cause =
    "the text has a NUL or is not valid UTF-8 or UTF-16; save the file as UTF-8, or set csv.encoding (Excel's plain CSV is often "
    "windows_1252)";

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

/// Reads a stream as UTF-8.
class text_input {
public:
    /// Reads a whole file: finds its encoding and drops its byte order mark.
    static text_input of_file(std::shared_ptr<arrow::io::InputStream> stream, const std::string& path, csv_encoding wanted) {
        text_input input(std::move(stream), path);
        while (input.m_bytes.size() < 1024 && input.fetch()) {}
        input.m_found = detect_encoding(input.m_bytes, wanted, path);
        input.m_bytes.erase(0, input.m_found.mark_bytes);
        if (input.m_found.encoding != csv_encoding::utf8) input.m_decoder.emplace(input.m_found.encoding);
        return input;
    }

    /// Reads a part of a UTF-8 file.
    text_input(std::shared_ptr<arrow::io::InputStream> stream, std::string path) : m_stream(std::move(stream)), m_path(std::move(path)) {}

    const detected_encoding& found() const { return m_found; }

    /// Appends the next piece to `out`. Returns false at the end.
    bool read(std::string& out) {
        fetch();
        const std::size_t before = out.size();
        if (m_decoder) {
            m_decoder->append(m_bytes, out);
        } else {
            out += m_bytes;
        }
        if (m_bytes.empty() && out.size() == before) return false;
        m_bytes.clear();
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
    std::optional<text_decoder> m_decoder;
    std::string m_bytes;  ///< not decoded yet
    bool m_ended = false;
};

}  // namespace covey::data::detail::csv
