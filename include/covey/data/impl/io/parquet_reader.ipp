// Reading Parquet. A split is a range of row groups, or some rows of one.
#pragma once

#include <covey/data/detail/columns.hpp>
#include <covey/data/impl/io/bad_input.ipp>
#include <covey/data/impl/io/column_mapping.ipp>
#include <covey/data/impl/io/deletion_vector.ipp>
#include <covey/data/impl/io/parquet_selection.ipp>
#include <covey/data/impl/io/pruning.ipp>

#include <arrow/util/base64.h>
#include <arrow/util/key_value_metadata.h>
#include <parquet/arrow/reader.h>
#include <parquet/exception.h>
#include <parquet/size_statistics.h>

#include <deque>
#include <mutex>

namespace covey::data::detail::io {

/// Keeps the last few large footers, so that a file with many splits is not parsed once for each.
class footer_cache {
public:
    static footer_cache& instance() {
        static footer_cache cache;
        return cache;
    }

    std::shared_ptr<parquet::FileMetaData> find(const input_file& file) {
        const std::lock_guard lock(m_mutex);
        for (const auto& [known, footer] : m_entries) {
            if (known.path == file.path && known.size == file.size && known.modified == file.modified && known.options == file.options) {
                return footer;
            }
        }
        return nullptr;
    }

