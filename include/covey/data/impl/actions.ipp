#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/detail/actions.hpp>
#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/execution.hpp>
#include <covey/sched/blocking.hpp>

#include <arrow/util/string.h>

#include <algorithm>
#include <exception>
#include <sstream>
#include <utility>

namespace covey::data::detail {

COVEY_INLINE std::string explain_plan(const plan& what) { return explain(optimize(what, {}, "result")); }

/// Runs `work` as control work, and reports the statistics however it ends.
template <class T>
task<T> coordinate(std::shared_ptr<execution> run, task<T> work) {
    const std::shared_ptr<void> at_end(nullptr, [&run](void*) { run->report(); });
    co_return co_await as_control(std::move(work));
}

// ---- counting and storing

inline task<std::int64_t> count_partitions(std::shared_ptr<execution> run) {
    environment& env = service_host::of(co_await get_context()).calls().env();
    co_await list_inputs(run.get());
    const std::shared_ptr<stage> last = co_await prepare_last_stage(run);
    std::atomic<std::int64_t> rows{0};
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto count_one = [&](std::size_t index) -> task<void> {
        const partition_result result = co_await last->run_partition(index, nullptr);
        run->record(env, result);
        rows += result.rows;
    };
    co_await last->for_partitions(0, last->partitions(), count_one);
    co_await run->pools.stop();
    co_return rows.load();
}

inline std::shared_ptr<execution> plan_run(const task_context& here, const plan& what, sink::kind output, const run_options& options) {
    return std::make_shared<execution>(here, optimize(what, {.what = output}, output == sink::kind::count ? "count" : "store"), options);
}

COVEY_INLINE task<std::int64_t> count_rows(plan what, run_options options) {
    const std::shared_ptr<execution> run = plan_run(co_await get_context(), what, sink::kind::count, options);
    co_return co_await coordinate(run, count_partitions(run));
}

inline task<std::shared_ptr<block_set>> store_partitions(std::shared_ptr<execution> run) {
    co_await list_inputs(run.get());
    const std::shared_ptr<stage> last = co_await prepare_last_stage(run);
    std::shared_ptr<block_set> stored = co_await store_stage(last);
    co_await run->pools.stop();
    co_return stored;
}

COVEY_INLINE task<plan> materialize_rows(plan what, run_options options) {
    const std::shared_ptr<execution> run = plan_run(co_await get_context(), what, sink::kind::store, options);
    const std::shared_ptr<block_set> stored = co_await coordinate(run, store_partitions(run));
    co_return make_plan(stored_node{stored});
}

// ---- shards

/// Keeps a stored dataset alive for the holders of its shards.
class shard_keeper {
public:
    explicit shard_keeper(std::uint64_t token) : m_set(std::static_pointer_cast<block_set>(handoff::find(token))) {}

