#pragma once

#include <covey/tune/detail/survey.hpp>

namespace covey::tune::detail {

survey::scope survey::scope_in(const space_map& space) const noexcept {
    return {m_is_thorough || m_is_deep || space.has_changed(), m_finds_appended && (m_is_deep || m_is_endless), space.extended().size()};
}

bool survey::needs_probe(space_map& space, const trial_record& trial) const {
    const space_map::route route = space.route_of(trial);
    for (const space_map::route::hop& each : route.hops) {
        if (!m_finds_appended && (m_unreachable.contains(each.asked->name) || trial.find(each.asked->name) == nullptr)) return false;
        if (each.asked->is_confirmed) continue;
        if (scope_in(space).is_thorough || (each.asked->size != 0 && !space.has_confirmed(*each.asked))) return true;
    }
    if (!m_finds_appended) return false;
    const space_map::question* const last = space.find(route.end);
    if (last == nullptr || !last->name.empty() || last->is_confirmed) return false;
    if (route.hops.empty() && !m_is_thorough) return false;  // the next trial shows the first parameter, unless a grid has ended
    if (space.extended().contains(route.end.names)) return true;
    return scope_in(space).checks_ends && !has_ended_process(trial);
}

void survey::note_overrun(const space_map& space, const probe& late) {
    if (m_finds_appended || late.is_over) return;
    m_has_overrun = true;
    if (const space_map::question* const expected = space.find(late.at)) m_unreachable.insert(expected->name);
}

bool survey::has_probe(space_map& space, const trial_list& trials) {
    while (!m_probe) {
        if (std::exchange(m_scope, scope_in(space)) != scope_in(space)) m_left = m_earlier;
        if (m_left == 0) return false;
        const trial_record& trial = trials.at(--m_left);
        if (needs_probe(space, trial)) m_probe = probe{trial};
    }
    return true;
}

double survey::answer(space_map& space, const std::string& name, const distribution& range, bool& has_contradicted) {
    probe& running = m_probe.value();
    if (const parameter* const known = running.answered.find(name)) return known->value;  // for another rank of a team
    if (running.is_over) return range.low;
    const space_map::question asked = space.question_of(name, range);
    if (asked.size == 0) add_continuum();
    if (running.has_reported) add_late_request();
    has_contradicted = space.learn(running.at, asked, true) || has_contradicted;
    const parameter* const given = running.target.find(name);
    const std::optional<std::uint64_t> index = given != nullptr && asked.size != 0 ? index_in(*given, range, asked.size) : std::nullopt;
    running.is_over = !index || !needs_probe(space, running.target);
    if (!index || running.is_over) return range.low;
    running.at = running.at.after(running.answered.parameters.emplace_back(parameter{name, range, from_index(range, asked.size, *index)}));
    return running.answered.parameters.back().value;
}

bool survey::stops_at(std::string_view name) const noexcept { return !m_probe || m_probe->answered.find(name) == nullptr; }

bool survey::report(space_map& space) {
    probe& running = m_probe.value();
    running.has_reported = true;
    note_overrun(space, running);
    running.is_over = running.is_over || !m_finds_appended;
    const space_map::question* const expected = space.find(running.at);
    if (running.is_over || (expected != nullptr && !expected->name.empty())) return !running.is_over;
    const bool is_first = !m_completed.contains(running.at.names);
    const bool may_ask = m_finds_late || is_first || (m_asks_late && space.extended().contains(running.at.names));
    if (may_ask && running.target.state == trial_state::complete) return true;
    space.learn(running.at, {}, true);
    running.is_over = true;
    return false;
}

bool survey::end(space_map& space, bool has_returned) {
    const probe ended = std::exchange(m_probe, std::nullopt).value();
    if (has_returned) note_overrun(space, ended);
    if (has_returned) m_completed.insert(ended.at.names);
    return has_returned && !ended.is_over && space.learn(ended.at, {}, true);
}

}  // namespace covey::tune::detail