    void add(const input_file& file, const std::shared_ptr<parquet::FileMetaData>& footer) {
        if (footer->size() < (32 << 10) || footer->size() > (8 << 20)) return;
        const std::lock_guard lock(m_mutex);
        m_entries.emplace_front(file, footer);
        if (m_entries.size() > 4) m_entries.pop_back();
    }

private:
    std::mutex m_mutex;
    std::deque<std::pair<input_file, std::shared_ptr<parquet::FileMetaData>>> m_entries;
};

/// Reads `buffer_bytes` of a column at a time.
inline parquet_input open_parquet_input(const input_file& file, std::int64_t buffer_bytes = 64 << 10) {
    parquet_input input{open_file(file), parquet::ReaderProperties()};
    input.properties.enable_buffered_stream();
    input.properties.set_buffer_size(buffer_bytes);
    input.properties.set_page_checksum_verification(true);
    return input;
}

/// Parses the footer unless it is given.
inline std::unique_ptr<parquet::arrow::FileReader> open_parquet_file(const input_file& file, const parquet_input& input,
                                                                     std::shared_ptr<parquet::FileMetaData> footer) {
    parquet::ArrowReaderProperties arrow_properties(false);
    arrow_properties.set_pre_buffer(false);
    arrow_properties.set_arrow_extensions_enabled(true);  // for UUID
    // Nanoseconds would overflow silently for dates such as 9999-12-31.
    arrow_properties.set_coerce_int96_timestamp_unit(arrow::TimeUnit::MICRO);
    parquet::arrow::FileReaderBuilder builder;
    const arrow::Status opened = builder.Open(input.file, input.properties, std::move(footer));
    if (!opened.ok()) {
        fail(file.path, "cannot read the file as Parquet (" + opened.message() + "); replace it, or select the files with a glob");
    }
    return value_of(builder.properties(arrow_properties)->Build(), "cannot read the Parquet schema");
}

inline std::unique_ptr<parquet::arrow::FileReader> open_parquet_file(const input_file& file, std::int64_t buffer_bytes = 64 << 10) {
    return open_parquet_file(file, open_parquet_input(file, buffer_bytes), nullptr);
}

/// Returns the type with ordinary lists in place of those of a fixed size.
inline type_ptr without_fixed_lists(const type_ptr& type) {
    if (type->id() == arrow::Type::EXTENSION) {
        const type_ptr& stored = static_cast<const arrow::ExtensionType&>(*type).storage_type();
        const type_ptr changed = without_fixed_lists(stored);
        return changed->Equals(*stored) ? type : changed;
    }
    arrow::FieldVector fields = type->fields();
    for (auto& field : fields) field = field->WithType(without_fixed_lists(field->type()));
    return type->id() == arrow::Type::FIXED_SIZE_LIST ? arrow::list(fields[0]) : with_fields(type, fields);
}

/// Arrow cannot read a null in a list of a fixed size. This returns a footer of its own that calls such columns ordinary lists, which the
/// caller casts back, or null if the file has none.
inline std::shared_ptr<parquet::FileMetaData> footer_without_fixed_lists(const input_file& file, const parquet::arrow::FileReader& opened) {
    const auto has_one = [](const auto& column) { return !without_fixed_lists(column.field->type())->Equals(*column.field->type()); };
    if (opened.manifest().origin_schema == nullptr || std::ranges::none_of(opened.manifest().schema_fields, has_one)) return nullptr;
    std::shared_ptr<parquet::FileMetaData> footer = open_parquet_file(file)->parquet_reader()->metadata();
    const type_ptr columns = without_fixed_lists(arrow::struct_(opened.manifest().origin_schema->fields()));
    // NOLINTNEXTLINE(cppcoreguidelines-pro-type-const-cast): Parquet has no other way to change it, and nobody shares this footer
    auto& entries = const_cast<arrow::KeyValueMetadata&>(*footer->key_value_metadata());
    check(entries.Set("ARROW:schema", arrow::util::base64_encode(save_schema(arrow::schema(columns->fields())))));
    return footer;
}

/// Estimates the size in memory of a column of a row group.
inline std::int64_t decoded_bytes(const parquet::RowGroupMetaData& group, int leaf) {
    const std::unique_ptr<parquet::ColumnChunkMetaData> chunk = group.ColumnChunk(leaf);
    const std::int64_t values = chunk->num_values();
    switch (chunk->type()) {
        case parquet::Type::BOOLEAN: return values / 8 + 1;
        case parquet::Type::INT32:
        case parquet::Type::FLOAT: return values * 4;
        case parquet::Type::FIXED_LEN_BYTE_ARRAY: return values * std::max(group.schema()->Column(leaf)->type_length(), 16);
        case parquet::Type::BYTE_ARRAY: {
            const std::shared_ptr<parquet::SizeStatistics> sizes = chunk->size_statistics();
            if (sizes != nullptr && sizes->unencoded_byte_array_data_bytes) return values * 4 + *sizes->unencoded_byte_array_data_bytes;
            return std::max(chunk->total_uncompressed_size(), values * 16);
        }
        default: return values * 8;
    }
}

/// `table` is null, or has the declared columns. If it maps them, the details of each split are the file's columns by the table's names.
inline file_layout inspect_parquet(const input_file& file, std::int64_t split_bytes, const std::vector<arrow_expression>& conjuncts,
                                   const arrow::Schema& fixed, const schema_ptr& table, const std::optional<ranking>& order) {
    const auto reader = open_parquet_file(file);
    const std::shared_ptr<parquet::FileMetaData> footer = reader->parquet_reader()->metadata();
    footer_cache::instance().add(file, footer);
    file_layout layout{.rows = footer->num_rows()};
    check(reader->GetSchema(&layout.schema), "cannot read the Parquet schema");
    std::string details;
    if (table != nullptr && has_column_mapping(*table)) {
        layout.schema = arrow::schema(mapped_fields(layout.schema->fields(), table->fields()));
        details = save_schema(layout.schema);
    }
    std::optional<row_group_pruner> pruner;
    if (!conjuncts.empty() || order) pruner.emplace(conjuncts, reader->manifest(), file, *layout.schema, fixed);
    std::int64_t next_row = 0;
    for (int index = 0; index < footer->num_row_groups(); ++index) {
        const std::unique_ptr<parquet::RowGroupMetaData> group = footer->RowGroup(index);
        const std::int64_t first_row = std::exchange(next_row, next_row + group->num_rows());
        if (group->num_rows() <= 0 || (pruner && !pruner->keeps(*group))) continue;
        std::int64_t bytes = 0;
        for (int leaf = 0; leaf < group->num_columns(); ++leaf) bytes += decoded_bytes(*group, leaf);
        if (order || layout.splits.empty() || layout.splits.back().end != index || layout.splits.back().bytes + bytes > split_bytes) {
            layout.splits.push_back({.file = file, .begin = index, .first_row = first_row, .rows = 0, .details = details});
        }
        split& last = layout.splits.back();
        last.end = index + 1;
        last.rows += group->num_rows();
        last.bytes += bytes;
        if (order && !file.deleted) last.best = pruner->best_of(*group, *order);
    }
    return layout;
}

class parquet_reader final : public batch_reader {
public:
    parquet_reader(const split& part, file_request request)
        : m_part(part),
          m_request(std::move(request)),
          m_next_group(part.begin),
          m_next_row(part.first_row - part.leading_rows.value_or(0)),
          m_run_end(m_next_row) {
        if (part.file.deleted) m_deleted.emplace(part.file);
        const int columns = m_request.columns->num_fields();
        if (columns == 0) {
            open_file(part.file);  // throws if the file has changed
            return;
        }
        const bool is_remote = location_of(part.file).is_remote();
        const std::int64_t buffer = is_remote ? std::clamp<std::int64_t>(m_request.batch_bytes / columns, 256 << 10, 8 << 20) : 64 << 10;
        const std::shared_ptr<parquet::FileMetaData> cached = footer_cache::instance().find(part.file);
        m_input = open_parquet_input(part.file, buffer);
        m_file = open_parquet_file(part.file, m_input, cached);
        m_footer = m_file->parquet_reader()->metadata();
        if (cached == nullptr) footer_cache::instance().add(part.file, m_footer);
        if (const auto changed = part.details.empty() ? footer_without_fixed_lists(part.file, *m_file) : nullptr)
            m_file = open_parquet_file(part.file, m_input, changed);
        const arrow::FieldVector fields = vector_of(m_file->manifest().schema_fields, &parquet::arrow::SchemaField::field);
        const arrow::Schema own(part.details.empty() ? fields : load_schema(part.details)->fields());
        std::set<int> wanted;
        for (const auto& field : m_request.columns->fields()) wanted.insert(find_column(own, field->name()));
        wanted.erase(-1);
        arrow::FieldVector read;
        for (const int index : wanted) {
            m_columns.push_back(&m_file->manifest().schema_fields.at(static_cast<std::size_t>(index)));
            add_leaves(*m_columns.back());
            read.push_back(own.field(index));
        }
        m_schema = arrow::schema(std::move(read));
        const auto is_final = [this](const auto& field) {
            const auto asked = m_request.columns->GetFieldByName(field->name());
            return asked != nullptr && asked->type()->Equals(*field->type());
        };
        const bool tests =
            m_request.tests != nullptr && !omits_rows() && part.details.empty() && std::ranges::all_of(m_schema->fields(), is_final);
        m_selective.emplace(tests ? std::span<const row_test>(m_request.tests->all) : std::span<const row_test>(), m_schema);
    }

