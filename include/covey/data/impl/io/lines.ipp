// Cutting text files into lines. A split is a range of bytes, and owns the lines that start in it.
#pragma once

#include <covey/data/impl/io/bad_input.ipp>

#include <limits>
#include <optional>

namespace covey::data::detail::io {

/// Reads a file, or the rest of it, as UTF-8 without a byte order mark. A file that starts with the mark of UTF-16 is converted.
class text_input {
public:
    text_input(const input_file& file, std::int64_t offset) : m_offset(offset), m_at_start(offset == 0) {
        if (is_compressed(file)) {
            m_input = open_stream(file);
            return;
        }
        const auto input = open_file(file);
        check(input->Seek(offset), "cannot read the file");
        m_input = input;
    }

    /// Appends about `count` bytes. Returns false at the end of the file.
    bool read(std::string& text, std::int64_t count) {
        const std::size_t before = text.size();
        text.resize(before + static_cast<std::size_t>(count));
        const std::int64_t got = value_of(m_input->Read(count, text.data() + before), "cannot read the file");
        text.resize(before + static_cast<std::size_t>(got));
        m_offset += got;
        if (std::exchange(m_at_start, false)) take_mark(text, before);
        if (m_decoder) {
            const std::string bytes = text.substr(before);
            text.resize(before);
            m_decoder->append(bytes, text);
        }
        return got > 0;
    }

    bool is_utf16() const { return m_decoder.has_value(); }
    /// Returns the offset in the file of the next byte.
    std::int64_t offset() const { return m_offset; }

private:
    void take_mark(std::string& text, std::size_t start) {
        const std::string_view head = std::string_view(text).substr(start);
        if (head.starts_with(std::string_view("\xFF\xFE\0\0", 4)) || head.starts_with(std::string_view("\0\0\xFE\xFF", 4))) {
            throw data_error("the file is encoded in UTF-32; save it as UTF-8");
        }
        if (head.starts_with("\xFF\xFE")) m_decoder.emplace(csv_encoding::utf16le);
        if (head.starts_with("\xFE\xFF")) m_decoder.emplace(csv_encoding::utf16be);
        if (is_utf16() || head.starts_with(utf8_mark)) text.erase(start, is_utf16() ? 2 : utf8_mark.size());
    }

    std::shared_ptr<arrow::io::InputStream> m_input;
    std::int64_t m_offset;
    bool m_at_start;
    std::optional<text_decoder> m_decoder;
};

/// Returns the splits of a text file. The first byte of their details is the line terminator.
inline std::vector<split> split_lines(const input_file& file, std::int64_t split_bytes) {
    text_input input(file, 0);
    std::string head;
    input.read(head, 64 << 10);
    if (head.empty()) return {};
    if (std::string_view(head).substr(0, 2).find('\0') != std::string_view::npos) {
        fail(file.path, "the file is binary, or UTF-16 without a byte order mark; save it as UTF-8");
    }
    const std::size_t first_return = head.find('\r');
    const bool returns_only = head.find('\n') == std::string::npos && first_return != std::string::npos && first_return + 1 < head.size();
    const std::string terminator = returns_only ? "\r" : "\n";
    if (is_compressed(file) || input.is_utf16()) {
        const std::int64_t bytes = is_compressed(file) ? file.size * 4 : file.size;
        return {{.file = file, .end = std::numeric_limits<std::int64_t>::max(), .bytes = bytes, .details = terminator}};
    }
    std::vector<split> splits;
    const std::int64_t step = std::clamp<std::int64_t>(split_bytes, 4, file.size + 4);  // the first split holds the byte order mark
    for (std::int64_t begin = 0; begin < file.size; begin += step) {
        const std::int64_t end = std::min(begin + step, file.size);
        splits.push_back({.file = file, .begin = begin, .end = end, .bytes = end - begin, .details = terminator});
    }
    return splits;
}

struct text_line {
    std::string_view text;  ///< without the terminator
    std::int64_t index;     ///< in the split
};

class line_reader {
public:
    explicit line_reader(const split& part)
        : m_part(part), m_terminator(part.details.at(0)), m_input(part.file, std::max<std::int64_t>(part.begin - 1, 0)) {
        arrow::util::InitializeUTF8();
        if (part.begin == 0) return;
        // Drop the rest of the line that started in an earlier split.
        std::size_t end = std::string::npos;
        while (end == std::string::npos && !m_exhausted && m_input.offset() < part.end) {
            m_text.clear();
            fill(0);
            end = m_text.find(m_terminator);
        }
        m_used = end == std::string::npos ? m_text.size() : end + 1;
        m_first_offset = offset_of(m_used);
    }

