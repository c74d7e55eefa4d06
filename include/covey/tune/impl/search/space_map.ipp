#pragma once

#include <covey/tune/detail/space_map.hpp>

#include <algorithm>
#include <bit>

namespace covey::tune::detail {

space_map::path space_map::path::after(const parameter& next) const {
    const std::uint64_t name = fnv1a(next.name);
    return {hash_combine(hash_combine(values + 1, name), fnv1a(next.text())), hash_combine(names + 1, name)};
}

space_map::question space_map::question_of(const std::string& name, const distribution& range) const {
    const std::uint64_t size = size_of(range, m_points);
    const std::uint64_t ends = hash_combine(std::bit_cast<std::uint64_t>(range.low), std::bit_cast<std::uint64_t>(range.high));
    // A continuum may differ from trial to trial.
    return {name, range, size == 0 ? 0 : hash_combine(identity_of(name, range), ends), size};
}

bool space_map::learn(path at, question next, bool is_this_run) {
    const question* const known = find(at);
    const bool is_end = next.name.empty();
    const bool contradicts =
        known != nullptr && !known->is_confirmed && (known->identity != next.identity || known->name.empty() != is_end);
    if (is_end) {
        if (!is_this_run) m_earlier_ends.insert(at.names);
    } else {
        const bool is_new = m_successions.insert(hash_combine(at.names, fnv1a(next.name))).second;
        const bool extends = (contradicts && known->name.empty()) || (is_new && m_earlier_ends.contains(at.names));
        if (is_this_run && extends) m_extended.insert(at.names);
        if (is_this_run) m_confirmed.insert(next.identity);
    }
    m_has_changed = m_has_changed || (is_this_run && contradicts);
    next.is_confirmed = is_this_run;
    m_questions.insert_or_assign(at.values, std::move(next));
    return contradicts;
}

bool space_map::learn_end(path at, trial_state state, bool is_this_run) {
    if (state == trial_state::complete) return learn(at, {}, is_this_run);
    if (at.names == 0 || find(at) != nullptr) return false;
    if (state != trial_state::failed) return learn(at, {}, is_this_run);
    m_questions[at.values].is_confirmed = is_this_run;  // says nothing about other trials with these names
    return false;
}

const space_map::question* space_map::find(path at) const {
    const auto found = m_questions.find(at.values);
    return found != m_questions.end() ? &found->second : nullptr;
}

space_map::route space_map::route_of(const trial_record& trial) {
    route found;
    std::vector<const parameter*> left;
    left.reserve(trial.parameters.size());
    for (const parameter& each : trial.parameters) left.push_back(&each);
    for (;;) {
        if (find(found.end) == nullptr && !left.empty()) learn(found.end, question_of(left[0]->name, left[0]->range), false);
        if (find(found.end) == nullptr && is_finished(trial.state)) learn_end(found.end, trial.state, false);
        const question* const asked = find(found.end);
        if (asked == nullptr || asked->name.empty()) {
            found.is_leaf = left.empty();
            found.is_foreign = !left.empty();
            return found;
        }
        route::hop& hop = found.hops.emplace_back(route::hop{asked, {}});
        const auto given = std::find_if(left.begin(), left.end(), [asked](const parameter* each) { return each->name == asked->name; });
        if (given != left.end() && asked->size != 0) hop.index = index_in(**given, asked->range, asked->size);
        if (!hop.index) {
            found.is_foreign = given != left.end();
            return found;
        }
        left.erase(given);
        found.end = found.end.after({asked->name, asked->range, from_index(asked->range, asked->size, *hop.index)});
    }
}

}  // namespace covey::tune::detail
