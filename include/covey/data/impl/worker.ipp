#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/model_columns.hpp>
#include <covey/data/detail/row_errors.hpp>
#include <covey/data/detail/worker.hpp>
#include <covey/data/rows.hpp>
#include <covey/mesh/view.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/when_all.hpp>

#include <arrow/memory_pool.h>

#include <algorithm>
#include <chrono>
#include <deque>
#include <mutex>
#include <utility>

#ifdef __GLIBC__
#include <malloc.h>
#endif

namespace covey::data::detail {

/// Bounds the memory of a peer's tasks.
class task_service {
public:
    explicit task_service(service_host& host) : slots(std::max<std::size_t>(host.calls().members()->members.front().threads(), 1)) {}

    /// Returns true, and counts the bytes, if the set may keep them in memory.
    bool admit(std::uint64_t set, std::int64_t bytes, std::int64_t resident_max) {
        constexpr std::size_t sets_max = 256;
        const std::lock_guard lock(m_mutex);
        auto at = std::find_if(m_resident.begin(), m_resident.end(), [set](const auto& each) { return each.first == set; });
        if (at == m_resident.end()) {
            if (m_resident.size() == sets_max) m_resident.pop_front();
            at = m_resident.emplace(m_resident.end(), set, 0);
        }
        if (at->second + bytes > resident_max) return false;
        at->second += bytes;
        return true;
    }

    semaphore slots;  // a task that waits for its input holds no worker, but it does hold memory

private:
    std::mutex m_mutex;
    std::deque<std::pair<std::uint64_t, std::int64_t>> m_resident;
};

/// Allocators keep freed memory, which is faster. A run that spills cannot afford that.
inline void release_unused_memory() {
    arrow::default_memory_pool()->ReleaseUnused();
#ifdef __GLIBC__
    ::malloc_trim(0);
#endif
}

/// Adds the time of its scope to an operator.
class stopwatch {
public:
    explicit stopwatch(operator_counts& to) noexcept : m_to(to) {}
    stopwatch(const stopwatch&) = delete;
    stopwatch& operator=(const stopwatch&) = delete;
    ~stopwatch() { m_to.busy += std::chrono::duration_cast<duration>(std::chrono::steady_clock::now() - m_start); }

private:
    operator_counts& m_to;
    std::chrono::steady_clock::time_point m_start = std::chrono::steady_clock::now();
};

inline batch counted(batch rows, operator_counts& counts) {
    if (rows == nullptr) return nullptr;
    counts.rows += rows->num_rows();
    counts.bytes += bytes_of(*rows);
    return rows;
}

COVEY_INLINE task_output failed_output(const std::exception_ptr& thrown, const task_context& here) {
    task_output output;
    try {
        std::rethrow_exception(thrown);
    } catch (...) {
        output.failure = captured_error::current(service_host::of(here).calls().self());
    }
    return output;
}

COVEY_INLINE void add_place(captured_error& failure, const std::string& place) {
    failure.record.insert(std::min(failure.record.find('\0'), failure.record.size()), " (" + place + ")");
}

/// A task's input. Each source begins with a batch without rows, which carries its columns.
class task_input {
public:
    explicit task_input(const task_spec* spec) : m_spec(*spec), m_next_number(spec->range ? spec->range->begin : 0) {
        if (m_spec.range) m_ready.push_back(row_writer<std::int64_t>().finish());
        if (!m_spec.scan) return;
        m_request = {load_schema(m_spec.scan->schema), m_spec.scan->columns, scan_batch_bytes(), &skipped, &tests};
        m_ready.push_back(value_of(empty_batch(m_request.schema)->SelectColumns(m_request.columns)));
        if (m_spec.scan->format == file_format::parquet) tests.all = leading_tests(m_spec.steps, m_ready.back()->schema());
    }

