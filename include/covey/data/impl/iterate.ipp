#pragma once

#include <covey/data/detail/actions.hpp>
#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/execution.hpp>
#include <covey/task/event.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <exception>
#include <utility>

namespace covey::data::detail {

/// Puts the blocks of concurrent partitions in order for one consumer. Once it holds `bytes_max`, only the partition that the consumer
/// is waiting for may go on. Thread-safe.
class ordered_queue final : public partition_consumer {
public:
    ordered_queue(std::shared_ptr<execution> run, std::int64_t bytes_max) : m_run(std::move(run)), m_bytes_max(bytes_max) {}

    task<void> wait_for_space(std::size_t partition) {
        return wait_until(
            [this, partition] { return m_bytes < m_bytes_max || (partition == m_head && m_partitions[partition].batches.empty()); });
    }

    task<void> take(std::size_t partition, std::vector<batch> rows, std::int64_t bytes) override {
        change([&] {
            for (batch& each : rows) m_partitions[partition].batches.emplace_back(std::move(each), 0);
            m_partitions[partition].batches.back().second = bytes;
            m_bytes += bytes;
            m_run->update([this](run_statistics& all) { all.max_queued_bytes = std::max(all.max_queued_bytes, m_bytes); });
        });
        return wait_for_space(partition);
    }

    void end_partition(std::size_t partition) {
        change([&] { m_partitions[partition].has_ended = true; });
    }
    void end(std::string schema, std::exception_ptr failure) {
        change([&] {
            m_schema = std::move(schema);
            m_failure = std::move(failure);
            m_has_ended = true;
        });
    }

    /// Returns null at the end. A failure comes after the rows that are in order before it.
    task<batch> pop() {
        batch rows;
        co_await wait_until([this] { return m_has_ended || !m_partitions[m_head].batches.empty(); });
        change([&] {
            auto& batches = m_partitions[m_head].batches;
            if (batches.empty() && m_failure != nullptr) std::rethrow_exception(m_failure);
            if (batches.empty()) return;
            rows = std::move(batches.front().first);
            m_bytes -= batches.front().second;
            batches.pop_front();
        });
        co_return rows;
    }

    /// Valid after `pop` has returned null.
    const std::string& schema() const noexcept { return m_schema; }

    event abandoned;

private:
    struct partition_state {
        std::deque<std::pair<batch, std::int64_t>> batches;  // a block's bytes are freed with its last batch
        bool has_ended = false;
    };

    void change(function_ref<void()> apply) {
        std::shared_ptr<event> changed;
        {
            const std::lock_guard lock(m_mutex);
            apply();
            while (m_partitions[m_head].has_ended && m_partitions[m_head].batches.empty()) m_partitions.erase(m_head++);
            changed = std::exchange(m_changed, nullptr);
        }
        if (changed != nullptr) changed->set();
    }

    /// Returns null if the condition holds, and otherwise what to wait for.
    std::shared_ptr<event> next_change_unless(function_ref<bool()> holds) {
        const std::lock_guard lock(m_mutex);
        if (holds()) return nullptr;
        if (m_changed == nullptr) m_changed = std::make_shared<event>();
        return m_changed;
    }

    task<void> wait_until(unique_function<bool()> holds) {
        while (const std::shared_ptr<event> changed = next_change_unless(holds)) co_await changed->wait();
    }

