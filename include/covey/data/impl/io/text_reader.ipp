// The formats without structure: a row per line, and a row per file.
#pragma once

#include <covey/data/impl/io/lines.ipp>

#include <arrow/array/builder_binary.h>

namespace covey::data::detail::io {

inline constexpr std::string_view not_utf8 = "the line is not valid UTF-8; save the file as UTF-8";

inline schema_ptr text_schema() { return arrow::schema({arrow::field("text", arrow::utf8())}); }
inline schema_ptr binary_schema() { return arrow::schema({arrow::field("path", arrow::utf8()), arrow::field("bytes", arrow::binary())}); }
inline schema_ptr document_schema() { return arrow::schema({arrow::field("path", arrow::utf8()), arrow::field("text", arrow::utf8())}); }

class text_reader final : public line_format_reader {
public:
    using line_format_reader::line_format_reader;

private:
    batch decode(const std::vector<text_line>& lines) override {
        const std::string_view all(lines.front().text.begin(), lines.back().text.end());
        const bool all_valid = arrow::util::ValidateUTF8(all);
        arrow::StringBuilder builder;
        check(builder.Reserve(std::ssize(lines)));
        check(builder.ReserveData(std::ssize(all)));
        for (const text_line& line : lines) {
            if (all_valid || arrow::util::ValidateUTF8(line.text)) {
                builder.UnsafeAppend(line.text);
                keep(line);
            } else {
                reject(line, std::string(not_utf8));
            }
        }
        const array_ptr text = value_of(builder.Finish());
        return arrow::RecordBatch::Make(m_schema, text->length(), {text});
    }

    schema_ptr m_schema = text_schema();
};

inline void check_fits_in_row(const input_file& file, std::int64_t bytes) {
    if (bytes >= std::numeric_limits<std::int32_t>::max()) fail(file.path, "a file of 2 GiB or more does not fit in a row; split it");
}

template <std::derived_from<arrow::BinaryArray> Array>
array_ptr one_value(const std::shared_ptr<arrow::Buffer>& value) {
    const auto offsets = arrow::Buffer::FromVector(std::vector<std::int32_t>{0, static_cast<std::int32_t>(value->size())});
    return std::make_shared<Array>(1, offsets, value);
}

/// Returns the layout of a file that is one row.
inline file_layout inspect_whole(const input_file& file, schema_ptr columns) {
    check_fits_in_row(file, file.size);
    return {std::move(columns), {{.file = file, .end = file.size, .rows = 1, .bytes = file.size + std::ssize(file.path)}}};
}

inline std::string read_document(const input_file& file) {
    text_input input(file, 0);
    std::string text;
    while (input.read(text, std::clamp<std::int64_t>(file.size, 4096, 1 << 20))) check_fits_in_row(file, std::ssize(text));
    if (text.find('\0') != text.npos) fail(file.path, "the file is binary, or UTF-16 without a byte order mark; save it as UTF-8");
    if (!is_utf8(text)) fail(file.path, "the file is not valid UTF-8; save it as UTF-8");
    return text;
}

/// Reads a binary file or a document, and the latter even if no column needs it, so that all plans skip the same files.
class whole_file_reader final : public batch_reader {
public:
    whole_file_reader(const split& part, const file_request& request, file_format format)
        : m_file(part.file), m_is_text(format == file_format::documents), m_wants_bytes(find_column(*request.columns, "bytes") >= 0) {}

    batch next() override {
        if (std::exchange(m_done, true)) return nullptr;
        const auto text = [](std::string value) { return one_value<arrow::StringArray>(arrow::Buffer::FromString(std::move(value))); };
        if (m_is_text) return arrow::RecordBatch::Make(document_schema(), 1, {text(path_text(m_file.path)), text(read_document(m_file))});
        const auto contents =
            m_wants_bytes ? value_of(open_file(m_file)->ReadAt(0, m_file.size), "cannot read the file") : arrow::Buffer::FromString("");
        return arrow::RecordBatch::Make(binary_schema(), 1, {text(path_text(m_file.path)), one_value<arrow::BinaryArray>(contents)});
    }

    std::string position(std::int64_t) const override { return {}; }

private:
    input_file m_file;
    bool m_is_text;
    bool m_wants_bytes;
    bool m_done = false;
};

}  // namespace covey::data::detail::io
