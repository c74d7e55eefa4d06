#pragma once

#include <covey/call/crash.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/progress.hpp>
#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/execution.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <atomic>
#include <set>
#include <utility>

namespace covey::data::detail {

inline task<void> run_lane(std::atomic<std::size_t>* next, std::size_t end, function_ref<task<void>(std::size_t)> work) {
    for (std::size_t index = next->fetch_add(1); index < end; index = next->fetch_add(1)) co_await work(index);
}

COVEY_INLINE task<void> for_each_index(std::size_t begin, std::size_t end, std::size_t lanes, function_ref<task<void>(std::size_t)> work) {
    std::atomic<std::size_t> next{begin};
    std::vector<task<void>> all;
    for (std::size_t i = 0; i < std::min(lanes, end - begin); ++i) all.push_back(run_lane(&next, end, work));
    co_await when_all(std::move(all));
}

/// Where a partition runs that may have crashed its process, so that it cannot take the caller with it.
inline std::vector<peer_id> other_peers(const task_context& here) {
    const std::vector<member> all = members_of_program(here);
    std::vector<peer_id> others;
    for (std::size_t i = 1; i < all.size(); ++i) others.push_back(all[i].id());
    return others;
}

/// Ends an attempt.
struct interrupted : std::runtime_error {
    explicit interrupted(const interruption& why) : std::runtime_error(why.cause), lost_owner(why.lost_owner) {}
    peer_id lost_owner;
};

/// One attempt to run a partition: a task for each segment, and the pools between them.
class partition_attempt {
public:
    partition_attempt(stage* of, const bound_branch* bound, std::size_t index, partition_consumer* to, delivered_rows* delivered)
        : m_stage(*of), m_branch(*bound), m_index(index), m_consumer(to), m_delivered(*delivered), m_links(m_branch.segments.size()) {}

    /// Tasks run on the `candidates`, or anywhere if there are none. The last groups are those of the broadcast joins.
    task<partition_result> run(const partition_input* input, std::vector<slice_group> groups, std::vector<peer_id> candidates) {
        m_input = input;
        m_candidates = std::move(candidates);
        task_feed first{std::move(groups), true};
        const auto sides = first.groups.end() - std::ssize(m_branch.broadcast);
        first.broadcast.assign(std::make_move_iterator(sides), std::make_move_iterator(first.groups.end()));
        first.groups.erase(sides, first.groups.end());
        co_await pump(0, &first);
        for (std::size_t i = 1; i < m_links.size() && !m_is_done; ++i) {
            task_feed last{.is_last = true};
            const column_type& type = m_branch.segments[i].pool->output;
            if (!type.children.empty()) last.groups.push_back({saved_schema(type, false)});
            co_await pump(i, &last);
        }
        if (m_result.rows < m_delivered.count) m_stage.diverge(m_index);
        co_return std::move(m_result);
    }

    /// Passes no rows with these columns through a pool and all that follows it, and reports the columns of the result.
    task<void> find_columns(std::size_t first, std::string schema) {
        for (std::size_t i = first; i < m_links.size() && !schema.empty(); ++i) {
            const segment& part = m_branch.segments[i];
            const size_limits sizes = m_stage.run().layout.sizes;
            const std::shared_ptr<running_pool> pool = co_await m_stage.run().pools.get(part.pool_id);
            const slice_group no_rows{schema};
            task<task_output> asking =
                pool->instances.call_with<&model_instance::run>({.idempotent = true}, no_rows, sizes, part.pool->on_error);
            const task_output returned = co_await std::move(asking);
            task_spec spec{
                .input_id = not_counted, .steps = part.steps, .output = {.what = sink::kind::count, .id = not_counted}, .sizes = sizes};
            task_feed feed{{slice_group{returned.schema}}, true};
            std::vector<byte_object> near;
            task<started_task> following = remote({.idempotent = true}, fn<start_task>, moved(spec), moved(feed), std::move(near));
            const started_task started = co_await std::move(following);
            // An aggregate without keys has a row even then, which the next stage makes itself only for input without columns.
            schema = started.output.rows == 0 ? started.output.schema : std::string();
        }
        m_stage.report_schema(schema);
    }

private:
    struct link {
        std::optional<actor<paused_task>> paused;
        std::shared_ptr<running_pool> pool;
        std::int64_t batches_per_request = 1;
    };

