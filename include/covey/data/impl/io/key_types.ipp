// The types of Hive keys: the one that the files store, or else a date or timestamp where DuckDB infers one.
#pragma once

#include <covey/data/detail/csv_infer.hpp>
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

    /// Takes a key as int64 or text. Text that has numbers gets `mixed_key`, unless the files store it as text.
    std::shared_ptr<arrow::Field> typed(const std::shared_ptr<arrow::Field>& plain) const {
        const std::string& key = plain->name();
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
        const bool is_read_as_text = mentions(m_from.text_fields, key);
        const bool is_operand = mentions(m_from.text_operands, key);
        const type_ptr stored = stored_type(*first, key);
        if (stored != nullptr && ((!is_read_as_text && !is_operand) || arrow::is_string(stored->id())) && fits(stored))
            return is_operand ? plain : plain->WithType(stored);
        if (plain->type()->id() == arrow::Type::INT64) return plain;
        if (!is_operand && std::ranges::all_of(values, is_date_text) && fits(arrow::date32())) return plain->WithType(arrow::date32());
        const type_ptr time = arrow::timestamp(arrow::TimeUnit::MICRO);
        const auto is_time = [](const std::string& value) { return is_date_text(value) || is_timestamp_text(value); };
        if (!is_operand && !is_read_as_text && !is_encoded && std::ranges::all_of(values, is_time) && fits(time))
            return plain->WithType(time);
        csv::column_sample spellings;
        for (const std::string& value : values) spellings.add({value}, {}, 0);
        const auto as_values = spellings.kinds({}).field(key);
        const bool is_mixed = is_number(*as_values->type()) || as_values->metadata()->Contains(mixed_key);
        return is_mixed ? plain->WithMetadata(arrow::key_value_metadata({mixed_key}, {""})) : plain;
    }

private:
    type_ptr stored_type(const input_file& file, const std::string& key) const {
        const schema_ptr columns = stored_columns(m_files.format, file);
        const int index = columns == nullptr ? -1 : find_column(*columns, key);
        return index < 0 || columns->field(index)->type()->id() == arrow::Type::NA ? nullptr : columns->field(index)->type();
    }

    const source& m_from;
    const listing& m_files;
};

}  // namespace covey::data::detail::io