    void add(task_feed feed) {
        for (slice_group& group : feed.groups) {
            const schema_ptr schema = load_schema(group.schema);
            const schema_ptr wanted = load_schema(group.wanted);
            if (schema != nullptr) m_slices.push_back({schema, wanted, std::nullopt});
            for (slice& each : group.slices) m_slices.push_back({schema, wanted, std::move(each)});
        }
        m_is_closed = m_is_closed || feed.is_last;
    }

    /// Returns null if it has no batch at hand.
    batch next() {
        if (!m_ready.empty()) {
            batch rows = std::move(m_ready.front());
            m_ready.pop_front();
            return rows;
        }
        if (m_spec.range && m_next_number < m_spec.range->end) return next_numbers();
        while (m_spec.scan) {
            if (m_reader != nullptr) {
                if (batch rows = m_reader->next()) return rows;
                m_reader = nullptr;
            }
            if (m_next_split == m_spec.scan->splits.size()) break;
            m_reader = open_split(m_spec.scan->from, m_spec.scan->format, m_spec.scan->splits[m_next_split++], m_request);
        }
        return nullptr;
    }

    /// Returns the place of a row of the last batch, or only its file if the row is negative.
    bad_record place_of(std::int64_t row) const {
        if (m_reader == nullptr) return {};
        return {.file = m_spec.scan->splits[m_next_split - 1].file.path, .position = row < 0 ? "" : m_reader->position(row)};
    }

    bool can_fetch() const noexcept { return !m_slices.empty(); }
    bool is_at_end() const noexcept { return m_is_closed && m_slices.empty(); }

    /// Fetches up to a block's worth of slices at once.
    task<void> fetch() {
        constexpr std::size_t fetches_max = 64;
        std::vector<task<std::vector<batch>>> fetches;
        std::vector<schema_ptr> wanted;
        for (std::int64_t bytes = 0; can_fetch() && bytes < m_spec.sizes.block && fetches.size() < fetches_max; m_slices.pop_front()) {
            const std::optional<slice>& next = m_slices.front().part;
            if (next) bytes += next->is_spilled ? 2 * next->size : next->size;  // it is read and then copied
            has_read_disk = has_read_disk || (next && next->is_spilled);
            wanted.push_back(m_slices.front().wanted);
            fetches.push_back(fetch_one(m_slices.front().schema, std::move(m_slices.front().part)));
        }
        const std::vector<std::vector<batch>> all = co_await when_all(std::move(fetches));
        for (std::size_t i = 0; i < all.size(); ++i) {
            for (const batch& rows : all[i]) m_ready.push_back(wanted[i] == nullptr ? rows : with_columns(rows, wanted[i]));
        }
    }

    peer_id lost_owner() const noexcept { return {m_lost_owner.load()}; }

    task<std::vector<batch>> fetch_one(schema_ptr schema, std::optional<slice> part) {
        if (!part) co_return std::vector<batch>(1, empty_batch(schema));
        try {
            co_return co_await fetch_slice(*part, schema, false);
        } catch (const error& e) {
            if (is_transient(e)) m_lost_owner = part->data.owner().value;  // it may still count as a member
            throw;
        }
    }

    std::vector<bad_record> skipped;
    row_tests tests;
    bool has_read_disk = false;

private:
    struct pending_slice {
        schema_ptr schema;
        schema_ptr wanted;  // null: as they are
        std::optional<slice> part;
    };

    /// Expressions, joins and aggregates are faster on batches that fit the processor's cache. Users' functions and S3 prefer large ones.
    std::int64_t scan_batch_bytes() const {
        constexpr std::int64_t column_bytes = 128 << 10;
        const scan_input& scan = *m_spec.scan;
        const auto is_local = [](const split& each) { return each.file.path.starts_with('/'); };
        const bool prefers_small = scan.format == file_format::parquet && m_spec.output.order.what == ordering::kind::hash &&
                                   std::ranges::none_of(m_spec.steps, is_function) && std::ranges::all_of(scan.splits, is_local);
        return prefers_small ? std::min<std::int64_t>(m_spec.sizes.batch_bytes(), (std::ssize(scan.columns) + 1) * column_bytes)
                             : m_spec.sizes.batch_bytes();
    }

