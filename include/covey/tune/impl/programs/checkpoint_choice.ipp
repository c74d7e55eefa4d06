#pragma once

#include <covey/tune/detail/checkpoint_choice.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <cmath>
#include <set>
#include <tuple>

namespace covey::tune::detail {

namespace {

/// How the checkpoints of one attempt fit its steps.
struct attempt_fit {
    std::set<std::int64_t> saved;
    bool has_duplicates = false;
    bool has_unvalued = false;  // checkpoints without a value
    bool has_unsaved = false;   // steps without a checkpoint
    bool is_last_whole = false;
    certainty trust = certainty::unknown;
};

class checkpoint_judge {
public:
    checkpoint_judge(std::span<const attempt_losses> attempts, std::span<const found_checkpoint> found, bool has_succeeded)
        : m_attempts(attempts), m_found(found), m_has_succeeded(has_succeeded), m_fits(attempts.size()) {
        for (const found_checkpoint& each : found) {
            COVEY_ASSERT(each.attempt < attempts.size());
            if (!m_fits[each.attempt].saved.insert(each.step).second) m_fits[each.attempt].has_duplicates = true;
            m_all_saved.insert(each.step);
        }
        for (std::size_t i = attempts.size(); i-- > 0;) assess(i);
    }

    checkpoint_choice choose() const {
        checkpoint_choice choice;
        if (m_has_succeeded) choice.doubt = doubt();
        if (m_has_succeeded && m_fits.back().trust == certainty::unknown) return choice;
        for (std::size_t i = 0; i < m_found.size(); ++i) {
            if (is_candidate(m_found[i]) && (!choice.best || rank(m_found[i]) < rank(m_found[*choice.best]))) choice.best = i;
        }
        if (!choice.best) return choice;
        const found_checkpoint& best = m_found[*choice.best];
        const attempt_losses::range losses = *losses_of(best);
        choice.best_loss = losses.first;
        const auto may_win = [&](const found_checkpoint& each) {
            return &each != &best && is_candidate(each) && losses_of(each)->low < losses.high;
        };
        const bool is_open = std::any_of(m_found.begin(), m_found.end(), may_win);
        if (m_has_succeeded && (is_open || losses.low != losses.high))
            choice.doubt = "a step has several values, and any may be that of its checkpoint; name a metric that has one in each step";
        if (is_open) choice.best.reset();
        if (is_open || m_fits[best.attempt].trust != certainty::certain) return choice;

        const found_checkpoint* const latest = find_latest(false);
        const found_checkpoint* const latest_whole = find_latest(true);
        for (std::size_t i = 0; i < m_found.size(); ++i) {
            const found_checkpoint& each = m_found[i];
            const attempt_losses::range* const own = losses_of(each);
            if (own == nullptr || m_fits[each.attempt].trust != certainty::certain || &each == latest || &each == latest_whole) continue;
            if (std::isnan(own->low) || own->low > losses.high) choice.useless.push_back(i);
        }
        return choice;
    }

private:
    /// Needs the assessment of the last attempt.
    void assess(std::size_t attempt) {
        attempt_fit& fit = m_fits[attempt];
        const std::map<std::int64_t, attempt_losses::range>& steps = m_attempts[attempt].by_step;
        const step_evidence& evidence = m_attempts[attempt].evidence;
        const bool is_interrupted = !m_has_succeeded || attempt + 1 != m_attempts.size();
        for (const std::int64_t step : fit.saved)
            fit.has_unvalued = fit.has_unvalued || (!steps.contains(step) && !(is_interrupted && step == *fit.saved.rbegin()));
        for (const auto& each : steps)
            fit.has_unsaved =
                fit.has_unsaved || (!m_all_saved.contains(each.first) && !(is_interrupted && each.first == steps.rbegin()->first));

        const bool ends_alike = !steps.empty() && !fit.saved.empty() && steps.rbegin()->first == *fit.saved.rbegin();
        if (fit.has_duplicates) {
            fit.trust = certainty::unknown;
        } else if (!fit.has_unvalued && !fit.has_unsaved && !(is_interrupted && evidence.may_precede_step)) {
            fit.trust = certainty::certain;
        } else if (is_interrupted ? m_has_succeeded : !fit.has_unvalued || ends_alike) {
            fit.trust = certainty::assumed;
        }
        fit.trust = std::min(fit.trust, evidence.trust);

        // An attempt that has gone on after the last checkpoint has loaded it.
        const auto has_steps = [](const attempt_losses& each) { return !each.by_step.empty(); };
        const std::span<const attempt_losses> later = m_attempts.subspan(attempt + 1);
        const auto next = std::find_if(later.begin(), later.end(), has_steps);
        fit.is_last_whole =
            !is_interrupted || (!fit.saved.empty() && next != later.end() && next->by_step.begin()->first > *fit.saved.rbegin());
    }

