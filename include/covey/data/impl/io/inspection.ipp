// The splits and the schema of a source.
#pragma once

#include <covey/data/detail/value_kinds.hpp>
#include <covey/data/impl/io/column_types.ipp>
#include <covey/data/impl/io/ipc_reader.ipp>
#include <covey/data/impl/io/json_schema.ipp>
#include <covey/data/impl/io/pandas_metadata.ipp>
#include <covey/data/impl/io/parquet_reader.ipp>
#include <covey/data/impl/io/tar_reader.ipp>

namespace covey::data::detail::io {

/// Returns the columns that every file has from its path.
inline schema_ptr path_columns(const source& from, const input_file& file) {
    arrow::FieldVector fields;
    for (const auto& entry : file.partition_values) fields.push_back(arrow::field(entry.first, arrow::utf8()));
    if (!from.path_column.empty()) fields.push_back(arrow::field(from.path_column, arrow::utf8()));
    return arrow::schema(std::move(fields));
}

[[noreturn]] inline void fail_missing_column(const input_file& file, const std::string& name, const std::string& detail) {
    fail(file.path,
         "the file has no column " + in_quotes(name) + detail + "; correct the name, or make the member of the row type optional");
}

class file_inspector {
public:
    file_inspector(const source& from, const listing& files, std::int64_t split_bytes, const arrow_expression* filter,
                   std::optional<ranking> order)
        : m_from(from),
          m_format(files.format),
          m_split_bytes(std::max<std::int64_t>(split_bytes, 1)),
          m_row(load_schema(from.row_schema)),
          m_table(load_schema(files.schema)),
          m_order(std::move(order)) {
        if (filter != nullptr) add_conjuncts(*filter, m_conjuncts);
        const schema_ptr declared = declared_types(from);
        arrow::FieldVector fixed = declared->fields();
        if (m_table != nullptr) {
            for (const auto& field : m_table->fields()) {
                if (find_column(*declared, field->name()) < 0) fixed.push_back(field);
            }
        }
        m_fixed = arrow::schema(std::move(fixed));
    }

    const std::vector<arrow_expression>& conjuncts() const { return m_conjuncts; }

    /// Returns a file's layout, with plain types.
    file_layout inspect(const input_file& file) const {
        file_layout layout = read_layout(file);
        if (layout.schema == nullptr) return layout;
        if (m_format == file_format::parquet || m_format == file_format::ipc) apply_metadata(file, layout);
        for (const auto& field : layout.schema->fields()) {
            if (layout.schema->GetFieldIndex(field->name()) >= 0) continue;
            fail(file.path, "the file has two columns named " + in_quotes(field->name()) + "; rename one");
        }
        if (m_row == nullptr) return layout;
        const schema_ptr from_path = path_columns(m_from, file);
        for (const auto& field : m_row->fields()) {
            if (field->nullable() || find_column(*layout.schema, field->name()) >= 0 || find_column(*from_path, field->name()) >= 0)
                continue;
            fail_missing_column(file, field->name(), " (its columns are " + describe(*layout.schema) + ")");
        }
        return layout;
    }

private:
    void apply_metadata(const input_file& file, file_layout& layout) const {
        const nlohmann::json frame = pandas_frame(*layout.schema);
        schema_ptr columns = with_periods_marked(frame, *plain_schema(*layout.schema));
        if (const std::optional<range_index> index = file.deleted ? std::nullopt : find_range_index(frame, *columns, layout.rows)) {
            // No statistics know the index, and only Parquet tells where a split begins.
            layout = m_format == file_format::ipc ? inspect_ipc(file, INT64_MAX)
                                                  : inspect_parquet(file, m_split_bytes, {}, *m_fixed, m_table, {});
            for (split& each : layout.splits) each.index = index;
            columns = value_of(columns->AddField(columns->num_fields(), arrow::field(index->name, arrow::int64())));
        }
        layout.schema = std::move(columns);
    }

    file_layout read_layout(const input_file& file) const {
        switch (m_format) {
            case file_format::parquet: return inspect_parquet(file, m_split_bytes, m_conjuncts, *m_fixed, m_table, m_order);
            case file_format::csv: return inspect_csv(m_from, file, m_split_bytes);
            case file_format::json_lines: return inspect_json(m_from, file, m_split_bytes);
            case file_format::ipc: return inspect_ipc(file, m_split_bytes);
            case file_format::text: return {text_schema(), split_lines(file, m_split_bytes)};
            case file_format::binary: return inspect_whole(file, binary_schema());
            case file_format::documents: return inspect_whole(file, document_schema());
            case file_format::tar: return inspect_tar(file, m_split_bytes);
            default: throw std::invalid_argument("the listing has no file format");
        }
    }