    /// Returns about `bytes` of lines, which are adjacent in memory and valid until the next call. Returns none at the end.
    std::vector<text_line> next(std::int64_t bytes) {
        const auto wanted = static_cast<std::size_t>(std::clamp<std::int64_t>(bytes, 1, 64 << 20));
        if (m_text.size() - m_used < wanted || m_text.find(m_terminator, m_used) == std::string::npos) refill(wanted);
        std::vector<text_line> lines;
        const std::size_t start = m_used;
        while (m_used < m_text.size() && offset_of(m_used) < m_part.end && std::ssize(lines) < batch_rows_max) {
            const std::size_t end = std::min(m_text.find(m_terminator, m_used), m_text.size());
            if (!lines.empty() && (end - start > wanted || (end == m_text.size() && !m_exhausted))) break;
            std::string_view text = std::string_view(m_text).substr(m_used, end - m_used);
            if (text.ends_with('\r')) text.remove_suffix(1);
            lines.push_back({text, m_count++});
            m_used = std::min(end + 1, m_text.size());
        }
        return lines;
    }

    /// Frees the memory of a very long line. The lines that were returned are no longer valid.
    void shrink() {
        if (m_used < 4 * read_bytes_max) return;
        m_text.erase(0, std::exchange(m_used, 0));
        m_text.shrink_to_fit();
    }

    /// Returns "line N", counted from the start of the file. The first call reads all that is before the split.
    std::string position(std::int64_t index) const {
        if (!m_lines_before) {
            std::int64_t count = 0;
            const auto input = m_first_offset > 0 ? open_file(m_part.file) : nullptr;
            for (std::int64_t offset = 0; offset < m_first_offset; offset += read_bytes_max) {
                const auto chunk =
                    value_of(input->ReadAt(offset, std::min(read_bytes_max, m_first_offset - offset)), "cannot read the file");
                count += std::ranges::count(std::string_view(*chunk), m_terminator);
            }
            m_lines_before = count;
        }
        return "line " + std::to_string(*m_lines_before + index + 1);
    }

    /// Returns the position of the lines that have not been returned.
    std::string remainder() const { return position(m_count) + " onwards"; }

private:
    static constexpr std::int64_t read_bytes_max = 4 << 20;

    std::int64_t offset_of(std::size_t index) const { return m_input.offset() - static_cast<std::int64_t>(m_text.size() - index); }

    void fill(std::size_t wanted) {
        const std::int64_t useful = std::min(static_cast<std::int64_t>(wanted), m_part.end - m_input.offset());
        m_exhausted = !m_input.read(m_text, std::clamp<std::int64_t>(useful, 64 << 10, read_bytes_max));
    }

    /// Buffers at least one whole line, and `wanted` bytes if the split has them.
    void refill(std::size_t wanted) {
        m_text.erase(0, std::exchange(m_used, 0));
        if (offset_of(0) >= m_part.end) return;
        while (!m_exhausted && m_text.size() < wanted && m_input.offset() < m_part.end) fill(wanted - m_text.size());
        for (std::size_t searched = 0; !m_exhausted && m_text.find(m_terminator, searched) == std::string::npos;) {
            searched = m_text.size();
            if (searched > (std::size_t{1} << 30)) throw data_error("a line is longer than 1 GiB; read the file as binary");
            fill(searched);
        }
    }

    split m_part;
    char m_terminator;
    text_input m_input;
    std::string m_text;
    std::size_t m_used = 0;
    bool m_exhausted = false;
    std::int64_t m_count = 0;
    std::int64_t m_first_offset = 0;
    mutable std::optional<std::int64_t> m_lines_before;
};

/// The base of formats that have a record per line.
class line_format_reader : public batch_reader {
public:
    line_format_reader(const split& part, file_request request) : m_file(part.file), m_request(std::move(request)), m_lines(part) {}

    batch next() final {
        for (;;) {
            std::vector<text_line> lines;
            try {
                if (!m_failed) lines = m_lines.next(m_request.batch_bytes);
            } catch (const data_error& error) {
                bad_record record = blame_contents(m_file, error);
                record.position = m_lines.remainder();
                report(m_request.skipped, std::move(record));
                m_failed = true;
            }
            if (lines.empty()) return nullptr;
            m_row_lines.clear();
            batch rows = decode(lines);
            m_lines.shrink();
            if (rows != nullptr && rows->num_rows() > 0) return rows;
        }
    }

    std::string position(std::int64_t row) const final { return m_lines.position(m_row_lines.at(static_cast<std::size_t>(row))); }

protected:
    /// Calls `keep` for each line that becomes a row, in order.
    virtual batch decode(const std::vector<text_line>& lines) = 0;

    void keep(const text_line& line) { m_row_lines.push_back(line.index); }
    void reject(const text_line& line, std::string cause) {
        report(m_request.skipped, {m_file.path, m_lines.position(line.index), std::move(cause)});
    }

private:
    input_file m_file;
    file_request m_request;
    line_reader m_lines;
    std::vector<std::int64_t> m_row_lines;
    bool m_failed = false;
};

}  // namespace covey::data::detail::io
