#pragma once

#include <covey/call/crash.hpp>
#include <covey/core/progress.hpp>
#include <covey/data/impl/partition_attempt.ipp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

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
    return vector_of(std::span(all).subspan(std::min<std::size_t>(all.size(), 1)), [](const member& each) { return each.id(); });
}

COVEY_INLINE stage::stage(std::shared_ptr<execution> run, std::size_t number, std::vector<bound_branch> branches, std::uint64_t set_id)
    : m_run(std::move(run)), m_number(number), m_branches(std::move(branches)), m_output(m_run->what.stages[number].output) {
    m_output.set = set_id;
    m_output.has_digests = m_run->what.code.is_called && (m_output.what == sink::kind::stream || m_output.what == sink::kind::store);
    m_output.resident_max = m_run->budget / 6;  // a join has two inputs and an output, and the tasks need the other half
}

COVEY_INLINE std::size_t stage::partitions() const noexcept { return sum_of(m_branches, &bound_branch::partitions); }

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
    if (!(m_run->needs_columns || m_run->columns_of_models->has_empty()) || !schema().empty() || m_pool_input.of == nullptr) co_return;
    delivered_rows none;
    partition_attempt attempt(this, m_pool_input.of, 0, nullptr, &none, nullptr);
    co_await attempt.find_columns(m_pool_input.segment, m_pool_input.schema);
}

COVEY_INLINE void stage::release_inputs() {
    for (const bound_branch& each : m_branches) {
        for (const std::shared_ptr<block_set>& set : each.shuffled) set->release();
    }
}

COVEY_INLINE task<partition_result> stage::run_partition(std::size_t index, partition_consumer* to, const retried_rows* only) {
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
            partition_attempt one(this, &*bound, index, to, &delivered, only);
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
