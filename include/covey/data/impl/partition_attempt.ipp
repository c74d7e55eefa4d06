// One attempt to run a partition.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/execution.hpp>
#include <covey/data/detail/row_errors.hpp>
#include <covey/data/impl/reruns.ipp>
#include <covey/task/when_all.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <map>
#include <utility>

namespace covey::data::detail {

/// Ends an attempt.
struct interrupted : std::runtime_error {
    explicit interrupted(const interruption& why) : std::runtime_error(why.cause), lost_owner(why.lost_owner) {}
    peer_id lost_owner;
};

/// Carries a pool's output with a culprit to the attempt, and cancels the other requests.
struct model_failure : std::runtime_error {
    explicit model_failure(task_output from)
        : std::runtime_error("a model has failed"), output(std::make_shared<task_output>(std::move(from))) {}
    std::shared_ptr<task_output> output;
};

inline task<task_output> unless_failed(task<task_output> request) {
    task_output output = co_await std::move(request);
    if (output.culprit) throw model_failure(std::move(output));
    co_return output;
}

/// Returns true if the results of a segment's pool must be converted to common columns. A row type does that by itself.
inline bool needs_common_columns(const segment& part) {
    if (!part.pool->output.children.empty()) return false;
    if (part.steps.empty()) return true;
    const auto* const function = std::get_if<function_step>(&part.steps[0].what);
    const bool maps_rows = function != nullptr && !function->is_filter && !function->input.children.empty();
    return !maps_rows && !std::holds_alternative<conform_step>(part.steps[0].what);
}

/// A task for each segment, and the pools between them.
class partition_attempt {
public:
    partition_attempt(stage* of, const bound_branch* bound, std::size_t index, partition_consumer* to, delivered_rows* delivered,
                      const retried_rows* only)
        : m_stage(*of),
          m_branch(*bound),
          m_index(index),
          m_consumer(to),
          m_delivered(*delivered),
          m_segments(m_branch.segments),
          m_links(m_segments.size()) {
        if (only != nullptr) pick_before(m_segments, only->id, {.hashes = only->hashes});
        if (is_iterated()) m_restart = find_restart_point(m_segments);
        if (!m_restart || m_delivered.complete.count == 0) return;
        m_first_row = m_result.rows = m_delivered.complete.count;
        m_digest = m_delivered.complete.digest;
        m_result.counts = m_delivered.counts;
        m_result.failed = m_delivered.failed;
        m_failed_noted = m_result.failed.size();
        m_known_input = m_delivered.pool_input;
        m_done_input = rows_taken(m_result.counts, m_restart->id);
        if (!m_restart->step) return;
        pick_before(m_segments, m_restart->id, {.what = pick_step::kind::rest, .dropped_rows = m_done_input});
        ++*m_restart->step;
    }

    /// Tasks run on the `candidates`, or anywhere if there are none. The last groups are those of the broadcast joins.
    task<partition_result> run(const partition_input* input, std::vector<slice_group> groups, std::vector<peer_id> candidates) {
        m_input = input;
        m_candidates = std::move(candidates);
        task_feed first{std::move(groups), true};
        const auto sides = first.groups.end() - std::ssize(m_branch.broadcast);
        first.broadcast.assign(std::make_move_iterator(sides), std::make_move_iterator(first.groups.end()));
        first.groups.erase(sides, first.groups.end());
        if (input->scan && m_segments.size() > 1) m_first_feed = first;
        co_await pump(0, &first);
        if (m_pool_input.count < m_known_input.count) m_stage.diverge(m_index);
        for (std::size_t i = 1; i < m_links.size() && !m_is_done; ++i) {
            task_feed last{.is_last = true};
            const column_type& type = m_segments[i].pool->output;
            if (!type.children.empty()) last.groups.push_back({saved_schema(type, false)});
            co_await pump(i, &last);
        }
        if (m_result.rows < m_delivered.all.count) m_stage.diverge(m_index);
        co_await find_places(&m_result.failed);
        co_return std::move(m_result);
    }

