// Writing a file for each value of the partition columns.
#pragma once

#include <covey/data/impl/io/delta_rows.ipp>
#include <covey/data/impl/io/partitions.ipp>
#include <covey/data/impl/io/writer.ipp>

#include <numeric>

namespace covey::data::detail::io {

/// The rows are sorted by the partition columns, so one file is open at a time.
class partitioned_writer final : public batch_writer {
public:
    partitioned_writer(const output_format& how, location where, const schema_ptr& given, std::int64_t buffer_bytes)
        : m_how(how), m_where(std::move(where)), m_buffer_bytes(buffer_bytes) {
        if (how.format == file_format::delta) m_converter.emplace(*given, how);
        const arrow::Schema& schema = m_converter ? *m_converter->schema() : *given;
        m_others.resize(schema.fields().size());
        std::iota(m_others.begin(), m_others.end(), 0);
        for (const std::string& name : how.partition_by) {
            m_keys.push_back(column_index(schema, name));
            const arrow::DataType& type = *schema.field(m_keys.back())->type();
            if (std::erase(m_others, m_keys.back()) == 0) throw data_error("partition_by names " + in_quotes(name) + " twice; remove one");
            if (is_exact_number(type) || is_instant(type) || is_uuid(type) || arrow::is_string(type.id()) || type.id() == arrow::Type::BOOL)
                continue;
            throw data_error("cannot partition by " + in_quotes(name) + ", which has the type " + type.ToString() +
                             "; cast it to an integer, a decimal, a date or text");
        }
        if (m_others.empty()) throw data_error("partition_by names every column, which leaves none for the files; add a column");
    }

    void write(const batch& given) override {
        const batch rows = m_converter ? m_converter->convert(*given) : given;
        const batch stored = value_of(rows->SelectColumns(m_others));
        for (std::int64_t begin = 0; begin < rows->num_rows();) {
            if (partition_list values = values_at(*rows, begin); m_file == nullptr || values != m_values) {
                finish();
                m_values = std::move(values);
                m_file = std::make_unique<file_writer>(m_how, next_path(), stored->schema(), m_buffer_bytes);
            }
            const std::int64_t end = end_of_run(*rows, begin);
            m_file->write(stored->Slice(begin, end - begin));
            begin = end;
        }
    }

    void finish() override {
        if (m_file == nullptr) return;
        m_file->finish();
        m_finished.push_back(m_file->files().at(0));
        m_finished.back().values = m_values;
        m_file = nullptr;
    }

    std::vector<written_file> files() const override { return m_finished; }

private:
    location next_path() const {
        std::string name = base_name(m_where.path);
        return m_where.parent() / name.insert(std::min(name.find('.'), name.size()), "-" + std::to_string(m_finished.size()));
    }

    /// Returns the first row with other keys than the one at `begin`, or the number of rows.
    std::int64_t end_of_run(const arrow::RecordBatch& rows, std::int64_t begin) const {
        std::int64_t same = begin;
        std::int64_t other = rows.num_rows();
        while (other - same > 1) {
            const std::int64_t middle = std::midpoint(same, other);
            const auto is_equal = [&](int key) { return rows.column(key)->RangeEquals(middle, middle + 1, begin, rows.column(key)); };
            (std::ranges::all_of(m_keys, is_equal) ? same : other) = middle;
        }
        return other;
    }

    partition_list values_at(const arrow::RecordBatch& rows, std::int64_t row) const {
        partition_list values;
        for (const int key : m_keys) {
            const std::string& name = rows.column_name(key);
            std::optional<std::string>& value = values.emplace_back(name, std::nullopt).second;
            if (rows.column(key)->IsNull(row)) continue;
            value = arrow::StringArray(cast_column(rows.column(key)->Slice(row, 1), arrow::utf8(), name)->data()).GetString(0);
            if (*value == hive_null || (m_converter && value->empty())) {
                throw data_error("cannot partition by " + in_quotes(name) + ", because its value " + in_quotes(*value) +
                                 " would be read as null; replace it");
            }
            if (m_converter && !zone_of(*rows.column(key)->type()).empty()) std::ranges::replace(*value, ' ', 'T');
            constexpr std::size_t name_bytes_max = 255;
            if (!m_where.is_remote() && hive_folders({values.back()}).size() - 1 > name_bytes_max) {
                throw data_error("cannot partition by " + in_quotes(name) + ", because the folder name for " + in_quotes(*value) +
                                 " would exceed 255 bytes when it is percent-encoded; partition by a shorter column");
            }
        }
        return values;
    }

    output_format m_how;
    location m_where;
    std::int64_t m_buffer_bytes;
    std::optional<delta_converter> m_converter;
    std::vector<int> m_keys;
    std::vector<int> m_others;
    std::unique_ptr<file_writer> m_file;
    partition_list m_values;  // of the open file
    std::vector<written_file> m_finished;
};

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE std::unique_ptr<batch_writer> open_writer(const output_format& how, const std::string& path, const schema_ptr& schema,
                                                       std::int64_t buffer_bytes) {
    initialize_arrow();
    io::format_extension(how.format);  // throws if the format cannot be written
    if (how.format == file_format::delta || !how.partition_by.empty()) {
        return std::make_unique<io::partitioned_writer>(how, io::locate(path), schema, buffer_bytes);
    }
    return std::make_unique<io::file_writer>(how, io::locate(path), schema, buffer_bytes);
}

}  // namespace covey::data::detail
