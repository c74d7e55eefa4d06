// Cuts CSV text into blocks of whole records, with Arrow's Chunker.
#pragma once

#include <covey/data/detail/csv_quotes.hpp>
#include <covey/data/detail/csv_text.hpp>
#include <covey/data/detail/format.hpp>

#include <arrow/csv/chunker.h>
#include <arrow/csv/options.h>
#include <arrow/io/interfaces.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

namespace covey::data::detail::csv {

inline constexpr std::int64_t block_bytes_max = 1 << 20;

inline arrow::csv::ParseOptions parse_options(char delimiter, bool quoting) {
    arrow::csv::ParseOptions parse;
    parse.delimiter = delimiter;
    parse.quoting = quoting;
    parse.newlines_in_values = true;
    return parse;
}

struct block {
    std::string_view text{};      ///< whole records, each with its line end; valid until the next block is read
    std::int64_t first_line = 0;  ///< counted from 1
    std::string problem{};        ///< if set, the block is one bad record and must not be parsed
    bool ends_input = false;      ///< the problem hides where the next record begins
};

/// Reads a split in blocks of at most `block_bytes`, unless one record is longer.
class block_reader {
public:
    block_reader(const split& part, const dialect& format, const csv_read_options& options, std::int64_t block_bytes)
        : m_input(open(part, format)),
          m_chunker(arrow::csv::MakeChunker(parse_options(format.delimiter, format.quoting))),
          m_format(format),
          m_drops_last_rows(!format.keep_last_empty_rows && part.end == part.file.size),
          m_record_max(static_cast<std::size_t>(options.record_bytes_max)),
          m_block_bytes(std::min(static_cast<std::size_t>(std::clamp<std::int64_t>(block_bytes, 1, block_bytes_max)), m_record_max)),
          m_to_skip(format.seekable ? 0 : static_cast<std::size_t>(part.begin)),
          m_line(part.first_row + 1) {
        if (format.padded) m_filter.emplace(format.delimiter);
    }

    std::optional<block> next() {
        for (std::size_t window = m_block_bytes;; window = std::min(2 * window, m_record_max)) {
            fill(window + 1);
            const std::string_view rest = std::string_view(m_text).substr(m_used);
            if (rest.empty()) return std::nullopt;
            std::size_t size = std::min(window, rest.size());
            if (size < rest.size() && rest[size - 1] == '\r' && rest[size] == '\n') ++size;

            if (const std::size_t whole = whole_records(rest.substr(0, size)); whole > 0) return take(whole);
            if (rest.size() <= window) return take_unclosed(rest);
            if (window == m_record_max) return take_oversized();
        }
    }

    /// Returns the bytes of text that have been read ahead or returned.
    std::int64_t bytes_read() const { return m_bytes_read; }

private:
    static text_input open(const split& part, const dialect& format) {
        if (!format.seekable) return text_input::of_file(open_stream(part.file), part.file.path, format.encoding);
        return {value_of(arrow::io::RandomAccessFile::GetStream(open_file(part.file), part.begin, part.end - part.begin), part.file.path),
                part.file.path};
    }

    /// Returns where the last complete record ends, or 0.
    std::size_t whole_records(std::string_view text) const {
        if (text.find('"') == npos) return text.find_last_of("\r\n") + 1;
        std::shared_ptr<arrow::Buffer> whole;
        std::shared_ptr<arrow::Buffer> partial;
        check(m_chunker->Process(std::make_shared<arrow::Buffer>(text), &whole, &partial));
        return static_cast<std::size_t>(whole->size());
    }

    /// Buffers `size` bytes if there are as many. The last record gets a line end if it has none.
    void fill(std::size_t size) {
        while (!m_ended && m_text.size() - m_used < size) {
            m_text.erase(0, std::exchange(m_used, 0));
            m_piece.clear();
            m_ended = !m_input.read(m_piece);
            const std::size_t skipped = std::min(m_to_skip, m_piece.size());
            m_to_skip -= skipped;
            const std::string_view piece = std::string_view(m_piece).substr(skipped);
            m_bytes_read += static_cast<std::int64_t>(piece.size());
            const std::size_t held = m_held.size();
            if (m_filter) {
                m_filter->append(piece, m_held);
            } else {
                m_held += piece;
            }
            const std::size_t ready = m_ended ? without_last_rows() : without_blank_end(held);
            m_has_text = m_has_text || ready != 0;
            m_text.append(m_held, 0, ready);
            m_held.erase(0, ready);
            if (m_ended && !m_text.empty() && !is_line_end(m_text.back())) m_text += '\n';
        }
    }

    /// Returns how much of the held text comes before what may be the file's last, empty rows. The first `blank` bytes may be those.
    std::size_t without_blank_end(std::size_t blank) const {
        constexpr std::size_t held_max = 256 << 20;
        std::size_t end = m_held.size();
        if (!m_drops_last_rows || end > held_max) return end;
        while (end > blank && is_blank(std::string_view(m_held).substr(end - 1, 1), m_format.delimiter)) --end;
        return end > blank ? end : 0;
    }

    /// The same at the end of the file. The held text begins with the rest of a record, if there has been one.
    std::size_t without_last_rows() const {
        std::size_t end = m_has_text ? next_line(m_held, 0) : 0;
        for (std::size_t begin = end, next = 0; begin < m_held.size(); begin = next) {
            next = next_line(m_held, begin);
            if (!is_empty_row(std::string_view(m_held).substr(begin, next - begin), m_format)) end = next;
        }
        return end;
    }

    block take(std::size_t size) {
        block taken{.text = std::string_view(m_text).substr(m_used, size), .first_line = m_line};
        m_used += size;
        m_line += count_line_ends(taken.text);
        return taken;
    }

    /// Ends the record with the line on which its last quote opens.
    block take_unclosed(std::string_view rest) {
        std::size_t last_open = 0;
        for_each_quoted(rest, m_format.delimiter, [&](std::size_t open, std::size_t, quote_fault) { last_open = open; });
        block taken = take(next_line(rest, last_open));
        taken.problem = describe_fault(quote_fault::unclosed);
        return taken;
    }

    block take_oversized() {
        m_ended = true;
        m_used = m_text.size();
        return {.first_line = m_line,
                .problem = "the record is longer than " + std::to_string(m_record_max) +
                           " bytes, so the rest of the file cannot be read; look for an unclosed quote, or raise csv.record_bytes_max",
                .ends_input = true};
    }

    text_input m_input;
    std::unique_ptr<arrow::Chunker> m_chunker;
    std::optional<padding_filter> m_filter;
    dialect m_format;
    bool m_drops_last_rows;  ///< if they are empty
    std::size_t m_record_max;
    std::size_t m_block_bytes;
    std::size_t m_to_skip;
    std::int64_t m_line;
    std::int64_t m_bytes_read = 0;
    std::string m_piece;
    std::string m_held;  ///< follows `m_text`
    bool m_has_text = false;
    std::string m_text;
    std::size_t m_used = 0;  ///< of `m_text`
    bool m_ended = false;
};

}  // namespace covey::data::detail::csv
