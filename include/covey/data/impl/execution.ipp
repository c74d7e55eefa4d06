#pragma once

#include <covey/core/simulated_system.hpp>
#include <covey/data/detail/execution.hpp>
#include <covey/data/detail/row_errors.hpp>
#include <covey/data/ipc.hpp>
#include <covey/mesh/view.hpp>
#include <covey/sched/machine.hpp>

#include <algorithm>
#include <array>
#include <cinttypes>
#include <cstdio>
#include <utility>

namespace covey::data {

namespace detail {

COVEY_INLINE std::vector<member> members_of_program(const task_context& here) {
    std::vector<member> all = service_host::of(here).calls().members()->members;
    std::erase_if(all, [](const member& each) { return !call_service::is_in_reach(each, {}); });
    return all;
}

COVEY_INLINE execution::execution(const task_context& here, physical_plan planned, const run_options& options, const run_history& history)
    : env(service_host::of(here).calls().env()),
      what(std::move(planned)),
      members(members_of_program(here)),
      shows_progress(options.show_progress),
      saves_failed_rows(options.skipped_rows != nullptr),
      pools(what, members),
      columns_of_models(history.columns),
      m_statistics{.operators = what.operators, .restarted_runs = history.divergences + history.type_changes},
      m_report_to(options.statistics),
      m_report_rows_to(options.skipped_rows) {
    refuse_if_simulated("run a dataset, which uses real files and Arrow's threads");
    constexpr std::int64_t mib = 1 << 20;
    std::int64_t threads_max = 1;
    for (const member& each : members) {
        workers += each.threads();
        threads_max = std::max<std::int64_t>(threads_max, each.threads());
        const std::int64_t half = each.memory_mib() * mib / 2;
        if (half != 0 && each.threads() != 0 && (budget == 0 || half < budget)) budget = half;
    }
    workers = std::max<std::int64_t>(workers, 1);
    if (options.memory_mib != 0) budget = options.memory_mib * mib;
    if (budget == 0) budget = machine_memory_mib() * mib / 2 / std::ssize(members);  // embedded peers need not state their memory
    const std::int64_t derived = std::clamp(budget / (16 * threads_max), mib / 16, 32 * mib);
    layout = {workers, {options.block_kib != 0 ? std::min(std::int64_t{options.block_kib} << 10, 512 * mib) : derived}};
    for (const branch* const each : branches_of(what)) {
        for (const segment& part : each->segments) {
            if (part.pool) m_skip_limits[part.pool_id] = part.pool->on_error.skipped_max;
            for (const step& one : part.steps) {
                if (const auto* const function = std::get_if<function_step>(&one.what))
                    m_skip_limits[one.id] = function->on_error.skipped_max;
            }
        }
    }
}

COVEY_INLINE void execution::record(const partition_result& result) {
    const std::lock_guard lock(m_mutex);
    for (const operator_counts& each : result.counts) {
        if (each.id >= m_statistics.operators.size()) continue;
        row_outcomes& outcomes = m_outcomes[each.id];
        outcomes.add(each.outcomes);
        if (const auto limit = m_skip_limits.find(each.id); limit != m_skip_limits.end() && each.outcomes.skipped != 0) {
            if (limit->second >= 0 && outcomes.skipped > limit->second) throw_too_many_errors(result.failed.back().record, limit->second);
        }
        operator_statistics& total = m_statistics.operators[each.id];
        ++total.partitions;
        total.rows += each.rows;
        total.bytes += each.bytes;
        total.busy += each.busy;
    }
    for (const block& each : result.blocks) m_statistics.spilled_bytes += each.is_spilled ? each.bytes() : 0;
    std::vector<bad_record> skipped = result.skipped;
    for (const failed_row& each : result.failed) {
        skipped.push_back(each.record);
        keep_values(each);
    }
    if (!result.failed.empty()) m_has_failed_rows = true;
    for (const bad_record& each : skipped) {
        if (++m_skipped_count > skipped_max) {
            throw data_error(bad_record{each.file, each.position, each.cause + "; the limit of 100,000 skipped records is reached"});
        }
        if (m_report_to == nullptr) env.log(log_level::warning, "skipped " + each.text());
        m_statistics.skipped.push_back(each);
    }
}

COVEY_INLINE void execution::record_repeated(partition_result result) {
    const std::vector<failed_row> failed = std::exchange(result.failed, {});
    for (operator_counts& each : result.counts) each.outcomes.skipped = 0;
    record(result);
    const std::lock_guard lock(m_mutex);
    for (const failed_row& each : failed) {
        if (m_report_to == nullptr) env.log(log_level::warning, "skipped again " + each.record.text());
        if (m_statistics.skipped.size() >= skipped_max) continue;
        m_statistics.skipped.push_back(each.record);
        keep_values(each);
    }
}

COVEY_INLINE void execution::keep_values(const failed_row& row) {
    if (row.values.empty()) return;
    const auto bytes = std::make_shared<const std::vector<std::uint8_t>>(row.values.begin(), row.values.end());
    m_failed_rows[row.id].push_back(from_ipc(*bytes, bytes));
}

COVEY_INLINE void execution::record(const listing& found) {
    constexpr std::size_t warnings_max = 100;
    record(partition_result{.skipped = found.skipped});
    const std::lock_guard lock(m_mutex);
    for (const bad_record& each : found.ignored) {
        m_statistics.ignored.push_back(each);
        if (m_report_to == nullptr || m_statistics.ignored.size() <= warnings_max) env.log(log_level::warning, "ignored " + each.text());
    }
}

COVEY_INLINE void execution::record(const skipped_counts& earlier) {
    const std::lock_guard lock(m_mutex);
    for (const auto& [id, rows] : earlier) m_outcomes[id].skipped += rows;
}

COVEY_INLINE std::optional<bad_record> execution::total_failure() {
    const std::lock_guard lock(m_mutex);
    if (m_statistics.skipped.empty()) return std::nullopt;
    std::size_t sources = 0;
    bool has_read = false;
    for (const branch* const each : branches_of(what)) {
        if (std::holds_alternative<exchange>(each->input)) continue;
        ++sources;
        has_read = has_read || m_outcomes[each->input_id].passed != 0;
    }
    // The last stage of a resumed write has also given the rows that were kept.
    const auto has_failed = [&](const auto& each) {
        return each.second.has_only_failures() &&
               (m_statistics.resumed_partitions == 0 || what.operators[each.first].stage < what.stages.size());
    };
    const bool has_nothing_else =
        sources == 1 || (m_statistics.resumed_partitions == 0 && m_statistics.operators[what.stages.back().output.id].rows == 0);
    const bool is_total =
        (!has_read && m_statistics.resumed_partitions == 0) || (has_nothing_else && std::ranges::any_of(m_outcomes, has_failed));
    return is_total ? std::optional(m_statistics.skipped.back()) : std::nullopt;
}

COVEY_INLINE void execution::diverge(std::size_t stage, std::size_t partition) {
    const std::string cause = "partition " + std::to_string(partition) + " of stage " + std::to_string(stage + 1) +
                              " gave other rows when it ran again after a failure, and its earlier rows were in use";
    {
        const std::lock_guard lock(m_mutex);
        m_divergence = cause;
    }
    throw data_error(cause + "; make the dataset's functions deterministic, or write their results to a folder first");
}

COVEY_INLINE void execution::check_model_columns() const {
    if (const std::string change = columns_of_models->change(); !change.empty())
        throw data_error(change + "; " + std::string(declare_columns));
}

COVEY_INLINE bool execution::should_start_again(run_history& history) {
    constexpr int divergences_max = 3;
    constexpr int type_changes_max = 16;
    std::string cause = columns_of_models->change();
    if (!cause.empty()) {
        if (history.type_changes == type_changes_max) return false;
        ++history.type_changes;
        cause.append("; to avoid that, ").append(declare_columns);
        columns_of_models->forget_change();
    } else {
        const std::lock_guard lock(m_mutex);
        if (m_divergence.empty() || history.divergences == divergences_max) return false;
        ++history.divergences;
        cause = m_divergence;
    }
    env.log(log_level::warning, "a dataset's run starts again, because " + cause);
    return true;
}

COVEY_INLINE void execution::update(function_ref<void(run_statistics&)> change) {
    const std::lock_guard lock(m_mutex);
    change(m_statistics);
}

COVEY_INLINE void execution::report() {
    const std::lock_guard lock(m_mutex);
    if (std::vector<batch>* const rows = std::exchange(m_report_rows_to, nullptr)) {
        rows->clear();
        for (auto& each : std::exchange(m_failed_rows, {})) {
            try {
                unify_batches(each.second);
                rows->push_back(concatenate(each.second));
            } catch (const data_error&) {
                rows->insert(rows->end(), each.second.begin(), each.second.end());  // they do not fit one batch
            }
        }
    }
    run_statistics* const to = std::exchange(m_report_to, nullptr);
    if (to == nullptr) return;
    *to = m_statistics;
    to->elapsed = std::chrono::duration_cast<duration>(std::chrono::steady_clock::now() - m_start);
    std::ranges::stable_sort(to->operators, {}, &operator_statistics::stage);
    const auto place = [](const bad_record& each) {
        return std::tuple(std::string_view(each.file), each.position.size(), std::string_view(each.position));
    };
    std::sort(to->skipped.begin(), to->skipped.end(), [&place](const auto& a, const auto& b) { return place(a) < place(b); });
}

}  // namespace detail

COVEY_INLINE std::string run_statistics::text() const {
    const auto seconds = [](duration time) { return std::chrono::duration<double>(time).count(); };
    const auto mib = [](std::int64_t bytes) { return static_cast<double>(bytes) / (1 << 20); };
    std::string table = "stage  partitions         rows        MiB   busy s  operator\n";
    std::array<char, 200> line{};
    for (const operator_statistics& each : operators) {
        static_cast<void>(std::snprintf(line.data(), line.size(), "%5" PRIu32 " %11" PRId64 " %12" PRId64 " %10.1f %8.2f  ", each.stage,
                                        each.partitions, each.rows, mib(each.bytes), seconds(each.busy)));
        table += line.data() + each.name + "\n";
    }
    static_cast<void>(std::snprintf(
        line.data(), line.size(), "%.2f s, %.1f MiB spilled, %" PRId64 " partitions restarted, %" PRId64 " resumed, %zu records skipped\n",
        seconds(elapsed), mib(spilled_bytes), restarted_partitions, resumed_partitions, skipped.size()));
    return table + line.data();
}

}  // namespace covey::data