    /// Passes no rows with these columns through a pool and all that follows it, and reports the columns of the result.
    task<void> find_columns(std::size_t first, std::string schema) {
        for (std::size_t i = first; i < m_links.size() && !schema.empty(); ++i) {
            const segment& part = m_segments[i];
            const size_limits sizes = m_stage.run().layout.sizes;
            task_output returned{.schema = m_stage.run().columns_of_models->of_empty(part.pool_id)};
            if (returned.schema.empty()) {
                const std::shared_ptr<running_pool> pool = co_await m_stage.run().pools.get(part.pool_id);
                const slice_group no_rows{schema};
                returned = co_await pool->call_with<&model_instance::run>({.idempotent = true}, no_rows, sizes, part.pool->on_error);
            }
            task_spec spec{
                .input_id = not_counted, .steps = part.steps, .output = {.what = sink::kind::count, .id = not_counted}, .sizes = sizes};
            task_feed feed{{slice_group{returned.schema}}, true};
            std::vector<byte_object> near;
            const started_task started =
                co_await remote({.idempotent = true}, fn<start_task>, std::move(spec), std::move(feed), std::move(near));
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

    bool is_iterated() const noexcept { return m_stage.run().is_iterated && m_stage.output().what == sink::kind::stream; }

    task_spec spec_of(std::size_t i) const {
        task_spec spec{.input_id = not_counted,
                       .steps = m_segments[i].steps,
                       .output = {.id = not_counted},
                       .sizes = m_stage.run().layout.sizes,
                       .partition = m_index,
                       .saves_failed_rows = m_stage.run().saves_failed_rows};
        if (i == 0) {
            spec.scan = m_input->scan;
            spec.range = m_input->range;
            spec.rounds = m_input->rounds;
            spec.input_id = m_branch.input_id;
            if (m_input->first_step) spec.steps[0].what = *m_input->first_step;
        }
        return spec;
    }

    task<task_output> start(std::size_t i, task_feed* feed) {
        constexpr std::size_t near_max = 16;
        task_spec spec = spec_of(i);
        if (i == 0 && m_restart) {
            spec.drained_step = m_restart->step;
            spec.output.has_digests = true;
        }
        if (is_last(i)) {
            spec.output = m_stage.output();
            spec.output.first_row = m_first_row;
        }
        if (spec.output.what == sink::kind::file) spec.output.path = m_consumer->new_path();

        std::vector<byte_object> near;
        for (const slice_group& group : feed->groups) {
            for (const slice& each : group.slices) {
                if (near.size() < near_max && 2 * static_cast<std::size_t>(each.size) > each.data.size_bytes()) near.push_back(each.data);
            }
        }
        // A retry is a new attempt, with a file of its own.
        started_task started =
            co_await remote({.retries = 0, .any_of = m_candidates}, fn<start_task>, std::move(spec), std::move(*feed), std::move(near));
        m_links[i].paused = std::move(started.rest);
        co_return std::move(started.output);
    }

    /// Feeds a segment's task, and passes its output on until it needs more.
    task<void> pump(std::size_t i, task_feed* feed) {
        for (auto state = task_output::state::has_more; state == task_output::state::has_more && !m_is_done; *feed = {}) {
            task<task_output> call = m_links[i].paused ? m_links[i].paused->call<&paused_task::resume>(std::move(*feed)) : start(i, feed);
            task_output output = co_await std::move(call);
            absorb(output, i == 0);
            state = output.then;
            if (state == task_output::state::done) m_links[i].paused.reset();
            if (is_last(i)) {
                m_is_done = state == task_output::state::done;
                co_await deliver(&output);
                if (output.is_drained) note_complete();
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
        m_result.failed.insert(m_result.failed.end(), output.failed.begin(), output.failed.end());
        for (const operator_counts& each : output.counts) {
            auto at = std::ranges::find(m_result.counts, each.id, &operator_counts::id);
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
            COVEY_ASSERT(m_result.rows <= m_delivered.all.count || !m_held.empty());
            const std::int64_t known = std::clamp<std::int64_t>(m_delivered.all.count - m_result.rows, 0, each.rows());
            if (known != 0) co_await compare_delivered(&each, known, schema);
            m_result.rows += each.rows();
            m_digest += each.digest;
            if (known == each.rows()) continue;
            std::ranges::move(co_await fetch_slice(each.slice_of(known, each.rows()), schema, true), std::back_inserter(m_held));
            m_held_bytes += each.bytes();
            if (m_held_bytes >= m_held_bytes_max) co_await hand_over();
        }
    }

    task<void> hand_over() {
        if (m_held.empty()) co_return;
        m_delivered.all = {m_result.rows, m_digest};
        co_await m_consumer->take(m_index, std::exchange(m_held, {}), std::exchange(m_held_bytes, 0));
    }

    /// This attempt may go on where an earlier one has ended only if it has given the same rows up to there. `known` of those are in the
    /// next block.
    task<void> compare_delivered(const block* next, std::int64_t known, schema_ptr schema) {
        if (m_result.rows + known < m_delivered.all.count || !m_stage.output().has_digests) co_return;
        std::uint64_t digest = m_digest + next->digest;
        if (known < next->rows()) {
            const std::vector<batch> repeated = co_await fetch_slice(next->slice_of(0, known), schema, true);
            digest = m_digest;
            std::int64_t position = m_result.rows;
            for (const batch& rows : repeated) digest += digest_rows(*rows, std::exchange(position, position + rows->num_rows()));
        }
        if (digest != m_delivered.all.digest) m_stage.diverge(m_index);
    }

    /// The consumer has all results of the rows that the restart point has taken. The ids of operators grow in the order of the steps.
    void note_complete() {
        if (m_result.rows == 0 || m_result.rows < m_delivered.all.count) return;
        const auto follows = [this](const auto& each) { return each.id >= m_restart->id; };
        m_delivered.complete = m_delivered.all;
        m_delivered.pool_input = m_pool_input;
        m_delivered.counts.clear();
        std::ranges::copy_if(m_result.counts, std::back_inserter(m_delivered.counts), follows);
        std::ranges::copy_if(std::span(m_result.failed).subspan(std::exchange(m_failed_noted, m_result.failed.size())),
                             std::back_inserter(m_delivered.failed), follows);
    }

    /// Returns how many rows of the first pool's next block earlier attempts have completed. The input must be as it was up to there.
    std::int64_t skip_known_input(const block& next) {
        const std::int64_t before = m_pool_input.count;
        m_pool_input = {before + next.rows(), m_pool_input.digest + next.digest};
        if (before >= m_known_input.count) return 0;
        if (m_pool_input.count < m_known_input.count) return next.rows();
        if (m_pool_input.count != m_known_input.count || m_pool_input.digest != m_known_input.digest || m_done_input < before)
            m_stage.diverge(m_index);
        return m_done_input - before;
    }

    /// Names the rows that have no place. For those of the first pool it runs the steps before that again, which most partitions are spared.
    task<void> find_places(std::vector<failed_row>* rows) {
        if (rows->empty() || !m_input->scan || m_input->scan->splits.empty()) co_return;
        const auto is_sought = [this](const failed_row& each) {
            return each.record.file.empty() && m_segments.size() > 1 && each.id == m_segments[1].pool_id;
        };
        pick_step sought{.what = pick_step::kind::places};
        for (const failed_row& each : *rows) {
            if (is_sought(each)) sought.hashes.push_back(each.hash);
        }
        std::multimap<std::uint64_t, bad_record> places;
        if (!sought.hashes.empty()) {
            task_spec spec = spec_of(0);
            spec.steps.push_back({std::move(sought), not_counted});
            spec.output.what = sink::kind::count;
            task_feed feed = m_first_feed;
            std::vector<byte_object> near;
            task<started_task> searching =
                remote({.retries = 0, .any_of = m_candidates}, fn<start_task>, std::move(spec), std::move(feed), std::move(near));
            try {
                const started_task started = co_await std::move(searching);
                for (const failed_row& each : started.output.failed) {
                    if (each.id == not_counted && !each.record.file.empty()) places.emplace(each.hash, each.record);
                }
            } catch (const error& e) {
                if (e.code() == errc::shut_down) throw;  // otherwise the rows are only named less exactly
            }
        }
        const std::vector<split>& splits = m_input->scan->splits;
        const bool has_one_file =
            std::ranges::all_of(splits, [&splits](const split& each) { return each.file.path == splits[0].file.path; });
        for (failed_row& each : *rows) {
            const auto found = places.lower_bound(each.hash);
            if (is_sought(each) && found != places.end() && found->first == each.hash) {
                each.record = {found->second.file, found->second.position, each.record.cause};
                places.erase(found);
            }
            if (each.record.file.empty() && has_one_file) each.record.file = splits[0].file.path;
        }
    }

    /// Throws the failure of a pool, with the place of its rows.
    task<void> fail_at_culprit(std::uint32_t pool_id, task_output* output) {
        std::vector<failed_row> culprit(1, *output->culprit);
        culprit[0].id = pool_id;
        co_await find_places(&culprit);
        const bad_record& place = culprit[0].record;
        if (!output->failure) throw data_error(place);
        if (!place.file.empty()) add_place(*output->failure, describe_place(place, output->culprit_rows));
        output->failure->rethrow();
    }

    /// Returns the saved columns to which the outputs of a round are converted, or nothing if they stay as they are.
    std::string common_columns(const segment& part, const std::vector<task_output>& outputs) {
        if (!needs_common_columns(part)) return {};
        std::vector<std::string> shown;
        for (const task_output& each : outputs) {
            if (!each.shown.empty()) shown.push_back(each.shown);
        }
        std::string columns = m_stage.run().columns_of_models->add(part.pool_id, shown);
        if (!is_iterated()) m_stage.run().check_model_columns();  // an iteration goes on, because later steps may drop that column
        return columns;
    }

    /// Runs a block through the pool in rounds. Their size depends only on the data, so that another attempt makes the same batches.
    task<void> run_pool(std::size_t i, const std::string* schema, const block* input) {
        constexpr std::int64_t batches_per_request_max = 16;
        const segment& part = m_segments[i];
        link& state = m_links[i];
        if (state.pool == nullptr) state.pool = co_await m_stage.run().pools.get(part.pool_id);
        const size_limits sizes = m_stage.run().layout.sizes;
        const std::int64_t batch_size = part.pool->options.batch_size;
        const std::int64_t requests_max = 2 * std::max<std::int64_t>(m_stage.run().layout.workers, part.pool->options.max_instances);

        error_policy on_error = part.pool->on_error;
        on_error.saves_rows = m_stage.run().saves_failed_rows;
        const bool is_restart_point = m_restart && i == 1;
        for (std::int64_t at = is_restart_point ? skip_known_input(*input) : 0; at < input->rows() && !m_is_done;) {
            const std::int64_t batches_left = (input->rows() - at + batch_size - 1) / batch_size;
            const std::int64_t step = batch_size * std::clamp<std::int64_t>(batches_left / requests_max, 1, state.batches_per_request);
            std::vector<task<task_output>> requests;
            for (; at < input->rows() && std::ssize(requests) < requests_max; at += step) {
                const slice_group rows{*schema, {input->slice_of(at, std::min(at + step, input->rows()))}};
                requests.push_back(unless_failed(state.pool->call_with<&model_instance::run>({}, rows, sizes, on_error)));
            }
            std::vector<task_output> outputs;
            std::shared_ptr<task_output> failure;
            try {
                outputs = co_await when_all(std::move(requests));
            } catch (const model_failure& thrown) {
                failure = thrown.output;
            }
            if (failure != nullptr) co_await fail_at_culprit(part.pool_id, failure.get());

            const std::string columns = common_columns(part, outputs);
            task_feed feed;
            std::int64_t bytes = 0;
            for (task_output& output : outputs) {
                for (operator_counts& counts : output.counts) counts.id = part.pool_id;
                for (failed_row& each : output.failed) each.id = part.pool_id;
                absorb(output, false);
                if (output.blocks.empty() && part.pool->output.children.empty()) {
                    m_stage.run().columns_of_models->add_empty(part.pool_id, output.schema);
                    continue;
                }
                slice_group& group =
                    feed.groups.emplace_back(slice_group{.schema = output.schema, .wanted = columns == output.schema ? "" : columns});
                for (const block& each : output.blocks) {
                    group.slices.push_back(each.slice_of(0, each.rows()));
                    bytes += each.bytes();
                }
            }
            outputs.clear();
            if (2 * bytes <= sizes.block) state.batches_per_request = std::min(2 * state.batches_per_request, batches_per_request_max);
            if (bytes > sizes.block) state.batches_per_request = (state.batches_per_request + 1) / 2;
            if (is_restart_point) m_held_bytes_max = 2 * bytes + 4 * sizes.block;
            co_await pump(i, &feed);
            if (!is_restart_point) continue;
            m_held_bytes_max = 0;
            co_await hand_over();
            note_complete();
        }
    }

    stage& m_stage;
    const bound_branch& m_branch;
    std::size_t m_index;
    partition_consumer* m_consumer;
    delivered_rows& m_delivered;
    std::vector<segment> m_segments;  // those of the branch, with the steps that pick rows
    std::uint64_t m_digest = 0;       // of the rows in the result, if they are streamed
    std::optional<restart_point> m_restart;
    std::int64_t m_first_row = 0;    // of the stream, at which this attempt has started
    std::int64_t m_done_input = 0;   // the rows of the restart point that gave those before it
    row_prefix m_known_input;        // the same, up to the end of a pool's block
    row_prefix m_pool_input;         // that this attempt has computed
    std::size_t m_failed_noted = 0;  // of the result's failed rows
    task_feed m_first_feed;
    std::vector<batch> m_held;  // until a pool's round is complete, because a new attempt cannot start within one
    std::int64_t m_held_bytes = 0;
    std::int64_t m_held_bytes_max = 0;
    const partition_input* m_input = nullptr;
    std::vector<peer_id> m_candidates;
    std::vector<link> m_links;
    partition_result m_result;
    bool m_is_done = false;
};

}  // namespace covey::data::detail