    batch next_numbers() {
        constexpr std::int64_t rows_max = 64 << 10;
        row_writer<std::int64_t> writer;
        const std::int64_t end =
            m_next_number + std::min({m_spec.range->end - m_next_number, m_spec.sizes.batch_bytes() / 8 + 1, rows_max});
        for (; m_next_number < end; ++m_next_number) writer.append(m_next_number);
        return std::move(writer).finish();
    }

    const task_spec& m_spec;
    std::deque<batch> m_ready;
    std::int64_t m_next_number;
    scan_request m_request;
    std::size_t m_next_split = 0;
    std::unique_ptr<batch_reader> m_reader;
    std::deque<pending_slice> m_slices;
    bool m_is_closed = false;
    std::atomic<std::uint64_t> m_lost_owner{0};
};

/// Pulls batches through the steps of one task, and into its sink.
class task_runner {
public:
    explicit task_runner(task_spec spec) : m_spec(std::move(spec)), m_input(&m_spec) {
        m_counts.push_back({m_spec.input_id});
        for (const step& each : m_spec.steps) {
            const bool merges = m_operators.empty() && !m_spec.rounds.empty();
            m_operators.push_back(merges ? make_merger(std::get<sort_step>(each.what).keys, m_spec.rounds, m_spec.sizes)
                                         : make_operator(each.what, m_spec.sizes, &m_stop));
            m_operators.back()->use_origins(&m_origins.emplace_back(this, m_operators.size() - 1));
            m_counts.push_back({each.id});
        }
        m_counts.push_back({m_spec.output.id});
    }

    task<task_output> run(task_feed feed) {
        const task_context& here = co_await get_context();
        const std::shared_ptr<task_service> service = service_host::of(here).get<task_service>();
        co_await service->slots.acquire();
        const std::shared_ptr<void> slot(nullptr, [&service](void*) { service->slots.release(); });

        const std::vector<slice_group> broadcast = std::exchange(feed.broadcast, {});
        m_input.add(std::move(feed));
        task_output output;
        try {
            if (!broadcast.empty()) co_await fill_joins(&broadcast);
            output.then = co_await fill(service.get(), &output);
        } catch (const located_error& failure) {
            output = failed_output(failure.thrown, here);
            add_place(*output.failure, failure.place);
            co_return output;
        } catch (const error& e) {
            if (e.code() == errc::out_of_memory) throw data_error(e.what());
            if (!is_transient(e)) throw;
            task_output failed;
            failed.interrupted = {e.what(), m_input.lost_owner()};
            co_return failed;
        }
        output.schema = save_schema(m_schema);
        output.rows = m_counts.back().rows;
        output.skipped = std::exchange(m_input.skipped, {});
        output.failed = std::exchange(m_failed, {});
        m_counts.front().rows += std::exchange(m_input.tests.failed_rows, 0);
        m_counts.front().outcomes = {m_counts.front().rows, std::ssize(output.skipped)};
        for (std::size_t i = 0; i < m_operators.size(); ++i) m_counts[i + 1].outcomes = m_operators[i]->take_outcomes();
        for (operator_counts& each : m_counts) output.counts.push_back(std::exchange(each, {each.id}));
        co_return output;
    }

private:
    /// An operator gets a batch only when it has used up the one before, so the earlier ones still know where their last rows came from.
    struct origins_after final : input_origins {
        origins_after(task_runner* of, std::size_t operators) noexcept : runner(of), steps(operators) {}

        bad_record place_of(std::int64_t row) override {
            for (std::size_t i = steps; i-- > 0;) {
                const std::optional<std::int64_t> origin = runner->m_operators[i]->origin_of(std::max<std::int64_t>(row, 0));
                if (!origin) return {};
                if (row >= 0) row = *origin;
            }
            return runner->m_input.place_of(row);
        }
        void list_failed(std::uint64_t hash, bad_record record, const batch& row) override {
            if (runner->m_failed.size() > skipped_max) return;  // that many fail the run
            const bool has_values = runner->m_spec.saves_failed_rows && row != nullptr;
            runner->m_failed.push_back({runner->m_spec.steps[steps].id, hash, std::move(record), has_values ? save_rows(row) : ""});
        }

