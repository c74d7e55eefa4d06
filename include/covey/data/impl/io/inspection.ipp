// The splits and the schema of a source.
#pragma once

#include <covey/data/impl/io/column_types.ipp>
#include <covey/data/impl/io/ipc_reader.ipp>
#include <covey/data/impl/io/json_schema.ipp>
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

    /// Returns a file's layout, with a plain schema.
    file_layout inspect(const input_file& file) const {
        file_layout layout = read_layout(file);
        if (layout.schema == nullptr) return layout;
        std::ranges::move(pandas_doubts(file, *layout.schema), std::back_inserter(layout.doubts));
        layout.schema = plain_schema(*layout.schema);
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
            for (const schema_ptr& fixed : m_fixed) {
                if (const int index = find_column(*fixed, field->name()); index >= 0) field = field->WithType(fixed->field(index)->type());
            }
            int index = earlier.GetFieldIndex(field->name());
            if (index < 0) {
                index = find_column(earlier, field->name());
                const bool is_another = index >= 0 && (own.GetFieldIndex(earlier.field(index)->name()) >= 0 ||
                                                       (!m_is_csv && merged_type(earlier.field(index)->type(), field->type()) == nullptr));
                if (is_another) index = -1;
            }
            if (index >= 0) {
                merge(static_cast<std::size_t>(index), file, field->type());
            } else {
                m_origins.emplace_back(file, field->type());
                m_fields.push_back(std::move(field));
            }
        }
    }

    const arrow::FieldVector& fields() const { return m_fields; }

private:
    void merge(std::size_t index, const std::string& file, const type_ptr& type) {
        std::shared_ptr<arrow::Field>& field = m_fields[index];
        type_ptr common = m_is_json ? merged_json_type(field->type(), type) : merged_type(field->type(), type);
        if (common == nullptr && m_is_csv) common = arrow::utf8();  // as if the files were one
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
    std::set<std::string> doubted;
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
            for (column_doubt& each : layout.doubts) {
                if (doubted.insert(each.column).second) result.doubts.push_back(std::move(each));
            }
        } catch (const std::exception& error) {
            bad_record record = io::blame_contents(file, error);  // throws if the storage has failed
            if (!is_excluded) io::report(from.on_bad_input == bad_input::skip ? &result.skipped : nullptr, std::move(record));
        }
    }
    return result;
}

COVEY_INLINE std::optional<bad_record> check_headers(const source& from, const listing& files,
                                                     const std::vector<std::pair<std::string, std::string>>& schemas) {
    if (files.format != file_format::csv || from.csv.header == csv_header::absent) return std::nullopt;
    std::set<std::string> names;
    std::map<int, const std::string*> by_width;  // the first file with so many columns
    for (const auto& [file, saved] : schemas) {
        const schema_ptr own = load_schema(saved);
        bool shares_name = false;
        std::set<std::string> added;
        for (const auto& field : own->fields()) added.insert(arrow::internal::AsciiToLower(field->name()));
        for (const std::string& name : added) shares_name = !names.insert(name).second || shares_name;
        const auto [like, is_new_width] = by_width.emplace(own->num_fields(), &file);
        if (shares_name || is_new_width || added.empty()) continue;
        bad_record doubt{file, "",
                         "its first line has none of the column names of " + *like->second + ", so one of them may lack its header"};
        if (from.csv.header == csv_header::present) return doubt;
        doubt.cause += "; add the header, or set csv.header to absent if no file has one, or to present if all do";
        throw data_error(std::move(doubt));
    }
    const schema_ptr row = load_schema(from.row_schema);
    for (const auto& [file, saved] : schemas) {
        const schema_ptr own = load_schema(saved);
        const auto is_there = [&own](const auto& field) { return find_column(*own, field->name()) >= 0; };
        if (row == nullptr || own->num_fields() != row->num_fields() || std::ranges::any_of(row->fields(), is_there)) continue;
        return bad_record{file, "", "its first line names no field of the row type; set csv.header to absent if it is not a header"};
    }
    return std::nullopt;
}

COVEY_INLINE schema_ptr source_schema(const source& from, const listing& files,
                                      const std::vector<std::pair<std::string, std::string>>& schemas) {
    if (!from.row_schema.empty()) return plain_schema(*load_schema(from.row_schema));
    const schema_ptr declared = declared_types(from);
    const schema_ptr partitions = io::partition_schema(from, files);
    io::column_union columns(files.format, {partitions, declared});
    if (!files.schema.empty()) {
        columns.add({}, *load_schema(files.schema));
    } else {
        for (const auto& [file, saved] : schemas) columns.add(file, *load_schema(saved));
        if (columns.fields().empty() && !files.empty_schema.empty()) columns.add({}, *load_schema(files.empty_schema));
    }
    arrow::FieldVector fields = columns.fields();
    const arrow::Schema in_files(fields);
    for (const auto& field : partitions->fields()) {
        if (find_column(in_files, field->name()) < 0) fields.push_back(field);
    }
    if (!from.path_column.empty()) {
        if (arrow::Schema(fields).GetFieldIndex(from.path_column) >= 0) {
            throw data_error("path_column: the source already has a column " + io::in_quotes(from.path_column) + "; choose another name");
        }
        fields.push_back(arrow::field(from.path_column, arrow::utf8()));
    }
    schema_ptr result = plain_schema(arrow::Schema(std::move(fields)));
    for (const auto& field : declared->fields()) {
        if (in_files.num_fields() == 0 || find_column(*result, field->name()) >= 0) continue;
        throw data_error("column_types: there is no column " + io::in_quotes(field->name()) + "; the columns are " + describe(*result));
    }
    return result;
}

}  // namespace covey::data::detail
