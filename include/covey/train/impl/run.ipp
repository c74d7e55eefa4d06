#pragma once

#include <covey/call/leaving.hpp>
#include <covey/call/service_host.hpp>
#include <covey/core/hash.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/when_any.hpp>
#include <covey/train/detail/session_state.hpp>
#include <covey/train/run.hpp>

#include <algorithm>
#include <exception>
#include <filesystem>
#include <random>

namespace covey::train::detail {

/// What every rank is given.
struct job {
    std::uint64_t id = 0;
    std::int64_t started = 0;
    rank_function function;
    packed arguments;
    recorded_arguments recorded;
    bool allows_changes = false;
    std::optional<storage::store> checkpoints;
    retention keep;
    std::string metrics_directory;
    bool prints_metrics = true, allows_rewind = false;
    std::chrono::milliseconds print_interval{};
    duration stall_timeout{};
    unsigned cores = 1;
};

/// Detects a rank that returns while others still need it, which would otherwise end the run with a partial result.
inline task<void> wait_for_all_ranks(session_state* state) {
    try {
        co_await state->group.barrier();
    } catch (const error& cause) {
        if (cause.code() != errc::bad_argument) throw;
        throw error(errc::bad_argument, "rank " + std::to_string(state->group.rank()) +
                                            " returned while other ranks still run collectives; every rank must take the same number of "
                                            "steps, as with a train::cursor (" +
                                            cause.what() + ")");
    }
}

inline task<packed> run_function(session_state* state, job* what) {
    session run(*state);
    const writer_id owner{what->started, what->id, state->team->epoch()};
    constexpr std::string_view start = "the start of the run";
    if (state->writer != nullptr) co_await run.watch(state->writer->open(owner, std::move(what->recorded), what->allows_changes), start);
    if (run.rank() == 0) {
        const bool allows_rewind = what->allows_rewind || owner.epoch > 1;
        state->recorder = metrics({what->metrics_directory, what->prints_metrics, what->print_interval, allows_rewind});
        if (state->writer != nullptr && state->recorder.is_new()) co_await state->writer->mark_own_metrics();
    }
    if (!what->metrics_directory.empty())
        co_await run.watch(require_shared_directory(&state->group, what->metrics_directory, hash_combine(owner.run, owner.epoch)), start);

    packed result;
    std::exception_ptr failure;
    try {
        result = co_await what->function(run, std::move(what->arguments));
    } catch (const stopped&) {
        throw;
    } catch (...) {
        failure = std::current_exception();
    }
    try {
        if (state->writer != nullptr) co_await run.watch(state->writer->flush(), "flush");
    } catch (...) {
        if (failure == nullptr) throw;
    }
    if (failure != nullptr) std::rethrow_exception(failure);

    state->current->finish();
    co_await wait_for_all_ranks(state);
    co_await state->logged.exchange(&state->group, &state->recorder);
    if (run.rank() == 0) co_await blocking([state] { state->recorder.flush(); });
    co_await state->group.barrier();  // the team must not end before rank 0 has reported a failed write
    if (run.rank() != 0) result = {};
    co_return result;
}

inline task<packed> run_rank(team& mine, job what) {  // NOLINT(cppcoreguidelines-avoid-reference-coroutine-parameters)
    const std::uint64_t token = hash_combine(what.id, mine.epoch());
    session_state state;
    state.team = &mine;
    state.cores = what.cores;
    state.preemptions.emplace(mine.call().caller(), what.id, token);
    const task_context& here = co_await get_context();
    publish_activity(here, token, state.current);
    state.group = co_await mine.join();
    if (what.checkpoints) {
        cpu_group writers = co_await covey::detail::join_team_group("checkpoints " + std::to_string(token), mine.size());
        task_context context = service_host::of(here).control_context();
        context.stop = {};  // a process that is told to end still saves; `close` stops the writer
        state.writer =
            std::make_unique<checkpoint_writer>(*what.checkpoints, what.keep, std::move(writers), context, state.current->is_in_io());
    }

    std::vector<peer_id> members(state.group.members().begin(), state.group.members().end());
    task<void> watchdog = run_watchdog(state.current, token, std::move(members), what.stall_timeout);
    packed result;
    std::exception_ptr failure;
    try {
        result = std::get<1>(co_await when_any(std::move(watchdog), run_function(&state, &what)));  // the watchdog ends only by throwing
    } catch (...) {
        failure = std::current_exception();
    }
    if (state.writer != nullptr) co_await state.writer->close();
    if (failure == nullptr) co_return result;
    try {
        std::rethrow_exception(failure);
    } catch (const error& cause) {
        if (cause.code() != errc::group_broken || !state.is_preempted || !is_leaving(here)) throw;
    }
    // This is the one code with which a rank makes its team go on without a peer that is still a member.
    throw error(errc::gpu_context_lost, "a peer drains");
}

inline task<packed> run_job(team_options options, job what, argument_record arguments) {
    what.recorded = std::move(arguments.all);
    for (auto& each : arguments.objects) {
        const std::uint64_t contents = co_await std::move(each.second);
        std::uint64_t& digest = what.recorded[each.first].digest;
        digest = hash_combine(digest + 1, contents);
    }
    co_return co_await run_team(options, fn<run_rank>, std::move(what));
}

COVEY_INLINE task<packed> run_packed(const run_options& options, rank_function function, packed arguments, argument_record recorded) {
    if (options.keep.last == 0) throw error(errc::bad_argument, "train::run: `keep.last` must be at least 1");
    if (options.stall_timeout < duration::zero()) throw error(errc::bad_argument, "train::run: `stall_timeout` must not be negative");
    job what;
    std::random_device entropy;
    what.id = std::uniform_int_distribution<std::uint64_t>()(entropy);
    what.started = std::chrono::duration_cast<std::chrono::microseconds>(std::chrono::system_clock::now().time_since_epoch()).count();
    what.function = std::move(function);
    what.arguments = std::move(arguments);
    what.allows_changes = options.allow_changes;
    what.allows_rewind = options.metrics.allow_rewind;
    if (!options.checkpoints.empty()) what.checkpoints = storage::store::open(options.checkpoints);
    what.keep = options.keep;
    if (!options.metrics.directory.empty()) what.metrics_directory = std::filesystem::absolute(options.metrics.directory).string();
    what.prints_metrics = options.metrics.terminal;
    what.print_interval = options.metrics.terminal_interval;
    what.stall_timeout = options.stall_timeout;
    if (options.team.cores > 1) what.cores = static_cast<unsigned>(std::min(options.team.cores, 1e6));
    const std::uint64_t id = what.id;
    return stop_after_saving(id, run_job(options.team, std::move(what), std::move(recorded)), options.stall_timeout);
}

}  // namespace covey::train::detail
