// Delta Lake's column mapping. The metadata of a table's fields tells their names or ids in the files.
#pragma once

#include <covey/data/impl/io/location.ipp>

#include <arrow/util/key_value_metadata.h>

#include <map>

namespace covey::data::detail::io {

inline constexpr const char* physical_name_key = "delta.columnMapping.physicalName";
inline constexpr const char* field_id_key = "PARQUET:field_id";

/// Returns an empty string if the field has no such entry.
inline std::string metadata_of(const arrow::Field& field, const char* key) {
    return field.metadata() == nullptr ? std::string() : field.metadata()->Get(key).ValueOr(std::string());
}

inline bool has_column_mapping(const arrow::Schema& table) {
    return table.num_fields() != 0 && !metadata_of(*table.field(0), physical_name_key).empty();
}

inline type_ptr mapped_type(const type_ptr& stored, const arrow::DataType& declared);

/// Gives a file's fields the names that the table has for them. One that was dropped from the table gets a name that matches no column.
inline arrow::FieldVector mapped_fields(arrow::FieldVector stored, const arrow::FieldVector& declared) {
    const bool has_ids = !declared.empty() && !metadata_of(*declared[0], field_id_key).empty();
    std::map<std::string, const arrow::Field*> by_key;
    for (const auto& field : declared) by_key.emplace(metadata_of(*field, has_ids ? field_id_key : physical_name_key), field.get());
    const auto lacks_id = [](const auto& field) {
        return metadata_of(*field, field_id_key).empty() || metadata_of(*field, field_id_key) == "-1";
    };
    // A writer may add columns of its own, such as `_change_type`, which have no id.
    if (has_ids && !stored.empty() && std::ranges::all_of(stored, lacks_id)) {
        throw data_error("the table finds its columns by their ids, but " + in_quotes(stored[0]->name()) +
                         " has none; write the file again");
    }
    for (auto& field : stored) {
        const std::string key = has_ids ? metadata_of(*field, field_id_key) : field->name();
        const auto found = by_key.find(key);
        field = found == by_key.end()
                    ? field->WithName("(dropped " + key + " " + field->name() + ")")
                    : field->WithName(found->second->name())->WithType(mapped_type(field->type(), *found->second->type()));
    }
    return stored;
}

inline type_ptr mapped_type(const type_ptr& stored, const arrow::DataType& declared) {
    const auto member = [](const arrow::DataType& of, const arrow::DataType& like, int i) {
        return of.field(i)->WithType(mapped_type(of.field(i)->type(), *like.field(i)->type()));
    };
    if (arrow::is_var_length_list(stored->id()) && stored->id() != arrow::Type::MAP && declared.id() == arrow::Type::LIST)
        return with_fields(stored, {member(*stored, declared, 0)});
    if (stored->id() != declared.id()) return stored;
    if (stored->id() == arrow::Type::STRUCT) return arrow::struct_(mapped_fields(stored->fields(), declared.fields()));
    if (stored->id() != arrow::Type::MAP) return stored;
    const arrow::DataType& entry = *stored->field(0)->type();
    const arrow::DataType& declared_entry = *declared.field(0)->type();
    return std::make_shared<arrow::MapType>(member(entry, declared_entry, 0), member(entry, declared_entry, 1));
}

/// Returns the same values in a type that differs only in the names of its members.
inline std::shared_ptr<arrow::ArrayData> with_names_of(const type_ptr& type, const std::shared_ptr<arrow::ArrayData>& values) {
    if (type->num_fields() == 0) return values;
    const std::shared_ptr<arrow::ArrayData> copy = values->Copy();
    copy->type = type;
    for (std::size_t i = 0; i < copy->child_data.size(); ++i)
        copy->child_data[i] = with_names_of(type->fields().at(i)->type(), copy->child_data[i]);
    return copy;
}

}  // namespace covey::data::detail::io
