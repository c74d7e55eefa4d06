// Reading a split: turns the batches of a file's own columns into batches of the source's schema.
#pragma once

#include <covey/data/impl/io/inspection.ipp>
#include <covey/data/impl/io/json_reader.ipp>

#include <arrow/array/concatenate.h>
#include <arrow/compare.h>

namespace covey::data::detail::io {

inline array_ptr list_elements(const arrow::Array& lists) {
    array_ptr elements;
    visit_lists(lists, [&elements](const auto& typed) { elements = value_of(typed.Flatten()); });
    return elements;
}

[[noreturn]] inline void fail_null(const std::string& column) {
    throw data_error("column " + in_quotes(column) + " is null or missing; fill in the value, or make the member of the row type optional");
}

/// Throws if a cast has made a change that Arrow's safe casts allow: rounding a double, dropping a time of day, turning 2 into true, or
/// leaving a null in a nested field that is not nullable.
inline void check_cast(const array_ptr& before, const array_ptr& after, const std::string& column) {
    const arrow::Type::type from = before->type_id();
    const arrow::Type::type to = after->type_id();
    if (before->type()->Equals(*after->type())) return;
    if (arrow::is_list(from) && arrow::is_list(to)) {
        const array_ptr elements = list_elements(*after);
        if (!after->type()->field(0)->nullable() && elements->null_count() > 0) fail_null(column + "[]");
        check_cast(list_elements(*before), elements, column);
    } else if (from == arrow::Type::STRUCT && to == arrow::Type::STRUCT) {
        for (int i = 0; i < after->num_fields(); ++i) {
            const arrow::Field& field = *after->type()->field(i);
            const array_ptr member = value_of(static_cast<const arrow::StructArray&>(*after).GetFlattenedField(i));
            const std::string name = column + "." + field.name();
            if (!field.nullable() && member->null_count() > after->null_count()) fail_null(name);
            const int index = static_cast<const arrow::StructType&>(*before->type()).GetFieldIndex(field.name());
            if (index >= 0) check_cast(value_of(static_cast<const arrow::StructArray&>(*before).GetFlattenedField(index)), member, name);
        }
    } else if ((arrow::is_floating(from) && arrow::is_floating(to) && after->type()->bit_width() < before->type()->bit_width()) ||
               (arrow::is_numeric(from) && to == arrow::Type::BOOL) ||
               (from == arrow::Type::TIMESTAMP && arrow::is_temporal(to) && to != from) ||
               (arrow::is_floating(from) && arrow::is_decimal(to) && to != arrow::Type::DECIMAL128)) {
        const arrow::Result<array_ptr> back = arrow::compute::Cast(*after, before->type());
        if (back.ok() && (*back)->Equals(*before, arrow::EqualOptions().nans_equal(true))) return;
        throw data_error("column " + in_quotes(column) + " has the type " + before->type()->ToString() + ", and reading it as " +
                         after->type()->ToString() + " would change its value; read it with its own type");
    }
}

}  // namespace covey::data::detail::io

COVEY_INLINE covey::data::detail::array_ptr covey::data::detail::cast_exactly(const array_ptr& values, const type_ptr& type,
                                                                              const std::string& name) {
    array_ptr cast = cast_column(values, type, name);
    io::check_cast(values, cast, name);
    return cast;
}

namespace covey::data::detail::io {

class split_reader final : public batch_reader {
public:
    split_reader(const source& from, file_format format, const split& part, const scan_request& request)
        : m_file(part.file),
          m_all_columns(request.schema),
          m_batch_bytes(request.batch_bytes > 0 ? request.batch_bytes : 1 << 20),
          m_skipped(from.on_bad_input == bad_input::skip ? request.skipped : nullptr) {
        try {
            // A row type may refuse a null in a row that a test would hide.
            file_request wanted{plan_columns(from, request), m_batch_bytes, m_skipped, from.row_schema.empty() ? request.tests : nullptr};
            const bool wants_index = part.index && find_column(*wanted.columns, part.index->name) >= 0;
            if (wants_index) wanted = {wanted.columns, m_batch_bytes};
            switch (format) {
                case file_format::parquet: m_reader = std::make_unique<parquet_reader>(part, wanted); break;
                case file_format::csv: m_reader = open_csv(from, part, wanted); break;
                case file_format::json_lines: m_reader = std::make_unique<json_reader>(part, wanted, *m_all_columns, from); break;
                case file_format::ipc: m_reader = std::make_unique<ipc_reader>(part, wanted); break;
                case file_format::text: m_reader = std::make_unique<text_reader>(part, wanted); break;
                case file_format::binary:
                case file_format::documents: m_reader = std::make_unique<whole_file_reader>(part, wanted, format); break;
                case file_format::tar: m_reader = open_tar(part, wanted); break;
                default: throw std::invalid_argument("the split has no file format");
            }
            if (wants_index) m_reader = std::make_unique<indexed_reader>(std::move(m_reader), *part.index, part.first_row);
        } catch (const std::exception& error) {
            give_up(error);
        }
    }

