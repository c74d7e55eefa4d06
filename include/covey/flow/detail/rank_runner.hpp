// One rank of the team that runs a recording: restores, runs the stages, and commits between iterations.
#pragma once

#include <covey/flow/detail/owners.hpp>
#include <covey/flow/detail/recorded_graph.hpp>
#include <covey/flow/detail/schedule.hpp>
#include <covey/flow/detail/stage_runner.hpp>
#include <covey/place/team.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace covey::flow::detail {

using encoded_values = std::map<value_id, std::string>;

/// The part of a commit that all ranks share. The shards are the values that the loop or a later stage reads.
struct loop_position {
    std::uint32_t stage = 0;
    std::map<value_id, std::uint64_t> counters;
};

class rank_runner {
public:
    rank_runner(team& mine, const recorded_graph& graph, duration commit_period)
        : m_team(mine),
          m_graph(graph),
          m_period(commit_period),
          m_rank(static_cast<std::uint32_t>(mine.rank())),
          m_ranks(static_cast<std::uint32_t>(mine.size())),
          m_owners(owner_chooser(graph, m_ranks).take()),
          m_cells(graph),
          m_held_until(graph.stages.size()) {
        for (value_id id = 0; id < graph.values.size(); ++id) {
            if (graph.values[id].last_stage != none && graph.values[id].is != recorded_value::kind::counter)
                m_held_until[graph.values[id].last_stage].push_back(id);
        }
    }

    /// Returns the outputs at rank 0.
    task<encoded_values> run() {
        m_clock = (co_await get_context()).scheduler;
        if (co_await m_team.restore(m_at)) co_await restore_values();
        m_group = co_await m_team.join();
        m_last_commit = m_clock->now();
        for (; m_at.stage < m_graph.stages.size(); ++m_at.stage) co_await run_stage(&m_graph.stages[m_at.stage]);
        encoded_values own, outputs;
        for (const value_id id : m_graph.outputs) {
            if (m_owners[id] == none ? m_rank == 0 : m_owners[id] == m_rank) own[id] = encode(id);
        }
        std::vector<encoded_values> all;
        co_await m_group.gather(own, all);
        for (encoded_values& each : all) outputs.merge(each);
        co_return outputs;
    }

private:
    std::string encode(value_id id) {
        m_scratch.clear();
        m_cells.at(id)->encode(m_scratch);
        return std::string(as_text(m_scratch));
    }

    /// Returns this rank's values that outlast an iteration of the current loop.
    std::vector<value_id> lasting_values() const {
        std::vector<value_id> all;
        for (value_id id = 0; id < m_graph.values.size(); ++id) {
            const recorded_value& about = m_graph.values[id];
            if (m_owners[id] == m_rank && about.stage < m_at.stage && about.last_stage >= m_at.stage) all.push_back(id);
        }
        return all;
    }
    task<void> restore_values() {
        encoded_values own;
        co_await m_team.restore_shards(own, lasting_values());
        for (const auto& [id, bytes] : own) m_cells.at(id)->decode(as_bytes_view(bytes));
        for (const auto& [id, count] : m_at.counters) m_cells.counter(id) = count;
    }
    task<void> commit() {
        const time_point begin = m_clock->now();
        encoded_values own;
        for (const value_id id : lasting_values()) own.emplace_hint(own.end(), id, encode(id));
        co_await m_team.commit_shards(own, m_at);
        m_last_commit = m_clock->now();
        m_commit_time = m_last_commit - begin;
    }

    task<void> run_stage(const recorded_stage* stage) {
        const stage_schedule steps = schedule_maker(m_graph, m_owners, m_at.stage, m_rank, m_ranks).take();
        {
            stage_runner entry(*stage, steps.entry, false, m_cells, m_owners, m_group),
                body(*stage, steps.body, true, m_cells, m_owners, m_group);
            co_await entry.run(1);
            if (stage->is_loop()) co_await run_loop(stage, &body);
            if (!stage->is_loop()) co_await body.run(1);
        }
        for (const value_id id : m_held_until[m_at.stage]) m_cells.drop(id);
        for (const planned_step& each : steps.entry) {
            if (each.what != planned_step::kind::receive) continue;
            for (const value_id id : each.items) m_cells.drop(id);
        }
    }

    /// The ranks must commit after the same iteration. So they compare their clocks now and then, and agree on how many come next.
    task<void> run_loop(const recorded_stage* stage, stage_runner* body) {
        constexpr std::int64_t time_per_commit_time = 20;
        constexpr double max_count = 256;  // because the next iterations may be much slower than the last ones
        const duration interval = std::min<duration>(m_period / 8, std::chrono::milliseconds(100));
        const std::uint64_t& done = m_cells.counter(stage->counter);
        for (std::uint64_t count = 1; done < stage->max_iterations;) {
            const time_point begin = m_clock->now();
            const bool has_stopped = co_await body->run(std::min(count, stage->max_iterations - done));
            m_at.counters[stage->counter] = done;
            if (has_stopped || done == stage->max_iterations) break;
            const time_point now = m_clock->now();
            std::array<std::int64_t, 3> slowest{(now - begin).count(), (now - m_last_commit).count(), m_commit_time.count()};
            co_await m_group.all_reduce(slowest, maximum);
            const double factor = static_cast<double>(interval.count()) / static_cast<double>(slowest[0] + 1);
            count = static_cast<std::uint64_t>(std::clamp(static_cast<double>(count) * std::min(factor, 4.0), 1.0, max_count));
            if (m_period == duration::zero() || slowest[1] >= std::max(m_period.count(), time_per_commit_time * slowest[2]))
                co_await commit();
            co_await schedule();
        }
    }

    team& m_team;
    const recorded_graph& m_graph;
    const duration m_period;
    const std::uint32_t m_rank, m_ranks;
    const std::vector<std::uint32_t> m_owners;
    cell_table m_cells;
    std::vector<std::vector<value_id>> m_held_until;  // by stage
    cpu_group m_group;
    loop_position m_at;
    const scheduler* m_clock = nullptr;
    time_point m_last_commit;
    duration m_commit_time{};
    byte_buffer m_scratch;
};

/// A template, so that only programs with recordings register it.
template <class Graph>
// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a team outlives its function
task<encoded_values> run_recording(team& mine, Graph graph, duration commit_period) {
    rank_runner runner(mine, graph, commit_period);
    co_return co_await runner.run();
}

/// The functions have no effects, so a run that has lost all copies of its commit starts again.
template <class Graph>
task<encoded_values> run_on_team(team_options options, Graph graph, duration commit_period) {
    constexpr int max_starts = 3;
    for (int start = 1;; ++start) {
        try {
            co_return co_await run_team(options, fn<run_recording<Graph>>, graph, commit_period);
        } catch (const remote_error& e) {
            if (e.thrown_code() != errc::object_lost || start == max_starts) throw;
        }
        covey::detail::calls_of(co_await get_context())
            .env()
            .log(log_level::warning, "a recording starts again, because its commit is lost; raise `replicas` in its team's options");
    }
}

}  // namespace covey::flow::detail
