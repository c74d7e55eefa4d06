#pragma once

#include <covey/core/error.hpp>
#include <covey/tune/detail/checkpoint_key.hpp>
#include <covey/tune/detail/study.hpp>
#include <covey/tune/impl/search/population.hpp>

#include <algorithm>
#include <cmath>

namespace covey::tune::detail {

namespace {

/// Moves a value into a range that has changed, because the program has, or a parameter on which the range depends.
void adapt(parameter& known, distribution range) {
    std::optional<double> value = value_in(known, range);
    if (!value && range.kind == known.range.kind && range.kind != distribution::type::choice)
        value = range.step != 0 ? from_unit(range, to_unit(range, known.value)) : std::clamp(known.value, range.low, range.high);
    if (!value) {
        throw error(errc::bad_argument,
                    "tune: the restarted trial no longer allows its value " + known.text() + " of \"" + known.name + "\"");
    }
    known.value = *value;
    known.range = std::move(range);
}

/// Returns a choice with one alternative.
parameter as_parameter(const setting& given) {
    const double* const number = std::get_if<double>(&given.value);
    const alternative only =
        number != nullptr ? alternative{format_number(*number), true, *number} : alternative{std::get<std::string>(given.value)};
    parameter made{given.name, {distribution::type::choice, 0, 0, {only}}};
    check_parameter(made.name, made.range);
    return made;
}

/// Returns true if the trial has these values. With `may_lack`, it need not have asked for all of them.
bool has_values(const trial_record& trial, const std::vector<parameter>& values, bool may_lack) {
    return std::all_of(values.begin(), values.end(), [&](const parameter& each) {
        const parameter* const own = trial.find(each.name);
        return own != nullptr ? value_in(each, own->range) == own->value : may_lack;
    });
}

/// Returns what two failures share if they have the same cause: the first and last line of the error, without numbers and choices.
std::string failure_signature(const trial_record& failed) {
    std::string text = failed.error;
    if (const std::size_t first = text.find('\n'); first != std::string::npos) text.erase(first, text.rfind('\n') - first);
    const auto is_in_word = [&text](std::size_t at) { return at < text.size() && (text[at] | 0x20) >= 'a' && (text[at] | 0x20) <= 'z'; };
    for (const parameter& each : failed.parameters) {
        const std::string value = each.text();
        for (std::size_t at = text.find(value); !value.empty() && at != std::string::npos; at = text.find(value, at + 1)) {
            if (!is_in_word(at - 1) && !is_in_word(at + value.size())) text.erase(at, value.size());
        }
    }
    std::erase_if(text, [](char c) { return (c >= '0' && c <= '9') || c == '.' || c == '-'; });
    return text;
}

bool has_progress(const trial_record& trial) noexcept { return !trial.reports.empty() || !trial.checkpoint.empty(); }

}  // namespace

study::study(const options& how, std::vector<stored_trial> earlier, bool runs_commands)
    : m_limit(trial_limit(how)),
      m_seed(how.seed),
      m_retries(how.retries),
      m_retry_failed(how.retry_failed),
      m_max_initial_failures(how.max_initial_failures),
      m_runs_commands(runs_commands),
      m_objectives(how.objectives),
      m_scheduler(how.prune),
      m_suggester(how),
      m_pruner(how.prune, how.objectives.directions().front()) {
    for (stored_trial& each : earlier) replay(m_trials.emplace_back(entry{std::move(each)}));
    if (how.enqueue == nullptr) return;
    for (const configuration& each : *how.enqueue) enqueue(each);
}

trial_list study::all() const {
    return {size(), [this](std::size_t trial) -> const trial_record& { return (*this)[trial]; }};
}

void study::enqueue(const configuration& values) {
    trial_record wanted;
    for (const setting& each : values) {
        if (wanted.find(each.name) != nullptr)
            throw error(errc::bad_argument, "tune::run: a configuration in `enqueue` sets \"" + each.name + "\" twice");
        wanted.parameters.push_back(as_parameter(each));
    }
    const auto has_tried = [&wanted](const entry& trial) { return has_values(trial.record, wanted.parameters, false); };
    if (std::any_of(m_trials.begin(), m_trials.end(), has_tried)) return;
    for (const std::size_t each : m_waiting) {  // the previous run may have ended while the trial asked for these values
        entry& trial = m_trials[each];
        if (!trial.enqueued.empty() || has_progress(trial.record) || !has_values(trial.record, wanted.parameters, true)) continue;
        trial.enqueued = std::move(wanted.parameters);
        return;
    }
    m_enqueued.push_back(std::move(wanted.parameters));
}

std::optional<double> study::enqueued_value(const entry& trial, const std::string& name, const distribution& range) {
    for (const parameter& each : trial.enqueued) {
        if (each.name != name) continue;
        const std::optional<double> value = value_in(each, range);
        if (value) return value;
        throw error(errc::bad_argument, "tune: the enqueued value " + each.text() + " is not in the range of \"" + name + "\"");
    }
    return std::nullopt;
}

bool study::needs_probe() { return m_trials.size() < m_limit && m_suggester.has_probe(all()); }

bool study::can_add_trial() { return m_trials.size() < m_limit && (m_suggester.can_start() || !m_enqueued.empty()); }

void study::end_probe(outcome::type how) {
    m_probe.reset();
    const bool is_lost = how == outcome::type::lost || how == outcome::type::bystander;
    if (how == outcome::type::interrupted || (is_lost && m_lost_probes++ < m_retries)) return;  // it runs again
    m_lost_probes = 0;
    m_suggester.end_probe(how == outcome::type::returned);
    if (!m_suggester.has_changed() || std::exchange(m_has_redrawn, true)) return;
    for (const std::size_t each : m_waiting) {  // a trial with nothing to lose gets values from the new space
        if (has_progress(m_trials[each].record)) continue;
        m_trials[each].record.parameters.clear();
        m_suggester.forget(each);
    }
}

void study::replay(entry& trial) {
    const trial_record& record = trial.record;
    ++m_counts[static_cast<std::size_t>(record.state)];
    trial.stored_reports = record.reports.size();
    if (!record.checkpoint.empty()) ++m_references[record.checkpoint];
    m_suggester.replay(record, trial.late_names);
    for (const measurement& each : record.reports)
        m_pruner.should_prune(trial.progress, each, record.state != trial_state::pruned || &each != &record.reports.back());

    if (is_finished(record.state)) {
        learn_from(record, false);
    } else if (record.state == trial_state::paused) {
        m_suggester.settle(record, false);
        m_paused.insert(record.number);
    } else if (!trial.is_suspect || m_runs_commands || restart(trial, "the study's process ended while it ran there")) {
        set_state(trial, trial_state::waiting);
        m_waiting.push_back(record.number);
    }
}

std::optional<attempt_id> study::next() {
    if (m_probe) return std::nullopt;
    if (needs_probe()) {
        m_probe = probe{++m_launches};
        return attempt_id{m_suggester.probe_number(), m_launches, 0};
    }
    m_suggester.refresh(all());
    if (m_waiting.empty() && can_add_trial()) {
        const std::size_t number = m_trials.size();
        entry& added = m_trials.emplace_back();
        added.record.number = number;
        if (!m_enqueued.empty()) {
            added.enqueued = std::move(m_enqueued.front());
            m_enqueued.pop_front();
        }
        ++m_counts[static_cast<std::size_t>(trial_state::waiting)];
        mark_changed(added);
        m_suggester.start(number);
        m_waiting.push_back(number);
    }
    if (m_waiting.empty() && m_active.empty()) start_generation();
    if (m_waiting.empty()) return std::nullopt;

    entry& trial = m_trials[m_waiting.front()];
    m_waiting.pop_front();
    m_active.insert(trial.record.number);
    trial.launch = ++m_launches;
    trial.epoch.reset();
    return attempt_id{trial.record.number, trial.launch, 0};
}

bool study::is_done() {
    return m_active.empty() && m_waiting.empty() && m_paused.empty() && !m_probe && !needs_probe() && !can_add_trial();
}

bool study::is_busy() const {
    const auto has_begun_trial = [this](std::size_t trial) { return m_trials[trial].epoch.has_value(); };
    return (m_probe && m_probe->has_begun) || std::any_of(m_active.begin(), m_active.end(), has_begun_trial);
}

bool study::fails_alike(std::uint32_t at_least) const {
    if (m_alike_failures < at_least || m_has_other_failure) return false;
    const auto is_further = [this](std::size_t trial) { return (*this)[trial].reports.size() > m_longest_failure; };
    return count(trial_state::complete) + count(trial_state::pruned) + count(trial_state::paused) == 0 &&
           std::none_of(m_active.begin(), m_active.end(), is_further);
}

bool study::begin(const attempt_id& attempt, bool is_in_this_process) {
    if (is_probe(attempt)) return m_probe->has_begun = true;
    if (!m_active.contains(attempt.trial)) return false;
    entry& trial = m_trials[attempt.trial];
    if (attempt.launch != trial.launch || trial.record.state > trial_state::running) return false;
    if (trial.epoch && attempt.epoch < *trial.epoch) return false;
    if (trial.epoch && attempt.epoch > *trial.epoch && !restart(trial, "a rank of its team was lost")) return false;
    trial.epoch = attempt.epoch;
    set_state(trial, trial_state::running);
    trial.is_suspect = trial.is_suspect || (is_in_this_process && !m_runs_commands);
    return true;
}

bool study::is_current(const attempt_id& attempt) const noexcept {
    if (attempt.trial >= m_trials.size()) return false;
    const entry& trial = m_trials[attempt.trial];
    return trial.record.state == trial_state::running && trial.launch == attempt.launch && trial.epoch == attempt.epoch;
}

std::optional<double> study::suggest(const attempt_id& attempt, std::string name, distribution range) {
    if (!is_current(attempt) && !is_probe(attempt)) return std::nullopt;
    check_parameter(name, range);
    if (is_probe(attempt)) return m_suggester.answer_probe(name, range);
    entry& trial = m_trials[attempt.trial];
    std::vector<parameter>& own = trial.record.parameters;
    auto known = std::find_if(own.begin(), own.end(), [&name](const parameter& each) { return each.name == name; });
    if (known == own.end()) {
        if (own.size() == max_parameters) throw error(errc::bad_argument, "tune: a trial can have at most 4,096 parameters");
        const std::optional<double> given = enqueued_value(trial, name, range);
        if (!trial.record.reports.empty()) trial.late_names.push_back(name);
        known = own.insert(known, m_suggester.suggest(all(), attempt.trial, std::move(name), std::move(range), given));
    } else if (known->range == range) {
        return known->value;
    } else {
        adapt(*known, std::move(range));
        m_suggester.update(attempt.trial, *known);
        trial.unperturbed.clear();
    }
    trial.has_new_parameters = true;
    mark_changed(trial);
    return known->value;
}

bool study::report(const attempt_id& attempt, measurement point, const std::string& checkpoint) {
    if (!is_current(attempt)) {
        discard(checkpoint);
        return is_probe(attempt) && m_suggester.report_probe();
    }
    entry& trial = m_trials[attempt.trial];
    const bool ends_generation = !checkpoint.empty() && commit(trial, point, checkpoint);
    mark_changed(trial);
    if (!trial.unperturbed.empty()) {
        trial.unperturbed.clear();
        trial.has_new_parameters = true;
    }
    std::vector<measurement>& reports = trial.record.reports;
    if (reports.empty() || point.step > reports.back().step) {  // a restarted trial repeats steps
        reports.push_back(point);
        trial.is_suspect = false;
        if (m_pruner.should_prune(trial.progress, point, trial.is_stopping)) trial.is_stopping = true;
        if (trial.is_stopping && !m_runs_commands) finish(trial, trial_state::pruned);
    }
    if (ends_generation) {
        set_state(trial, trial_state::paused);
        m_suggester.settle(trial.record, true);
        m_paused.insert(attempt.trial);
    }
    return trial.record.state == trial_state::running && !trial.is_stopping;
}

bool study::commit(entry& trial, measurement point, const std::string& key) {
    if (key == trial.record.checkpoint) return false;  // the message came twice
    const bool is_pbt = m_scheduler.kind == scheduler::method::pbt;
    const std::int64_t previous = trial.committed.step;
    if (!trial.record.checkpoint.empty() && point.step <= previous) {
        discard(key);
        if (!is_pbt) return false;
        throw error(errc::bad_argument,
                    "tune: with pbt(), a trial must call restore() and continue after step " + std::to_string(previous));
    }
    set_checkpoint(trial, key, point);
    keep_if_best(trial, key);
    trial.is_suspect = false;
    return is_pbt && point.step / m_scheduler.population.interval > previous / m_scheduler.population.interval;
}

std::optional<std::string> study::checkpoint_of(const attempt_id& attempt) const {
    if (is_probe(attempt)) return std::string();
    if (!is_current(attempt)) return std::nullopt;
    return m_trials[attempt.trial].record.checkpoint;
}

void study::set_folder(const attempt_id& attempt, std::string folder) {
    if (!is_current(attempt)) return;
    m_trials[attempt.trial].record.folder = std::move(folder);
    mark_changed(m_trials[attempt.trial]);
}

void study::end(const attempt_id& attempt, outcome how, double seconds) {
    if (is_probe(attempt)) return end_probe(how.kind);
    if (attempt.trial >= m_trials.size()) return;
    entry& trial = m_trials[attempt.trial];
    if (attempt.launch != trial.launch || m_active.erase(attempt.trial) == 0) return;
    if (trial.epoch) trial.record.seconds += seconds;
    mark_changed(trial);
    if (trial.record.state > trial_state::running) return;  // it was told to stop
    if (!std::all_of(how.values.begin(), how.values.end(), [](double value) { return std::isfinite(value); }))
        how = {how.kind == outcome::type::returned ? outcome::type::failed : how.kind, {}, "it returned NaN or infinity"};
    if (trial.is_stopping && how.kind != outcome::type::returned) how.kind = outcome::type::stopped;
    switch (how.kind) {
        case outcome::type::returned: return complete(trial, std::move(how.values));
        case outcome::type::stopped: trial.record.values = std::move(how.values); return finish(trial, trial_state::pruned);
        case outcome::type::failed:
            if (trial.record.restarts >= m_retry_failed) return fail(trial, std::move(how.error));
            ++trial.record.restarts;
            ++trial.free_restarts;
            break;
        case outcome::type::bystander:
            if (trial.free_restarts < max_bystander_restarts) ++trial.free_restarts;
            [[fallthrough]];
        case outcome::type::lost:
            if (!restart(trial, how.error)) return;
            break;
        case outcome::type::interrupted: break;
    }
    set_state(trial, trial_state::waiting);
    m_waiting.push_front(attempt.trial);
}

bool study::restart(entry& trial, const std::string& why) {
    if (trial.record.restarts >= std::uint64_t{m_retries} + trial.free_restarts) {
        fail(trial, std::string(no_retries_prefix) + std::to_string(trial.record.restarts) + " restarts: " + why);
        return false;
    }
    ++trial.record.restarts;
    return true;
}

void study::complete(entry& trial, std::vector<double> values) {
    const std::size_t expected = m_objectives.directions().size();
    if (values.size() != expected) {
        return fail(trial, "it returned " + std::to_string(values.size()) + " values, but `objectives` lists " + std::to_string(expected));
    }
    for (const parameter& each : trial.enqueued) {
        if (trial.record.find(each.name) == nullptr) return fail(trial, "it never asked for the enqueued parameter \"" + each.name + "\"");
    }
    trial.record.values = std::move(values);
    // It returned a donor's final state, which the perturbed values never trained.
    for (std::size_t i = 0; i < trial.unperturbed.size(); ++i) trial.record.parameters[i].value = trial.unperturbed[i];
    trial.has_new_parameters = trial.has_new_parameters || !trial.unperturbed.empty();
    trial.unperturbed.clear();
    finish(trial, trial_state::complete);
}

void study::fail(entry& trial, std::string why) {
    trial.record.error = std::move(why);
    finish(trial, trial_state::failed);
}

void study::finish(entry& trial, trial_state state) {
    const std::optional<checkpoint_key> saved = checkpoint_key::parse(trial.best_checkpoint);
    if (state == trial_state::pruned && saved && std::isfinite(saved->committed.value) && m_objectives.directions().size() == 1)
        trial.record.values = {saved->committed.value};
    set_state(trial, state);
    learn_from(trial.record, true);
}

void study::learn_from(const trial_record& finished, bool is_this_run) {
    m_suggester.finish(finished, is_this_run);
    if (finished.state == trial_state::failed) {
        m_failures.push_back(finished.number);
        if (m_failures.size() > max_failures) m_failures.pop_front();
    }
    if (finished.state == trial_state::failed && is_this_run && !m_has_other_failure) {
        const std::string signature = failure_signature(finished);
        if (m_alike_failures++ == 0) m_first_failure = signature;
        m_has_other_failure = signature != m_first_failure;
        m_longest_failure = std::max(m_longest_failure, finished.reports.size());
    }
    if (finished.state == trial_state::complete) {
        m_pruner.on_complete(finished.reports);
        if (!finished.reports.empty()) m_earliest_end = std::min(m_earliest_end.value_or(INT64_MAX), finished.reports.back().step);
    }
    if (!has_result(finished)) return;
    const auto rank = [this](std::size_t trial) { return std::pair(as_loss((*this)[trial].value(), m_objectives.directions()[0]), trial); };
    const auto is_better = [&rank](std::size_t a, std::size_t b) { return rank(a) < rank(b); };
    m_leaders.insert(std::upper_bound(m_leaders.begin(), m_leaders.end(), finished.number, is_better), finished.number);
    if (m_leaders.size() > max_leaders) m_leaders.pop_back();
}

void study::start_generation() {
    if (m_paused.empty()) return;
    if (m_scheduler.kind == scheduler::method::pbt) {
        std::vector<standing> population;
        population.reserve(m_paused.size());
        for (const std::size_t each : m_paused)
            population.push_back({each, as_loss(m_trials[each].committed.value, m_objectives.directions()[0])});
        const entry& first = m_trials[*m_paused.begin()];
        random_source random = random_for(m_seed, first.record.number, static_cast<std::uint64_t>(first.committed.step));
        for (const exploitation& each : choose_donors(std::move(population), m_scheduler.population.fraction, random))
            inherit(m_trials[each.trial], m_trials[each.donor]);
    }
    for (const std::size_t each : std::exchange(m_paused, {})) {
        set_state(m_trials[each], trial_state::waiting);
        m_waiting.push_back(each);
    }
}

void study::inherit(entry& trial, const entry& donor) {
    random_source random = random_for(m_seed, trial.record.number, ~static_cast<std::uint64_t>(trial.committed.step));
    set_checkpoint(trial, donor.record.checkpoint, donor.committed);
    trial.record.donors.push_back({donor.committed.step, donor.record.number});
    trial.record.parameters = donor.record.parameters;
    trial.enqueued.clear();
    trial.unperturbed.clear();
    for (parameter& each : trial.record.parameters)
        trial.unperturbed.push_back(std::exchange(each.value, perturb(each, m_scheduler.population, random)));
    trial.has_new_parameters = true;
}

void study::set_checkpoint(entry& trial, const std::string& key, measurement committed) {
    ++m_references[key];
    const std::string previous = std::exchange(trial.record.checkpoint, key);
    trial.committed = committed;
    m_has_new_checkpoints = true;
    release(previous);
}

void study::keep_if_best(entry& trial, const std::string& key) {
    if (m_scheduler.kind == scheduler::method::pbt) return;  // an earlier state may belong to other parameters
    if (!is_better_checkpoint(key, trial.best_checkpoint, m_objectives.directions()[0])) return;
    ++m_references[key];
    release(std::exchange(trial.best_checkpoint, key));
}

void study::adopt(const std::string& checkpoint) {
    const std::optional<checkpoint_key> found = checkpoint_key::parse(checkpoint);
    if (!found || found->trial >= size()) return;
    entry& trial = m_trials[found->trial];
    const bool is_earlier = !trial.record.checkpoint.empty() && found->committed.step < trial.committed.step;
    if (is_earlier || checkpoint == trial.record.checkpoint) keep_if_best(trial, checkpoint);
}

void study::release(const std::string& key) {
    if (key.empty() || --m_references[key] != 0) return;
    m_references.erase(key);
    discard(key);
}

void study::discard(const std::string& key) {
    if (!key.empty() && !is_referenced(key)) m_garbage.push_back(key);
}

void study::set_state(entry& trial, trial_state state) {
    --m_counts[static_cast<std::size_t>(trial.record.state)];
    ++m_counts[static_cast<std::size_t>(state)];
    trial.record.state = state;
    trial.is_suspect = trial.is_suspect && state == trial_state::running;
    mark_changed(trial);
}

void study::mark_changed(entry& trial) {
    if (!std::exchange(trial.is_changed, true)) m_changed.push_back(trial.record.number);
}

study_changes study::take_changes() {
    study_changes changes{{}, std::exchange(m_has_new_checkpoints, false)};
    changes.trials.reserve(m_changed.size());
    for (const std::size_t number : std::exchange(m_changed, {})) {
        entry& trial = m_trials[number];
        const trial_record& from = trial.record;
        const auto first_new = from.reports.begin() + static_cast<std::ptrdiff_t>(std::exchange(trial.stored_reports, from.reports.size()));
        trial_record to{
            number,       from.state,      {},         from.values, {first_new, from.reports.end()}, {}, from.error, from.restarts,
            from.seconds, from.checkpoint, from.folder};
        if (std::exchange(trial.has_new_parameters, false)) {
            to.parameters = from.parameters;
            to.donors = from.donors;
        }
        trial.is_changed = false;
        changes.trials.push_back({std::move(to), trial.committed, trial.unperturbed, trial.is_suspect, trial.late_names});
    }
    return changes;
}

}  // namespace covey::tune::detail
