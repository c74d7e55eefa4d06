// Who runs a call that names nobody.
#pragma once

#include <covey/call/build.hpp>
#include <covey/call/detail/resource_request.hpp>
#include <covey/call/detail/service_state.hpp>
#include <covey/call/service.hpp>

#include <algorithm>

namespace covey {

COVEY_INLINE std::shared_ptr<std::atomic<int>> call_service::load_of(peer_id peer) {
    const std::lock_guard lock(m_state->mutex);
    if (m_state->load.size() >= m_state->load_most) {
        std::erase_if(m_state->load, [](const auto& entry) { return entry.second.use_count() == 1; });
        m_state->load_most = std::max<std::size_t>(64, 2 * m_state->load.size());
    }
    const auto at = m_state->load.find(peer);
    return at != m_state->load.end() ? at->second : m_state->load.emplace(peer, std::make_shared<std::atomic<int>>(0)).first->second;
}

COVEY_INLINE bool call_service::is_in_reach(const member& m, std::span<const peer_id> among) {
    if (!among.empty()) return std::find(among.begin(), among.end(), m.id()) != among.end();
    return runs_this_build(m) && m.role() != member_role::observer;
}

COVEY_INLINE bool call_service::runs_this_build(const member& m) noexcept {
    return m.build_hash() == detail::build_claim::current() && m.table_digest() == function_table::instance().digest();
}

namespace detail {

COVEY_INLINE const endpoint* most_of(const locality& near, const mesh::view& members) {
    const endpoint* best = nullptr;
    std::uint64_t most = 0;
    for (const auto& [who, unused] : near.all()) {
        const member* const here = members.find(who);
        if (here == nullptr) continue;
        std::uint64_t bytes = 0;
        for (const auto& [other, n] : near.all()) {
            const member* const there = members.find(other);
            if (there != nullptr && there->address().address == here->address().address) bytes += n;
        }
        if (bytes > most) {
            best = &here->address();
            most = bytes;
        }
    }
    return best;
}

}  // namespace detail

COVEY_INLINE peer_id call_service::choose_for(const function_entry* function, std::span<const peer_id> failed,
                                              const detail::resource_request* what, const detail::locality& near) {
    what = effective_request(what);
    const std::shared_ptr<const mesh::view> view = m_state->view();
    const std::span<const peer_id> among = what != nullptr ? std::span<const peer_id>(what->among) : std::span<const peer_id>();
    std::vector<const member*> all;
    for (const member& m : view->members) {
        if (is_in_reach(m, among)) all.push_back(&m);
    }
    if (what != nullptr && !all.empty()) {
        std::vector<const member*> suitable;
        std::copy_if(all.begin(), all.end(), std::back_inserter(suitable), [what](const member* m) { return what->suits(*m); });
        if (suitable.empty()) what->throw_impossible(function != nullptr ? function->readable_name() : "a call", all);
        all = std::move(suitable);
    } else {
        detail::prefer(all, [](const member* m) { return m->threads() != 0; });
    }
    if (all.empty()) return among.empty() ? m_self : among.front();
    detail::prefer(all, [this](const member* m) { return !m_state->records->crashes.find(m->id()); });
    const auto has_failed = [failed](const member* m) { return std::find(failed.begin(), failed.end(), m->id()) != failed.end(); };
    const detail::quantities* const needs = what != nullptr && !what->needs.empty() ? &what->needs : nullptr;
    // How many such calls it runs at a time.
    const auto room_of = [needs](const member* m) {
        return needs != nullptr ? std::max<std::size_t>(needs->times_in(detail::quantities::of_member(*m)), 1)
                                : std::max<std::size_t>(m->threads(), 1);
    };

    const endpoint* const wanted = near.all().empty() ? nullptr : detail::most_of(near, *view);
    const member* best = nullptr;
    double best_load = 0;
    std::uint64_t ties = 0;
    const std::lock_guard lock(m_state->mutex);
    const auto look = [&](bool avoid_doubtful, const endpoint* machine) {
        for (const member* m : all) {
            if (machine != nullptr && m->address().address != machine->address) continue;
            if (avoid_doubtful && (m->state() == member_state::suspect || m->is_flaky() || has_failed(m))) continue;
            const auto at = m_state->load.find(m->id());
            const double load =
                (1.0 + (at != m_state->load.end() ? at->second->load(std::memory_order_relaxed) : 0)) / static_cast<double>(room_of(m));
            if (best == nullptr || load < best_load) {
                best = m;
                best_load = load;
                ties = 1;
            } else if (load == best_load && m_env.random() % ++ties == 0) {
                best = m;  // each of the equals with the same chance
            }
        }
        return best != nullptr;
    };
    const member* const near_one = wanted != nullptr && look(true, wanted) ? best : nullptr;
    const double near_load = std::exchange(best_load, 0);
    if (near_one != nullptr && near_load <= 1) return near_one->id();  // a thread is free there
    best = nullptr;
    if (!look(true, nullptr)) look(false, nullptr);
    return (near_one != nullptr && near_load <= best_load ? near_one : best)->id();
}

COVEY_INLINE std::vector<peer_id> call_service::in_reach() const {
    std::vector<peer_id> ids;
    const std::shared_ptr<const mesh::view> view = m_state->view();
    for (const member& m : view->members) {
        if (is_in_reach(m, {})) ids.push_back(m.id());
    }
    return ids;
}

COVEY_INLINE std::vector<peer_id> call_service::for_everything() const {
    std::vector<peer_id> ids;
    const std::shared_ptr<const mesh::view> view = m_state->view();
    for (const member& m : view->members) {
        if (is_in_reach(m, {}) && m.threads() != 0) ids.push_back(m.id());
    }
    return ids.empty() ? in_reach() : ids;
}

COVEY_INLINE const detail::resource_request* call_service::effective_request(const detail::resource_request* what) const noexcept {
    if (what != nullptr || !m_state->records->crashes.is_isolated) return what;
    return &m_state->any_worker;
}

COVEY_INLINE std::string call_service::awaited_node_types(const detail::resource_request& what) const {
    const detail::demand_board& board = m_state->records->demand;
    if (!board.has_node_types() || !what.among.empty() || what.needs.reservation != 0) return {};
    // Work that avoids the main peer has its own rules for when no worker is left.
    detail::resource_request anywhere = what;
    anywhere.avoids_main = false;
    const std::shared_ptr<const mesh::view> view = m_state->view();
    const auto suits = [&anywhere](const member& m) { return is_in_reach(m, {}) && anywhere.suits(m); };
    return std::any_of(view->members.begin(), view->members.end(), suits) ? "" : board.suitable_types(detail::demand_for(what, {}));
}

COVEY_INLINE bool call_service::should_wait_for(const detail::resource_request& what) const {
    if (!awaited_node_types(what).empty()) return true;
    const detail::crash_log& crashes = m_state->records->crashes;
    if (what.needs.gpus == 0 && crashes.empty() && !crashes.is_isolated) return false;
    const std::shared_ptr<const mesh::view> view = m_state->view();
    std::vector<const member*> all;
    for (const member& m : view->members) {
        if (!is_in_reach(m, what.among) || crashes.find(m.id())) continue;
        if (what.suits(m)) return false;
        all.push_back(&m);
    }
    const bool is_alone = crashes.is_isolated && what.among.empty() && all.size() == 1;
    return what.may_come(all) || crashes.expects_replacement(what, m_env.now()) || (is_alone && !crashes.has_given_up());
}

COVEY_INLINE std::uint64_t call_service::gpus_held_by(const task_context& here) {
    return records().resources.devices_within(here.ancestry.holder());
}

COVEY_INLINE std::size_t call_service::places_for(const call_options& options) const {
    const detail::request_ptr what = detail::request_of(options);
    return what == nullptr || what->needs.empty() ? 0 : places_for(*what);
}

COVEY_INLINE std::size_t call_service::places_for(const detail::resource_request& what) const {
    std::size_t places = 0;
    const std::shared_ptr<const mesh::view> view = m_state->view();
    for (const member& m : view->members) {
        if (is_in_reach(m, what.among) && what.suits(m)) places += what.needs.times_in(detail::quantities::of_member(m));
    }
    return std::clamp<std::size_t>(places, 1, 4096);
}

COVEY_INLINE std::size_t call_service::threads_in_reach(std::span<const peer_id> among) const {
    std::size_t threads = 0;
    const std::shared_ptr<const mesh::view> view = m_state->view();
    for (const member& m : view->members) {
        if (is_in_reach(m, among)) threads += m.threads();
    }
    return std::max<std::size_t>(threads, 1);
}

}  // namespace covey
