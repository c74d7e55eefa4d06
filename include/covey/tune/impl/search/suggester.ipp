#pragma once

#include <covey/tune/detail/suggester.hpp>

#include <bit>

namespace covey::tune::detail {

suggester::suggester(const options& how)
    : m_seed(how.seed), m_is_grid(how.sample.kind == sampler::method::grid), m_points(m_is_grid ? how.sample.points : 0) {
    if (how.sample.kind == sampler::method::tpe) m_model.emplace(how.objectives, how.sample.startup_trials);
}

bool suggester::can_start() {
    if (!m_tree.has_untried() && m_positions.empty() && !m_is_grid) m_tree = {};
    return m_tree.has_untried();
}

void suggester::start(std::size_t trial) { m_positions[trial] = m_tree.enter(); }

parameter suggester::suggest(std::size_t trial, std::string name, distribution range) {
    random_source random = random_for(m_seed, trial, fnv1a(name));
    parameter chosen{std::move(name), std::move(range)};
    const configuration_tree::position at = position_of(trial);
    const std::uint64_t size = reveal(at, chosen);
    chosen.value = from_unit(chosen.range, m_model ? m_model->propose(trial, chosen.name, chosen.range, random) : random.uniform());
    if (size != 0) chosen.value = from_index(chosen.range, size, open_index(at, chosen, size, random));
    record(trial, chosen, size);
    return chosen;
}

void suggester::settle(const trial_record& trial) {
    m_tree.leave(position_of(trial.number), trial.state == trial_state::failed);
    m_positions.erase(trial.number);
}

void suggester::finish(const trial_record& trial) {
    settle(trial);
    if (m_model) m_model->observe(trial);
}

void suggester::replay(const trial_record& trial) {
    can_start();
    start(trial.number);
    for (const parameter& each : trial.parameters) {
        random_source random = random_for(m_seed, trial.number, fnv1a(each.name));
        // Restores the plan for the parameters that the trial has yet to ask for.
        if (m_model && trial.state <= trial_state::running) m_model->propose(trial.number, each.name, each.range, random);
        record(trial.number, each, reveal(position_of(trial.number), each));
    }
}

std::uint64_t suggester::reveal(configuration_tree::position at, const parameter& next) {
    const std::uint64_t size = size_of(next.range, m_points);
    const std::uint64_t ends = hash_combine(std::bit_cast<std::uint64_t>(next.range.low), std::bit_cast<std::uint64_t>(next.range.high));
    // A continuum may differ from trial to trial.
    const std::uint64_t identity = size == 0 ? 0 : hash_combine(identity_of(next.name, next.range), ends);
    if (at != configuration_tree::outside) m_tree.reveal(at, identity, size);
    return size;
}

std::uint64_t suggester::open_index(configuration_tree::position at, const parameter& preferred, std::uint64_t size,
                                    random_source& random) const {
    const std::uint64_t index = to_index(preferred.range, size, preferred.value);
    if (at == configuration_tree::outside || m_tree.open_count(at) == 0) return index;
    if (m_is_grid) return m_tree.open_value(at, 0);
    if (m_tree.is_open(at, index)) return index;
    constexpr std::uint64_t max_distance = 16;
    const bool prefers_neighbours = m_model && preferred.range.kind == distribution::type::integer;
    for (std::uint64_t distance = 1; prefers_neighbours && distance <= max_distance; ++distance) {
        if (index + distance < size && m_tree.is_open(at, index + distance)) return index + distance;
        if (index >= distance && m_tree.is_open(at, index - distance)) return index - distance;
    }
    return m_tree.open_value(at, random.below(m_tree.open_count(at)));
}

void suggester::record(std::size_t trial, const parameter& chosen, std::uint64_t size) {
    if (m_model) m_model->assign(trial, chosen);
    const auto inside = m_positions.find(trial);
    if (inside == m_positions.end()) return;
    inside->second = m_tree.descend(inside->second, size != 0 ? to_index(chosen.range, size, chosen.value) : 0);
    if (inside->second == configuration_tree::outside) m_positions.erase(inside);
}

configuration_tree::position suggester::position_of(std::size_t trial) const {
    const auto inside = m_positions.find(trial);
    return inside != m_positions.end() ? inside->second : configuration_tree::outside;
}

}  // namespace covey::tune::detail
