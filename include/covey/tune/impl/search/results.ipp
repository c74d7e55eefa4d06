#pragma once

#include <covey/storage/store.hpp>
#include <covey/tune/detail/checkpoint_key.hpp>
#include <covey/tune/detail/database.hpp>
#include <covey/tune/detail/study_folder.hpp>
#include <covey/tune/results.hpp>

#include <algorithm>

namespace covey::tune {

bytes_view detail::state_payload(bytes_view stored, std::uint64_t schema) {
    byte_reader in(stored);
    const auto version = in.number<std::uint8_t>();
    if (version > state_version)
        throw study_error("tune: a checkpoint has format version " + std::to_string(version) + "; use a newer covey");
    if (in.number<std::uint64_t>() != schema)
        throw error(errc::bad_argument, "tune: the checkpoint holds a state of another type; restore the type that was committed");
    return in.raw(in.left());
}

task<std::optional<detail::state_bytes>> detail::read_state(std::string location, std::string key) {
    if (key.empty()) co_return std::nullopt;
    const storage::store from = storage::store::open(location);
    std::optional<state_bytes> stored = co_await from.get(key);
    if (!stored) throw study_error("tune: the checkpoint " + key + " is missing from " + location);
    co_return std::move(stored);
}

namespace {

task<std::optional<detail::state_bytes>> read_best_of(std::string location, std::string last, direction goal) {
    std::string best = last;
    if (const std::optional<detail::checkpoint_key> latest = detail::checkpoint_key::parse(last)) {
        const storage::store in = storage::store::open(location);
        const std::string prefix = detail::checkpoint_key::prefix_of(latest->trial);
        const auto keys = co_await in.list(prefix);
        for (const std::string& each : keys) {
            const std::optional<detail::checkpoint_key> found = detail::checkpoint_key::parse(each);
            if (found && found->committed.step < latest->committed.step && detail::is_better_checkpoint(each, best, goal)) best = each;
        }
    }
    co_return co_await detail::read_state(std::move(location), std::move(best));
}

}  // namespace

task<std::optional<detail::state_bytes>> results::read_best_state(const trial_record& of) const {
    if (!of.donors.empty() || m_directions.empty()) return detail::read_state(m_checkpoints, of.checkpoint);
    return read_best_of(m_checkpoints, of.checkpoint, m_directions.front());
}

results results::load(const std::string& study, const std::string& folder) {
    detail::stored_study contents = detail::database::read(study);
    std::vector<trial_record> trials;
    trials.reserve(contents.trials.size());
    for (detail::stored_trial& each : contents.trials) trials.push_back(std::move(each.record));
    std::vector<std::string> folders = contents.history.folders;
    if (!folder.empty()) folders.insert(folders.begin(), std::filesystem::absolute(folder).string());
    if (!contents.command.empty()) detail::locate_folders(trials, study, contents.id, folders);
    return {contents.directions, std::move(trials), detail::checkpoint_location(study, contents), {}, contents.history};
}

std::size_t results::count(trial_state state) const noexcept {
    return static_cast<std::size_t>(std::ranges::count(m_trials, state, &trial_record::state));
}

bool results::competes(const trial_record& trial) const {
    return detail::has_result(trial) && detail::metrics_of_trial(m_history, trial.number) == m_history.metrics;
}

const trial_record& results::best(std::size_t objective) const {
    if (objective >= m_directions.size()) throw error(errc::bad_argument, "tune: the study has no objective " + std::to_string(objective));
    const auto loss = [&](const trial_record& of) { return detail::as_loss(of.values[objective], m_directions[objective]); };
    const trial_record* found = nullptr;
    std::string hint;
    for (const trial_record& each : m_trials) {
        if (competes(each) && (found == nullptr || loss(each) < loss(*found))) found = &each;
        if (each.state == trial_state::failed && hint.empty())
            hint.append("; trial " + std::to_string(each.number)).append(" failed: " + each.error);
    }
    if (found == nullptr) throw study_error("tune: no trial is complete" + hint);
    return *found;
}

std::vector<trial_record> results::pareto_front() const {
    using candidate = std::pair<std::vector<double>, std::size_t>;  // losses and index
    std::vector<candidate> sorted;
    for (std::size_t i = 0; i < m_trials.size(); ++i) {
        if (!competes(m_trials[i])) continue;
        std::vector<double>& losses = sorted.emplace_back(m_trials[i].values, i).first;
        for (std::size_t goal = 0; goal < losses.size(); ++goal) losses[goal] = detail::as_loss(losses[goal], m_directions[goal]);
    }
    std::sort(sorted.begin(), sorted.end());  // only an earlier one can dominate
    std::vector<const candidate*> kept;
    std::vector<trial_record> front;
    for (const candidate& each : sorted) {
        if (std::any_of(kept.rbegin(), kept.rend(),
                        [&each](const candidate* other) { return detail::dominates(other->first, each.first); }))
            continue;
        kept.push_back(&each);
        front.push_back(m_trials[each.second]);
    }
    return front;
}

}  // namespace covey::tune
