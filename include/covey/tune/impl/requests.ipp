#pragma once

#include <covey/tune/impl/coordinator.hpp>
#include <covey/tune/impl/requests.hpp>

namespace covey::tune::detail {

task<bool> serve_begin(std::uint64_t run, attempt_id attempt, bool is_local) {
    const std::shared_ptr<coordinator> shared = study_registry::find(co_await get_context(), run);
    const bool may_run = shared->with_study([&](study& state) { return state.begin(attempt, is_local); });
    // This trial may be the one that ended the previous run. If it does so again, the next run must know.
    // A command takes long enough to store the results before it first.
    const bool is_command = shared->with_study([](const study& state) { return state.runs_commands(); });
    if (may_run && (is_command || (is_local && shared->is_resumed()))) co_await shared->flush();
    co_return may_run;
}

task<std::optional<double>> serve_suggest(std::uint64_t run, attempt_id attempt, std::string name, distribution range) {
    const std::shared_ptr<coordinator> shared = study_registry::find(co_await get_context(), run);
    bool may_end_process = false;
    bool has_opened_space = false;
    const std::optional<double> value = shared->with_study([&](study& state) {
        const bool had_untried = state.has_untried();
        const std::optional<double> chosen = state.suggest(attempt, name, std::move(range));
        if (state.is_probe(attempt)) return state.stops_probe_at(name) ? std::nullopt : chosen;
        may_end_process = chosen && shared->is_resumed() && state[attempt.trial].restarts != 0;
        has_opened_space = !had_untried && state.has_untried();
        return chosen;
    });
    if (has_opened_space) shared->wake.set();
    if (may_end_process) co_await shared->flush();
    co_return value;
}

task<bool> serve_report(std::uint64_t run, attempt_id attempt, measurement point, std::string checkpoint) {
    const std::shared_ptr<coordinator> shared = study_registry::find(co_await get_context(), run);
    const bool goes_on = shared->with_study([&](study& state) { return state.report(attempt, point, checkpoint); });
    if (!checkpoint.empty()) co_await shared->flush();
    co_return goes_on && !shared->has_failed();
}

task<std::optional<std::string>> serve_checkpoint(std::uint64_t run, attempt_id attempt) {
    const std::shared_ptr<coordinator> shared = study_registry::find(co_await get_context(), run);
    co_return shared->with_study([&](study& state) { return state.checkpoint_of(attempt); });
}

task<void> serve_folder(std::uint64_t run, attempt_id attempt, std::string folder) {
    const std::shared_ptr<coordinator> shared = study_registry::find(co_await get_context(), run);
    shared->with_study([&](study& state) { state.set_folder(attempt, std::move(folder)); });
}

task<std::string> serve_preamble(std::uint64_t run) { co_return study_registry::find(co_await get_context(), run)->preamble(); }

task<std::int64_t> serve_earliest_end(std::uint64_t run) {
    const std::shared_ptr<coordinator> shared = study_registry::find(co_await get_context(), run);
    co_return shared->with_study([](const study& state) { return state.earliest_end(); });
}

task<void> serve_put(std::uint64_t run, std::string key, state_bytes state) {
    const std::shared_ptr<coordinator> shared = study_registry::find(co_await get_context(), run);
    const storage::store to = storage::store::open(shared->checkpoints(true));
    co_await to.put(key, std::move(state));
}

task<state_bytes> serve_get(std::uint64_t run, std::string key) {
    const std::shared_ptr<coordinator> shared = study_registry::find(co_await get_context(), run);
    co_return (co_await read_state(shared->checkpoints(false), std::move(key))).value();
}

}  // namespace covey::tune::detail