        task_runner* runner;
        std::size_t steps;
    };

    /// Returns the next batch after the first `steps` operators, or null if that needs more input or all has ended.
    batch pull(std::size_t steps) {
        operator_counts& counts = m_counts[steps];
        if (steps == 0) {
            const stopwatch timing(counts);
            return counted(m_input.next(), counts);
        }
        if (m_is_draining && m_spec.drained_step == steps - 1) return nullptr;
        batch_operator& op = *m_operators[steps - 1];
        for (;;) {
            if (m_stop.stop_requested()) throw stopped{};
            {
                const stopwatch timing(counts);
                if (batch rows = op.pull()) return counted(std::move(rows), counts);
            }
            if (m_finished >= steps) return nullptr;
            batch rows = pull(steps - 1);
            const stopwatch timing(counts);
            if (rows != nullptr) {
                op.push(std::move(rows));
            } else if (m_input.is_at_end() && !m_is_draining) {
                op.finish();
                m_finished = steps;
            } else {
                return nullptr;
            }
        }
    }

    /// Adds what the operators after `drained_step` still hold. Returns false if that is too much.
    bool drain(std::int64_t bytes_max) {
        m_is_draining = true;
        bool is_drained = false;
        while (!is_drained && m_buffered_bytes < bytes_max) {
            batch rows = pull(m_operators.size());
            is_drained = rows == nullptr;
            if (!is_drained) add(std::move(rows));
        }
        m_is_draining = false;
        return is_drained;
    }

    /// Gives each broadcast join its build side.
    task<void> fill_joins(const std::vector<slice_group>* sides) {
        std::size_t next = 0;
        for (std::size_t i = 0; i < m_operators.size(); ++i) {
            const auto* const join = std::get_if<join_step>(&m_spec.steps[i].what);
            if (join == nullptr || !join->is_broadcast) continue;
            const stopwatch timing(m_counts[i + 1]);
            const slice_group& side = sides->at(next++);
            const schema_ptr schema = load_schema(side.schema);
            for (const slice& each : side.slices) {
                const auto batches = co_await m_input.fetch_one(schema, each);
                for (const batch& rows : batches) m_operators[i]->push(rows);
            }
        }
    }

    task<task_output::state> fill(task_service* service, task_output* output) {
        const task_context& here = co_await get_context();
        m_stop = here.stop;
        const sink& to = m_spec.output;
        const bool streams = to.what == sink::kind::stream;
        const std::int64_t block_bytes = to.order.what == ordering::kind::none ? m_spec.sizes.block : m_spec.sizes.partition();
        while (m_rows != to.rows_max || m_schema == nullptr) {
            if (m_stop.stop_requested()) throw stopped{};
            if (batch rows = pull(m_operators.size())) {
                add(std::move(rows));
                if (m_buffered_bytes < block_bytes) continue;
                output->is_drained = m_spec.drained_step && drain(m_buffered_bytes + block_bytes);
                co_await flush(service, output);
                if (streams) co_return task_output::state::has_more;
            } else if (m_input.can_fetch()) {
                const stopwatch timing(m_counts.front());
                co_await m_input.fetch();
            } else if (m_input.is_at_end()) {
                break;
            } else {
                if (streams) co_await flush(service, output);
                co_return task_output::state::needs_input;
            }
        }
        output->is_drained = m_spec.drained_step.has_value();
        co_await flush(service, output);
        const stopwatch timing(m_counts.back());
        if (m_writer != nullptr) {
            m_writer->finish();
            output->files = m_writer->files();
        }
        co_return task_output::state::done;
    }