    /// `lost` is empty, or a block of these rows that the caller could not read.
    task<slice_group> locate(std::int64_t begin, std::int64_t end, byte_object lost) {
        const row_ranges ranges = subrange(all_rows(m_set->blocks()), begin, end);
        slice_group group = co_await m_set->locate(&ranges);
        if (!lost) co_return group;
        co_return co_await as_control(m_set->locate(&ranges, group.slices, lost.owner()));
    }

private:
    std::shared_ptr<block_set> m_set;
};

COVEY_INLINE task<std::vector<shard_ref>> split_rows(plan what, std::size_t parts, bool is_equal, run_options options) {
    constexpr std::size_t parts_max = 1'000'000;
    if (parts == 0 || parts > parts_max) throw data_error("split needs from 1 to 1,000,000 parts");
    if (!std::holds_alternative<stored_node>(what->what)) what = co_await materialize_rows(what, options);
    const std::shared_ptr<block_set> set = std::get<stored_node>(what->what).blocks;
    const actor<shard_keeper> keeper = co_await spawn_here<shard_keeper>(set);

    const auto count = static_cast<std::int64_t>(parts);
    const std::int64_t rows = total_rows(set->blocks());
    const packed handle = packed::from(keeper);
    std::vector<shard_ref> shards;
    for (std::int64_t i = 0, begin = 0; i < count; ++i, begin = shards.back().end) {
        shards.push_back({handle, begin, begin + rows / count + (!is_equal && i < rows % count ? 1 : 0)});
    }
    co_return shards;
}

COVEY_INLINE stream<batch> stream_shard(shard_ref part) {
    constexpr int failures_max = 8;
    if (part.begin >= part.end) co_return;
    const auto keeper = part.keeper.unpack<actor<shard_keeper>>();
    byte_object lost;
    for (int failures = 0; part.begin < part.end;) {
        const slice_group group = co_await keeper.call<&shard_keeper::locate>(part.begin, part.end, lost);
        const schema_ptr schema = load_schema(group.schema);
        for (const slice& each : group.slices) {
            std::vector<batch> batches;
            try {
                batches = co_await fetch_slice(each, schema, false);
            } catch (const error& e) {
                if (!is_transient(e) || ++failures == failures_max) throw;
                lost = each.data;
                break;
            }
            failures = 0;
            part.begin += each.rows;
            for (batch& rows : batches) co_yield std::move(rows);
        }
    }
}

// ---- writing

inline task<void> write_one_file(plan what, run_options options, output_transaction* to, const output_format* how) {
    constexpr std::int64_t buffer_bytes_max = 32 << 20;
    const std::int64_t buffer_bytes =
        options.memory_mib == 0 ? buffer_bytes_max : std::min(std::int64_t{options.memory_mib} << 16, buffer_bytes_max);
    const std::string path = to->stage(0);
    std::unique_ptr<batch_writer> writer;
    std::int64_t written = 0;
    stream<batch> from = stream_rows(std::move(what), options);
    while (const std::optional<batch> rows = co_await from.next()) {
        auto write = [&] {
            if (writer == nullptr) writer = open_writer(*how, path, (*rows)->schema(), buffer_bytes);
            writer->write(*rows);
        };
        co_await blocking(write);
        written += (*rows)->num_rows();
    }
    auto finish = [&] {
        writer->finish();
        to->accept(0, path, written);
    };
    co_await blocking(finish);
}

struct staged_paths final : partition_consumer {
    explicit staged_paths(output_transaction* output) noexcept : to(output) {}
    std::string new_path(std::size_t partition) override { return to->stage(partition); }
    output_transaction* to;
};

/// A write stores its layout as "workers block engine". The first two engines left out their number.
inline std::string layout_text(const run_layout& layout) {
    return std::to_string(layout.workers) + " " + std::to_string(layout.sizes.block) + " " + std::to_string(engine_version);
}

/// Returns the engine, or 0 if the text does not name it.
inline int parse_layout(const std::string& text, run_layout& layout) {
    std::istringstream words(text);
    if (!(words >> layout.workers >> layout.sizes.block) || layout.workers < 1 || layout.sizes.block < 1024) {
        throw data_error("the records of the earlier run are damaged; write again without `resume`");
    }
    int engine = 0;
    return words >> engine ? engine : 0;
}

/// Returns the partitions that need not be written again, and adopts their layout. Those of an earlier engine are kept only if this one
/// would compute the same.
inline std::map<std::size_t, std::int64_t> continue_write(execution& run, output_transaction& to) {
    const std::string current = std::to_string(run.fingerprints.back());
    const std::string stored = to.inputs().value_or(current);
    run_layout first_layout;
    if (stored != current && parse_layout(to.layout(), first_layout) < engine_version) {
        const auto is_stored = [&stored](std::uint64_t each) { return std::to_string(each) == stored; };
        if (to.is_committed() && std::ranges::any_of(run.fingerprints, is_stored)) return {};
        if (!to.is_committed()) to.start_over();
    }
    to.set_inputs(current);
    parse_layout(to.layout(), run.layout);
    return to.finished();
}

/// Returns true if the finished partitions are recognized by their input, and not by their number.
inline bool continue_by_parts(execution& run, const output_transaction& to) {
    if (to.is_committed()) return false;
    const std::optional<std::vector<std::string>> finished = to.finished_parts();
    run_layout first_layout;
    if (!finished || parse_layout(to.layout(), first_layout) != engine_version) return false;
    run.layout = first_layout;
    run.parts.emplace();
    for (const std::string& text : *finished) run.parts->earlier.push_back(input_part::parse(text));
    return true;
}

inline task<void> write_partitions(std::shared_ptr<execution> run, output_transaction* to) {
    environment& env = service_host::of(co_await get_context()).calls().env();
    co_await list_inputs(run.get());
    std::map<std::size_t, std::int64_t> finished;
    auto look_back = [&] {
        if (!continue_by_parts(*run, *to)) finished = continue_write(*run, *to);
    };
    co_await blocking(look_back);
    if (to->is_committed()) co_return;

    const std::shared_ptr<stage> last = co_await prepare_last_stage(run);
    auto match = [&] {
        to->set_parts(std::to_string(run->fingerprints.back()), run->parts->current);
        finished = to->finished();
    };
    if (run->parts) co_await blocking(match);
    staged_paths paths(to);
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto write = [&](std::size_t index) -> task<void> {
        if (finished.contains(index)) co_return run->update([](run_statistics& all) { ++all.resumed_partitions; });
        const partition_result result = co_await last->run_partition(index, &paths);
        run->record(env, result);
        auto accept = [&] {
            to->set_columns(last->schema());
            to->accept_files(index, result.files);
        };
        co_await blocking(accept);
    };
    co_await last->for_partitions(0, last->partitions(), write);
    co_await run->pools.stop();
}

inline std::string output_name(const output_request& request) {
    std::string name = request.append ? "append" : "write";
    name += request.how.format == file_format::delta ? " to a Delta table" : " files";
    for (const std::string& key : request.how.partition_by) name.append(", by ").append(key);
    if (request.replaces) name += ", replacing " + request.replaces->text();
    return name;
}

inline task<void> write_output(plan what, output_request request, run_options options) {
    const task_context& here = co_await get_context();
    const bool has_own_keys = !request.how.partition_by.empty();
    auto adopt = [&request] { adopt_format(request); };
    co_await blocking(adopt);
    const std::vector<std::string>& keys = request.how.partition_by;
    if (!keys.empty()) what = make_plan(step::operation(sort_step{{keys.begin(), keys.end()}}), {what});
    const sink output{.what = sink::kind::file, .format = request.how};
    const auto run = std::make_shared<execution>(here, optimize(what, output, output_name(request)), options);
    run->appended_columns = request.appended_columns;
    for (const std::string& text : run->what.explanations) request.earlier_fingerprints.push_back(std::to_string(fnv1a(text)));
    request.fingerprint = request.earlier_fingerprints.back();
    request.layout = layout_text(run->layout);
    auto begin = [&request] { return begin_output(request); };
    const std::unique_ptr<output_transaction> to = co_await blocking(begin);
    try {
        task<void> writing =
            to->is_single_file() ? write_one_file(what, options, to.get(), &request.how) : coordinate(run, write_partitions(run, to.get()));
        co_await std::move(writing);
        auto commit = [&to] { to->commit(); };
        if (!to->is_committed()) co_await blocking(commit);
    } catch (const data_error& error) {
        to->abort();
        const auto is_missing = [&error](const std::string& key) {
            return error.where().cause.starts_with("there is no column \"" + key + '"');
        };
        if (has_own_keys || !request.overwrite || std::ranges::none_of(keys, is_missing)) throw;
        throw data_error(error.where().cause +
                         "; the Delta table is partitioned by it, so set `partition_by`, or clear `keep_partitioning`");
    } catch (...) {
        to->abort();  // here, because a cancelled coroutine cannot await the blocking pool
        throw;
    }
}

COVEY_INLINE task<void> write_rows(plan what, file_format format, std::string_view path, const write_options& options,
                                   const expression* replaces) {
    output_request request{std::string(path), {format, std::string(options.compression), options.csv}, options.overwrite, options.resume};
    request.append = options.append;
    request.keeps_partitioning = options.keep_partitioning;
    if (options.add_columns) request.how.change = column_change::add;
    if (replaces != nullptr) {
        request.replaces = *replaces;
        request.append = true;
        request.overwrite = false;
    }
    for (const std::string_view key : arrow::internal::SplitString(options.partition_by, ',')) {
        std::string name = arrow::internal::TrimString(std::string(key));
        if (!name.empty()) request.how.partition_by.push_back(std::move(name));
    }
    return write_output(std::move(what), std::move(request), options.run);
}

}  // namespace covey::data::detail
