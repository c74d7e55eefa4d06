// Reading JSON Lines.
#pragma once

#include <covey/data/impl/io/json_schema.ipp>

#include <arrow/json/reader.h>

namespace covey::data::detail::io {

/// Returns the type in which Arrow parses a value that is then cast to `wanted`. `sampled` is what the file's sample has, or null.
inline type_ptr json_parse_type(const type_ptr& wanted, const type_ptr& sampled) {
    const arrow::Type::type id = wanted->id();
    const arrow::Type::type seen = sampled == nullptr ? arrow::Type::NA : sampled->id();
    if (id == arrow::Type::STRUCT) {
        arrow::FieldVector fields;
        for (const auto& field : wanted->fields()) {
            const auto member = seen == id ? static_cast<const arrow::StructType&>(*sampled).GetFieldByName(field->name()) : nullptr;
            fields.push_back(arrow::field(field->name(), json_parse_type(field->type(), member == nullptr ? nullptr : member->type())));
        }
        return arrow::struct_(fields);
    }
    if (id == arrow::Type::MAP && entry_value_type(*wanted) != nullptr) {
        const type_ptr values = json_parse_type(entry_value_type(*wanted), seen == arrow::Type::MAP ? entry_value_type(*sampled) : nullptr);
        return arrow::list(arrow::struct_({arrow::field("key", arrow::utf8()), arrow::field("value", values)}));
    }
    if (arrow::is_list_like(id)) {
        return arrow::list(json_parse_type(wanted->field(0)->type(), seen == arrow::Type::LIST ? sampled->field(0)->type() : nullptr));
    }
    if (arrow::is_decimal(id) || id == arrow::Type::NA) return wanted;
    if (is_uuid(*wanted) || arrow::is_string(id)) return arrow::utf8();
    if (seen == arrow::Type::STRING) return arrow::is_base_binary_like(id) ? wanted : sampled;
    if (arrow::is_temporal(id))
        return arrow::is_integer(seen) ? (wanted->bit_width() == 32 ? arrow::int32() : arrow::int64()) : arrow::utf8();
    if (arrow::is_integer(id) && seen == arrow::Type::DOUBLE) return arrow::decimal256(76, 30);  // 3.0 is a whole number
    return id == arrow::Type::HALF_FLOAT ? arrow::float32() : wanted;
}

/// Arrow's parser miscounts the elements of a list that has only nulls.
inline void correct_null_lists(arrow::ArrayData& values) {
    if (values.type->id() == arrow::Type::LIST && values.length > 0 && values.child_data[0]->type->id() == arrow::Type::NA) {
        values.child_data[0] = arrow::NullArray(values.GetValues<std::int32_t>(1)[values.length]).data();
    }
    for (const auto& child : values.child_data) correct_null_lists(*child);
}

/// Returns true if one of the doubles, at any depth, is so large that it may be a rounded integer.
inline bool has_large_doubles(const arrow::ArrayData& values) {
    if (values.type->id() != arrow::Type::DOUBLE)
        return std::ranges::any_of(values.child_data, [](const auto& each) { return has_large_doubles(*each); });
    const auto* const first = values.GetValues<double>(1);
    return std::any_of(first, first + values.length, [](double each) { return std::abs(each) >= 0x1p53; });
}

/// Returns an integer that no double holds among values that Arrow has parsed but not converted to `type`, or an empty string.
inline std::string rounded_integer(const std::shared_ptr<arrow::ArrayData>& parsed, const arrow::DataType& type) {
    if (type.id() == arrow::Type::DOUBLE && parsed->type->id() == arrow::Type::DICTIONARY) {
        const arrow::DictionaryArray numbers(parsed);
        const auto& texts = static_cast<const arrow::StringArray&>(*numbers.dictionary());
        for (std::int64_t i = 0; i < numbers.length(); ++i) {
            if (numbers.IsValid(i) && is_rounded_as_double(texts.GetView(numbers.GetValueIndex(i))))
                return texts.GetString(numbers.GetValueIndex(i));
        }
    }
    for (std::size_t i = 0; i < std::min(parsed->child_data.size(), type.fields().size()); ++i) {
        if (std::string found = rounded_integer(parsed->child_data[i], *type.fields()[i]->type()); !found.empty()) return found;
    }
    return {};
}

class json_reader final : public line_format_reader {
public:
    /// Without a row type, every column of the source is parsed, so that a field that is not among them is noticed.
    json_reader(const split& part, const file_request& request, const arrow::Schema& all_columns, const source& from)
        : line_format_reader(part, request), m_has_row_type(!from.row_schema.empty()) {
        const schema_ptr sampled = load_schema(part.details.substr(1));
        arrow::FieldVector fields;
        for (const auto& field : m_has_row_type ? request.columns->fields() : all_columns.fields()) {
            const int index = find_column(*sampled, field->name());
            const auto own = index < 0 ? field : sampled->field(index);
            const bool is_taken = own->name() != field->name() && all_columns.GetFieldIndex(own->name()) >= 0;
            if (is_taken) continue;
            fields.push_back(arrow::field(own->name(), json_parse_type(field->type(), index < 0 ? nullptr : settled_type(own->type()))));
            m_wanted.push_back(field->WithName(own->name()));
        }
        m_options.explicit_schema = arrow::schema(std::move(fields));
        m_options.unexpected_field_behavior =
            m_has_row_type ? arrow::json::UnexpectedFieldBehavior::Ignore : arrow::json::UnexpectedFieldBehavior::Error;
    }

private:
    batch decode(const std::vector<text_line>& lines) override {
        std::vector<text_line> records = json_records(lines);
        arrow::RecordBatchVector parsed;
        auto run = records.begin();
        for (auto record = run; record != records.end(); ++record) {
            const bool is_text = arrow::util::ValidateUTF8(record->text);
            if (is_text && is_one_object(record->text)) continue;
            parse_run({run, record}, parsed);
            run = record + 1;
            reject(*record, is_text ? not_an_object(record->text) : std::string(not_utf8));
        }
        parse_run({run, records.end()}, parsed);
        if (parsed.empty()) return nullptr;
        return parsed.size() == 1 ? parsed.front() : value_of(arrow::ConcatenateRecordBatches(parsed));
    }

