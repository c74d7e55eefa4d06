// Reads the members of structs as the entries of maps. JSON objects with few distinct keys are structs, even if their keys are data.
#pragma once

#include <covey/data/detail/kernels.hpp>
#include <covey/data/detail/types.hpp>

#include <arrow/array/builder_binary.h>
#include <arrow/array/concatenate.h>

namespace covey::data::detail {

[[noreturn]] inline void throw_mixed_members(const std::string& column, const arrow::Field& member, const arrow::DataType& others) {
    throw data_error("cannot explode \"" + column + "\", because its member \"" + member.name() + "\" has the type " +
                     member.type()->ToString() + " and others " + others.ToString() + "; declare \"" + column +
                     "=map<string,string>\" in column_types, or take the members with `field`");
}

/// Returns a list for each row, with a `{key, value}` for each member that is not null. Throws data_error unless the members have a common
/// type.
inline array_ptr struct_entries(const arrow::StructArray& structs, const std::string& column) {
    type_ptr common = arrow::null();
    const arrow::FieldVector& members = structs.type()->fields();
    for (const auto& field : members) {
        const type_ptr merged = merged_type(common, field->type());
        if (merged == nullptr) throw_mixed_members(column, *field, *common);
        common = merged;
    }
    struct entry {
        std::uint32_t member = 0;
        std::uint32_t position = 0;  // among the values of all members
    };
    std::vector<std::vector<entry>> by_row(static_cast<std::size_t>(structs.length()));
    arrow::ArrayVector values{empty_array(common)};
    std::uint32_t count = 0;
    for (int i = 0; i < structs.num_fields(); ++i) {
        const array_ptr member = value_of(structs.GetFlattenedField(i));
        if (member->null_count() == member->length()) continue;
        std::vector<std::uint32_t> present;
        for (std::uint32_t row = 0; row < by_row.size(); ++row) {
            if (member->IsNull(row)) continue;
            present.push_back(row);
            by_row[row].push_back({static_cast<std::uint32_t>(i), count++});
        }
        values.push_back(cast_exactly(take_values(member, *make_indices(std::move(present))), common, column));
    }
    arrow::StringBuilder keys;
    std::vector<std::uint32_t> order;
    std::vector<std::int32_t> offsets{0};
    for (const std::vector<entry>& entries : by_row) {
        for (const entry& each : entries) {
            check(keys.Append(structs.type()->fields()[each.member]->name()));
            order.push_back(each.position);
        }
        offsets.push_back(static_cast<std::int32_t>(order.size()));
    }
    const arrow::ArrayVector columns{value_of(keys.Finish()),
                                     take_values(value_of(arrow::Concatenate(values)), *make_indices(std::move(order)))};
    const type_ptr entry_type = arrow::map(arrow::utf8(), common)->field(0)->type();
    return std::make_shared<arrow::ListArray>(arrow::list(entry_type), structs.length(), arrow::Buffer::FromVector(std::move(offsets)),
                                              std::make_shared<arrow::StructArray>(entry_type, count, columns));
}

}  // namespace covey::data::detail