    batch next() override {
        if (m_leaves.empty()) {
            const std::int64_t count = std::min(m_part.first_row + m_part.rows - m_next_row, batch_rows_max);
            return count > 0 ? advance(rows_without_columns(count)) : nullptr;
        }
        while ((m_next_row < m_run_end || m_next_group < m_part.end) && !is_past_cut()) {
            try {
                if (m_next_row >= m_run_end) start_run();
                const batch rows = m_flat.empty() ? value_of(m_batches->Next()) : read_flat();
                if (rows == nullptr) throw data_error("the data ends before the row count in the footer");
                if (m_has_variable_size && rows->num_rows() != 0) resize_batches(*rows);
                return advance(m_part.details.empty() ? rows : mapped(*rows));
            } catch (const std::exception& error) {
                bad_record record = blame_contents(m_part.file, error);
                if (m_next_row >= m_run_end) throw data_error(std::move(record));
                record.position = "rows " + std::to_string(m_next_row + 1) + " to " + std::to_string(m_run_end);
                record.cause = "the Parquet data is damaged (" + record.cause + "); replace the file";
                report(m_request.skipped, std::move(record));
                m_next_row = m_run_end;
            }
        }
        return nullptr;
    }

    std::string position(std::int64_t row) const override {
        if (omits_rows()) row = m_kept_rows.at(static_cast<std::size_t>(row));
        if (!m_flat.empty()) row = m_selective->origin_of(row);
        return "row " + std::to_string(m_batch_row + row + 1);
    }

private:
    bool omits_rows() const noexcept { return m_deleted || m_part.leading_rows; }
    bool is_past_cut() const noexcept { return m_part.leading_rows && m_next_row >= m_part.first_row + m_part.rows; }

    void add_leaves(const parquet::arrow::SchemaField& column) {
        if (column.is_leaf()) m_leaves.push_back(column.column_index);
        if (!arrow::is_primitive(column.field->type()->id())) m_has_variable_size = true;
        for (const parquet::arrow::SchemaField& child : column.children) add_leaves(child);
    }

    batch read_flat() {
        constexpr std::int64_t growth = 4;  // of a batch whose rows the tests are likely to drop
        const std::int64_t count = std::min({m_drops_most ? growth * m_batch_rows : m_batch_rows, batch_rows_max, m_run_end - m_next_row});
        batch rows = m_selective->read(m_flat, count, !std::exchange(m_must_measure, false));
        m_failed_rows = count - rows->num_rows();
        m_drops_most = growth * rows->num_rows() <= count;
        if (m_failed_rows != 0) m_request.tests->failed_rows += m_failed_rows;
        return rows;
    }

    void set_batch_rows(std::int64_t rows) {
        m_batch_rows = rows;
        m_file->set_batch_size(rows);
    }

    batch mapped(const arrow::RecordBatch& rows) const {
        arrow::ArrayDataVector columns = rows.column_data();
        for (std::size_t i = 0; i < columns.size(); ++i) columns[i] = with_names_of(m_schema->fields().at(i)->type(), columns[i]);
        return arrow::RecordBatch::Make(m_schema, rows.num_rows(), std::move(columns));
    }