    batch next() override {
        while (m_reader != nullptr) {
            try {
                if (m_own == nullptr || m_used == m_own->num_rows()) {
                    if (!read_own()) break;
                    continue;
                }
                m_begin = std::exchange(m_used, std::min(m_used + m_step, m_own->num_rows()));
                m_converted.clear();
                if (batch rows = convert_range(m_begin, m_used - m_begin)) return rows;
            } catch (const std::exception& error) {
                give_up(error);
            }
        }
        return nullptr;
    }

    std::string position(std::int64_t row) const override {
        return m_reader->position(m_converted.empty() ? m_begin + row : m_converted.at(static_cast<std::size_t>(row)));
    }

private:
    struct column {
        std::shared_ptr<arrow::Scalar> constant;  // set if the value comes from the file's path
        bool is_required = false;
        int own_index = -1;
        array_ptr repeated;  // the constant or null, for reuse
    };

    /// Returns the columns to read from the file.
    schema_ptr plan_columns(const source& from, const scan_request& request) {
        const schema_ptr row = load_schema(from.row_schema);
        const schema_ptr from_path = path_columns(from, m_file);
        arrow::FieldVector fields;
        arrow::FieldVector wanted;
        std::set<int> seen;
        for (const int index : request.columns) {
            const auto& field = fields.emplace_back(m_all_columns->field(index));
            column& plan = m_columns.emplace_back();
            const auto member = row == nullptr ? nullptr : row->GetFieldByName(field->name());
            plan.is_required = member != nullptr && !member->nullable();
            if (const int key = match(*from_path, field->name()); key < 0) {
                if (seen.insert(index).second) wanted.push_back(field);
            } else if (key < std::ssize(m_file.partition_values)) {
                plan.constant = partition_scalar(m_file, m_file.partition_values[static_cast<std::size_t>(key)], field->type());
                if (plan.is_required && !plan.constant->is_valid) fail_null(field->name());
            } else {
                plan.constant = partition_scalar(m_file, {field->name(), path_text(m_file.path)}, field->type());
            }
            if (plan.constant != nullptr) {
                const bool is_text = plan.constant->is_valid && arrow::is_base_binary_like(field->type()->id());
                m_constant_bytes += 8 + (is_text ? static_cast<const arrow::BaseBinaryScalar&>(*plan.constant).value->size() : 0);
            }
        }
        m_schema = arrow::schema(std::move(fields));
        return arrow::schema(std::move(wanted));
    }

    /// Like find_column, but a name in another letter case does not match if the source has it as a column of its own.
    int match(const arrow::Schema& own, const std::string& name) const {
        const int index = find_column(own, name);
        if (index < 0 || own.field(index)->name() == name) return index;
        return m_all_columns->GetFieldIndex(own.field(index)->name()) < 0 ? index : -1;
    }

    bool read_own() {
        m_own.reset();
        m_own = m_reader->next();
        m_used = 0;
        if (m_own == nullptr) {
            m_reader.reset();
            return false;
        }
        if (m_own->schema() != m_own_schema && (m_own_schema == nullptr || !m_own->schema()->Equals(*m_own_schema))) bind_columns();
        const std::int64_t bytes = bytes_of(*m_own) + m_constant_bytes * m_own->num_rows();
        const std::int64_t pieces = bytes / 2 > m_batch_bytes ? (bytes + m_batch_bytes - 1) / m_batch_bytes : 1;
        m_step = std::clamp<std::int64_t>((m_own->num_rows() + pieces - 1) / pieces, 1, batch_rows_max);
        return true;
    }