    const std::shared_ptr<execution> m_run;
    const std::int64_t m_bytes_max;
    std::mutex m_mutex;
    std::shared_ptr<event> m_changed;
    std::map<std::size_t, partition_state> m_partitions;
    std::size_t m_head = 0;
    std::int64_t m_bytes = 0;
    bool m_has_ended = false;
    std::string m_schema;
    std::exception_ptr m_failure;
};

inline task<std::string> fill_queue(std::shared_ptr<execution> run, ordered_queue* queue) {
    const std::shared_ptr<stage> last = co_await prepare_last_stage(run);
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto produce = [&](std::size_t index) -> task<void> {
        co_await queue->wait_for_space(index);
        run->record(co_await last->run_partition(index, queue));
        queue->end_partition(index);
    };
    co_await last->for_partitions(0, last->partitions(), produce);
    co_await last->find_columns();
    co_await run->pools.stop();
    co_return last->schema();
}

inline task<void> wait_for(event* flag) { co_await flag->wait(); }

/// Runs in the background, because the consumer's stream is suspended most of the time and can be destroyed at any time.
inline task<void> produce_rows(std::shared_ptr<execution> run, std::shared_ptr<ordered_queue> queue) {
    try {
        auto first = co_await when_any(fill_queue(run, queue.get()), wait_for(&queue->abandoned));
        if (first.index() == 0) queue->end(std::get<0>(std::move(first)), nullptr);
    } catch (const stopped&) {
        queue->end({}, std::make_exception_ptr(error(errc::shut_down, "the peer that reads this dataset is closing")));
    } catch (const std::exception&) {
        queue->end({}, std::current_exception());
    }
}

inline std::shared_ptr<execution> plan_stream(const task_context& here, const plan& what, const run_options& options,
                                              const run_history& history) {
    return std::make_shared<execution>(here, optimize(what, {}, "deliver in order"), options, history);
}

/// Yields the rows in order, or one empty batch with their columns.
inline stream<batch> stream_run(std::shared_ptr<execution> run) {
    const task_context& here = co_await get_context();
    const auto queue = std::make_shared<ordered_queue>(run, std::min(run->budget / 8, 4 * run->workers * run->layout.sizes.block));
    const std::shared_ptr<void> at_end(nullptr, [run, queue](void*) {
        run->report();
        queue->abandoned.set();
    });
    service_host::of(here).spawn_control(produce_rows(run, queue));

    bool has_rows = false;
    while (batch rows = co_await queue->pop()) {
        has_rows = true;
        co_yield std::move(rows);
    }
    if (has_rows) co_return;
    const schema_ptr schema = queue->schema().empty() ? arrow::schema(arrow::FieldVector()) : load_schema(queue->schema());
    co_yield empty_batch(schema);
}

/// It can start again only until it has yielded a row.
COVEY_INLINE stream<batch> stream_rows(plan what, run_options options) {
    const task_context& here = co_await get_context();
    bool has_yielded = false;
    for (run_history history;;) {
        const std::shared_ptr<execution> run = plan_stream(here, what, options, history);
        run->is_iterated = true;
        try {
            stream<batch> from = stream_run(run);
            while (std::optional<batch> rows = co_await from.next()) {
                has_yielded = true;
                co_yield std::move(*rows);
            }
            co_return;
        } catch (const data_error& failure) {
            if (!has_yielded && run->should_start_again(history)) continue;
            const std::string change = run->columns_of_models->change();
            if (change.empty() || !failure.where().file.empty()) throw;
            throw data_error(failure.what() + ("; before that, " + change + ", so ").append(declare_columns));
        }
    }
}

COVEY_INLINE stream<batch> rebatch(stream<batch> from, std::size_t size) {
    const auto wanted = static_cast<std::int64_t>(std::min<std::size_t>(size, std::numeric_limits<std::int64_t>::max()));
    std::vector<batch> parts;
    std::int64_t collected = 0;
    while (const std::optional<batch> rows = co_await from.next()) {
        for (std::int64_t at = 0; at < row_count(*rows);) {
            parts.push_back(wanted == 0 ? *rows : slice_rows(*rows, at, wanted - collected));
            at += row_count(parts.back());
            collected += row_count(parts.back());
            if (collected < wanted) continue;
            batch whole = concatenate(parts);
            parts.clear();
            collected = 0;
            co_yield std::move(whole);
        }
    }
    if (!parts.empty()) co_yield concatenate(parts);
}

COVEY_INLINE task<batch> collect_rows(plan what, run_options options) {
    const task_context& here = co_await get_context();
    for (run_history history;;) {
        const std::shared_ptr<execution> run = plan_stream(here, what, options, history);
        try {
            std::vector<batch> all;
            stream<batch> from = stream_run(run);
            while (const std::optional<batch> rows = co_await from.next()) all.push_back(*rows);
            co_return concatenate(all);
        } catch (const data_error&) {
            if (!run->should_start_again(history)) throw;
        }
    }
}

}  // namespace covey::data::detail