    /// The status is a TypeError if its message is complete.
    arrow::Result<batch> convert(std::span<const text_line> records) const {
        const arrow::Result<batch> rows = arrow::json::ParseOne(m_options, json_text(records));
        if (!rows.ok()) return rows.status().IsTypeError() ? arrow::Status::Invalid(rows.status().message()) : rows.status();
        arrow::ArrayDataVector columns = (*rows)->column_data();
        for (const auto& column : columns) correct_null_lists(*column);
        if (const arrow::Status status = (*rows)->ValidateFull(); !status.ok()) return status;
        if (std::ranges::any_of(columns, [](const auto& each) { return has_large_doubles(*each); })) {
            if (const arrow::Status status = check_integers(records); !status.ok()) return status;
        }
        arrow::FieldVector fields = (*rows)->schema()->fields();
        for (std::size_t i = 0; i < columns.size(); ++i) {
            columns[i] = with_maps(columns[i], *m_wanted.at(i)->type());
            if (columns[i] == nullptr)
                return arrow::Status::TypeError("an entry of ", in_quotes(fields[i]->name()), " has no key; give it one");
            fields[i] = fields[i]->WithType(columns[i]->type);
        }
        return arrow::RecordBatch::Make(arrow::schema(std::move(fields)), (*rows)->num_rows(), std::move(columns));
    }

    arrow::Status check_integers(std::span<const text_line> records) const {
        std::unique_ptr<arrow::json::BlockParser> parser;
        array_ptr parsed;
        check(arrow::json::BlockParser::Make(m_options, &parser));
        check(parser->Parse(json_text(records)));
        check(parser->Finish(&parsed));
        for (std::size_t i = 0; i < m_wanted.size(); ++i) {
            const arrow::Field& field = *m_options.explicit_schema->fields()[i];
            const std::string number = rounded_integer(parsed->data()->child_data.at(i), *field.type());
            if (number.empty()) continue;
            return arrow::Status::TypeError("column ", in_quotes(field.name()), " has the type ", field.type()->ToString(),
                                            ", which would round the integer ", number.substr(0, 100), "; declare another type, as in ",
                                            in_quotes(field.name() + (field.type()->num_fields() == 0 ? "=int64" : "=string")),
                                            ", in column_types or the row type");
        }
        return arrow::Status::OK();
    }

    /// Most records need no change. If some do not fit, or may have lost a field to its letter case, all are rewritten.
    void parse_run(std::span<text_line> records, arrow::RecordBatchVector& parsed) {
        if (records.empty()) return;
        const arrow::FieldVector& columns = m_options.explicit_schema->fields();
        if (count_maps(columns) == 0) {
            const arrow::Result<batch> rows = convert(records);
            const auto has_nulls = [](const array_ptr& each) { return each->null_count() != 0; };
            if (rows.ok() && (!m_has_row_type || std::ranges::none_of((*rows)->columns(), has_nulls))) return take(records, *rows, parsed);
        }
        json_rewriter rewriter({arrow::Type::STRING, m_has_row_type});
        rewriter.apply(columns, records);
        parse(records, parsed);
    }

    void take(std::span<const text_line> records, const batch& rows, arrow::RecordBatchVector& parsed) {
        parsed.push_back(rows);
        for (const text_line& record : records) keep(record);
    }

