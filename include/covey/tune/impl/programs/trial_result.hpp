// Decides which value and which checkpoint a command's trial ends with.
#pragma once

#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/impl/programs/trial_folder.hpp>
#include <covey/tune/program.hpp>

#include <algorithm>
#include <cmath>

namespace covey::tune::detail {

struct trial_ending {
    std::optional<double> last;  ///< the value that it has returned, or else its last one; none if it was pruned
    bool is_returned = false;
    bool was_stopped = false;  ///< by a signal, so it may have been writing a checkpoint
};

struct trial_result {
    std::optional<double> value{};  ///< of the first objective
    std::string failure{};          ///< why the trial fails
    std::string problem{};          ///< why the study cannot go on, and the remedy
};

/// Returns the lowest finite loss and its step. Each attempt replaces the steps from its first one on.
inline std::optional<measurement> best_step_of(std::span<const attempt_losses> attempts) {
    std::optional<measurement> best;
    std::int64_t replaced_from = INT64_MAX;
    for (auto attempt = attempts.rbegin(); attempt != attempts.rend(); ++attempt) {
        for (const auto& [step, loss] : *attempt) {
            if (step < replaced_from && std::isfinite(loss) && (!best || loss < best->value)) best = measurement{step, loss};
        }
        if (!attempt->empty()) replaced_from = std::min(replaced_from, attempt->begin()->first);
    }
    return best;
}

class trial_judge {
public:
    trial_judge(const trial_folder& folder, const program_spec& spec, direction goal, const trial_ending& ending) noexcept
        : m_folder(folder), m_spec(spec), m_goal(goal), m_ending(ending), m_is_open(!ending.is_returned && spec.metrics.size() == 1) {}

    /// Links the chosen checkpoint, and deletes those beyond `kept_checkpoints`. Blocks, and throws std::system_error.
    trial_result decide() const {
        if (has_step_marker(m_spec.checkpoints)) return with_numbered_checkpoints();
        if (!m_spec.checkpoints.empty()) return with_one_model();
        const std::optional<measurement> best = takes_best_step() ? best_step_of(m_folder.attempts()) : std::nullopt;
        return {best ? as_loss(best->value, m_goal) : m_ending.last};
    }

private:
    bool takes_best_step() const noexcept { return m_is_open && m_spec.rules.result == result_step::best; }
    bool needs_checkpoint() const noexcept { return takes_best_step() || (m_is_open && m_spec.takes_best_checkpoint); }

    trial_result without_checkpoint(const std::string& problem) const {
        if (!m_ending.last || !needs_checkpoint() || !std::isfinite(*m_ending.last)) return {m_ending.last};
        return {{}, "saved nothing that matches " + m_spec.checkpoints + " and has a value", problem};
    }

    trial_result with_numbered_checkpoints() const {
        const checkpoint_ranking found = rank_checkpoints(m_folder.attempts(), m_folder.list_checkpoints(), !m_ending.was_stopped);
        const std::vector<found_checkpoint>& ranked = found.ranked;
        auto chosen = ranked.begin();
        if (m_ending.last && !m_is_open) {
            const attempt_losses& steps = m_folder.attempts().back();
            const bool has_one_objective = m_spec.metrics.size() == 1;
            chosen = std::find_if(ranked.begin(), ranked.end(), [&](const found_checkpoint& each) {
                return each.loss == as_loss(*m_ending.last, m_goal) &&
                       (has_one_objective || steps.empty() || each.step == steps.rbegin()->first);
            });
            if (chosen == ranked.end() && has_one_objective) chosen = ranked.begin();
        }
        if (chosen == ranked.end() || std::isnan(chosen->loss)) return without_checkpoint(found.problem);
        const double value = as_loss(chosen->loss, m_goal);
        const std::optional<double> result = needs_checkpoint() ? value : m_ending.last;
        write_saved_model(m_folder.path(), {chosen->path, value, result});
        std::uint32_t kept = 1;
        for (auto each = ranked.begin(); m_spec.kept_checkpoints != 0 && each != ranked.end(); ++each) {
            if (each != chosen && ++kept > m_spec.kept_checkpoints) m_folder.remove(*each, *chosen);
        }
        return {result};
    }

    trial_result with_one_model() const {
        const std::span<const attempt_losses> attempts = m_folder.attempts();
        std::vector<found_checkpoint> found = m_folder.list_checkpoints();
        if (found.size() > 1) std::erase_if(found, [&](const found_checkpoint& each) { return each.attempt + 1 != attempts.size(); });
        if (found.size() != 1)
            return without_checkpoint(found.empty() ? "" : "saved several checkpoints that match. Put {step} into `checkpoints`");
        const found_checkpoint& model = found.front();
        const attempt_losses& own = attempts[model.attempt];
        const std::optional<measurement> best = best_step_of(own.empty() ? attempts : attempts.subspan(model.attempt, 1));
        std::optional<double> result = m_ending.last;
        if (best && takes_best_step()) {
            const bool may_be_cut = own.empty() || best->step == own.rbegin()->first || m_folder.is_newer_than_values(model);
            if (!m_ending.was_stopped || !may_be_cut) result = as_loss(best->value, m_goal);
        } else if (best && result && m_is_open && m_spec.rules.result == result_step::unstated && as_loss(*result, m_goal) != best->value) {
            return {.problem =
                        "saved one model, and its best step is not its last. Set `result` to best if it saves only improvements, "
                        "and to last if it saves the final model; or put {step} into `checkpoints`"};
        }
        if (result) write_saved_model(m_folder.path(), {model.path, *result, result});
        return {result};
    }

    const trial_folder& m_folder;
    const program_spec& m_spec;
    direction m_goal;
    const trial_ending& m_ending;
    bool m_is_open;  // the result may be that of any step
};

/// Returns the value of the last step of the latest attempt that has any.
inline std::optional<double> last_value_in(const trial_folder& folder, direction goal) {
    for (auto each = folder.attempts().rbegin(); each != folder.attempts().rend(); ++each) {
        if (!each->empty()) return as_loss(each->rbegin()->second, goal);
    }
    return std::nullopt;
}

}  // namespace covey::tune::detail