    const source& m_from;
    file_format m_format;
    std::int64_t m_split_bytes;
    schema_ptr m_row;
    schema_ptr m_table;
    std::optional<ranking> m_order;
    schema_ptr m_fixed;
    std::vector<arrow_expression> m_conjuncts;
};

/// The union of the columns of files, by name, and then by name in any letter case if the types go together.
class column_union {
public:
    /// The types of the columns in `fixed` do not depend on the files.
    column_union(file_format format, std::vector<schema_ptr> fixed)
        : m_is_csv(format == file_format::csv), m_is_json(format == file_format::json_lines), m_fixed(std::move(fixed)) {}

    void add(const std::string& file, const arrow::Schema& own) {
        const arrow::Schema earlier(m_fields);
        for (auto field : own.fields()) {
            const type_ptr fixed = fixed_type(field->name());
            if (fixed != nullptr && !m_is_csv && !m_is_json) field = arrow::field(field->name(), fixed);
            const bool has_own_type = !m_is_csv && fixed == nullptr;
            int index = earlier.GetFieldIndex(field->name());
            if (index < 0) {
                index = find_column(earlier, field->name());
                const bool is_another = index >= 0 && (own.GetFieldIndex(earlier.field(index)->name()) >= 0 ||
                                                       (has_own_type && !go_together(earlier.field(index)->type(), field->type())));
                if (is_another) index = -1;
            }
            if (index >= 0) {
                merge(static_cast<std::size_t>(index), file, *field);
            } else {
                m_origins.emplace_back(file, field->type());
                m_fields.push_back(std::move(field));
            }
        }
    }

    const arrow::FieldVector& fields() const { return m_fields; }

    /// Returns the fields with their final types. `table` is null, or has types with which text is parsed.
    arrow::FieldVector settled(const schema_ptr& table) const {
        arrow::FieldVector all = m_fields;
        for (auto& field : all) {
            const int index = table == nullptr ? -1 : find_column(*table, field->name());
            type_ptr type = fixed_type(field->name());
            if (type == nullptr && index >= 0 && can_parse_as(*field, *table->field(index)->type())) type = table->field(index)->type();
            if (type != nullptr) {
                field = arrow::field(field->name(), type);
            } else if (m_is_json) {
                const bool is_mixed = field->type()->Equals(*mixed_type());
                field = arrow::field(field->name(), settled_type(field->type()),
                                     is_mixed ? arrow::key_value_metadata({mixed_key}, {""}) : nullptr);
            }
        }
        return all;
    }

private:
    type_ptr fixed_type(const std::string& name) const {
        type_ptr type;
        for (const schema_ptr& fixed : m_fixed) {
            if (const int index = find_column(*fixed, name); index >= 0) type = fixed->field(index)->type();
        }
        return type;
    }

    bool go_together(const type_ptr& left, const type_ptr& right) const {
        return m_is_json ? !merged_json_type(left, right)->Equals(*mixed_type()) : merged_type(left, right) != nullptr;
    }

    /// The output converts the other columns itself, such as times to its zone.
    bool can_parse_as(const arrow::Field& own, const arrow::DataType& type) const {
        if ((!m_is_csv && !m_is_json) || type.id() == arrow::Type::NA || type.num_fields() != 0) return false;
        if (arrow::is_string(type.id()) || own.type()->id() == arrow::Type::NA) return true;
        if (m_is_json) return is_number(type) && (is_number(*own.type()) || own.type()->Equals(*mixed_type()));
        return !value_kinds::of(own).has_values() || is_number(type) || type.id() == arrow::Type::BOOL;
    }

    void merge(std::size_t index, const std::string& file, const arrow::Field& added) {
        std::shared_ptr<arrow::Field>& field = m_fields[index];
        if (m_is_csv) {
            value_kinds both = value_kinds::of(*field);
            both.add(value_kinds::of(added));
            field = both.field(field->name());
            return;
        }
        const type_ptr& type = added.type();
        if (added.HasMetadata()) field = field->WithMetadata(added.metadata());
        const type_ptr common = m_is_json ? merged_json_type(field->type(), type) : merged_type(field->type(), type);
        if (common == nullptr) {
            fail(file, "column " + in_quotes(field->name()) + " has the type " + type->ToString() + " here and " +
                           m_origins[index].second->ToString() + " in " + m_origins[index].first +
                           "; declare one type in column_types, or read the files separately");
        }
        if (common->Equals(*field->type())) return;
        field = field->WithType(common);
        m_origins[index] = {file, type};
    }