    bool is_last(std::size_t segment_index) const noexcept { return segment_index + 1 == m_links.size(); }

    task<task_output> start(std::size_t i, task_feed* feed) {
        constexpr std::size_t near_max = 16;
        task_spec spec{.input_id = not_counted,
                       .steps = m_branch.segments[i].steps,
                       .output = {.id = not_counted},
                       .sizes = m_stage.run().layout.sizes,
                       .partition = m_index};
        if (i == 0) {
            spec.scan = m_input->scan;
            spec.range = m_input->range;
            spec.rounds = m_input->rounds;
            spec.input_id = m_branch.input_id;
            if (m_input->first_step) spec.steps[0].what = *m_input->first_step;
        }
        if (is_last(i)) spec.output = m_stage.output();
        if (spec.output.what == sink::kind::file) spec.output.path = m_consumer->new_path(m_index);

        std::vector<byte_object> near;
        for (const slice_group& group : feed->groups) {
            for (const slice& each : group.slices) {
                if (near.size() < near_max && 2 * static_cast<std::size_t>(each.size) > each.data.size_bytes()) near.push_back(each.data);
            }
        }
        // A retry is a new attempt, with a file of its own.
        started_task started =
            co_await remote({.retries = 0, .any_of = m_candidates}, fn<start_task>, moved(spec), moved(*feed), std::move(near));
        m_links[i].paused = std::move(started.rest);
        co_return std::move(started.output);
    }

    /// Feeds a segment's task, and passes its output on until it needs more.
    task<void> pump(std::size_t i, task_feed* feed) {
        for (auto state = task_output::state::has_more; state == task_output::state::has_more && !m_is_done; *feed = {}) {
            task<task_output> call = m_links[i].paused ? m_links[i].paused->call<&paused_task::resume>(moved(*feed)) : start(i, feed);
            task_output output = co_await std::move(call);
            absorb(output, i == 0);
            state = output.then;
            if (state == task_output::state::done) m_links[i].paused.reset();
            if (is_last(i)) {
                m_is_done = state == task_output::state::done;
                co_await deliver(&output);
            } else {
                m_stage.report_pool_input(&m_branch, i + 1, output.schema);
                for (const block& each : output.blocks) co_await run_pool(i + 1, &output.schema, &each);
            }
        }
    }

    void absorb(task_output& output, bool reads_stored_input) {
        if (output.failure) output.failure->rethrow();
        if (output.interrupted) {
            if (!reads_stored_input) output.interrupted->lost_owner = {};
            throw interrupted(*output.interrupted);
        }
        m_result.skipped.insert(m_result.skipped.end(), output.skipped.begin(), output.skipped.end());
        for (const operator_counts& each : output.counts) {
            auto at =
                std::find_if(m_result.counts.begin(), m_result.counts.end(), [&each](const auto& known) { return known.id == each.id; });
            if (at == m_result.counts.end()) at = m_result.counts.insert(at, operator_counts{each.id});
            *at = {each.id, at->rows + each.rows, at->bytes + each.bytes, at->busy + each.busy, at->outcomes};
            at->outcomes.add(each.outcomes);
        }
    }

    task<void> deliver(task_output* output) {
        m_stage.report_schema(output->schema);
        m_result.files = std::move(output->files);
        if (m_stage.output().what != sink::kind::stream) {
            m_result.rows += output->rows;
            m_result.blocks.insert(m_result.blocks.end(), output->blocks.begin(), output->blocks.end());
            co_return;
        }
        const schema_ptr schema = load_schema(output->schema);
        for (const block& each : output->blocks) {
            const std::int64_t known = std::min(m_delivered.count - m_result.rows, each.rows());
            COVEY_ASSERT(known >= 0);
            if (known != 0) co_await compare_delivered(&each, known, schema);
            m_result.rows += each.rows();
            m_digest += each.digest;
            if (known == each.rows()) continue;
            task<std::vector<batch>> fetching = fetch_slice(each.slice_of(known, each.rows()), schema, true);
            std::vector<batch> rows = co_await std::move(fetching);
            m_delivered = {m_result.rows, m_digest};
            co_await m_consumer->take(m_index, std::move(rows), each.bytes());
        }
    }

