// The types of Hive keys: the one that the files store, or else a date or timestamp where DuckDB infers one.
#pragma once

#include <covey/data/detail/text_uses.hpp>
#include <covey/data/impl/io/ipc_reader.ipp>
#include <covey/data/impl/io/parquet_reader.ipp>
#include <covey/data/impl/io/partitions.ipp>

#include <set>

namespace covey::data::detail::io {

/// Returns the columns in a file's metadata, or null if it has none or cannot be read.
inline schema_ptr stored_columns(file_format format, const input_file& file) try {
    schema_ptr schema;
    if (format == file_format::parquet) check(open_parquet_file(file)->GetSchema(&schema));
    if (format == file_format::ipc) schema = inspect_ipc(file, std::numeric_limits<std::int32_t>::max()).schema;
    return schema == nullptr ? nullptr : plain_schema(*schema);
} catch (const std::exception&) {
    return nullptr;  // inspection reports it, unless a filter skips the file
}

class key_typer {
public:
    key_typer(const source& from, const listing& files) : m_from(from), m_files(files) {}

    /// `plain` is int64 or text.
    type_ptr type_of(const std::string& key, const type_ptr& plain) {
        const auto names_key = [&key](const std::string& name) { return arrow::internal::AsciiEqualsCaseInsensitive(name, key); };
        if (std::ranges::any_of(m_from.text_operands, names_key)) return plain;
        std::set<std::string> values;
        bool is_encoded = false;
        const input_file* first = nullptr;
        for (const input_file& file : m_files.files) {
            const auto entry = std::ranges::find(file.partition_values, key, &partition_list::value_type::first);
            if (entry == file.partition_values.end() || !entry->second) continue;
            if (first == nullptr) first = &file;
            values.insert(*entry->second);
            is_encoded = is_encoded || file.path.find("=" + *entry->second + "/") == std::string::npos;
        }
        if (first == nullptr) return plain;
        const auto fits = [&](const type_ptr& type) {
            try {
                for (const std::string& value : values) partition_scalar(*first, {key, value}, type);
                return true;
            } catch (const data_error&) {
                return false;
            }
        };
        // Only a date is certain to give the folder's text back.
        const bool is_read_as_text = std::ranges::any_of(m_from.text_fields, names_key);
        type_ptr stored = stored_type(*first, key);
        if (stored != nullptr && (!is_read_as_text || arrow::is_string(stored->id())) && fits(stored)) return stored;
        if (plain->id() == arrow::Type::INT64) return plain;
        if (std::ranges::all_of(values, is_date_text) && fits(arrow::date32())) return arrow::date32();
        const type_ptr time = arrow::timestamp(arrow::TimeUnit::MICRO);
        const auto is_time = [](const std::string& value) { return is_date_text(value) || is_timestamp_text(value); };
        return !is_read_as_text && !is_encoded && std::ranges::all_of(values, is_time) && fits(time) ? time : plain;
    }

private:
    type_ptr stored_type(const input_file& file, const std::string& key) {
        if (m_path != file.path) m_columns = stored_columns(m_files.format, file);
        m_path = file.path;
        const int index = m_columns == nullptr ? -1 : find_column(*m_columns, key);
        return index < 0 || m_columns->field(index)->type()->id() == arrow::Type::NA ? nullptr : m_columns->field(index)->type();
    }

    const source& m_from;
    const listing& m_files;
    std::string m_path;  // of the file that has m_columns
    schema_ptr m_columns;
};

}  // namespace covey::data::detail::io
