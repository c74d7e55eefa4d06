#pragma once

#include <covey/data/detail/missing_column.hpp>
#include <covey/data/detail/types.hpp>
#include <covey/data/detail/untyped_column.hpp>

#include <arrow/array/util.h>
#include <arrow/buffer.h>
#include <arrow/compute/cast.h>
#include <arrow/compute/initialize.h>
#include <arrow/extension/uuid.h>
#include <arrow/extension_type.h>
#include <arrow/io/memory.h>
#include <arrow/ipc/dictionary.h>
#include <arrow/ipc/reader.h>
#include <arrow/ipc/writer.h>
#include <arrow/scalar.h>
#include <arrow/util/byte_size.h>
#include <arrow/util/string.h>

#include <algorithm>
#include <set>

template struct covey::expose_exception<covey::data::data_error>;
template struct covey::expose_exception<covey::data::detail::missing_column>;
template struct covey::expose_exception<covey::data::detail::untyped_column>;

namespace covey::data::detail {

COVEY_INLINE void check(const arrow::Status& status, std::string_view doing) {
    if (status.ok()) return;
    const std::string cause = status.message() + (status.detail() != nullptr ? ": " + status.detail()->ToString() : "");
    throw data_error(doing.empty() ? cause : std::string(doing) + ": " + cause);
}

COVEY_INLINE void initialize_arrow() {
    static const arrow::Status status = arrow::compute::Initialize();
    check(status, "cannot initialize Arrow");
}

COVEY_INLINE int find_column(const arrow::Schema& schema, std::string_view name) {
    if (const int exact = schema.GetFieldIndex(name); exact >= 0) return exact;
    int similar = -1;
    int similar_count = 0;
    for (int i = 0; i < schema.num_fields(); ++i) {
        const std::string& each = schema.field(i)->name();
        if (each == name) return i;
        if (!arrow::internal::AsciiEqualsCaseInsensitive(each, name)) continue;
        similar = i;
        ++similar_count;
    }
    return similar_count == 1 ? similar : -1;
}

COVEY_INLINE int column_index(const arrow::Schema& schema, std::string_view name) {
    const int index = find_column(schema, name);
    if (index < 0) throw missing_column("there is no column \"" + std::string(name) + "\"; the columns are " + describe(schema), name);
    return index;
}

COVEY_INLINE std::vector<int> columns_named(const arrow::Schema& schema, const std::vector<std::string>& names) {
    std::set<std::string> wanted;
    for (const std::string& name : names) wanted.insert(arrow::internal::AsciiToLower(name));
    std::vector<int> indices;
    for (int i = 0; i < schema.num_fields(); ++i) {
        if (wanted.contains(arrow::internal::AsciiToLower(schema.field(i)->name()))) indices.push_back(i);
    }
    return indices;
}

COVEY_INLINE bool mentions(const std::vector<std::string>& names, std::string_view name) {
    return std::ranges::any_of(names, [name](const std::string& each) { return arrow::internal::AsciiEqualsCaseInsensitive(each, name); });
}

COVEY_INLINE std::string describe(const arrow::Schema& schema) {
    constexpr std::size_t length_max = 2000;
    std::string text;
    for (const auto& field : schema.fields()) {
        if (text.size() > length_max) return text + ", ...";
        text += (text.empty() ? "" : ", ") + field->name() + ": " + field->type()->ToString();
    }
    return text.empty() ? "none" : text;
}

COVEY_INLINE type_ptr with_fields(const type_ptr& type, const arrow::FieldVector& fields) {
    switch (type->id()) {
        case arrow::Type::LIST: return arrow::list(fields[0]);
        case arrow::Type::LARGE_LIST: return arrow::large_list(fields[0]);
        case arrow::Type::FIXED_SIZE_LIST:
            return arrow::fixed_size_list(fields[0], static_cast<const arrow::FixedSizeListType&>(*type).list_size());
        case arrow::Type::MAP: return value_of(arrow::MapType::Make(fields[0], static_cast<const arrow::MapType&>(*type).keys_sorted()));
        case arrow::Type::STRUCT: return arrow::struct_(fields);
        default: return type;
    }
}

COVEY_INLINE type_ptr plain_type(const type_ptr& type) {
    const arrow::Type::type id = type->id();
    if (id == arrow::Type::DICTIONARY) return plain_type(static_cast<const arrow::DictionaryType&>(*type).value_type());
    if (id == arrow::Type::EXTENSION && !is_uuid(*type)) return plain_type(static_cast<const arrow::ExtensionType&>(*type).storage_type());
    arrow::FieldVector fields = type->fields();
    for (auto& field : fields) field = field->WithType(plain_type(field->type()))->RemoveMetadata();
    return id == arrow::Type::STRING_VIEW ? arrow::utf8() : id == arrow::Type::BINARY_VIEW ? arrow::binary() : with_fields(type, fields);
}

COVEY_INLINE schema_ptr plain_schema(const arrow::Schema& schema) {
    return arrow::schema(vector_of(schema.fields(), [](const auto& each) { return arrow::field(each->name(), plain_type(each->type())); }));
}

COVEY_INLINE batch plain_batch(const batch& rows) {
    schema_ptr schema = plain_schema(*rows->schema());
    arrow::ArrayVector columns;
    for (int i = 0; i < rows->num_columns(); ++i) {
        columns.push_back(cast_column(rows->column(i), schema->field(i)->type(), schema->field(i)->name()));
    }
    return arrow::RecordBatch::Make(std::move(schema), rows->num_rows(), std::move(columns));
}

COVEY_INLINE array_ptr cast_column(const array_ptr& values, const type_ptr& type, std::string_view name) {
    if (values->type()->Equals(*type)) return values;
    try {
        return convert(values, type, lost_digits::refuse);
    } catch (const data_error& error) {
        throw data_error("column \"" + std::string(name) + "\" has the type " + values->type()->ToString() + " and cannot be read as " +
                         type->ToString() + ": " + error.what());
    }
}

COVEY_INLINE const type_ptr& uuid_type() {
    static const type_ptr type = arrow::extension::uuid();
    return type;
}

COVEY_INLINE bool is_uuid(const arrow::DataType& type) { return type.id() == arrow::Type::EXTENSION && type.Equals(*uuid_type()); }

COVEY_INLINE type_ptr storage_type(const type_ptr& type) {
    return is_uuid(*type) ? static_cast<const arrow::ExtensionType&>(*type).storage_type() : type;
}

COVEY_INLINE array_ptr storage_of(const array_ptr& values) {
    return is_uuid(*values->type()) ? static_cast<const arrow::ExtensionArray&>(*values).storage() : values;
}

COVEY_INLINE array_ptr from_storage(const array_ptr& values, const type_ptr& type) {
    return is_uuid(*type) ? arrow::ExtensionType::WrapArray(type, values) : values;
}

COVEY_INLINE array_ptr empty_array(const type_ptr& type) {
    const arrow::Result<array_ptr> built = arrow::MakeEmptyArray(type);
    return built.ok() ? *built : value_of(arrow::MakeArrayOfNull(type, 0));
}

COVEY_INLINE batch empty_batch(const schema_ptr& schema) {
    return arrow::RecordBatch::Make(schema, 0, vector_of(schema->fields(), [](const auto& each) { return empty_array(each->type()); }));
}

COVEY_INLINE array_ptr repeat(const arrow::Scalar& value, std::int64_t length) {
    if (value.is_valid && value.type->id() == arrow::Type::DECIMAL128) {  // Arrow would call memcpy for each row
        const std::shared_ptr<arrow::Buffer> values = value_of(arrow::AllocateBuffer(length * std::int64_t{sizeof(arrow::Decimal128)}));
        std::fill_n(values->mutable_data_as<arrow::Decimal128>(), length, static_cast<const arrow::Decimal128Scalar&>(value).value);
        return std::make_shared<arrow::Decimal128Array>(value.type, length, values);
    }
    if (!is_uuid(*value.type)) return value_of(arrow::MakeArrayFromScalar(value, length));
    if (!value.is_valid) return value_of(arrow::MakeArrayOfNull(value.type, length));
    return from_storage(repeat(*static_cast<const arrow::ExtensionScalar&>(value).value, length), value.type);
}

/// As Arrow's ReferencedBufferSize, which takes microseconds for each column. Returns a negative number for rare types.
inline std::int64_t referenced_bytes(const arrow::ArrayData& values, std::int64_t first, std::int64_t length) {
    constexpr std::int64_t unknown = -1;
    const type_ptr type = storage_type(values.type);
    const arrow::Type::type id = type->id();
    if (id == arrow::Type::NA || length == 0) return 0;
    first += values.offset;
    const std::int64_t bitmap = arrow::bit_util::CoveringBytes(first, length);
    std::int64_t bytes = values.buffers[0] != nullptr ? bitmap : 0;
    if (id == arrow::Type::BOOL) return bytes + bitmap;
    if (arrow::is_primitive(id) || arrow::is_fixed_size_binary(id)) return bytes + length * type->byte_width();
    const auto follow = [&]<class Offset>(Offset) {
        const Offset* const offsets = values.GetValues<Offset>(1, first);
        bytes += length * std::int64_t{sizeof(Offset)};
        first = offsets[0];
        length = offsets[length] - first;
    };
    if (arrow::is_binary_like(id) || id == arrow::Type::LIST || id == arrow::Type::MAP) {
        follow(std::int32_t{});
    } else if (arrow::is_large_binary_like(id)) {
        follow(std::int64_t{});
    } else if (id != arrow::Type::STRUCT) {
        return unknown;
    }
    if (arrow::is_base_binary_like(id)) return bytes + length;
    for (const auto& child : values.child_data) {
        const std::int64_t more = referenced_bytes(*child, first, length);
        if (more < 0) return unknown;
        bytes += more;
    }
    return bytes;
}

COVEY_INLINE std::int64_t bytes_of(const arrow::ArrayData& column) {
    const std::int64_t bytes = referenced_bytes(column, 0, column.length);
    return bytes >= 0 ? bytes : arrow::util::ReferencedBufferSize(column).ValueOr(arrow::util::TotalBufferSize(column));
}

COVEY_INLINE std::int64_t bytes_of(const arrow::RecordBatch& rows) {
    return sum_of(rows.column_data(), [](const auto& column) { return bytes_of(*column); });
}

COVEY_INLINE std::string save_schema(const schema_ptr& schema) {
    return schema == nullptr ? std::string() : value_of(arrow::ipc::SerializeSchema(*schema))->ToString();
}

COVEY_INLINE schema_ptr load_schema(const std::string& saved) {
    if (saved.empty()) return nullptr;
    arrow::io::BufferReader input(arrow::Buffer::FromString(saved));
    arrow::ipc::DictionaryMemo dictionaries;
    return value_of(arrow::ipc::ReadSchema(&input, &dictionaries));
}

}  // namespace covey::data::detail