    bool m_is_csv;
    bool m_is_json;
    std::vector<schema_ptr> m_fixed;
    arrow::FieldVector m_fields;
    std::vector<std::pair<std::string, type_ptr>> m_origins;  // the file that last changed each column's type
};

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE inspection inspect_files(const source& from, const listing& files, std::int64_t split_bytes,
                                      const arrow::compute::Expression* filter, const std::optional<ranking>& order) {
    initialize_arrow();
    const io::file_inspector inspector(from, files, split_bytes, filter, order);
    const io::partition_pruner pruner(inspector.conjuncts(), io::partition_schema(from, files));
    inspection result;
    std::set<std::string> seen;
    const auto add_schema = [&](const input_file& file, const schema_ptr& schema) {
        std::string saved = save_schema(schema);
        if (schema != nullptr && seen.insert(saved).second) result.schemas.emplace_back(file.path, std::move(saved));
    };
    const io::file_inspector without_splits(from, files, std::numeric_limits<std::int64_t>::max() / 2, nullptr, {});
    const bool is_schema_known = !files.schema.empty() || !from.row_schema.empty();
    for (const input_file& file : files.files) {
        bool is_excluded = false;
        try {
            is_excluded = !pruner.keeps(file);
            if (is_excluded && is_schema_known) continue;
            file_layout layout = (is_excluded ? without_splits : inspector).inspect(file);
            add_schema(file, layout.schema);
            if (is_excluded) continue;
            std::ranges::move(layout.splits, std::back_inserter(result.splits));
            result.notes.merge(layout.notes);
        } catch (const std::exception& error) {
            bad_record record = io::blame_contents(file, error);  // throws if the storage has failed
            if (!is_excluded) io::report(from.on_bad_input == bad_input::skip ? &result.skipped : nullptr, std::move(record));
        }
    }
    return result;
}

COVEY_INLINE void check_headers(const source& from, const listing& files, const std::vector<std::pair<std::string, std::string>>& schemas) {
    if (files.format != file_format::csv || from.csv.header != csv_header::automatic) return;
    const std::string remedy = "; add the header, or set csv.header to absent if no file has one, or to present if all do";
    const schema_ptr row = load_schema(from.row_schema);
    std::set<std::string> names;
    std::map<int, const std::string*> by_width;  // the first file with so many columns
    for (const auto& [file, saved] : schemas) {
        const schema_ptr own = load_schema(saved);
        bool shares_name = false;
        std::set<std::string> added;
        for (const auto& field : own->fields()) added.insert(arrow::internal::AsciiToLower(field->name()));
        for (const std::string& name : added) shares_name = !names.insert(name).second || shares_name;
        const auto [like, is_new_width] = by_width.emplace(own->num_fields(), &file);
        if (!shares_name && !is_new_width && !added.empty())
            io::fail(file, "its first line has none of the column names of " + *like->second + ", so one may lack its header" + remedy);
        const auto is_there = [&own](const auto& field) { return find_column(*own, field->name()) >= 0; };
        if (row != nullptr && !added.empty() && own->num_fields() == row->num_fields() && std::ranges::none_of(row->fields(), is_there))
            io::fail(file, "its first line names no field of the row type" + remedy);
    }
}

COVEY_INLINE united_columns unite_columns(const source& from, const listing& files,
                                          const std::vector<std::pair<std::string, std::string>>& schemas, const std::string& table_types) {
    if (!from.row_schema.empty()) return {plain_schema(*load_schema(from.row_schema))};
    const schema_ptr declared = declared_types(from);
    const schema_ptr partitions = io::partition_schema(from, files);
    io::column_union columns(files.format, {partitions, declared});
    if (!files.schema.empty()) {
        columns.add({}, *load_schema(files.schema));
    } else {
        for (const auto& [file, saved] : schemas) columns.add(file, *load_schema(saved));
    }
    const bool is_empty = columns.fields().empty() && !files.empty_schema.empty();
    arrow::FieldVector fields = is_empty ? load_schema(files.empty_schema)->fields() : columns.settled(load_schema(table_types));
    for (auto& field : fields) {
        if (const int index = find_column(*declared, field->name()); is_empty && index >= 0)
            field = field->WithType(declared->field(index)->type());
    }
    const arrow::Schema in_files(fields);
    for (const auto& field : partitions->fields()) {
        const int index = find_column(in_files, field->name());
        if (index < 0) fields.push_back(field);
        if (index >= 0 && field->HasMetadata()) fields.begin()[index] = in_files.field(index)->WithMetadata(field->metadata());
    }
    if (!from.path_column.empty()) {
        if (arrow::Schema(fields).GetFieldIndex(from.path_column) >= 0) {
            throw data_error("path_column: the source already has a column " + io::in_quotes(from.path_column) + "; choose another name");
        }
        fields.push_back(arrow::field(from.path_column, arrow::utf8()));
    }
    const schema_ptr result = arrow::schema(std::move(fields));
    for (const auto& field : declared->fields()) {
        if (in_files.num_fields() == 0 || find_column(*result, field->name()) >= 0) continue;
        throw data_error("column_types: there is no column " + io::in_quotes(field->name()) + "; the columns are " + describe(*result));
    }
    return {result, files.schema.empty() ? arrow::schema(columns.fields()) : nullptr};
}

COVEY_INLINE schema_ptr source_schema(const source& from, const listing& files,
                                      const std::vector<std::pair<std::string, std::string>>& schemas) {
    return plain_schema(*unite_columns(from, files, schemas, {}).marked);
}

}  // namespace covey::data::detail
