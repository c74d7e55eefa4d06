#pragma once

#include <covey/call/remote.hpp>
#include <covey/core/hash.hpp>
#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/execution.hpp>
#include <covey/data/detail/value_kinds.hpp>
#include <covey/data/rows.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <map>
#include <numeric>
#include <set>
#include <utility>

// Finds the partitions of each stage from its input.
namespace covey::data::detail {

/// Covers the options that change the values of rows. A resumed write may begin to skip bad input.
inline std::uint64_t hash_options(const source& from) {
    byte_buffer bytes;
    wire::encode(bytes, from.format, from.column_types, from.path_column, from.hive_partitions, from.csv, from.row_schema);
    return fnv1a(as_text(bytes.view()));
}

/// Covers the plan and all its input, whatever the layout.
inline std::uint64_t fingerprint_of(const execution& run) {
    std::uint64_t hash = hash_combine(fnv1a(run.what.shape), run.what.code.arguments);
    const auto add = [&hash](std::uint64_t value) { hash = hash_combine(hash, value); };
    for (const branch* const each : branches_of(run.what)) {
        if (const auto* const scan = std::get_if<scan_plan>(&each->input)) {
            const listing& found = run.listings.at(scan);
            add(hash_options(scan->from));
            for (const input_file& file : found.files) add(hash_file(file));
            add(fnv1a(found.partition_schema + found.schema));
        } else if (const auto* const memory = std::get_if<memory_node>(&each->input)) {
            for (const batch& rows : memory->batches) add(hash_contents(rows));
        } else if (const auto* const stored = std::get_if<stored_node>(&each->input)) {
            add(stored->blocks->fingerprint());
        }
    }
    return hash;
}

inline std::int64_t divide_up(std::int64_t a, std::int64_t b) noexcept { return a / b + (a % b != 0 ? 1 : 0); }

/// Returns where part `index` of `count` even parts begins.
inline std::int64_t even_border(std::int64_t total, std::size_t index, std::size_t count) noexcept {
    const auto i = static_cast<std::int64_t>(index);
    const auto n = static_cast<std::int64_t>(count);
    return total / n * i + std::min(i, total % n);
}

/// Returns the number of partitions for rows that can be cut anywhere.
inline std::size_t even_partitions(const run_layout& layout, std::int64_t rows, std::int64_t blocks) noexcept {
    return static_cast<std::size_t>(std::max({std::min(rows, 4 * layout.workers), blocks, std::int64_t{1}}));
}

/// Returns the min number of partitions before a pool with this batch size, which is 0 if there is no pool. A model is slow for the size
/// of its input, and partitions are the steps of progress, retries and resuming. Each still has a few full batches.
inline std::int64_t pool_partitions(const run_layout& layout, std::int64_t rows, std::int64_t batch_size) noexcept {
    return batch_size == 0 ? 1 : std::clamp<std::int64_t>(rows / batch_size / 4, 1, 32 * layout.workers);
}

// ---- files

/// `feeds_pool`: small files are cut too, so that they can give the partitions of `pool_partitions`.
inline std::int64_t split_bytes_for(const execution& run, const scan_plan* scan, bool feeds_pool) {
    if (const std::int64_t earlier = run.parts ? run.parts->split_bytes_of(scan->id) : 0; earlier != 0) return earlier;
    const run_layout& layout = run.layout;
    std::int64_t bytes = 0;
    for (const input_file& file : run.listings.at(scan).files) bytes += file.size;
    const std::int64_t size_min = layout.sizes.block / 128;
    if (!feeds_pool) return std::clamp(bytes / (8 * layout.workers), size_min, layout.sizes.block / 2);
    return std::clamp(bytes / (64 * layout.workers), std::min<std::int64_t>(size_min, 4 << 10), layout.sizes.block / 2);
}

/// Divides files or splits into consecutive groups, and returns the result of the remote call that `call` makes for each.
template <class Result, class Item, class Call>
task<std::vector<Result>> call_for_groups(const execution* run, const std::vector<Item>* items, Call call) {
    constexpr std::int64_t items_per_call_max = 256;
    const std::int64_t count = std::ssize(*items);
    std::vector<Result> results(even_partitions(run->layout, count, divide_up(count, items_per_call_max)));
    const auto border = [&](std::size_t i) { return items->begin() + even_border(count, i, results.size()); };
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto call_one = [&](std::size_t i) -> task<void> { results[i] = co_await call(std::vector<Item>(border(i), border(i + 1))); };
    co_await for_each_index(0, results.size(), static_cast<std::size_t>(2 * run->workers), call_one);
    co_return results;
}

inline task<inspection> inspect_listing(execution* run, std::int64_t split_bytes, const source* from, const listing* all,
                                        const std::optional<expression>* filter, const std::optional<ranking>* order) {
    const auto inspect = [&](const std::vector<input_file>& some) {
        return remote(fn<inspect_with_filter>, *from, listing{all->format, some, all->schema, all->partition_schema}, split_bytes, *filter,
                      *order);
    };
    std::vector<inspection> found = co_await call_for_groups<inspection>(run, &all->files, inspect);
    inspection whole;
    std::set<std::string> seen;  // so that the list does not depend on how the files were divided
    for (inspection& each : found) {
        for (auto& entry : each.schemas) {
            if (seen.insert(entry.second).second) whole.schemas.push_back(std::move(entry));
        }
        std::ranges::move(each.splits, std::back_inserter(whole.splits));
        std::ranges::move(each.skipped, std::back_inserter(whole.skipped));
        whole.notes.merge(each.notes);
    }
    co_return whole;
}

/// Adds the columns and types that JSON Lines files have after their start.
inline task<void> infer_whole_json(execution* run, const source* from, const listing* all, inspection* found) {
    std::vector<std::vector<split>> chunks(all->files.size());
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto cut = [&](std::size_t i) -> task<void> { chunks[i] = co_await blocking([&] { return json_chunks(all->files[i]); }); };
    co_await for_each_index(0, chunks.size(), static_cast<std::size_t>(2 * run->workers), cut);

    std::vector<std::vector<std::string>> schemas(chunks.size());
    std::vector<std::pair<const split*, std::string*>> work;
    for (std::size_t i = 0; i < chunks.size(); ++i) {
        schemas[i].resize(chunks[i].size());
        for (std::size_t k = 0; k < chunks[i].size(); ++k) work.emplace_back(&chunks[i][k], &schemas[i][k]);
    }
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto infer = [&](std::size_t i) -> task<void> { *work[i].second = co_await remote(fn<infer_json_chunk>, *from, *work[i].first); };
    co_await for_each_index(0, work.size(), static_cast<std::size_t>(2 * run->workers), infer);

    co_await blocking([&] {
        std::map<std::string, std::string> by_path;
        for (std::size_t i = 0; i < chunks.size(); ++i) {
            std::string merged = merge_json_chunks(schemas[i]);
            if (merged.empty()) continue;
            found->schemas.emplace_back(all->files[i].path, merged);
            by_path.emplace(all->files[i].path, std::move(merged));
        }
        for (split& each : found->splits) {
            if (const auto at = by_path.find(each.file.path); at != by_path.end()) set_json_columns(each, at->second);
        }
    });
}

/// Adds the kinds of value that CSV files have after their sample, in the columns that the plan reads.
inline task<void> infer_whole_csv(execution* run, const source* from, const column_demand* columns, inspection* found) {
    std::vector<const split*> work;
    for (const split& each : found->splits) {
        if (!each.is_sampled && (columns->wants_all || !columns->wanted.empty())) work.push_back(&each);
    }
    const std::vector<std::string> names = columns->wants_all ? std::vector<std::string>() : columns->wanted;
    std::vector<std::string> schemas(work.size());
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto infer = [&](std::size_t i) -> task<void> { schemas[i] = co_await remote(fn<infer_csv_split>, *from, *work[i], names); };
    co_await for_each_index(0, work.size(), static_cast<std::size_t>(2 * run->workers), infer);
    std::set<std::string> seen{""};
    for (std::size_t i = 0; i < work.size(); ++i) {
        if (seen.insert(schemas[i]).second) found->schemas.emplace_back(work[i]->file.path, std::move(schemas[i]));
    }
}

/// Returns the first split of each file that no filter has ruled out.
inline std::vector<split> first_splits(const std::vector<split>& splits) {
    std::vector<split> all;
    std::ranges::unique_copy(splits, std::back_inserter(all), [](const split& a, const split& b) { return a.file.path == b.file.path; });
    return all;
}

inline std::vector<int> wanted_columns(const arrow::Schema& schema, const column_demand& demand) {
    return columns_named(schema, demand.wants_all ? schema.field_names() : demand.wanted);
}

/// Adds the conditions on columns of exactly their names. Any other may mean a column on another side of a join.
inline std::optional<expression> with_conditions(std::optional<expression> filter, const std::vector<expression>& conditions,
                                                 const arrow::Schema& schema) {
    for (const expression& each : conditions) {
        if (has_columns_of(schema, each)) filter = filter ? *filter && each : each;
    }
    return filter;
}

/// Keeps the splits that may have one of the first `rows` rows. Each of the best splits has a row that beats all of a worse one.
inline void keep_best_splits(std::vector<split>& splits, std::int64_t rows) {
    std::vector<double> best;
    for (const split& each : splits) {
        if (each.best) best.push_back(*each.best);
    }
    if (std::ssize(best) <= rows) return;
    std::ranges::nth_element(best, best.begin() + rows - 1, std::greater());
    std::erase_if(splits, [last = best.begin()[rows - 1]](const split& each) { return each.best && *each.best < last; });
}

/// What the later steps tell about a scan.
struct scan_hints {
    std::vector<expression> early{};              ///< conditions from above a join that may be about this input
    const top_step* top = nullptr;                ///< gets every row of the scan, with its first key unchanged
    bool prefers_few_tasks = false;               ///< each task fills a hash table with about the same keys
    std::int64_t batch_size = 0;                  ///< of the first pool that gets the rows, if there is one
    bool is_resumed_work = false;                 ///< its tasks call users' code and write, so a resumed write keeps their work
    std::span<const schema_ptr> stage_columns{};  ///< of each stage's output; null where they are not known yet
};

inline bool may_rank(const scan_plan& scan, const listing& all, const top_step* top) noexcept {
    constexpr std::int64_t rows_max = 1000;  // few inputs have many more row groups
    return top != nullptr && top->rows > 0 && top->rows <= rows_max && all.format == file_format::parquet &&
           scan.from.on_bad_input == bad_input::fail;
}

inline std::uint64_t hash_split(const split& part) {
    byte_buffer bytes;
    wire::encode(bytes, hash_file(part.file), part.file.partition_values, part.begin, part.end, part.details);
    if (part.leading_rows) wire::encode(bytes, part.first_row, part.rows);
    return fnv1a(as_text(bytes.view()));
}

/// Cuts the Parquet row groups that are larger than a split. Each piece decodes the rows before it too, which bounds their number.
inline std::vector<split> cut_row_groups(std::vector<split> splits, std::int64_t split_bytes, bool feeds_pool) {
    const std::int64_t pieces_max = feeds_pool ? 32 : 4;
    std::vector<split> all;
    for (split& whole : splits) {
        const auto count = static_cast<std::size_t>(std::min({divide_up(whole.bytes, split_bytes), pieces_max, whole.rows}));
        if (count <= 1 || whole.end != whole.begin + 1) {
            all.push_back(std::move(whole));
            continue;
        }
        for (std::size_t i = 0; i < count; ++i) {
            split& piece = all.emplace_back(whole);
            piece.leading_rows = even_border(whole.rows, i, count);
            piece.first_row += *piece.leading_rows;
            piece.rows = even_border(whole.rows, i + 1, count) - *piece.leading_rows;
            piece.bytes /= static_cast<std::int64_t>(count);
        }
    }
    return all;
}

/// Returns the name that a column has after a step, or an empty string if the step drops it or may change its values.
inline std::string name_after(const step::operation& what, const std::string& name) {
    const auto is_it = [&name](const std::string& other) { return mentions({other}, name); };
    bool stays = true;
    if (const auto* const rename = std::get_if<rename_step>(&what)) return is_it(rename->from) ? rename->to : name;
    if (const auto* const function = std::get_if<function_step>(&what)) stays = function->is_filter;
    if (const auto* const column = std::get_if<column_step>(&what)) stays = !is_it(column->name);
    if (const auto* const explode = std::get_if<explode_step>(&what)) stays = !is_it(explode->column);
    if (const auto* const select = std::get_if<select_step>(&what)) stays = mentions(select->columns, name);
    if (const auto* const drop = std::get_if<drop_step>(&what)) stays = !mentions(drop->columns, name);
    if (const auto* const groups = std::get_if<aggregate_step>(&what)) stays = groups->is_distinct || mentions(groups->keys, name);
    return stays ? name : "";
}

/// The same for a column on the right side of a join, where a key stands for the left one. `left` is null if it is not known.
inline std::string name_after(const join_step& join, const schema_ptr& left, std::string name) {
    for (std::size_t i = 0; i < join.right_keys.size(); ++i) {
        if (mentions({join.right_keys[i]}, name)) return join.left_keys[i];
    }
    if (left == nullptr || !join.has_pairs()) return {};
    while (left->GetFieldByName(name) != nullptr) name += "_right";
    return name;
}

/// The same for all steps from a branch's input to the result.
inline std::string name_in_result(const physical_plan& all, const branch& what, const scan_hints& hints, std::string name) {
    for (const step& each : what.segments[0].steps) name = name_after(each.what, name);
    if (name.empty() || what.segments.size() > 1) return {};
    const std::size_t stage = all.operators[what.input_id].stage - 1;
    for (const branch* const next : branches_of(all)) {
        const auto* const from = std::get_if<exchange>(&next->input);
        if (from == nullptr || std::ranges::count(from->stages, stage) == 0) continue;
        const std::size_t left = from->stages[0];
        if (left != stage) name = name_after(std::get<join_step>(next->segments[0].steps[0].what), hints.stage_columns[left], name);
        return name_in_result(all, *next, hints, name);
    }
    return name;
}

/// Returns those of a source's columns that reach the output of an append as they are, saved, with their types there. Throws if missing
/// values alone would make a column of the output text, as which all later values would be parsed.
inline std::string table_types_for(const execution& run, const branch& what, const scan_hints& hints, const arrow::Schema& columns) {
    const schema_ptr table = load_schema(run.appended_columns);
    const auto& scan = std::get<scan_plan>(what.input);
    arrow::FieldVector fields;
    for (const int own : wanted_columns(columns, scan.columns)) {
        const std::string& name = columns.field(own)->name();
        const std::string final_name = name_in_result(run.what, what, hints, name);
        if (final_name.empty()) continue;
        if (const int index = find_column(*table, final_name); index >= 0 && table->field(index)->type()->id() != arrow::Type::NA) {
            fields.push_back(table->field(index)->WithName(name));
        } else if (value_kinds::of(*columns.field(own)).seen == value_kinds::missing && !mentions(scan.from.text_fields, name)) {
            std::string cause = "column \"" + name + "\" has only missing values, such as NA, and the output needs its type; declare ";
            cause.append("that in column_types, as in \"").append(name).append("=double\" or \"").append(name).append("=string\"");
            throw data_error(cause);
        }
    }
    return save_schema(arrow::schema(std::move(fields)));
}

/// Throws if the plan uses the order of a column that has numbers and text.
inline void note_mixed(execution& run, const branch& what, const std::string& name) {
    if (mentions(what.ordered, name) || mentions(what.ordered, name + "_right")) {
        throw data_error("column \"" + name +
                         "\" is text, because it has numbers and other values, or numbers that no type holds; to sort, "
                         "compare or sum it, declare its type in column_types, as in \"" +
                         name + "=string\" or \"" + name + "=double\"");
    }
    run.mixed_columns.push_back(name);
}

/// Throws for a column that the plan cannot use as it does.
inline void check_marks(execution& run, const branch& what, const arrow::Schema& columns) {
    for (const int index : wanted_columns(columns, std::get<scan_plan>(what.input).columns)) {
        const arrow::Field& field = *columns.field(index);
        if (!field.HasMetadata()) continue;
        if (field.metadata()->Contains(mixed_key)) note_mixed(run, what, field.name());
        if (field.metadata()->Contains(period_key)) {
            throw data_error("column \"" + field.name() +
                             "\" has periods of pandas; call to_timestamp() before writing the file, or declare \"" + field.name() +
                             "=int64\" in column_types to read their numbers since 1970");
        }
    }
}

inline task<inspected_scan> inspect_scan(execution* run, const branch* what, scan_hints* hints) {
    const scan_plan* const scan = &std::get<scan_plan>(what->input);
    std::vector<expression>& early = hints->early;
    std::optional<ranking> order;
    const listing& all = run->listings.at(scan);
    scan_input shared{scan->from, all.format};
    shared.from.paths.clear();
    const bool is_schema_known = !all.schema.empty() || !scan->from.row_schema.empty();
    const schema_ptr known = known_columns(scan->from, all);
    std::optional<expression> filter = with_conditions(scan->filter, early, *known);
    const std::int64_t split_bytes = split_bytes_for(*run, scan, hints->batch_size != 0);
    inspection found = co_await inspect_listing(run, split_bytes, &shared.from, &all, &filter, &order);
    if (const auto earlier = run->earlier_columns.find(scan); earlier != run->earlier_columns.end() && !earlier->second.empty())
        found.schemas.emplace(found.schemas.begin(), "the files that were appended", earlier->second);
    check_headers(scan->from, all, found.schemas);
    if (all.format == file_format::json_lines && !is_schema_known) co_await infer_whole_json(run, &shared.from, &all, &found);
    if (all.format == file_format::csv && !is_schema_known) co_await infer_whole_csv(run, &shared.from, &scan->columns, &found);

    united_columns columns;
    bool prunes_again = false;
    const schema_ptr schema = co_await blocking([&] {
        columns = unite_columns(scan->from, all, found.schemas, {});
        if (!run->appended_columns.empty())
            columns = unite_columns(scan->from, all, found.schemas, table_types_for(*run, *what, *hints, *columns.marked));
        schema_ptr unified = plain_schema(*columns.marked);
        filter = with_conditions(scan->filter, early, *unified);
        prunes_again = all.format == file_format::parquet && !is_schema_known && filter && can_prune(*filter, unified);
        return unified;
    });
    // The files may spell a partition column differently.
    const auto was_misapplied = [&](const expression& each) { return has_columns_of(*known, each) && !has_columns_of(*schema, each); };
    if (std::erase_if(early, was_misapplied) != 0) co_return co_await inspect_scan(run, what, hints);
    check_marks(*run, *what, *columns.marked);
    for (const auto& each : found.notes) run->env.log(log_level::warning, each.second.text());
    shared.schema = save_schema(schema);
    for (const std::string& name : scan->columns.required) column_index(*schema, name);
    shared.columns = wanted_columns(*schema, scan->columns);

    const bool is_recorded = run->what.stages.back().output.what == sink::kind::file;  // a ledger needs every file that has a part in it
    if (!filter && !is_recorded && may_rank(*scan, all, hints->top)) {
        const sort_key& key = hints->top->keys[0];
        if (const int index = find_column(*schema, key.column); index >= 0) order = {schema->field(index)->name(), key.is_descending};
    }
    if (prunes_again || order) {  // now that the columns have their final types
        listing remaining{all.format, {}, is_schema_known ? all.schema : shared.schema, all.partition_schema};
        for (split& each : first_splits(found.splits)) remaining.files.push_back(std::move(each.file));
        source plain = shared.from;
        if (!is_schema_known) plain.path_column.clear();  // the schema has it already
        inspection pruned = co_await inspect_listing(run, split_bytes, &plain, &remaining, &filter, &order);
        if (order) keep_best_splits(pruned.splits, hints->top->rows);
        // A split for each row group costs more than it saves, unless many are left out.
        if (!order || 4 * sum_of(pruned.splits, &split::rows) <= 3 * sum_of(found.splits, &split::rows))
            found.splits = std::move(pruned.splits);
        std::ranges::move(pruned.skipped, std::back_inserter(found.skipped));
    }
    run->record(partition_result{.skipped = std::move(found.skipped)});
    co_return inspected_scan{std::move(shared), std::move(found.splits), split_bytes, filter ? conjuncts_of(*filter).size() : 0,
                             save_schema(columns.of_files)};
}

inline bound_branch bind_scan(const execution& run, const scan_plan& scan, inspected_scan found, const scan_hints& hints) {
    const bool is_parquet = found.input.format == file_format::parquet;
    std::vector<split> splits = std::move(found.splits);
    if (run.parts && hints.is_resumed_work && is_parquet)
        splits = cut_row_groups(std::move(splits), found.split_bytes, hints.batch_size != 0);
    const schema_ptr schema = load_schema(found.input.schema);
    const arrow::FieldVector fields = vector_of(found.input.columns, [&schema](int index) { return schema->field(index); });
    bound_branch bound{.schema = save_schema(arrow::schema(fields)), .conditions = found.conditions};
    constexpr std::int64_t cost_of_opening = 4 << 10;
    constexpr std::int64_t guessed_row_bytes = 256;
    std::vector<std::int64_t> sizes;
    sizes.reserve(splits.size());
    for (const split& each : splits) {
        bound.rows += std::min<std::int64_t>(each.rows >= 0 ? each.rows : each.bytes / guessed_row_bytes, INT32_MAX);
        const std::int64_t wanted_bytes = each.bytes / std::max(schema->num_fields(), 1) * std::ssize(fields);
        bound.bytes += wanted_bytes;
        sizes.push_back((hints.prefers_few_tasks && is_parquet ? wanted_bytes : each.bytes) + cost_of_opening);
    }
    const std::int64_t share = std::reduce(sizes.begin(), sizes.end()) / pool_partitions(run.layout, bound.rows, hints.batch_size);
    const std::int64_t size_max = std::min(share, 4 * run.layout.sizes.block);
    std::vector<std::size_t> ends = hints.prefers_few_tasks ? plan_equal_tasks(sizes, run.layout.workers, 8 * run.layout.sizes.block)
                                                            : plan_tasks(sizes, run.layout.workers, size_max);
    if (run.parts) {
        const std::uint64_t context = hash_combine(hash_options(found.input.from), fnv1a(bound.schema));
        arrangement arranged = run.parts->arrange(scan.id, context, vector_of(splits, hash_split), found.split_bytes, ends);
        ends = std::move(arranged.ends);
        bound.parts = std::move(arranged.names);
    }
    for (gap_splits& each : found.gaps) {
        std::ranges::move(each.splits, std::back_inserter(splits));
        ends.push_back(splits.size());
        bound.parts.push_back(std::string(retry_start) + util::to_hex(each.hash));
        bound.gaps.push_back(each.gap);
    }
    bound.partitions = ends.size();
    bound.input_of = [shared = std::move(found.input), splits = std::move(splits), ends = std::move(ends)](std::size_t index) {
        partition_input input{shared};
        for (std::size_t i = index == 0 ? 0 : ends[index - 1]; i < ends[index]; ++i) input.scan->splits.push_back(splits[i]);
        return input;
    };
    return bound;
}

// ---- generated and stored rows

inline bound_branch bind_range(const run_layout& layout, std::int64_t rows, std::int64_t batch_size) {
    constexpr std::int64_t bytes_max = std::int64_t{1} << 50;  // so that sums do not overflow
    const std::size_t count =
        even_partitions(layout, rows, std::max(divide_up(rows, layout.sizes.block / 8), pool_partitions(layout, rows, batch_size)));
    return {.partitions = count,
            .input_of =
                [rows, count](std::size_t i) {
                    return partition_input{.range = range_input{even_border(rows, i, count), even_border(rows, i + 1, count)}};
                },
            .schema = saved_schema(row_type<std::int64_t>(), false),
            .bytes = std::min(rows, bytes_max / row_bytes_min) * row_bytes_min,
            .rows = rows};
}

inline bound_branch bind_evenly(const std::shared_ptr<block_set>& set, std::size_t count) {
    return {.partitions = count, .input_of = [set, count, all = all_rows(set->blocks()), rows = total_rows(set->blocks())](std::size_t i) {
                return partition_input{.stored = {{set, subrange(all, even_border(rows, i, count), even_border(rows, i + 1, count))}}};
            }};
}

/// Keeps the partitions that the set was made with. A negative `rows_max` is no limit.
inline bound_branch bind_stored(const std::shared_ptr<block_set>& set, std::int64_t rows_max, std::int64_t skipped_rows = 0) {
    std::vector<row_ranges> partitions;
    for (row_ranges& each : set->partitions()) {
        if (rows_max == 0) break;
        if (skipped_rows > 0) {
            const std::int64_t rows = total_rows(each);
            const std::int64_t skipped = std::min(rows, skipped_rows);
            skipped_rows -= skipped;
            if (skipped == rows) continue;
            each = subrange(each, skipped, rows);
        }
        partitions.push_back(rows_max < 0 ? each : subrange(each, 0, rows_max));
        if (rows_max > 0) rows_max -= total_rows(partitions.back());
    }
    if (partitions.empty()) partitions.emplace_back();
    return {.partitions = partitions.size(),
            .input_of = [set, partitions](std::size_t i) { return partition_input{.stored = {{set, partitions[i]}}}; }};
}

inline task<std::shared_ptr<block_set>> store_memory(const memory_node* rows, size_limits sizes) {
    const schema_ptr schema = plain_schema(*rows->batches[0]->schema());
    std::vector<std::vector<block>> blocks(1);
    for (const batch& given : rows->batches) {
        check(given->Validate(), "from_batches was given an invalid batch");
        const batch plain = plain_batch(given);
        check_same_columns(*schema, *plain->schema());
        const std::int64_t step = plain->num_rows() / (bytes_of(*plain) / sizes.block + 1) + 1;
        for (std::int64_t at = 0; at < plain->num_rows(); at += step) {
            std::vector<batch> some(1, slice_rows(plain, at, step));
            blocks[0].push_back(co_await store_block(std::move(some), ordering(), 0, sizes.batch_bytes()));
        }
    }
    co_return std::make_shared<block_set>(nullptr, save_schema(schema), std::move(blocks));
}

// ---- shuffles

inline std::int64_t partition_target(const run_layout& layout, std::int64_t bytes) noexcept {
    return std::clamp(bytes / (4 * layout.workers), layout.sizes.block / 32, layout.sizes.partition());
}

inline bound_branch bind_buckets(const run_layout& layout, const std::shared_ptr<block_set>& set, const step::operation& reducer) {
    std::int64_t target = partition_target(layout, total_bytes(set->blocks()));
    if (std::holds_alternative<aggregate_step>(reducer)) target = std::min(target, layout.sizes.block);  // it holds its keys several times
    const std::vector<std::size_t> ends = plan_buckets(set->blocks(), target);
    return {.partitions = ends.size(), .input_of = [set, ends](std::size_t i) {
                return partition_input{.stored = {{set, bucket_rows(set->blocks(), i == 0 ? 0 : ends[i - 1], ends[i])}}};
            }};
}

/// Each task reads about a thousandth of the input besides its own rows, so a task runs several partitions if there are many. Not for a
/// stream, in which all tasks but the first would wait after their first round.
inline bound_branch bind_sort(const run_layout& layout, const std::shared_ptr<block_set>& set, const sort_step& how, bool streams) {
    constexpr std::int64_t tasks_min = 32;
    constexpr std::size_t rounds_max = 16;
    const sort_plan cuts(set->blocks(), merge_samples(set->blocks(), how.keys), partition_target(layout, total_bytes(set->blocks())));
    const std::size_t rounds = std::min(cuts.partitions() / static_cast<std::size_t>(std::max(tasks_min, 8 * layout.workers)), rounds_max);
    if (rounds > 1 && (!streams || layout.workers == 1)) {
        return {.partitions = (cuts.partitions() + rounds - 1) / rounds, .input_of = [set, cuts, rounds](std::size_t i) {
                    partition_input input;
                    input.stored.push_back({set, cuts.rows_of(i * rounds, std::min((i + 1) * rounds, cuts.partitions()), input.rounds)});
                    return input;
                }};
    }
    return {.partitions = cuts.partitions(), .input_of = [set, cuts, &how](std::size_t i) {
                sort_step limited = how;
                partition_input input{.stored = {{set, cuts.rows_of(i, limited)}}};
                input.first_step = std::move(limited);
                return input;
            }};
}

inline bound_branch bind_join(const run_layout& layout, const std::shared_ptr<block_set>& left, const std::shared_ptr<block_set>& right,
                              const join_step& how) {
    const std::int64_t target = partition_target(layout, total_bytes(left->blocks()) + total_bytes(right->blocks()));
    const std::vector<join_partition> partitions = plan_join(how.kind, left->blocks(), right->blocks(), target, layout.sizes.partition());
    return {.partitions = partitions.size(), .input_of = [left, right, partitions, how](std::size_t i) {
                const join_partition& part = partitions[i];
                stored_rows build{part.builds_left ? left : right};
                stored_rows probe{part.builds_left ? right : left};
                build.ranges =
                    subrange(bucket_rows(build.set->blocks(), part.first_bucket, part.last_bucket), part.build_begin, part.build_end);
                probe.ranges =
                    subrange(bucket_rows(probe.set->blocks(), part.first_bucket, part.last_bucket), part.probe_begin, part.probe_end);
                join_step one = how;
                one.builds_left = part.builds_left;
                one.part = part.part;
                one.build_rows = total_rows(build.ranges);
                return partition_input{.stored = {build, probe}, .first_step = std::move(one)};
            }};
}

/// For a branch that reads one stage, whose output is `set`.
inline bound_branch bind_exchange(const execution& run, const branch& what, const std::shared_ptr<block_set>& set, const sink& output) {
    const auto& from = std::get<exchange>(what.input);
    const sink& stored = run.what.stages[from.stages[0]].output;
    if (from.partitions != 0) return bind_evenly(set, static_cast<std::size_t>(from.partitions));
    if (stored.order.what == ordering::kind::none) return bind_stored(set, stored.rows_max, from.skipped_rows);
    const step::operation& reducer = what.segments[0].steps[0].what;
    if (const auto* const sort = std::get_if<sort_step>(&reducer))
        return bind_sort(run.layout, set, *sort, output.what == sink::kind::stream);
    return bind_buckets(run.layout, set, reducer);
}

}  // namespace covey::data::detail