    /// Throws if no row of the file can be converted.
    void bind_columns() {
        m_own_schema = m_own->schema();
        for (int i = 0; i < m_schema->num_fields(); ++i) {
            column& plan = m_columns[static_cast<std::size_t>(i)];
            const arrow::Field& field = *m_schema->field(i);
            if (plan.constant != nullptr) continue;
            plan.own_index = match(*m_own_schema, field.name());
            if (plan.own_index < 0 && plan.is_required) fail_missing_column(m_file, field.name(), "");
            if (plan.own_index < 0) continue;
            const type_ptr own = plain_type(m_own_schema->field(plan.own_index)->type());
            if (own->id() == arrow::Type::NA || own->Equals(*field.type())) continue;
            if (arrow::is_string(own->id()) && arrow::is_time(field.type()->id())) continue;
            if (arrow::compute::CanCast(*storage_type(own), *storage_type(field.type()))) continue;
            fail(m_file.path, "column " + in_quotes(field.name()) + " has the type " + own->ToString() + " and cannot be read as " +
                                  field.type()->ToString() + "; read it with its own type");
        }
    }

    /// With `compact`, the rows are copied first, because a cast of a nested slice may look at values outside it.
    batch convert(std::int64_t begin, std::int64_t count, bool compact) {
        arrow::ArrayVector arrays;
        arrays.reserve(m_columns.size());
        for (column& plan : m_columns) {
            const arrow::Field& field = *m_schema->field(static_cast<int>(arrays.size()));
            array_ptr values = plan.own_index < 0 ? nullptr : m_own->column(plan.own_index);
            if (values == nullptr || values->type_id() == arrow::Type::NA) {
                if (plan.repeated == nullptr || plan.repeated->length() < count) {
                    plan.repeated =
                        plan.constant != nullptr ? repeat(*plan.constant, count) : value_of(arrow::MakeArrayOfNull(field.type(), count));
                }
                values = plan.repeated->Slice(0, count);
            } else if (count < values->length()) {
                values = values->Slice(begin, count);
            }
            if (!values->type()->Equals(*field.type())) {
                if (compact) values = value_of(arrow::Concatenate({values}));
                values = cast_exactly(cast_column(values, plain_type(values->type()), field.name()), field.type(), field.name());
            }
            if (plan.is_required && values->null_count() > 0) fail_null(field.name());
            arrays.push_back(std::move(values));
        }
        return arrow::RecordBatch::Make(m_schema, count, std::move(arrays));
    }

    /// Returns the rows that can be converted, or null if there are none.
    batch convert_range(std::int64_t begin, std::int64_t count) {
        try {
            return convert(begin, count, false);
        } catch (const data_error&) {
            arrow::RecordBatchVector good;
            bisect(begin, count, good);
            return good.empty() ? nullptr : value_of(arrow::ConcatenateRecordBatches(good));
        }
    }

    void bisect(std::int64_t begin, std::int64_t count, arrow::RecordBatchVector& good) {
        try {
            good.push_back(convert(begin, count, true));
            for (std::int64_t row = begin; row < begin + count; ++row) m_converted.push_back(row);
            return;
        } catch (const data_error& error) {
            if (count == 1) return report(m_skipped, {m_file.path, m_reader->position(begin), error.where().cause});
        }
        bisect(begin, count / 2, good);
        bisect(begin + count / 2, count - count / 2, good);
    }

    /// Throws the error, or skips the rest of the split.
    void give_up(const std::exception& error) {
        bad_record record = blame_contents(m_file, error);
        if (m_skipped != nullptr && !record.position.empty()) record.cause += " (the rest of this part of the file is skipped too)";
        report(m_skipped, std::move(record));
        m_reader.reset();
    }

    input_file m_file;
    schema_ptr m_all_columns;
    std::int64_t m_batch_bytes;
    std::vector<bad_record>* m_skipped;
    schema_ptr m_schema;
    std::vector<column> m_columns;
    std::int64_t m_constant_bytes = 0;  // per row
    std::unique_ptr<batch_reader> m_reader;
    schema_ptr m_own_schema;
    batch m_own;  // the last batch of the file, of which m_used rows are converted, m_step at a time
    std::int64_t m_used = 0;
    std::int64_t m_step = 1;
    std::int64_t m_begin = 0;               // the row of m_own at which the last result starts
    std::vector<std::int64_t> m_converted;  // its rows, if some were left out
};

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE std::unique_ptr<batch_reader> open_split(const source& from, file_format format, const split& part,
                                                      const scan_request& request) {
    initialize_arrow();
    return std::make_unique<io::split_reader>(from, format, part, request);
}

}  // namespace covey::data::detail