    /// Finds bad records by bisection.
    void parse(std::span<const text_line> records, arrow::RecordBatchVector& parsed) {
        if (records.empty()) return;
        const arrow::Result<batch> rows = convert(records);
        const arrow::Status& status = rows.status();
        if (status.IsOutOfMemory()) check(status);
        if (status.ok()) {
            take(records, *rows, parsed);
        } else if (records.size() == 1) {
            reject(records.front(), status.IsTypeError() ? status.message() : explain(records, status));
        } else {
            parse(records.first(records.size() / 2), parsed);
            parse(records.subspan(records.size() / 2), parsed);
        }
    }

    static std::string not_an_object(std::string_view line) {
        if (line.starts_with('['))
            return "the line starts a JSON array, but JSON Lines has one object per line; convert it with `jq -c '.[]'`";
        if (line == "{") return "the object spans several lines, but JSON Lines has one object per line; convert it with `jq -c .`";
        return "the line is not one complete JSON object of at most 100 levels; correct or remove it";
    }

    /// Returns the path of a field of `found` that `known` lacks, or an empty string.
    static std::string unknown_field(const arrow::DataType& found, const arrow::DataType& known) {
        if (found.id() != known.id()) return {};
        if (found.id() == arrow::Type::LIST) return unknown_field(*found.field(0)->type(), *known.field(0)->type());
        for (const auto& field : found.fields()) {
            const auto match = static_cast<const arrow::StructType&>(known).GetFieldByName(field->name());
            if (match == nullptr) return field->name();
            if (const std::string inner = unknown_field(*field->type(), *match->type()); !inner.empty()) return field->name() + "." + inner;
        }
        return {};
    }

    static std::string message_of(const arrow::Status& status) {
        std::string message = status.message();
        if (message.starts_with("JSON parse error: ")) message.erase(0, message.find(':') + 2);
        if (const std::size_t row = message.rfind(" in row "); row != std::string::npos) message.resize(row);
        return message;
    }

    /// Rewrites a message such as "Column(/a/[]/b) changed from string to array". Returns an empty string for any other.
    static std::string explain_conflict(const std::string& message) {
        constexpr std::string_view start = "Column(/";
        const std::size_t end = message.rfind(") ");
        if (!message.starts_with(start) || end == std::string::npos) return {};
        const std::string path = message.substr(start.size(), end - start.size());
        std::string field;
        for (const std::string_view name : arrow::internal::SplitString(path, '/'))
            field.append(field.empty() || name == "[]" ? "" : ".").append(name);
        if (message.ends_with("twice")) return "the field " + in_quotes(field) + " occurs twice in one object; remove or rename one";
        const std::string column = path.substr(0, path.find('/'));
        return "the type of the field " + in_quotes(field) + message.substr(end + 1) + "; give it one type, or declare " +
               in_quotes(column + "=string") + (path == column + "/[]/value" ? " or " + in_quotes(column + "=map<string,string>") : "") +
               " in column_types to read it as JSON text";
    }

    std::string explain(std::span<const text_line> record, const arrow::Status& status) const {
        const std::string message = message_of(status);
        const schema_ptr found = json_columns(record);
        if (found == nullptr) {
            const std::string alone = message_of(arrow::json::ParseOne(arrow::json::ParseOptions::Defaults(), json_text(record)).status());
            if (std::string conflict = explain_conflict(message); !conflict.empty()) return conflict;
            if (std::string conflict = explain_conflict(alone); !conflict.empty()) return conflict;
            return "the line is not valid JSON (" + alone + "); correct or remove it";
        }
        if (message.find("unexpected field") != std::string::npos) {
            const std::string name =
                unknown_field(arrow::StructType(found->fields()), arrow::StructType(m_options.explicit_schema->fields()));
            return "the field " + in_quotes(name) + " is not among the inferred columns; " +
                   (name.find('.') == std::string::npos ? "declare it in column_types, as in " + in_quotes(name + "=string") + ", or "
                                                        : "") +
                   "read with a row type";
        }
        for (const auto& field : m_options.explicit_schema->fields()) {
            arrow::json::ParseOptions one = m_options;
            one.explicit_schema = arrow::schema({field});
            one.unexpected_field_behavior = arrow::json::UnexpectedFieldBehavior::Ignore;
            const auto own = found->GetFieldByName(field->name());
            if (own == nullptr || arrow::json::ParseOne(one, json_text(record)).ok()) continue;
            return "column " + in_quotes(field->name()) + " has the type " + field->type()->ToString() + ", but this value is " +
                   own->type()->ToString() + " (" + message + "); correct the value, or declare the type in column_types or the row type";
        }
        return "the line cannot be read (" + message + "); correct or remove it";
    }

    bool m_has_row_type;
    arrow::FieldVector m_wanted;  // the parsed columns, with their final types
    arrow::json::ParseOptions m_options;
};

}  // namespace covey::data::detail::io