    /// Returns the rows that belong to the split, and are not deleted.
    batch advance(batch rows) {
        m_batch_row = std::exchange(m_next_row, m_next_row + rows->num_rows() + std::exchange(m_failed_rows, 0));
        if (!omits_rows()) return rows;
        m_kept_rows.clear();
        if (m_next_row <= m_part.first_row) return rows->Slice(0, 0);
        std::string keep;
        for (std::int64_t row = 0; row < rows->num_rows(); ++row) {
            const std::int64_t number = m_batch_row + row;
            const bool is_own = number >= m_part.first_row && number < m_part.first_row + m_part.rows;
            keep.push_back(is_own && !(m_deleted && m_deleted->contains(number)) ? '\1' : '\0');
            if (keep.back() != 0) m_kept_rows.push_back(row);
        }
        return rows->num_columns() == 0 ? rows_without_columns(std::ssize(m_kept_rows)) : filter_rows(rows, keep);
    }

    /// Starts to read the next row groups: small ones together, unless each must be skipped by itself.
    void start_run() {
        std::vector<int> groups;
        double row_bytes = 1;
        m_run_end = m_next_row;
        do {
            groups.push_back(static_cast<int>(m_next_group++));
            const std::unique_ptr<parquet::RowGroupMetaData> group = m_footer->RowGroup(groups.back());
            m_run_end += group->num_rows();
            const std::int64_t bytes = sum_of(m_leaves, [&group](int leaf) { return decoded_bytes(*group, leaf); });
            row_bytes = std::max(row_bytes, static_cast<double>(bytes) / static_cast<double>(std::max<std::int64_t>(group->num_rows(), 1)));
        } while (m_request.skipped == nullptr && m_next_group < m_part.end && m_run_end - m_next_row < batch_rows_max);
        m_estimated_rows = rows_that_fit(row_bytes);
        // The footer may not tell how long dictionary-encoded strings are, so a small first batch measures them.
        m_must_measure = std::ranges::any_of(m_leaves, [&](int leaf) {
            const auto chunk = m_footer->RowGroup(groups.front())->ColumnChunk(leaf);
            return chunk->type() == parquet::Type::BYTE_ARRAY && chunk->size_statistics() == nullptr;
        });
        m_drops_most = m_drops_most && !m_must_measure;
        set_batch_rows(m_must_measure ? std::min<std::int64_t>(m_estimated_rows, 128) : m_estimated_rows);
        m_flat.clear();
        constexpr double flat_bytes_max = 1 << 30;  // only Arrow's reader divides a batch whose text exceeds 32-bit offsets
        const auto is_flat = [this](const auto* column) { return flat_column::suits(*column, *m_footer->schema()); };
        if (row_bytes * static_cast<double>(m_run_end - m_next_row) < flat_bytes_max && std::ranges::all_of(m_columns, is_flat)) {
            for (const auto* column : m_columns) m_flat.emplace_back(*m_file->parquet_reader(), m_input, *column, groups.front());
        } else {
            m_batches = value_of(m_file->GetRecordBatchReader(groups, m_leaves));
        }
    }

    std::int64_t rows_that_fit(double row_bytes) const {
        return static_cast<std::int64_t>(std::clamp(static_cast<double>(m_request.batch_bytes) / row_bytes, 1.0, double{batch_rows_max}));
    }

    void resize_batches(const arrow::RecordBatch& last) {
        const double row_bytes = static_cast<double>(bytes_of(last) + 1) / static_cast<double>(std::max<std::int64_t>(last.num_rows(), 1));
        set_batch_rows(std::min(m_estimated_rows, rows_that_fit(row_bytes)));
    }

    split m_part;
    file_request m_request;
    parquet_input m_input;
    std::unique_ptr<parquet::arrow::FileReader> m_file;
    std::shared_ptr<parquet::FileMetaData> m_footer;
    std::unique_ptr<arrow::RecordBatchReader> m_batches;
    std::vector<int> m_leaves;
    std::vector<const parquet::arrow::SchemaField*> m_columns;
    std::vector<flat_column> m_flat;              // in place of m_batches, if that suits all columns
    std::optional<selective_reader> m_selective;  // reads those
    std::int64_t m_failed_rows = 0;               // that the tests have dropped from the last batch
    bool m_drops_most = false;
    bool m_must_measure = false;
    std::int64_t m_batch_rows = 1;
    schema_ptr m_schema;  // the columns that are read, by the table's names
    std::optional<deleted_rows> m_deleted;
    std::vector<std::int64_t> m_kept_rows;  // of the last batch, if it omits some
    bool m_has_variable_size = false;
    std::int64_t m_next_group;
    std::int64_t m_next_row;
    std::int64_t m_run_end;  // the row after the row groups that m_batches reads
    std::int64_t m_batch_row = 0;
    std::int64_t m_estimated_rows = 1;
};

}  // namespace covey::data::detail::io
