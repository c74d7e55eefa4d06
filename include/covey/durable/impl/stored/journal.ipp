#include <covey/durable/detail/journal.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/error.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/when_all.hpp>
#include <covey/util/assert.hpp>
#include <covey/util/backoff.hpp>

#include <algorithm>
#include <set>
#include <utility>

namespace covey::durable::detail {
namespace {

constexpr std::uint64_t takeover_check_period = 16;
constexpr std::size_t removal_lanes = 4;
/// A tail pays off after so many small commits in a row. Its size bounds the memory for it, and the batch that repeats it.
constexpr unsigned commits_before_tail = 4;
constexpr std::size_t small_commit_bytes = 32 << 10, max_tail_bytes = 256 << 10;
constexpr util::backoff write_pauses{std::chrono::milliseconds(10), std::chrono::seconds(5)};

/// Awaits what `attempt` returns, again after each storage_error that may be temporary.
template <class Attempt>
task<bool> with_retries(const Attempt* attempt, unsigned retries) {
    for (duration pause = write_pauses.min;; pause = write_pauses.after(pause)) {
        try {
            co_return co_await (*attempt)();
        } catch (const storage::corrupt&) {
            throw;
        } catch (const storage::storage_error&) {
            if (retries-- == 0) throw;
        }
        co_await schedule_after(pause);
    }
}

task<bool> try_slot(journal_io* io, std::string key, bytes_view record) {
    if (co_await io->create(key, record)) co_return true;
    // An earlier attempt may have succeeded without saying so.
    const std::optional<storage::bytes> stored = co_await io->get(key);
    co_return stored&& as_text(*stored) == as_text(record);
}

task<bool> is_asked_to_stop(journal_io* io, std::uint64_t writer) {
    try {
        const std::optional<storage::bytes> request = co_await io->get(takeover_key);
        co_return request&& as_text(*request) == sortable(writer);
    } catch (const storage::storage_error&) {
        co_return false;  // safety does not depend on the request
    }
}

}  // namespace

task<bool> write_slot(journal_io* io, std::uint64_t slot, bytes_view record, unsigned retries) {
    const auto attempt = [&] { return try_slot(io, numbered_key(log_prefix, slot), record); };
    co_return co_await with_retries(&attempt, retries);
}

struct journal::flush_plan {
    std::uint64_t ticket = 0, slot = 0, writer = 0;
    byte_buffer addition;  // for the tail
    byte_buffer batch;     // empty if there were only reads, or the tail takes the changes
    bool wants_tail = false;
    byte_buffer snapshot;  // empty unless compaction is due
    std::set<std::uint64_t> fences;
};

journal::journal(std::shared_ptr<journal_io> io, journal_options options, history replayed)
    : m_io(std::move(io)), m_options(options), m_id(replayed.id), m_history(std::move(replayed)) {
    COVEY_ASSERT(!m_history.fences.empty() && m_history.tail == 0);  // it has claimed the log, and has taken in the last writer's tail
}

std::uint64_t journal::access(function_ref<void(table&)> use) {
    const std::lock_guard lock(m_mutex);
    if (m_failure) std::rethrow_exception(m_failure);
    use(m_history.contents);
    return ++m_tickets;
}

bool journal::has_failed() {
    const std::lock_guard lock(m_mutex);
    return m_failure != nullptr;
}

task<void> journal::commit(std::uint64_t ticket) {
    // A flush serves other callers too, so it neither stops with this one nor waits for a worker.
    task_context context = co_await get_context();
    context.stop = {};
    context.deadline = never;
    context.scheduler = &context.scheduler->control();
    scope flushing(context);
    flushing.spawn(flush(ticket));
    co_await flushing.join();
}

bool journal::is_compaction_due(std::uint64_t more_bytes) const {
    return !m_is_compacting && m_history.log_cost + more_bytes > std::max(m_options.compact_bytes, m_history.snapshot_bytes);
}

journal::flush_plan journal::plan_flush() {
    const std::lock_guard lock(m_mutex);
    if (m_failure) std::rethrow_exception(m_failure);
    flush_plan plan;
    plan.ticket = m_tickets;
    plan.slot = m_history.last + 1;
    plan.writer = m_history.writer;
    byte_buffer changes = m_history.contents.take_changes();
    if (changes.empty() && (m_tail != nullptr || m_unbatched.empty())) return plan;
    m_small_commits = changes.size() <= small_commit_bytes ? std::min(m_small_commits + 1, commits_before_tail) : 0;
    if (m_tail != nullptr && m_unbatched.size() + changes.size() <= max_tail_bytes && !is_compaction_due(m_unbatched.size())) {
        m_unbatched.append(changes);
        plan.addition = std::move(changes);
        return plan;
    }
    m_tail.reset();
    if (!m_unbatched.empty()) {
        m_unbatched.append(changes);
        changes = std::exchange(m_unbatched, {});
    }
    plan.batch = m_history.append_batch(changes);
    COVEY_ASSERT(m_history.last == plan.slot);
    // A snapshot replaces its slot, and cannot announce a tail.
    plan.wants_tail = m_small_commits == commits_before_tail && !is_compaction_due(0);
    if (is_compaction_due(0)) {
        m_is_compacting = true;
        plan.snapshot = m_history.make_snapshot();
        plan.fences = m_history.fences;
    }
    return plan;
}

task<void> journal::flush(std::uint64_t ticket) {
    async_mutex::guard turn = co_await m_flushing.lock();
    if (ticket <= m_committed) co_return;
    flush_plan plan;
    try {
        plan = plan_flush();
        if (!co_await write(&plan)) throw fenced("cannot commit to " + m_io->location() + ": another process has taken it over");
    } catch (...) {
        const std::lock_guard lock(m_mutex);
        m_failure = std::current_exception();
        throw;
    }
    COVEY_ASSERT(m_committed < ticket && ticket <= plan.ticket);
    m_committed = plan.ticket;
    turn.unlock();
    if (!plan.snapshot.empty()) co_await compact(&plan);
}

task<bool> journal::write(flush_plan* plan) {
    if (!plan->addition.empty()) {
        try {
            // An opener takes the next slot before it reads the tail.
            co_return co_await m_tail->append_before(plan->addition, numbered_key(log_prefix, plan->slot));
        } catch (const storage::storage_error&) {
            m_tail.reset();
            *plan = plan_flush();  // a batch, which can be retried
        }
    }
    if (plan->batch.empty()) {
        const auto probe = [&] { return m_io->exists(numbered_key(log_prefix, plan->slot)); };
        co_return !co_await with_retries(&probe, m_options.write_retries);
    }
    if (plan->slot % takeover_check_period == 0) {
        if (co_await is_asked_to_stop(m_io.get(), plan->writer)) co_return false;
    }
    if (plan->wants_tail) {
        try {
            m_tail = co_await m_io->create_appendable(numbered_key(tail_prefix, plan->slot));
        } catch (const storage::storage_error&) {  // NOLINT(bugprone-empty-catch): batches do without it
        }
        if (m_tail != nullptr) announce_tail(plan->batch);
    }
    co_return co_await write_slot(m_io.get(), plan->slot, plan->batch, m_options.write_retries);
}

task<void> journal::compact(const flush_plan* plan) {
    try {
        co_await m_io->put(numbered_key(snapshot_prefix, plan->slot), plan->snapshot);
        std::vector<std::string> keys = co_await m_io->list();
        std::erase_if(keys, [plan](const std::string& key) {
            if (const auto slot = number_in_key(log_prefix, key)) return *slot > plan->slot || plan->fences.contains(*slot);
            if (const auto slot = number_in_key(tail_prefix, key)) return *slot > plan->slot;
            return number_in_key(snapshot_prefix, key).value_or(plan->slot) >= plan->slot;
        });
        std::vector<task<void>> lanes;
        lanes.reserve(removal_lanes);
        for (std::size_t i = 0; i < removal_lanes; ++i) lanes.push_back(remove_keys(&keys, i));
        co_await when_all(std::move(lanes));
    } catch (const std::exception&) {  // NOLINT(bugprone-empty-catch): the commit is durable, and the next compaction catches up
    }
    const std::lock_guard lock(m_mutex);
    COVEY_ASSERT(m_is_compacting);
    m_is_compacting = false;
}

task<void> journal::remove_keys(const std::vector<std::string>* keys, std::size_t first) {
    for (std::size_t i = first; i < keys->size(); i += removal_lanes) co_await m_io->remove((*keys)[i]);
}

}  // namespace covey::durable::detail
