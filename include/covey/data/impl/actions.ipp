#pragma once

#include <covey/data/detail/actions.hpp>
#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/execution.hpp>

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
    const std::shared_ptr<stage> last = co_await prepare_last_stage(run);
    std::atomic<std::int64_t> rows{0};
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto count_one = [&](std::size_t index) -> task<void> {
        const partition_result result = co_await last->run_partition(index, nullptr);
        run->record(result);
        rows += result.rows;
    };
    co_await last->for_partitions(0, last->partitions(), count_one);
    co_await run->pools.stop();
    co_return rows.load();
}

/// Runs a plan with `work`, and again if two attempts of a partition did not agree.
template <class T>
task<T> run_plan(plan what, sink::kind output, run_options options, task<T> (*work)(std::shared_ptr<execution>)) {
    const task_context& here = co_await get_context();
    const char* const name = output == sink::kind::count ? "count" : "store";
    for (run_history history;;) {
        const auto run = std::make_shared<execution>(here, optimize(what, {.what = output}, name), options, history);
        try {
            co_return co_await coordinate(run, work(run));
        } catch (const data_error&) {
            if (!run->should_start_again(history)) throw;
        }
    }
}

COVEY_INLINE task<std::int64_t> count_rows(plan what, run_options options) {
    return run_plan(std::move(what), sink::kind::count, options, count_partitions);
}

inline task<plan> store_partitions(std::shared_ptr<execution> run) {
    std::shared_ptr<block_set> stored = co_await store_stage(co_await prepare_last_stage(run));
    co_await run->pools.stop();
    co_return make_plan(stored_node{std::move(stored), run->what.code});
}

COVEY_INLINE task<plan> materialize_rows(plan what, run_options options) {
    return run_plan(std::move(what), sink::kind::store, options, store_partitions);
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

COVEY_INLINE task<std::vector<shard_ref>> split_rows(plan what, std::size_t parts, std::optional<bool> is_equal, run_options options) {
    constexpr std::size_t parts_max = 1'000'000;
    if (parts == 0 || parts > parts_max) throw data_error("split needs from 1 to 1,000,000 parts");
    if (!std::holds_alternative<stored_node>(what->what)) what = co_await materialize_rows(what, options);
    const std::shared_ptr<block_set> set = std::get<stored_node>(what->what).blocks;
    const auto count = static_cast<std::int64_t>(parts);
    const std::int64_t rows = total_rows(set->blocks());
    if (!is_equal.has_value() && rows % count != 0) {
        throw data_error(
            "cannot split " + std::to_string(rows) + " rows into " + std::to_string(count) +
            " equal shards; call split(n, false) for sizes that differ by a row, or split(n, true) to leave out the last rows");
    }
    const actor<shard_keeper> keeper = co_await spawn_here<shard_keeper>(set);
    const packed handle = packed::from(keeper);
    std::vector<shard_ref> shards;
    for (std::int64_t i = 0, begin = 0; i < count; ++i, begin = shards.back().end) {
        shards.push_back({handle, begin, begin + rows / count + (is_equal == false && i < rows % count ? 1 : 0)});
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

}  // namespace covey::data::detail
