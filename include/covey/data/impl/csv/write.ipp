// Writes CSV with Arrow's writer, which quotes all names and text, and leaves nulls empty.
#pragma once

#include <covey/core/config.hpp>
#include <covey/data/detail/csv_dialect.hpp>
#include <covey/data/detail/format.hpp>
#include <covey/data/detail/text_decoder.hpp>
#include <covey/data/detail/types.hpp>

#include <arrow/array/array_binary.h>
#include <arrow/array/builder_binary.h>
#include <arrow/csv/options.h>
#include <arrow/csv/writer.h>
#include <arrow/io/interfaces.h>
#include <arrow/ipc/writer.h>
#include <arrow/type_traits.h>

#include <memory>
#include <string>
#include <string_view>
#include <utility>

namespace covey::data::detail::csv {

inline void check_writable(const csv_write_options& options, const arrow::Schema& schema) {
    // Numbers and times are not quoted, so the delimiter must not occur in them.
    constexpr std::string_view delimiters = ",;\t|^~\x01\x1F";
    if (delimiters.find(options.delimiter) == npos) {
        throw data_error("cannot write CSV with this delimiter; set csv.delimiter to one of , ; | ^ ~, a tab, \\x01 or \\x1F");
    }
    if (schema.num_fields() == 0) throw data_error("cannot write CSV without columns; select at least one");
    for (const auto& field : schema.fields()) {
        const arrow::Type::type id = field->type()->id();
        if (id == arrow::Type::NA || id == arrow::Type::BOOL || id == arrow::Type::DURATION) continue;
        if (arrow::is_numeric(id) || arrow::is_decimal(id) || arrow::is_temporal(id) || arrow::is_string(id)) continue;
        throw data_error("cannot write column " + excerpt(field->name()) + " as CSV because it has the type " + field->type()->ToString() +
                         "; leave it out, convert it to text, or write Parquet");
    }
}

inline schema_ptr with_uuids_as_text(const arrow::Schema& schema) {
    arrow::FieldVector fields = schema.fields();
    for (auto& field : fields) {
        if (is_uuid(*field->type())) field = field->WithType(arrow::utf8());
    }
    return arrow::schema(std::move(fields));
}

inline bool starts_formula(std::string_view text) { return !text.empty() && std::string_view("=+-@\t\r").find(text[0]) != npos; }

/// Puts an apostrophe before each string that a spreadsheet would run as a formula.
template <class Builder, class Strings>
array_ptr neutralize(const Strings& strings) {
    std::string changed;
    return compute_texts<Builder>(strings, [&](std::int64_t row) -> std::string_view {
        const std::string_view text = strings.GetView(row);
        return starts_formula(text) ? changed.assign("'").append(text) : text;
    });
}

class stream_writer final : public batch_writer {
public:
    stream_writer(const csv_write_options& options, stream_ptr to, const arrow::Schema& schema)
        : m_schema(with_uuids_as_text(*plain_schema(schema))), m_spreadsheet_safe(options.spreadsheet_safe) {
        check_writable(options, *m_schema);
        initialize_arrow();
        if (m_spreadsheet_safe) {
            arrow::FieldVector fields = m_schema->fields();
            for (auto& field : fields) {
                if (starts_formula(field->name())) field = field->WithName("'" + field->name());
            }
            m_schema = arrow::schema(std::move(fields));
            check(to->Write(utf8_mark), doing);
        }
        arrow::csv::WriteOptions how;
        how.delimiter = options.delimiter;
        m_writer = value_of(arrow::csv::MakeCSVWriter(std::move(to), m_schema, how), doing);
    }

    void write(const batch& rows) override {
        arrow::ArrayVector columns = plain_batch(rows)->columns();
        arrow::FieldVector fields = m_schema->fields();
        for (std::size_t i = 0; i < columns.size(); ++i) {
            array_ptr& each = columns[i];
            // Arrow's writer chooses the quoting by its own schema, so the texts of zoned times stay unquoted.
            if (is_uuid(*each->type()) || !zone_of(*each->type()).empty()) {
                each = cast_column(each, arrow::utf8(), fields[i]->name());
                fields[i] = fields[i]->WithType(arrow::utf8());
            } else if (m_spreadsheet_safe && each->type_id() == arrow::Type::STRING) {
                each = neutralize<arrow::StringBuilder>(static_cast<const arrow::StringArray&>(*each));
            } else if (m_spreadsheet_safe && each->type_id() == arrow::Type::LARGE_STRING) {
                each = neutralize<arrow::LargeStringBuilder>(static_cast<const arrow::LargeStringArray&>(*each));
            }
        }
        const batch texts = arrow::RecordBatch::Make(arrow::schema(std::move(fields)), rows->num_rows(), std::move(columns));
        check(m_writer->WriteRecordBatch(*texts), doing);
    }

    void finish() override { check(m_writer->Close(), doing); }

private:
    static constexpr std::string_view doing = "cannot write CSV";

    schema_ptr m_schema;
    bool m_spreadsheet_safe;
    std::shared_ptr<arrow::ipc::RecordBatchWriter> m_writer;
};

}  // namespace covey::data::detail::csv

namespace covey::data::detail {

COVEY_INLINE std::unique_ptr<batch_writer> open_csv_writer(const csv_write_options& options, stream_ptr to, const schema_ptr& schema) {
    const csv_write_options chosen{options.delimiter == 0 ? ',' : options.delimiter, options.spreadsheet_safe};
    return std::make_unique<csv::stream_writer>(chosen, std::move(to), *schema);
}

}  // namespace covey::data::detail
