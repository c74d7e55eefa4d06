#pragma once

#include <covey/data/detail/model_columns.hpp>
#include <covey/data/detail/types.hpp>
#include <covey/data/detail/worker.hpp>

#include <arrow/array/util.h>

#include <algorithm>

namespace covey::data::detail {

/// As merged_type, and lists of different fixed sizes become ordinary ones.
inline type_ptr wider_type(const type_ptr& left, const type_ptr& right) {
    if (left->Equals(*right)) return left;
    if (left->id() == arrow::Type::STRUCT && right->id() == arrow::Type::STRUCT) return merged_struct(*left, *right, wider_type);
    if (!arrow::is_list(left->id()) || !arrow::is_list(right->id())) return merged_type(left, right);
    const type_ptr element = wider_type(left->field(0)->type(), right->field(0)->type());
    if (element == nullptr) return nullptr;
    const auto size_of = [](const type_ptr& type) {
        return type->id() == arrow::Type::FIXED_SIZE_LIST ? static_cast<const arrow::FixedSizeListType&>(*type).list_size() : -1;
    };
    if (size_of(left) >= 0 && size_of(left) == size_of(right)) return arrow::fixed_size_list(element, size_of(left));
    const bool is_large = left->id() == arrow::Type::LARGE_LIST || right->id() == arrow::Type::LARGE_LIST;
    return is_large ? arrow::large_list(element) : arrow::list(element);
}

/// Returns the column of `all` that corresponds to a column of `own`, or -1. Names may repeat if both have the same.
inline int counterpart(const arrow::Schema& all, const arrow::Schema& own, int index) {
    const std::string& name = own.field(index)->name();
    return index < all.num_fields() && all.field(index)->name() == name ? index : all.GetFieldIndex(name);
}

/// Merges results of `unify_batches`, or returns null. The type of a column without values gives way, as that of pandas' NaN must.
inline schema_ptr merge_shown(const schema_ptr& left, const schema_ptr& right) {
    if (left == nullptr) return right;
    arrow::FieldVector fields = left->fields();
    for (int i = 0; i < right->num_fields(); ++i) {
        const auto& field = right->field(i);
        const int index = counterpart(*left, *right, i);
        if (index < 0) {
            fields.push_back(field);
        } else if (auto& known = fields.begin()[index]; known->nullable() != field->nullable()) {
            if (known->nullable()) known = field;
        } else if (const type_ptr type = wider_type(known->type(), field->type())) {
            known = known->WithType(type);
        } else if (!known->nullable()) {
            return nullptr;
        }
    }
    return arrow::schema(std::move(fields));
}

COVEY_INLINE batch with_columns(const batch& rows, const schema_ptr& wanted) {
    if (rows->schema()->Equals(*wanted)) return rows;
    arrow::ArrayVector columns;
    for (int i = 0; i < wanted->num_fields(); ++i) {
        const arrow::Field& field = *wanted->field(i);
        const int index = counterpart(*rows->schema(), *wanted, i);
        const bool has_values = index >= 0 && rows->column(index)->null_count() != rows->num_rows();
        columns.push_back(has_values ? cast_exactly(rows->column(index), field.type(), field.name())
                                     : value_of(arrow::MakeArrayOfNull(field.type(), rows->num_rows())));
    }
    return arrow::RecordBatch::Make(wanted, rows->num_rows(), std::move(columns));
}

COVEY_INLINE std::string unify_batches(std::vector<batch>& all) {
    schema_ptr shown;
    for (const batch& rows : all) {
        arrow::FieldVector fields;
        for (int i = 0; i < rows->num_columns(); ++i)
            fields.push_back(rows->schema()->field(i)->WithNullable(rows->column(i)->null_count() == rows->num_rows()));
        const schema_ptr merged = merge_shown(shown, arrow::schema(std::move(fields)));
        if (merged == nullptr) check_same_columns(*plain_schema(*shown), *rows->schema());
        shown = merged;
    }
    const schema_ptr common = plain_schema(*shown);
    for (batch& rows : all) rows = with_columns(rows, common);
    return save_schema(shown);
}

inline std::string describe_change(const arrow::Schema& before, const arrow::Schema& after) {
    for (int i = 0; i < after.num_fields(); ++i) {
        const arrow::Field& field = *after.field(i);
        const int index = counterpart(before, after, i);
        if (index < 0) return "a class has returned the column \"" + field.name() + "\", which its earlier batches lacked";
        if (before.field(index)->type()->Equals(*field.type())) continue;
        return "the column \"" + field.name() + "\" of a class needs the type " + field.type()->ToString() +
               ", and its earlier batches had " + before.field(index)->type()->ToString();
    }
    return "a class has returned other columns than in its earlier batches";
}

COVEY_INLINE std::string model_columns::add(std::uint32_t pool, const std::vector<std::string>& shown) {
    const std::lock_guard lock(m_mutex);
    state& known = m_pools[pool];
    schema_ptr all = known.shown;
    for (const std::string& each : shown) {
        all = merge_shown(all, load_schema(each));
        if (all == nullptr) return {};
    }
    if (all == nullptr) return {};
    known.shown = all;
    schema_ptr common = plain_schema(*all);
    if (known.preferred != nullptr) {
        const schema_ptr both = merge_shown(known.preferred, all);
        if (both != nullptr && plain_schema(*both)->Equals(*plain_schema(*known.preferred))) common = plain_schema(*both);
    }
    if (known.in_use == nullptr || !known.in_use->Equals(*common)) {
        if (known.in_use != nullptr && m_change.empty()) m_change = describe_change(*known.in_use, *common);
        known.in_use = common;
    }
    return save_schema(known.in_use);
}

COVEY_INLINE void model_columns::add_empty(std::uint32_t pool, const std::string& schema) {
    const std::lock_guard lock(m_mutex);
    if (std::string& known = m_pools[pool].of_empty; known.empty()) known = schema;
}

COVEY_INLINE std::string model_columns::of_empty(std::uint32_t pool) const {
    const std::lock_guard lock(m_mutex);
    const auto found = m_pools.find(pool);
    return found == m_pools.end() ? std::string() : found->second.of_empty;
}

COVEY_INLINE bool model_columns::has_empty() const {
    const std::lock_guard lock(m_mutex);
    return std::ranges::any_of(m_pools, [](const auto& each) { return !each.second.of_empty.empty(); });
}

COVEY_INLINE model_columns::by_pool model_columns::in_use() const {
    const std::lock_guard lock(m_mutex);
    by_pool all;
    for (const auto& each : m_pools) {
        if (each.second.in_use != nullptr) all[each.first] = save_schema(each.second.in_use);
    }
    return all;
}

COVEY_INLINE void model_columns::prefer(const by_pool& earlier) {
    const std::lock_guard lock(m_mutex);
    for (const auto& each : earlier) {
        state& known = m_pools[each.first];
        if (known.in_use != nullptr) continue;
        known.in_use = load_schema(each.second);
        arrow::FieldVector fields = known.in_use->fields();
        for (auto& field : fields) field = field->WithNullable(false);
        known.preferred = arrow::schema(std::move(fields));
    }
}

COVEY_INLINE bool model_columns::has_untyped() const {
    const std::lock_guard lock(m_mutex);
    const auto is_null = [](const arrow::DataType& type) { return type.id() == arrow::Type::NA; };
    return std::ranges::any_of(m_pools,
                               [&](const auto& each) { return each.second.in_use && any_nested(each.second.in_use->fields(), is_null); });
}

COVEY_INLINE std::string model_columns::change() const {
    const std::lock_guard lock(m_mutex);
    return m_change;
}

COVEY_INLINE void model_columns::forget_change() {
    const std::lock_guard lock(m_mutex);
    m_change.clear();
}

}  // namespace covey::data::detail
