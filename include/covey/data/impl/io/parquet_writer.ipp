// Encoding batches as Parquet.
#pragma once

#include <covey/data/impl/io/location.ipp>

#include <arrow/array/util.h>
#include <arrow/compute/api_vector.h>
#include <parquet/arrow/writer.h>
#include <parquet/exception.h>

namespace covey::data::detail::io {

inline arrow::Compression::type parquet_codec(const std::string& compression) {
    std::string name = compression.empty() ? "snappy" : arrow::internal::AsciiToLower(compression);
    if (name == "none") name = "uncompressed";
    if (name == "lz4") name = "lz4_raw";
    const arrow::Result<arrow::Compression::type> type = arrow::util::Codec::GetCompressionType(name);
    if (type.ok() && parquet::IsCodecSupported(*type) && arrow::util::Codec::IsAvailable(*type)) return *type;
    throw data_error("the compression " + in_quotes(name) + " is not available for Parquet; use snappy, zstd, gzip, lz4, brotli or none");
}

/// Returns true if a column's first values repeat often enough to pay for building a dictionary.
inline bool suits_dictionary(const array_ptr& values) {
    const bool is_text = arrow::is_base_binary_like(values->type_id());
    if (!is_text && (!arrow::is_primitive(values->type_id()) || values->type_id() == arrow::Type::BOOL)) return false;
    const array_ptr sample = values->Slice(0, 4096);
    if (sample->length() < 64) return is_text;
    const arrow::Result<array_ptr> distinct = arrow::compute::Unique(sample);
    return distinct.ok() && (*distinct)->length() * (is_text ? 2 : 4) <= sample->length();
}

/// Statistics and dictionaries would hold several copies of such a value, and are not stored for it.
inline bool has_long_values(const array_ptr& values) {
    constexpr std::int64_t bytes_min = 1 << 20;
    return arrow::is_base_binary_like(values->type_id()) && bytes_of(*values->data()) >= bytes_min * values->length();
}

/// Parquet has no struct without fields, which is what JSON's `{}` is. It is stored as an empty map.
inline std::shared_ptr<arrow::ArrayData> without_empty_structs(const std::shared_ptr<arrow::ArrayData>& values) {
    const arrow::Type::type id = values->type->id();
    if (id != arrow::Type::STRUCT && id != arrow::Type::LIST) return values;
    const std::shared_ptr<arrow::ArrayData> copy = values->Copy();
    arrow::FieldVector fields = values->type->fields();
    if (fields.empty()) {
        copy->type = arrow::map(arrow::utf8(), arrow::utf8());
        copy->buffers.push_back(
            arrow::Buffer::FromVector(std::vector<std::int32_t>(static_cast<std::size_t>(copy->offset + copy->length + 1))));
        copy->child_data = {empty_array(copy->type->field(0)->type())->data()};
        return copy;
    }
    for (std::size_t i = 0; i < fields.size(); ++i) {
        copy->child_data[i] = without_empty_structs(copy->child_data[i]);
        fields[i] = fields[i]->WithType(copy->child_data[i]->type);
    }
    copy->type = with_fields(values->type, fields);
    return copy;
}

inline batch storable(const batch& rows) {
    const array_ptr all = arrow::MakeArray(without_empty_structs(value_of(rows->ToStructArray())->data()));
    return value_of(arrow::RecordBatch::FromStructArray(all))->ReplaceSchemaMetadata(rows->schema()->metadata());
}

/// Ends a row group at 2^20 rows, or when its rows took `buffer_bytes` in memory.
class parquet_writer final : public batch_writer {
public:
    parquet_writer(stream_ptr to, schema_ptr schema, arrow::Compression::type codec, std::int64_t buffer_bytes)
        : m_to(std::move(to)), m_schema(std::move(schema)), m_codec(codec), m_group_bytes_max(std::max<std::int64_t>(buffer_bytes, 4096)) {
        if (m_schema->num_fields() == 0) throw data_error("Parquet cannot store rows without columns; select at least one column");
        const schema_ptr stored = storable(empty_batch(m_schema))->schema();
        m_has_empty_struct = !stored->Equals(*m_schema);
        if (m_has_empty_struct) m_schema = stored;
    }

    void write(const batch& given) override {
        if (given->num_rows() == 0) return;
        const batch rows = m_has_empty_struct ? storable(given) : given;
        if (m_writer == nullptr) open(rows->columns());
        const std::int64_t row_bytes = std::max<std::int64_t>(bytes_of(*rows) / rows->num_rows(), 1);
        for (std::int64_t done = 0; done < rows->num_rows();) {
            if (m_group_bytes >= m_group_bytes_max || m_group_rows == group_rows_max) {
                check(m_writer->NewBufferedRowGroup());
                m_group_bytes = 0;
                m_group_rows = 0;
            }
            const std::int64_t fitting = (m_group_bytes_max - m_group_bytes + row_bytes - 1) / row_bytes;
            const std::int64_t count = std::min({rows->num_rows() - done, fitting, group_rows_max - m_group_rows});
            check(m_writer->WriteRecordBatch(count == rows->num_rows() ? *rows : *rows->Slice(done, count)));
            done += count;
            m_group_rows += count;
            m_group_bytes += count * row_bytes;
        }
    }

    void finish() override {
        if (m_writer == nullptr) open({});
        check(m_writer->Close());
    }

private:
    static constexpr std::int64_t group_rows_max = 1 << 20;

    void open(const arrow::ArrayVector& first) {
        parquet::WriterProperties::Builder properties;
        properties.compression(m_codec)->disable_dictionary()->enable_page_checksum()->max_row_group_length(group_rows_max);
        for (std::size_t i = 0; i < first.size(); ++i) {
            const std::string& name = m_schema->fields()[i]->name();
            if (has_long_values(first[i])) {
                properties.disable_statistics(name);
            } else if (suits_dictionary(first[i])) {
                properties.enable_dictionary(name);
            }
        }
        const auto arrow_properties = parquet::ArrowWriterProperties::Builder().store_schema()->set_use_threads(false)->build();
        m_writer =
            value_of(parquet::arrow::FileWriter::Open(*m_schema, arrow::default_memory_pool(), m_to, properties.build(), arrow_properties));
    }

    stream_ptr m_to;
    schema_ptr m_schema;
    bool m_has_empty_struct = false;
    arrow::Compression::type m_codec;
    std::int64_t m_group_bytes_max;
    std::int64_t m_group_bytes = 0;
    std::int64_t m_group_rows = 0;
    std::unique_ptr<parquet::arrow::FileWriter> m_writer;
};

}  // namespace covey::data::detail::io
