#include <peerd/jobs/job_arrays.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/jobs/cost.hpp>
#include <peerd/jobs/job_growth.hpp>

#include <covey/util/assert.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <csignal>

namespace peerd {

namespace {

constexpr std::uint64_t max_batch_tasks = 1000;
constexpr std::uint64_t max_running_batches = 1000;
/// This keeps the record small.
constexpr std::size_t max_failed_ranges = 20'000;

task_set tasks_in(const std::optional<std::string>& text) { return task_set::parse(text.value_or("")); }

void abort_array(job_record& array, std::string reason, int exit_code) {
    if (array.spec.settings.progress.withdrawn) return;
    array.spec.settings.progress.withdrawn = std::move(reason);
    array.spec.settings.array.abort_code = static_cast<std::uint64_t>(exit_code);
}

void add_batch_usage(job_record& array, const job_record& batch, std::int64_t wall_ms) {
    const job_usage used = usage_of(batch, wall_ms).value_or(job_usage());
    usage_meter meter = array.spec.settings.history.usage.value_or(usage_meter());
    meter.total = {meter.total.node_seconds + used.node_seconds, meter.total.cost + used.cost};
    array.spec.settings.history.usage = meter;
}

/// A batch that is queued again was lost or refused. Only those in a row count, and the batches that one daemon has lost count once.
void note_unfinished_batch(job_record& array, const job_record& batch, std::int64_t wall_ms) {
    job_progress& progress = array.spec.settings.progress;
    const job_progress& of_batch = batch.spec.settings.progress;
    for (const auto& [daemon, at_ms] : of_batch.refused_at_ms) {
        if (!progress.refused_at_ms.contains(daemon)) progress.refusals = progress.refusals.value_or(0) + 1;
        progress.refused_at_ms[daemon] = at_ms;
        array.reason = batch.reason;
        if (progress.refusals > max_refusals) abort_array(array, batch.reason, 1);
    }
    if (batch.requeues == 0 ||
        std::exchange(array.spec.settings.array.lost_at_ms, static_cast<std::uint64_t>(wall_ms)) == static_cast<std::uint64_t>(wall_ms))
        return;
    if (array.requeues >= array.spec.max_requeues) return abort_array(array, batch.reason, 128 + SIGKILL);
    ++array.requeues;
}

std::uint64_t next_batch_size(std::uint64_t given, const batch_outcome& outcome) {
    const std::uint64_t ended = outcome.exit_codes.size();
    if (ended == given && outcome.has_time_left) return std::min(8 * given, max_batch_tasks);
    return ended <= 1 ? 1 : std::min(ended + ended / 2, max_batch_tasks);
}

}  // namespace

std::string encode_batch_outcome(const batch_outcome& outcome) {
    return std::string(outcome.exit_codes.begin(), outcome.exit_codes.end()) + (outcome.has_time_left ? '+' : '-');
}

batch_outcome decode_batch_outcome(std::string_view text) {
    batch_outcome outcome{.exit_codes = {}, .has_time_left = text.ends_with('+')};
    for (const char each : text.substr(0, text.size() - 1)) outcome.exit_codes.push_back(static_cast<unsigned char>(each));
    return outcome;
}

void check_array(const job_spec& spec) {
    const task_set tasks = tasks_in(spec.settings.array.tasks);
    if (tasks.empty()) throw_failure(failure_code::bad_argument, "an array needs a task");
    if (tasks.range_count() > task_set::max_given_ranges)
        throw_failure(failure_code::bad_argument, "an array has at most 5000 separate ranges",
                      "number its tasks without gaps, or use --each-line");
    if (spec.peers != 1 || spec.settings.ranks || may_grow(spec))
        throw_failure(failure_code::bad_argument, "each task of an array is one process, so -n, --ranks and --max-peers do not apply");
    if (spec.settings.array.parallel == 0U) throw_failure(failure_code::bad_argument, "--parallel must be at least 1");
}

void begin_array(job_spec& spec, const job_record* earlier) {
    array_settings& own = spec.settings.array;
    const task_set tasks = tasks_in(own.tasks);
    array_settings fresh;
    fresh.tasks = fresh.waiting_tasks = tasks.text();
    fresh.lines = own.lines;
    fresh.parallel = own.parallel;
    fresh.max_failures = own.max_failures;
    fresh.repeats_tasks = earlier != nullptr;
    fresh.after_each = own.after_each;
    fresh.total = tasks.size();
    fresh.succeeded = fresh.failed = fresh.running = 0;
    if (spec.needs.cpus == 0) spec.needs.cpus = 1;
    if (earlier != nullptr) {
        const array_settings& before = earlier->spec.settings.array;
        if (before.tasks != fresh.tasks || before.lines != fresh.lines)
            throw_failure(failure_code::conflict, "job " + without_owner(spec.id) + " had other tasks",
                          "resume it with the same, or use another --id");
        fresh.waiting_tasks = unfinished_tasks(earlier->spec).text();
        fresh.succeeded = before.succeeded;
        fresh.batches = before.batches;
    }
    if (fresh.after_each) fresh.held_tasks = std::exchange(fresh.waiting_tasks, "");
    own = std::move(fresh);
}

task_set unfinished_tasks(const job_spec& array) {
    const array_settings& own = array.settings.array;
    task_set left = tasks_in(own.waiting_tasks);
    left.add(tasks_in(own.failed_tasks));
    left.add(tasks_in(own.held_tasks));
    return left;
}

void release_tasks(job_record& array, const task_set& pending, const task_set& failed) {
    array_settings& own = array.spec.settings.array;
    const task_set held = tasks_in(own.held_tasks), viable = held.without(failed), released = viable.without(pending);
    task_set waiting = tasks_in(own.waiting_tasks), doomed = held.without(viable);
    waiting.add(released);
    own.waiting_tasks = waiting.text();
    own.held_tasks = viable.without(released).text();
    if (doomed.empty()) return;
    task_set all_failed = tasks_in(own.failed_tasks);
    all_failed.add(doomed);
    own.failed_tasks = all_failed.text();
    own.failed = all_failed.size();
    if (std::optional<std::string>& first = array.spec.settings.progress.first_failure; !first)
        first = "task " + doomed.take(1).text() + ": it has not succeeded in job " + own.after_each.value_or("");
}

std::uint64_t startable_tasks(const job_record& array) {
    const array_settings& own = array.spec.settings.array;
    const std::uint64_t limit = std::min(own.parallel.value_or(max_running_batches), max_running_batches);
    if (!array.stopped_by.empty() || array.spec.settings.progress.withdrawn || own.running >= limit) return 0;
    const std::uint64_t total = own.total.value_or(0), begun = own.succeeded.value_or(0) + own.failed.value_or(0) + own.running.value_or(0);
    return std::min(own.waiting_tasks ? tasks_in(own.waiting_tasks).size() : total - std::min(total, begun),
                    limit - own.running.value_or(0));
}

job_record make_batch(job_record& array) {
    array_settings& own = array.spec.settings.array;
    task_set waiting = tasks_in(own.waiting_tasks);
    COVEY_ASSERT(!waiting.empty());
    own.running = own.running.value_or(0) + 1;
    own.batches = own.batches.value_or(0) + 1;
    // The last tasks are spread, so that no batch runs alone for long.
    const std::uint64_t size = std::min(own.batch_size.value_or(1), 1 + waiting.size() / (*own.running + 1));
    array_settings kept = std::exchange(own, {});
    job_record batch;
    batch.spec = array.spec;
    batch.spec.id.append("+").append(std::to_string(kept.batches.value_or(0)));
    batch.spec.max_restarts = 0;
    batch.spec.max_requeues = 1;
    batch.spec.settings.array.lines = kept.lines;
    batch.spec.settings.array.all_tasks = kept.total;
    batch.spec.settings.array.max_failures = kept.max_failures;
    batch.spec.settings.array.repeats_tasks = kept.repeats_tasks || !kept.retries.empty() || kept.lost_at_ms;
    batch.spec.settings.array.batch = waiting.take(size).text();
    batch.spec.settings.progress = {};
    batch.spec.settings.history.usage.reset();
    batch.spec.settings.history.daemons.clear();
    batch.token = array.token;
    batch.submitted_ms = array.submitted_ms;
    kept.waiting_tasks = waiting.text();
    own = std::move(kept);
    return batch;
}

void end_batch(job_record& array, const job_record& batch, const std::optional<batch_outcome>& outcome, std::int64_t wall_ms) {
    array_settings& own = array.spec.settings.array;
    job_progress& progress = array.spec.settings.progress;
    const std::vector<std::uint32_t> tasks = tasks_in(batch.spec.settings.array.batch).numbers();
    task_set waiting = tasks_in(own.waiting_tasks), failed = tasks_in(own.failed_tasks);
    std::vector<int> codes = outcome.value_or(batch_outcome()).exit_codes;
    const std::size_t reported = codes.size();
    // The batch has ended during a task, as at the time limit.
    if (outcome && batch.phase != job_phase::succeeded && batch.phase != job_phase::stopped) codes.push_back(batch.exit_code);
    if (outcome && batch.phase == job_phase::succeeded && codes.empty()) codes.push_back(1);
    for (std::size_t i = 0; i < tasks.size(); ++i) {
        const std::uint32_t task = tasks[i];
        if (i >= codes.size() || (codes[i] != 0 && own.retries[task]++ < array.spec.max_restarts)) {
            waiting.add(task, task);
            continue;
        }
        own.retries.erase(task);
        if (codes[i] == 0) {
            own.succeeded = own.succeeded.value_or(0) + 1;
            continue;
        }
        failed.add(task, task);
        const std::string how = i < reported ? "exit code " + std::to_string(codes[i]) : batch.reason;
        if (!progress.first_failure) progress.first_failure = "task " + std::to_string(task) + ": " + how;
    }
    COVEY_ASSERT(own.running > 0U);
    own.running = own.running.value_or(1) - 1;
    own.waiting_tasks = waiting.text();
    own.failed_tasks = failed.text();
    own.failed = failed.size();
    add_batch_usage(array, batch, wall_ms);
    if (failed.range_count() > max_failed_ranges || (!waiting.empty() && own.max_failures && own.failed >= own.max_failures))
        abort_array(array, "too many tasks have failed; the first was " + progress.first_failure.value_or(""), 1);
    if (outcome) {
        progress.refusals.reset();
        array.requeues = 0;
        own.batch_size = next_batch_size(tasks.size(), *outcome);
    } else if (batch.phase == job_phase::failed) {
        abort_array(array, batch.reason, batch.exit_code);
    } else if (batch.phase == job_phase::queued) {
        note_unfinished_batch(array, batch, wall_ms);
    }
}

void clear_array_reason(job_record& array) {
    if (kind_of_reason(array) != reason_kind::cannot_start || array.spec.settings.progress.refused_at_ms.empty()) array.reason.clear();
}

void conclude_array(job_record& array, std::int64_t wall_ms) {
    constexpr std::size_t max_listed_bytes = 200;
    const array_settings& own = array.spec.settings.array;
    if (own.running > 0U || startable_tasks(array) != 0) return;
    COVEY_ASSERT(own.succeeded.value_or(0) + unfinished_tasks(array.spec).size() == own.total);
    const job_progress& progress = array.spec.settings.progress;
    if (!own.held_tasks.value_or("").empty() && array.stopped_by.empty() && !progress.withdrawn) return;
    if (own.succeeded == own.total) return finish_job(array, job_phase::succeeded, 0, "", wall_ms);
    if (!array.stopped_by.empty()) return finish_stopped_job(array, wall_ms);
    if (progress.withdrawn)
        return finish_job(array, job_phase::failed, static_cast<int>(own.abort_code.value_or(1)), *progress.withdrawn, wall_ms);
    std::string listed = own.failed_tasks.value_or("");
    if (listed.size() > max_listed_bytes) listed.erase(listed.rfind(',', max_listed_bytes)).append(",...");
    finish_job(array, job_phase::failed, 1,
               std::to_string(own.failed.value_or(0)) + " of " + std::to_string(own.total.value_or(0)) + " tasks have failed (" + listed +
                   "); the first was " + progress.first_failure.value_or(""),
               wall_ms);
}

nlohmann::json tasks_json(const job_spec& array) {
    const array_settings& own = array.settings.array;
    return {{"total", own.total.value_or(0)},
            {"succeeded", own.succeeded.value_or(0)},
            {"failed", own.failed.value_or(0)},
            {"running", own.running.value_or(0)}};
}

std::string describe_tasks(const job_spec& array) {
    const array_settings& own = array.settings.array;
    std::string text = std::to_string(own.succeeded.value_or(0)) + " of " + std::to_string(own.total.value_or(0)) + " tasks done";
    if (own.failed > 0U) text += ", " + std::to_string(own.failed.value_or(0)) + " failed";
    if (own.running > 0U) text += ", " + std::to_string(own.running.value_or(0)) + " running";
    return text;
}

}  // namespace peerd
