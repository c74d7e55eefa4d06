// Helpers for code that calls Arrow.
#pragma once

#include <covey/core/config.hpp>
#include <covey/data/detail/arrow_fwd.hpp>
#include <covey/data/detail/folds.hpp>
#include <covey/data/error.hpp>

#include <arrow/array.h>
#include <arrow/record_batch.h>
#include <arrow/result.h>
#include <arrow/type.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace covey::data::detail {

using array_ptr = std::shared_ptr<arrow::Array>;
using type_ptr = std::shared_ptr<arrow::DataType>;

/// Throws data_error, with `doing` before Arrow's message, unless the status is OK. @{
void check(const arrow::Status& status, std::string_view doing = {});
template <class T>
T value_of(arrow::Result<T> result, std::string_view doing = {}) {
    check(result.status(), doing);
    return std::move(result).ValueUnsafe();
}
/// @}

/// Registers Arrow's compute kernels. Idempotent and thread-safe.
void initialize_arrow();

/// Returns the index of the column with this name, or else of the only one that differs in ASCII letter case, or else -1.
int find_column(const arrow::Schema& schema, std::string_view name);
/// The same, but throws data_error, which lists the columns.
int column_index(const arrow::Schema& schema, std::string_view name);
/// Returns the indices of all columns that have one of these names, in any letter case.
std::vector<int> columns_named(const arrow::Schema& schema, const std::vector<std::string>& names);
/// Returns true if the list has this name, in any letter case.
bool mentions(const std::vector<std::string>& names, std::string_view name);
/// Returns "a: int64, b: string".
std::string describe(const arrow::Schema& schema);

/// Returns a list, map or struct with other fields, and any other type as it is.
type_ptr with_fields(const type_ptr& type, const arrow::FieldVector& fields);
/// Returns the type that the engine uses in place of `type`: without dictionaries, views and extension types other than UUID, at any
/// depth.
type_ptr plain_type(const type_ptr& type);
/// Returns the schema with plain types, nullable columns and no metadata.
schema_ptr plain_schema(const arrow::Schema& schema);
/// Converts a batch to its plain schema.
batch plain_batch(const batch& rows);
/// Casts a column unless digits would be lost, as `convert` does. Otherwise throws data_error, which names the column.
array_ptr cast_column(const array_ptr& values, const type_ptr& type, std::string_view name);
/// The same, and also throws if that would change any value.
array_ptr cast_exactly(const array_ptr& values, const type_ptr& type, const std::string& name);

/// UUID is the only extension type in the engine. Arrow's kernels and builders need its storage, which is 16 bytes. @{
const type_ptr& uuid_type();
bool is_uuid(const arrow::DataType& type);
type_ptr storage_type(const type_ptr& type);
array_ptr storage_of(const array_ptr& values);
/// The inverse of `storage_of`.
array_ptr from_storage(const array_ptr& values, const type_ptr& type);
array_ptr empty_array(const type_ptr& type);
batch empty_batch(const schema_ptr& schema);
array_ptr repeat(const arrow::Scalar& value, std::int64_t length);
/// @}

/// Returns the bytes that these rows occupy, not counting the rest of a sliced buffer. @{
std::int64_t bytes_of(const arrow::RecordBatch& rows);
std::int64_t bytes_of(const arrow::ArrayData& column);
/// @}

/// Converts a schema to and from Arrow's IPC form. An empty string stands for null. @{
std::string save_schema(const schema_ptr& schema);
schema_ptr load_schema(const std::string& saved);
/// @}

}  // namespace covey::data::detail