    void add(batch rows) {
        const stopwatch timing(m_counts.back());
        const sink& to = m_spec.output;
        if (m_schema == nullptr) {
            m_schema = rows->schema();
            for (const sort_key& key : to.order.keys) column_index(*m_schema, key.column);
            if (to.what == sink::kind::file) m_writer = open_writer(to.format, to.path, m_schema, m_spec.sizes.block);
        }
        check_same_columns(*m_schema, *rows->schema());
        if (to.rows_max >= 0) rows = slice_rows(rows, 0, to.rows_max - m_rows);
        if (rows->num_rows() == 0) return;
        const std::int64_t bytes = bytes_of(*rows);
        if (to.has_digests) m_buffered_digest += digest_rows(*rows, to.first_row + m_rows);
        m_rows += rows->num_rows();
        m_counts.back().rows += rows->num_rows();
        m_counts.back().bytes += bytes;
        if (m_writer != nullptr) {
            m_writer->write(rows);
        } else if (to.what != sink::kind::count) {
            constexpr std::int64_t batch_overhead = 512;
            const std::int64_t ordering_bytes = to.order.what == ordering::kind::none ? 0 : rows->num_rows() * row_bytes_min;
            m_buffered_bytes += std::max(bytes, ordering_bytes) + batch_overhead;
            m_buffered.push_back(std::move(rows));
        }
    }

    task<void> flush(task_service* service, task_output* output) {
        if (m_buffered.empty()) co_return;
        const stopwatch timing(m_counts.back());
        const sink& to = m_spec.output;
        // Half of an average bucket, unless the headers of the columns would be more than about a tenth of that.
        const std::int64_t shuffle_page_bytes =
            std::max(m_spec.sizes.partition() / std::int64_t{2 * bucket_count}, std::int64_t{m_schema->num_fields()} * 640);
        const std::int64_t page_bytes =
            to.order.what == ordering::kind::none ? std::min(m_spec.sizes.batch_bytes(), m_buffered_bytes) : shuffle_page_bytes;
        const std::uint64_t seed = hash_combine(hash_combine(0, m_spec.partition), static_cast<std::uint64_t>(m_rows));
        m_buffered_bytes = 0;
        if (m_has_spilled || m_input.has_read_disk) release_unused_memory();
        block stored = co_await store_block(std::exchange(m_buffered, {}), to.order, seed, page_bytes);
        stored.digest = std::exchange(m_buffered_digest, 0);
        if (to.what == sink::kind::store && !service->admit(to.set, stored.bytes(), to.resident_max)) {
            m_has_spilled = true;
            release_unused_memory();
            stored.is_spilled = co_await spill(stored.data);
        }
        output->blocks.push_back(std::move(stored));
    }

    const task_spec m_spec;
    task_input m_input;
    std::deque<origins_after> m_origins;
    std::vector<std::unique_ptr<batch_operator>> m_operators;
    std::size_t m_finished = 0;             // operators whose input has ended
    std::vector<operator_counts> m_counts;  // of the input, the operators and the sink, since the last output
    std::vector<failed_row> m_failed;       // since the last output
    bool m_is_draining = false;
    stop_token m_stop;

    schema_ptr m_schema;
    std::int64_t m_rows = 0;
    std::vector<batch> m_buffered;
    std::int64_t m_buffered_bytes = 0;
    std::uint64_t m_buffered_digest = 0;
    bool m_has_spilled = false;
    std::unique_ptr<batch_writer> m_writer;
};

COVEY_INLINE task<task_output> paused_task::resume(task_feed feed) { return on_workers(m_runner->run(std::move(feed))); }

// NOLINTNEXTLINE(performance-unnecessary-value-param)
COVEY_INLINE task<started_task> start_task(task_spec spec, task_feed feed, std::vector<byte_object> near) {
    near.clear();
    const auto runner = std::make_shared<task_runner>(std::move(spec));
    started_task started;
    started.output = co_await runner->run(std::move(feed));
    if (started.output.then == task_output::state::done) co_return started;
    try {
        started.rest = co_await spawn_here<paused_task>(runner);
    } catch (const error& e) {
        if (!is_transient(e)) throw;
        started.output.interrupted = {e.what()};
    }
    co_return started;
}

}  // namespace covey::data::detail
