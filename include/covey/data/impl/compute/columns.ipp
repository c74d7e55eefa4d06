#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/columns.hpp>
#include <covey/data/detail/kernels.hpp>

#include <arrow/array/concatenate.h>
#include <arrow/array/util.h>
#include <arrow/buffer.h>
#include <arrow/compute/api_vector.h>
#include <arrow/util/bit_util.h>
#include <arrow/util/bitmap_builders.h>

#include <array>
#include <limits>

namespace covey::data::detail {

inline type_ptr arrow_type(const column_type& type);

inline arrow::FieldVector arrow_fields(const column_type& type, bool marks_required = false) {
    return vector_of(type.children, [=](const column_type& each) {
        return arrow::field(each.name, arrow_type(each), each.is_nullable || !marks_required);
    });
}

inline type_ptr arrow_type(const column_type& type) {
    const auto unit = static_cast<arrow::TimeUnit::type>(type.digits / 3);
    switch (type.kind) {
        case column_kind::list: return arrow::list(arrow_type(type.children[0]));
        case column_kind::structure: return arrow::struct_(arrow_fields(type));
        case column_kind::date: return arrow::date32();
        case column_kind::timestamp: return arrow::timestamp(unit, type.zone);
        case column_kind::duration: return arrow::duration(unit);
        case column_kind::decimal: return arrow::decimal128(type.precision, type.digits);
        case column_kind::uuid: return uuid_type();
        default: break;
    }
    static const std::array simple{arrow::boolean(), arrow::int8(),   arrow::int16(),  arrow::int32(),  arrow::int64(),
                                   arrow::uint8(),   arrow::uint16(), arrow::uint32(), arrow::uint64(), arrow::float32(),
                                   arrow::float64(), arrow::utf8(),   arrow::binary()};
    return simple.at(static_cast<std::size_t>(type.kind));
}

COVEY_INLINE std::string saved_schema(const column_type& type, bool marks_required) {
    return save_schema(arrow::schema(arrow_fields(type, marks_required)));
}

COVEY_INLINE batch conform(const batch& rows, const column_type& type) {
    const arrow::FieldVector fields = arrow_fields(type);
    arrow::ArrayVector columns;
    for (std::size_t i = 0; i < fields.size(); ++i) {
        const std::string& name = fields[i]->name();
        if (type.is_scalar_row && rows->num_columns() == 1) {
            columns.push_back(cast_exactly(rows->column(0), fields[i]->type(), rows->column_name(0)));
        } else if (type.children[i].is_nullable && find_column(*rows->schema(), name) < 0) {
            columns.push_back(value_of(arrow::MakeArrayOfNull(fields[i]->type(), rows->num_rows())));
        } else {
            columns.push_back(cast_exactly(rows->column(column_index(*rows->schema(), name)), fields[i]->type(), name));
        }
    }
    return arrow::RecordBatch::Make(arrow::schema(fields), rows->num_rows(), std::move(columns));
}

// ---- reading

inline column_view view_of(const arrow::ArrayData& data, const column_type& type, const std::string& outer_name) {
    const auto buffer = [&data](std::size_t i) { return data.buffers[i] != nullptr ? data.buffers[i]->data() : nullptr; };
    column_view view{.name = type.name.empty() ? &outer_name : &type.name, .offset = data.offset};
    if (data.MayHaveNulls()) view.validity = buffer(0);
    const bool has_bytes = type.kind == column_kind::string || type.kind == column_kind::binary;
    if (has_bytes || type.kind == column_kind::list) view.offsets = reinterpret_cast<const std::int32_t*>(buffer(1));
    if (type.kind != column_kind::list && type.kind != column_kind::structure) view.values = buffer(has_bytes ? 2 : 1);
    for (std::size_t i = 0; i < type.children.size(); ++i)
        view.children.push_back(view_of(*data.child_data[i], type.children[i], *view.name));
    return view;
}

COVEY_INLINE batch_view::batch_view(const batch& rows, const column_type& type) : m_rows(conform(rows, type)) {
    for (std::size_t i = 0; i < type.children.size(); ++i) {
        m_root.children.push_back(view_of(*m_rows->column_data()[i], type.children[i], type.name));
    }
}

COVEY_INLINE void throw_null(const column_view& column) {
    throw data_error("column \"" + *column.name + "\" has a null; make its field a std::optional, or filter out those rows first");
}

COVEY_INLINE void throw_too_precise(const column_view& column) {
    throw data_error("column \"" + *column.name + "\" has a time that its field cannot hold; give the field a finer unit");
}

COVEY_INLINE void throw_wrong_length(const column_view& column, std::int64_t found, std::size_t expected) {
    throw data_error("column \"" + *column.name + "\" has a list of " + std::to_string(found) + " values, but its field is an array of " +
                     std::to_string(expected) + "; use a std::vector");
}

// ---- building

COVEY_INLINE column_buffer::column_buffer(const column_type& type) : children(type.children.begin(), type.children.end()) {}

COVEY_INLINE std::int32_t to_offset(std::size_t end) {
    if (end > std::numeric_limits<std::int32_t>::max())
        throw data_error("one column of a batch exceeds 2 GiB; return fewer rows at a time");
    return static_cast<std::int32_t>(end);
}

inline std::shared_ptr<arrow::Buffer> pack_bits(const std::string& bytes) {
    return value_of(arrow::internal::BytesToBits({reinterpret_cast<const std::uint8_t*>(bytes.data()), bytes.size()}));
}

inline std::shared_ptr<arrow::ArrayData> make_array(column_buffer& from, const column_type& type) {
    arrow::BufferVector buffers{from.validity.find('\0') != std::string::npos ? pack_bits(from.validity) : nullptr};
    if (type.kind == column_kind::string || type.kind == column_kind::binary || type.kind == column_kind::list) {
        buffers.push_back(arrow::Buffer::FromVector(std::move(from.offsets)));
    }
    if (type.kind == column_kind::boolean) {
        buffers.push_back(pack_bits(from.values));
    } else if (type.kind == column_kind::decimal) {  // a string's bytes may not be aligned for it
        buffers.push_back(value_of(arrow::Buffer(from.values).CopySlice(0, std::ssize(from.values))));
    } else if (type.kind != column_kind::list && type.kind != column_kind::structure) {
        buffers.push_back(arrow::Buffer::FromString(std::move(from.values)));
    }
    arrow::ArrayDataVector children;
    for (std::size_t i = 0; i < type.children.size(); ++i) children.push_back(make_array(from.children[i], type.children[i]));
    auto data = arrow::ArrayData::Make(arrow_type(type), from.length, std::move(buffers), std::move(children));
    if (type.kind == column_kind::string && !arrow::StringArray(data).ValidateUTF8().ok()) {
        throw data_error("the std::string field \"" + type.name + "\" is not valid UTF-8; use a std::vector<std::uint8_t> for bytes");
    }
    if (type.kind == column_kind::decimal && !arrow::MakeArray(data)->ValidateFull().ok()) {
        throw data_error("the field \"" + type.name + "\" has a value that does not fit " + data->type->ToString() +
                         "; give it more digits");
    }
    return data;
}

COVEY_INLINE batch make_batch(column_buffer&& rows, const column_type& type) {
    column_buffer owned = std::move(rows);
    arrow::ArrayDataVector columns;
    for (std::size_t i = 0; i < type.children.size(); ++i) columns.push_back(make_array(owned.children[i], type.children[i]));
    return arrow::RecordBatch::Make(arrow::schema(arrow_fields(type)), owned.length, std::move(columns));
}

// ---- whole batches

COVEY_INLINE std::int64_t row_count(const batch& rows) noexcept { return rows->num_rows(); }

COVEY_INLINE batch slice_rows(const batch& rows, std::int64_t offset, std::int64_t length) {
    return offset == 0 && length >= rows->num_rows() ? rows : rows->Slice(offset, length);
}

COVEY_INLINE batch filter_rows(const batch& rows, const std::string& keep) {
    initialize_arrow();
    const auto mask = std::make_shared<arrow::BooleanArray>(std::ssize(keep), pack_bits(keep));
    return value_of(arrow::compute::Filter(rows, mask)).record_batch();
}

COVEY_INLINE batch concatenate(const std::vector<batch>& all) {
    if (all.size() == 1) return all[0];
    return value_of(arrow::ConcatenateRecordBatches(all, block_pool()), "cannot combine batches");
}

}  // namespace covey::data::detail