    /// This attempt may go on where an earlier one has ended only if it has given the same rows up to there. `known` of those are in the
    /// next block.
    task<void> compare_delivered(const block* next, std::int64_t known, schema_ptr schema) {
        if (m_result.rows + known < m_delivered.count || !m_stage.output().has_digests) co_return;
        std::uint64_t digest = m_digest + next->digest;
        if (known < next->rows()) {
            task<std::vector<batch>> fetching = fetch_slice(next->slice_of(0, known), schema, true);
            const std::vector<batch> repeated = co_await std::move(fetching);
            digest = m_digest;
            std::int64_t position = m_result.rows;
            for (const batch& rows : repeated) digest += digest_rows(*rows, std::exchange(position, position + rows->num_rows()));
        }
        if (digest != m_delivered.digest) m_stage.diverge(m_index);
    }

    /// Runs a block through the pool in rounds. Their size depends only on the data, so that another attempt makes the same batches.
    task<void> run_pool(std::size_t i, const std::string* schema, const block* input) {
        constexpr std::int64_t batches_per_request_max = 16;
        const segment& part = m_branch.segments[i];
        link& state = m_links[i];
        if (state.pool == nullptr) state.pool = co_await m_stage.run().pools.get(part.pool_id);
        const size_limits sizes = m_stage.run().layout.sizes;
        const std::int64_t batch_size = part.pool->options.batch_size;
        const std::int64_t requests_max = 2 * std::max<std::int64_t>(m_stage.run().layout.workers, part.pool->options.max_instances);

        for (std::int64_t at = 0; at < input->rows() && !m_is_done;) {
            const std::int64_t batches_left = (input->rows() - at + batch_size - 1) / batch_size;
            const std::int64_t step = batch_size * std::clamp<std::int64_t>(batches_left / requests_max, 1, state.batches_per_request);
            std::vector<task<task_output>> requests;
            for (; at < input->rows() && std::ssize(requests) < requests_max; at += step) {
                const slice_group rows{*schema, {input->slice_of(at, std::min(at + step, input->rows()))}};
                requests.push_back(state.pool->instances.call_with<&model_instance::run>({}, rows, sizes, part.pool->on_error));
            }
            std::vector<task_output> outputs = co_await when_all(std::move(requests));

            task_feed feed;
            std::int64_t bytes = 0;
            for (task_output& output : outputs) {
                for (operator_counts& counts : output.counts) counts.id = part.pool_id;
                absorb(output, false);
                slice_group& group = feed.groups.emplace_back(slice_group{output.schema});
                for (const block& each : output.blocks) {
                    group.slices.push_back(each.slice_of(0, each.rows()));
                    bytes += each.bytes();
                }
            }
            outputs.clear();
            if (2 * bytes <= sizes.block) state.batches_per_request = std::min(2 * state.batches_per_request, batches_per_request_max);
            if (bytes > sizes.block) state.batches_per_request = (state.batches_per_request + 1) / 2;
            co_await pump(i, &feed);
        }
    }

