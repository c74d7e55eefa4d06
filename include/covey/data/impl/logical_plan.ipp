// Builds and validates the logical plan.
#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/stages.hpp>

#include <algorithm>
#include <set>
#include <utility>

namespace covey::data::detail {

inline void require(bool is_valid, const char* otherwise) {
    if (!is_valid) throw data_error(otherwise);
}

inline void require_distinct(const std::vector<std::string>& names) {
    std::set<std::string_view> seen;
    for (const std::string& name : names) {
        if (!seen.insert(name).second) throw data_error("the result would have two columns named \"" + name + "\"; rename or remove one");
    }
}

inline void validate(const step::operation& what) {
    if (const auto* const select = std::get_if<select_step>(&what)) require_distinct(select->columns);
    if (const auto* const sort = std::get_if<sort_step>(&what)) require(!sort->keys.empty(), "sort needs at least one column");
    if (const auto* const join = std::get_if<join_step>(&what)) require(!join->left_keys.empty(), "join needs at least one key");
    if (const auto* const aggregate = std::get_if<aggregate_step>(&what)) {
        std::vector<std::string> names = aggregate->keys;
        for (const aggregation& each : aggregate->results) names.push_back(each.name());
        require(!names.empty() || aggregate->is_distinct, "aggregate needs at least one key or result");
        require_distinct(names);
    }
}

inline void validate(const batch_options& options) { require(options.batch_size > 0, "map_batches needs a batch_size of at least 1"); }

COVEY_INLINE void check_function_options(const batch_options& options) {
    validate(options);
    require(options.gpus == 0 && options.cores == 0 && options.memory_mib == 0 && options.resources.empty() && options.where.empty() &&
                options.min_instances == 1 && options.max_instances == 0,
            "map_batches takes instances, resources and labels only with a class; put the function in a struct's call operator");
}

COVEY_INLINE plan make_plan(node::operation what, std::vector<plan> inputs, std::string name) {
    constexpr std::int64_t partitions_max = 1'000'000;
    if (const auto* const each = std::get_if<step::operation>(&what)) validate(*each);
    if (const auto* const range = std::get_if<range_node>(&what)) require(range->rows >= 0, "range needs an end of at least 0");
    if (const auto* const limit = std::get_if<limit_node>(&what)) require(limit->rows >= 0, "limit needs a number of at least 0");
    if (const auto* const offset = std::get_if<offset_node>(&what)) require(offset->rows >= 0, "offset needs a number of at least 0");
    if (const auto* const even = std::get_if<repartition_node>(&what)) {
        require(even->partitions > 0 && even->partitions <= partitions_max, "repartition needs a number from 1 to 1,000,000");
    }
    if (const auto* const memory = std::get_if<memory_node>(&what)) {
        require(!memory->batches.empty() && std::ranges::count(memory->batches, nullptr) == 0,
                "from_batches needs at least one batch, and no null");
    }
    if (const auto* const pool = std::get_if<pool_node>(&what)) {
        validate(pool->options);
        require(pool->options.min_instances > 0 &&
                    (pool->options.max_instances == 0 || pool->options.max_instances >= pool->options.min_instances),
                "map_batches needs 1 <= min_instances <= max_instances");
    }
    return std::make_shared<const node>(node{std::move(what), std::move(name), std::move(inputs)});
}

/// Returns null unless the node is a user's function or class.
inline error_policy* policy_of(node& last) noexcept {
    if (auto* const function = std::get_if<function_step>(std::get_if<step::operation>(&last.what))) return &function->on_error;
    auto* const pool = std::get_if<pool_node>(&last.what);
    return pool != nullptr ? &pool->on_error : nullptr;
}

COVEY_INLINE plan skipping_errors(const plan& what, std::optional<std::int64_t> rows_max) {
    node last = *what;
    error_policy* const policy = policy_of(last);
    require(policy != nullptr && std::get_if<group_step>(std::get_if<step::operation>(&last.inputs[0]->what)) == nullptr,
            "skip_errors must directly follow map, flat_map, map_batches or a filter with a function");
    require(!rows_max || (*rows_max >= 0 && std::cmp_less_equal(*rows_max, skipped_max)), "skip_errors needs a limit from 0 to 100,000");
    policy->skips = true;
    policy->skipped_max = rows_max.value_or(-1);
    return std::make_shared<const node>(std::move(last));
}

COVEY_INLINE plan retrying_errors(const plan& what, int retries, duration first_pause) {
    node last = *what;
    error_policy* const policy = policy_of(last);
    require(policy != nullptr, "retry_errors must directly follow map, flat_map, map_batches, map_groups or a filter with a function");
    require(retries >= 0 && retries <= 1000, "retry_errors needs from 0 to 1,000 retries");
    require(first_pause >= duration::zero() && first_pause <= std::chrono::hours(1), "retry_errors needs a pause from 0 to one hour");
    policy->retries = retries;
    policy->first_pause = first_pause;
    return std::make_shared<const node>(std::move(last));
}

inline bool draws_numbers(const step::operation& what) {
    const auto* const filter = std::get_if<filter_step>(&what);
    const auto* const column = std::get_if<column_step>(&what);
    if (filter == nullptr && column == nullptr) return false;
    return std::ranges::any_of((filter != nullptr ? filter->condition : column->value).terms(), [](const term& each) {
        return each.what == term::kind::call && std::get<std::string>(each.value).starts_with("random");
    });
}

inline user_code code_of(const node& what) {
    user_code all;
    for (const plan& input : what.inputs) all.add(code_of(*input));
    const auto* const operation = std::get_if<step::operation>(&what.what);
    if (const auto* const function = std::get_if<function_step>(operation)) all.add(function->code);
    if (operation != nullptr) all.add({.is_called = draws_numbers(*operation)});
    if (const auto* const pool = std::get_if<pool_node>(&what.what)) all.add(pool->code);
    if (const auto* const stored = std::get_if<stored_node>(&what.what)) all.add(stored->code);
    return all;
}

inline bool calls_user(const branch& what) { return what.segments.size() > 1 || std::ranges::any_of(what.segments[0].steps, is_function); }

inline column_demand columns_of(const column_type& type) {
    if (type.children.empty() || type.is_scalar_row) return {};
    column_demand demand{.wants_all = false};
    for (const column_type& each : type.children) {
        demand.wanted.push_back(each.name);
        if (!each.is_nullable) demand.required.push_back(each.name);
    }
    return demand;
}

COVEY_INLINE plan read_plan(file_format format, std::vector<std::string> paths, const read_options& options, const column_type* row_type) {
    require(!paths.empty(), "read needs at least one path");
    const bool is_scalar = row_type != nullptr && row_type->is_scalar_row;
    if (row_type != nullptr && !options.path_column.empty()) {
        require(mentions(columns_of(*row_type).wanted, options.path_column), "path_column needs a field of that name in the row type");
    }
    plan files = make_plan(source{.format = format,
                                  .paths = std::move(paths),
                                  .on_bad_input = options.on_bad_input,
                                  .column_types = std::string(options.column_types),
                                  .path_column = std::string(options.path_column),
                                  .hive_partitions = options.hive_partitions && !is_scalar,
                                  .csv = options.csv,
                                  .row_schema = row_type != nullptr && !is_scalar ? saved_schema(*row_type, true) : std::string()});
    return is_scalar ? make_plan(step::operation(conform_step{*row_type}), {files}) : files;
}

}  // namespace covey::data::detail