    std::string doubt() const {
        const attempt_fit& fit = m_fits.back();
        const attempt_losses& last = m_attempts.back();
        if (m_found.empty()) return "no file in the trial's folder matches their pattern";
        if (last.evidence.trust != certainty::certain)
            return "their values come from a progress bar, which rounds them and may show them a step late; set `metrics_file`";
        if (fit.has_duplicates) return "several have the same number; make their pattern or `step` more exact";
        if (fit.trust == certainty::unknown)
            return "their numbers are not the steps that have values; name the right `step`, or write {step+1} or {step-1} in their "
                   "pattern";
        if (fit.has_unvalued) return "some have no value, and so cannot be the best; if the command logs more values, set `metrics_file`";
        if (fit.has_unsaved && may_be_shifted())
            return "they are not those of the best steps; if their numbers are off by one, write {step+1} or {step-1} in their pattern";
        return {};
    }

    /// Returns true if the best step has no checkpoint, or the numbers are just one off from the steps that improved.
    bool may_be_shifted() const {
        std::vector<std::int64_t> improved;
        double lowest = HUGE_VAL;
        for (const auto& [step, losses] : m_attempts.back().by_step) {
            if (losses.first < lowest) improved.push_back(step);
            lowest = std::fmin(lowest, losses.first);
        }
        const auto is_best = [&](const found_checkpoint& each) { return losses_of(each) != nullptr && losses_of(each)->first <= lowest; };
        if (std::none_of(m_found.begin(), m_found.end(), is_best)) return true;
        const std::set<std::int64_t>& saved = m_fits.back().saved;
        const auto fits = [&](std::int64_t shift) {
            const auto is_shifted = [shift](std::int64_t step, std::int64_t number) { return step + shift == number; };
            return std::equal(improved.begin(), improved.end(), saved.begin(), saved.end(), is_shifted);
        };
        return !saved.empty() && (fits(1) || fits(-1));
    }

    const attempt_losses::range* losses_of(const found_checkpoint& of) const {
        const auto found = m_attempts[of.attempt].by_step.find(of.step);
        return found != m_attempts[of.attempt].by_step.end() ? &found->second : nullptr;
    }
    bool is_whole(const found_checkpoint& each) const {
        return m_fits[each.attempt].is_last_whole || each.step != *m_fits[each.attempt].saved.rbegin();
    }
    bool is_candidate(const found_checkpoint& each) const {
        const attempt_losses::range* const losses = losses_of(each);
        return losses != nullptr && !std::isnan(losses->first) && m_fits[each.attempt].trust != certainty::unknown && is_whole(each);
    }
    /// Of equal ones the earliest wins, because a progress bar repeats a value until it has a new one.
    std::tuple<double, std::int64_t, std::size_t> rank(const found_checkpoint& each) const {
        return {losses_of(each)->first, each.step, m_attempts.size() - each.attempt};
    }
    const found_checkpoint* find_latest(bool must_be_whole) const {
        const found_checkpoint* latest = nullptr;
        for (const found_checkpoint& each : m_found) {
            if (must_be_whole && !is_whole(each)) continue;
            if (latest == nullptr || std::tie(each.attempt, each.step) > std::tie(latest->attempt, latest->step)) latest = &each;
        }
        return latest;
    }

    std::span<const attempt_losses> m_attempts;
    std::span<const found_checkpoint> m_found;
    bool m_has_succeeded;
    std::vector<attempt_fit> m_fits;
    std::set<std::int64_t> m_all_saved;
};

}  // namespace

void attempt_losses::add(std::int64_t step, double loss) {
    range& known = by_step.try_emplace(step, range{loss, loss, loss}).first->second;
    known.low = std::fmin(known.low, loss);
    known.high = std::fmax(known.high, loss);
}

checkpoint_choice choose_checkpoints(std::span<const attempt_losses> attempts, std::span<const found_checkpoint> found,
                                     bool has_succeeded) {
    COVEY_ASSERT(!attempts.empty());
    return checkpoint_judge(attempts, found, has_succeeded).choose();
}

}  // namespace covey::tune::detail