    stage& m_stage;
    const bound_branch& m_branch;
    std::size_t m_index;
    partition_consumer* m_consumer;
    delivered_rows& m_delivered;
    std::uint64_t m_digest = 0;  // of the rows that this attempt has streamed
    const partition_input* m_input = nullptr;
    std::vector<peer_id> m_candidates;
    std::vector<link> m_links;
    partition_result m_result;
    bool m_is_done = false;
};

COVEY_INLINE stage::stage(std::shared_ptr<execution> run, std::size_t number, std::vector<bound_branch> branches, std::uint64_t set_id)
    : m_run(std::move(run)), m_number(number), m_branches(std::move(branches)), m_output(m_run->what.stages[number].output) {
    m_output.set = set_id;
    m_output.has_digests = m_run->what.code.is_called && (m_output.what == sink::kind::stream || m_output.what == sink::kind::store);
    m_output.resident_max = m_run->budget / 6;  // a join has two inputs and an output, and the tasks need the other half
}

COVEY_INLINE std::size_t stage::partitions() const noexcept {
    std::size_t count = 0;
    for (const bound_branch& each : m_branches) count += each.partitions;
    return count;
}

COVEY_INLINE std::string stage::schema() const {
    const std::lock_guard lock(m_mutex);
    return m_schema;
}

COVEY_INLINE void stage::report_schema(const std::string& saved) {
    const std::lock_guard lock(m_mutex);
    if (m_schema.empty()) m_schema = saved;
    if (!saved.empty() && saved != m_schema) check_same_columns(*load_schema(m_schema), *load_schema(saved));
}

COVEY_INLINE void stage::report_pool_input(const bound_branch* of, std::size_t segment, const std::string& saved) {
    const std::lock_guard lock(m_mutex);
    if (!saved.empty() && segment > m_pool_input.segment) m_pool_input = {of, segment, saved};
}

COVEY_INLINE task<void> stage::find_columns() {
    if (!m_run->needs_columns || !schema().empty() || m_pool_input.of == nullptr) co_return;
    delivered_rows none;
    partition_attempt attempt(this, m_pool_input.of, 0, nullptr, &none);
    co_await attempt.find_columns(m_pool_input.segment, m_pool_input.schema);
}

COVEY_INLINE void stage::release_inputs() {
    for (const bound_branch& each : m_branches) {
        for (const std::shared_ptr<block_set>& set : each.shuffled) set->release();
    }
}

COVEY_INLINE task<partition_result> stage::run_partition(std::size_t index, partition_consumer* to) {
    constexpr int attempts_max = 8;
    constexpr std::size_t lost_owners_max = 4096;
    auto bound = m_branches.begin();
    std::size_t local_index = index;
    for (; local_index >= bound->partitions; ++bound) local_index -= bound->partitions;
    partition_input input = bound->input_of(local_index);
    for (const std::shared_ptr<block_set>& set : bound->broadcast) input.stored.push_back({set, all_rows(set->blocks())});

    std::vector<slice_group> groups(input.stored.size());
    delivered_rows delivered;
    peer_id lost_owner;
    bool may_crash = false;
    std::set<peer_id> lost_owners;
    for (int failures = 0;;) {
        for (std::size_t i = 0; i < groups.size(); ++i) {
            groups[i] = co_await input.stored[i].set->locate(&input.stored[i].ranges, std::move(groups[i].slices), lost_owner);
        }
        std::vector<peer_id> candidates;
        if (may_crash) candidates = other_peers(co_await get_context());
        std::string cause;
        lost_owner = {};
        try {
            partition_attempt one(this, &*bound, index, to, &delivered);
            co_return co_await one.run(&input, groups, std::move(candidates));
        } catch (const interrupted& e) {
            cause = e.what();
            lost_owner = e.lost_owner;
        } catch (const error& e) {
            if (!is_transient(e)) throw;
            cause = e.what();
            const auto* const crash = dynamic_cast<const crash_error*>(&e);
            may_crash = may_crash || (crash != nullptr && crash->cause() != crash_cause::killed);
        }
        m_run->update([](run_statistics& all) { ++all.restarted_partitions; });
        if (lost_owner && lost_owners.size() < lost_owners_max && lost_owners.insert(lost_owner).second) continue;  // that is progress
        if (++failures == attempts_max) {
            throw data_error("partition " + std::to_string(index) + " of stage " + std::to_string(m_number + 1) + " has failed " +
                             std::to_string(failures) + " times, last with: " + cause);
        }
        co_await schedule_after(std::chrono::milliseconds(10 << failures));
    }
}

COVEY_INLINE task<void> stage::for_partitions(std::size_t begin, std::size_t end, function_ref<task<void>(std::size_t)> work) {
    std::optional<progress_bar> bar;
    const std::string label = "stage " + std::to_string(m_number + 1) + " of " + std::to_string(m_run->what.stages.size());
    if (m_run->shows_progress) bar.emplace(progress_options{.label = label, .total = end - begin});
    // A task that runs to its end in one call holds no memory until it starts, so more of those may wait than there are workers.
    const auto has_pool = [](const bound_branch& each) { return each.segments.size() > 1; };
    const bool pauses = m_output.what == sink::kind::stream || std::any_of(m_branches.begin(), m_branches.end(), has_pool);
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto counted_work = [&](std::size_t index) -> task<void> {
        co_await work(index);
        if (bar) bar->add();
    };
    co_await for_each_index(begin, end, static_cast<std::size_t>(pauses ? m_run->workers : 2 * m_run->workers), counted_work);
}

}  // namespace covey::data::detail
