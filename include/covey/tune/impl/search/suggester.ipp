#pragma once

#include <covey/tune/detail/suggester.hpp>

namespace covey::tune::detail {

suggester::suggester(const options& how)
    : m_seed(how.seed), m_is_grid(how.sample.kind == sampler::method::grid), m_space(m_is_grid ? how.sample.points : 0), m_survey(how) {
    if (how.sample.kind == sampler::method::tpe) m_model.emplace(how.objectives, how.sample.startup_trials);
}

bool suggester::can_start() {
    if (is_exhausted() && !m_is_grid) m_tree = {};
    return m_tree.has_untried();
}

void suggester::start(std::size_t trial) { m_places[trial] = {m_tree.enter()}; }

parameter suggester::suggest(const trial_list& all, std::size_t trial, std::string name, distribution range, std::optional<double> given) {
    random_source random = random_for(m_seed, trial, fnv1a(name));
    const space_map::question asked = m_space.question_of(name, range);
    if (!all.at(trial).reports.empty()) m_survey.add_late_request();
    learn(trial, asked, true);
    refresh(all);
    reveal(trial, asked);
    parameter chosen{std::move(name), std::move(range), given.value_or(0)};
    if (!given) {
        chosen.value = from_unit(chosen.range, m_model ? m_model->propose(trial, chosen.name, chosen.range, random) : random.uniform());
        if (asked.size != 0)
            chosen.value = from_index(chosen.range, asked.size, open_index(position_of(trial), chosen, asked.size, random));
    }
    record(trial, chosen, asked.size);
    return chosen;
}

void suggester::update(std::size_t trial, const parameter& changed) {
    if (m_model) m_model->assign(trial, changed);
}

void suggester::forget(std::size_t trial) {
    if (m_model) m_model->forget(trial);
    m_is_stale = true;
}

void suggester::settle(const trial_record& trial, bool is_this_run) {
    const auto inside = m_places.find(trial.number);
    if (inside == m_places.end()) return;
    m_is_stale = m_space.learn_end(inside->second.path, trial.state, is_this_run) || m_is_stale;
    m_tree.leave(inside->second.node, trial.state == trial_state::failed);
    m_places.erase(inside);
}

void suggester::finish(const trial_record& trial, bool is_this_run) {
    settle(trial, is_this_run);
    if (m_model) m_model->observe(trial);
}

void suggester::replay(const trial_record& trial, const std::vector<std::string>& late_names) {
    m_survey.add_trial();
    for (const std::string& each : late_names) m_survey.add_late_name(each);
    can_start();
    start(trial.number);
    for (parameter each : trial.parameters) {
        random_source random = random_for(m_seed, trial.number, fnv1a(each.name));
        // Restores the plan for the parameters that the trial has yet to ask for.
        if (m_model && trial.state <= trial_state::running) m_model->propose(trial.number, each.name, each.range, random);
        const space_map::question asked = m_space.question_of(each.name, each.range);
        // A perturbed value stands for the nearest point of a grid.
        if (asked.size != 0 && !trial.donors.empty())
            each.value = from_index(each.range, asked.size, to_index(each.range, asked.size, each.value));
        learn(trial.number, asked, false);
        reveal(trial.number, asked);
        record(trial.number, each, asked.size);
    }
}

bool suggester::has_probe(const trial_list& all) {
    if (m_survey.has_probe(m_space, all)) return true;
    refresh(all);
    return is_exhausted() && m_survey.deepen() && m_survey.has_probe(m_space, all);
}

void suggester::refresh(const trial_list& all) {
    if (!std::exchange(m_is_stale, false)) return;
    // The newest trials say best what the unknown parts of the space look like.
    for (std::size_t trial = all.size; trial-- > 0;) m_space.route_of(all.at(trial));
    m_tree = {};
    m_places.clear();
    for (std::size_t trial = 0; trial < all.size; ++trial) place_again(all.at(trial));
}

void suggester::place_again(const trial_record& trial) {
    const space_map::route route = m_space.route_of(trial);
    configuration_tree::position at = m_tree.enter();
    for (const space_map::route::hop& each : route.hops) {
        m_tree.reveal(at, each.asked->identity, each.asked->size);
        if (each.index) at = m_tree.descend(at, *each.index);
    }
    if (route.is_foreign) {
        m_tree.release(at);
    } else if (trial.state <= trial_state::running) {
        m_places[trial.number] = {at, route.end};
    } else {
        m_tree.leave(at, trial.state == trial_state::failed);
    }
}

void suggester::learn(std::size_t trial, const space_map::question& asked, bool is_this_run) {
    if (asked.size == 0) m_survey.add_continuum();
    const auto inside = m_places.find(trial);
    if (inside != m_places.end()) m_is_stale = m_space.learn(inside->second.path, asked, is_this_run) || m_is_stale;
}

void suggester::reveal(std::size_t trial, const space_map::question& asked) {
    if (position_of(trial) != configuration_tree::outside) m_tree.reveal(position_of(trial), asked.identity, asked.size);
}

std::uint64_t suggester::open_index(configuration_tree::position at, const parameter& preferred, std::uint64_t size,
                                    random_source& random) const {
    const std::uint64_t index = to_index(preferred.range, size, preferred.value);
    if (at == configuration_tree::outside || m_tree.open_count(at) == 0) return index;
    if (m_is_grid) return m_tree.open_value(at, 0);
    if (m_tree.is_open(at, index)) return index;
    constexpr std::uint64_t max_distance = 16;
    const bool prefers_neighbours = m_model && preferred.range.kind != distribution::type::choice;
    for (std::uint64_t distance = 1; prefers_neighbours && distance <= max_distance; ++distance) {
        if (index + distance < size && m_tree.is_open(at, index + distance)) return index + distance;
        if (index >= distance && m_tree.is_open(at, index - distance)) return index - distance;
    }
    return m_tree.open_value(at, random.below(m_tree.open_count(at)));
}

void suggester::record(std::size_t trial, const parameter& chosen, std::uint64_t size) {
    if (m_model) m_model->assign(trial, chosen);
    const auto inside = m_places.find(trial);
    if (inside == m_places.end()) return;
    const std::optional<std::uint64_t> index = size != 0 ? index_in(chosen, chosen.range, size) : std::nullopt;
    if (index) {
        const parameter exact{chosen.name, chosen.range, from_index(chosen.range, size, *index)};
        inside->second = {m_tree.descend(inside->second.node, *index), inside->second.path.after(exact)};
    } else {
        m_tree.release(inside->second.node);
        m_places.erase(inside);
    }
}

configuration_tree::position suggester::position_of(std::size_t trial) const {
    const auto inside = m_places.find(trial);
    return inside != m_places.end() ? inside->second.node : configuration_tree::outside;
}

}  // namespace covey::tune::detail
