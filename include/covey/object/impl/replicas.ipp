#pragma once

#include <covey/call/detail/pending_join.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/on_every.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/mesh/view.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/detail/replicas.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <chrono>
#include <set>
#include <utility>

namespace covey::detail {

// ---- where copies go

COVEY_INLINE std::vector<located_peer> choose_replicas(std::span<const located_peer> current, std::vector<located_peer> candidates,
                                                       std::size_t copies) {
    std::erase_if(candidates,
                  [current](const located_peer& each) { return std::ranges::find(current, each.id, &located_peer::id) != current.end(); });
    for (located_peer& each : candidates) each.rank = current.size() + each.rank / 2;
    for (std::size_t i = 0; i < current.size(); ++i) candidates.push_back({current[i].id, current[i].host, i});
    std::vector<located_peer> chosen = spread_over_hosts(std::move(candidates), copies);
    // Borrowers with an older list then turn to the same copy as those with a newer one.
    std::ranges::sort(chosen, {}, &located_peer::rank);
    return chosen;
}

COVEY_INLINE object_keepers as_keepers(std::span<const peer_id> peers) {
    object_keepers keepers{};
    COVEY_ASSERT(!peers.empty() && peers.size() <= keepers.size());
    std::ranges::copy(peers, keepers.begin());
    if (peers.size() == 1) keepers[1] = keepers[0];
    return keepers;
}

inline bool includes_peer(std::span<const peer_id> all, peer_id who) { return std::ranges::find(all, who) != all.end(); }

/// Returns this peer and the object's other keepers that are members, each once.
inline std::vector<peer_id> live_keepers(const object_state& object, const mesh::view& members) {
    std::vector<peer_id> live{object.home()->self()};
    for (const peer_id each : object.keepers()) {
        if (each && members.find(each) != nullptr && !includes_peer(live, each)) live.push_back(each);
    }
    return live;
}

/// Applies choose_replicas to the members that are staying and have not `failed`.
inline std::vector<located_peer> plan_replicas(call_service& calls, const object_id& id, std::span<const peer_id> stored,
                                               std::span<const peer_id> failed, std::size_t copies) {
    const std::shared_ptr<const mesh::view> members = calls.members();
    const leaving_peers& leaving = *calls.services().get<leaving_peers>();
    std::vector<located_peer> current = locate_peers(*members, stored);
    leaving.remove_from(current);
    if (current.size() == copies && count_hosts(current) == copies) return current;
    std::vector<located_peer> candidates = locate_peers(*members, calls.for_everything());
    leaving.remove_from(candidates);
    std::erase_if(candidates, [failed](const located_peer& each) { return includes_peer(failed, each.id); });
    for (located_peer& each : candidates) each.rank = successors::chance(each.id, id);
    return choose_replicas(current, std::move(candidates), copies);
}

// ---- what other peers call

/// Stores a copy for the caller, who is the object's primary. Returns false if this peer is leaving, or is a primary of the object.
inline task<bool> keep_replica(peer_id primary, object_info about, std::vector<any_object> inner, replica_goal goal) {
    call_service& calls = calls_of(co_await get_context());
    objects& all = *objects::of(calls);
    if (calls.records().leaves || about.id.owner == all.self()) co_return false;
    const std::shared_ptr<object_state> copy = all.add_replica(about, goal, primary);
    if (copy == nullptr) co_return false;
    if (!copy->is_here()) {
        copy->set_keepers({primary});
        try {
            // Into its own memory, because the other process's may be gone when the copy is needed.
            const std::shared_ptr<const content> bytes = co_await object_state::get(copy, false);
            inner_objects held;
            for (any_object& each : inner) held.push_back(std::move(each.state));
            copy->set_inner(*bytes, std::move(held));
        } catch (...) {
            all.read(primary, {.taken = {}, .arrived = {}, .left = {}, .dropped = {about.id}});
            throw;
        }
    }
    copy->set_keepers(about.keepers);
    co_return true;
}

/// Runs at a primary. Returns true once none of its objects depends on the leaving peer's copies.
inline task<bool> replace_object_keeper(peer_id leaving) {
    call_service& calls = calls_of(co_await get_context());
    calls.services().get<leaving_peers>()->add(leaving, *calls.members());
    co_return co_await replicas::repair(objects::of(calls));
}

inline task<std::vector<object_info>> locate_replicas(std::vector<object_id> ids) {
    call_service& calls = calls_of(co_await get_context());
    objects& all = *objects::of(calls);
    const std::shared_ptr<const mesh::view> members = calls.members();
    std::vector<object_info> found;
    for (const object_id& id : ids) {
        const std::shared_ptr<object_state> copy = all.replicas().contains(id) ? all.find(id) : nullptr;
        if (copy == nullptr || !copy->is_here()) continue;
        std::vector<peer_id> keepers;
        for (const peer_id each : copy->keepers()) {
            if (each && members->find(each) != nullptr && !includes_peer(keepers, each)) keepers.push_back(each);
        }
        if (!includes_peer(keepers, all.self())) {
            keepers.resize(std::min(keepers.size(), replicas_max));
            keepers.push_back(all.self());
        }
        found.push_back({id, copy->bytes(), as_keepers(keepers)});
    }
    co_return found;
}

// ---- the table

COVEY_INLINE void replicas::update(const object_id& id, function_ref<void(entry&)> edit) {
    const std::lock_guard lock(m_mutex);
    if (const auto at = m_all.find(id); at != m_all.end()) edit(at->second);
}

COVEY_INLINE void replicas::set_lacks_hosts(entry& of, bool lacks) noexcept {
    if (std::exchange(of.lacks_hosts, lacks) == lacks) return;
    const std::size_t logged = of.goal.warns_of_few_hosts ? 1 : 0;
    m_lacking = lacks ? m_lacking + 1 : m_lacking - 1;
    m_lacking_to_log = lacks ? m_lacking_to_log + logged : m_lacking_to_log - logged;
}

COVEY_INLINE bool replicas::add_copy(const std::shared_ptr<object_state>& copy, replica_goal goal, peer_id primary) {
    const std::lock_guard lock(m_mutex);
    const auto [at, is_new] = m_all.try_emplace(copy->id());
    entry& known = at->second;
    if (!is_new && known.address == copy.get() && !known.primary) return false;
    set_lacks_hosts(known, false);
    known = {.address = copy.get(), .state = copy, .goal = goal, .primary = primary, .held = {}};
    return true;
}

COVEY_INLINE void replicas::promote(const object_id& id) {
    update(id, [this](entry& known) {
        if (std::exchange(known.primary, {})) m_next_repair = {};
    });
}

COVEY_INLINE std::vector<peer_id> replicas::remove(const object_state& object) {
    const std::lock_guard lock(m_mutex);
    const auto at = m_all.find(object.id());
    if (at == m_all.end() || at->second.address != &object) return {};
    set_lacks_hosts(at->second, false);
    return std::move(m_all.extract(at).mapped().held);
}

COVEY_INLINE bool replicas::contains(const object_id& id) const {
    const std::lock_guard lock(m_mutex);
    return m_all.contains(id);
}

COVEY_INLINE bool replicas::empty() const {
    const std::lock_guard lock(m_mutex);
    return m_all.empty() && m_report.is_clear();
}

// ---- placing copies

struct replica_answer {
    bool is_stored = false;
    bool is_refused = false;
    std::string failure{};
};

inline task<replica_answer> ask_for_replica(peer_id who, std::shared_ptr<object_state> object, object_keepers keepers, replica_goal goal) {
    replica_answer answer;
    try {
        std::vector<any_object> inner;
        for (const std::shared_ptr<object_state>& each : object->inner()) inner.push_back({each});
        const object_info about{object->id(), object->bytes(), keepers};
        answer.is_stored = co_await remote(on(who), control_fn<keep_replica>(), object->home()->self(), about, inner, goal);
        answer.is_refused = !answer.is_stored;
    } catch (const std::exception& e) {
        answer.failure = e.what();
    }
    co_return answer;
}

COVEY_INLINE task<replicas::placement> replicas::place(std::shared_ptr<object_state> object, replica_goal goal) {
    call_service& calls = calls_of(co_await get_context());
    objects& home = *object->home();
    replicas& table = home.replicas();
    const object_id id = object->id();
    std::vector<peer_id> stored = live_keepers(*object, *calls.members()), failed, held;
    std::vector<located_peer> chosen;
    placement result;
    table.update(id, [&held](entry& known) { held = known.held; });
    // Each further round has a candidate less.
    for (bool has_changed = true; std::exchange(has_changed, false);) {
        chosen = plan_replicas(calls, id, stored, failed, goal.replicas + 1);
        std::vector<peer_id> others = ids_of(chosen);
        if (others.empty()) break;
        const object_keepers keepers = as_keepers(others);
        std::erase(others, home.self());
        std::vector<task<replica_answer>> asked;
        asked.reserve(others.size());
        for (const peer_id who : others) asked.push_back(ask_for_replica(who, object, keepers, goal));
        // Before they answer, so that the copies are also released if this is cancelled.
        table.update(id, [&others](entry& known) {
            for (const peer_id who : others) {
                if (!includes_peer(known.held, who)) known.held.push_back(who);
            }
        });
        const std::vector<replica_answer> answers = co_await when_all(std::move(asked));
        for (std::size_t i = 0; i < others.size(); ++i) {
            const peer_id who = others[i];
            const bool had_copy = includes_peer(stored, who);
            if (!answers[i].failure.empty()) result.failure = answers[i].failure;
            if (answers[i].is_stored && !had_copy) stored.push_back(who);
            if (answers[i].is_refused && !includes_peer(held, who)) table.update(id, [who](entry& known) { std::erase(known.held, who); });
            // A copy that does not answer stays until its peer is declared dead.
            if (answers[i].is_stored || (had_copy && !answers[i].is_refused)) continue;
            std::erase(stored, who);
            failed.push_back(who);
            has_changed = true;
        }
    }
    const std::vector<peer_id> keepers = chosen.empty() ? std::vector{home.self()} : ids_of(chosen);
    object->set_keepers(as_keepers(keepers));
    const bool lacks_hosts = count_hosts(chosen) <= goal.replicas;
    std::vector<peer_id> surplus;
    table.update(id, [&](entry& known) {
        std::ranges::copy_if(known.held, std::back_inserter(surplus), [&](peer_id who) { return !includes_peer(keepers, who); });
        std::erase_if(known.held, [&](peer_id who) { return includes_peer(surplus, who); });
        known.is_confirmed = result.failure.empty();
        table.set_lacks_hosts(known, lacks_hosts);
    });
    for (const peer_id who : surplus) {
        object->forget_reader(who);
        home.drop_copy(who, id);
    }
    result.stored = keepers.size() - (includes_peer(keepers, home.self()) ? 1 : 0);
    co_return result;
}

COVEY_INLINE task<std::pair<std::size_t, std::string>> replicas::add(std::shared_ptr<object_state> object, replica_goal goal) {
    co_await pending_join::wait();
    call_service& calls = calls_of(co_await get_context());
    replicas& table = object->home()->replicas();
    const std::uint64_t view = calls.members()->number;
    {
        const std::lock_guard lock(table.m_mutex);
        entry made{.address = object.get(), .state = object, .goal = goal, .primary = {}, .held = {}, .is_placing = true};
        // An actor's saved state can name the object again before the first placement has ended.
        table.m_all.try_emplace(object->id(), std::move(made));
    }
    const at_exit end_placing([&] {
        const bool is_outdated = calls.members()->number != view;
        table.update(object->id(), [&](entry& known) {
            known.is_placing = false;
            if (is_outdated || !known.is_confirmed) table.m_next_repair = {};
        });
    });
    object->home()->start_maintenance();
    placement placed = co_await place(object, goal);
    co_return std::pair(placed.stored, std::move(placed.failure));
}

COVEY_INLINE task<void> replicate(std::shared_ptr<object_state> object, unsigned count, bool warns_of_few_hosts) {
    if (count == 0) co_return;
    if (count > replicas_max) throw error(errc::bad_argument, concat({count, " object replicas requested; the maximum is ", replicas_max}));
    const auto [stored, failure] = co_await replicas::add(std::move(object), {count, warns_of_few_hosts});
    if (stored >= count) co_return;
    throw error(errc::unreachable, concat({count, " object replicas requested, ", stored,
                                           " stored: ", failure.empty() ? "no other peer is available" : failure}));
}

// ---- repairs

COVEY_INLINE task<void> replicas::repair_some(const std::vector<object_id>* ids, std::shared_ptr<objects> home, std::size_t* next,
                                              bool* has_failed) {
    constexpr std::size_t checks_in_a_row = 256;
    call_service& calls = calls_of(co_await get_context());
    replicas& table = home->replicas();
    for (std::size_t checked = 1;; ++checked) {
        std::shared_ptr<object_state> object;
        replica_goal goal;
        bool is_confirmed = false;
        {
            const std::lock_guard lock(table.m_mutex);
            if (*next == ids->size()) co_return;
            const auto at = table.m_all.find((*ids)[(*next)++]);
            if (at == table.m_all.end()) continue;
            object = at->second.state.lock();
            goal = at->second.goal;
            is_confirmed = at->second.is_confirmed;
        }
        if (checked % checks_in_a_row == 0) co_await schedule();
        if (object == nullptr || !object->is_here()) continue;
        const std::vector<peer_id> stored = live_keepers(*object, *calls.members());
        const std::vector<peer_id> chosen = ids_of(plan_replicas(calls, object->id(), stored, {}, goal.replicas + 1));
        if (chosen.empty() || (is_confirmed && as_keepers(chosen) == object->keepers())) continue;
        const placement placed = co_await place(object, goal);
        const std::lock_guard lock(table.m_mutex);
        if (!placed.failure.empty()) *has_failed = true;
    }
}

COVEY_INLINE task<bool> replicas::repair(std::shared_ptr<objects> home) {
    constexpr std::size_t max_in_flight = 4;
    replicas& table = home->replicas();
    const async_mutex::guard turn = co_await table.m_repair_turn.lock();
    std::vector<object_id> ids;
    {
        const std::lock_guard lock(table.m_mutex);
        for (const auto& [id, known] : table.m_all) {
            if (!known.primary && !known.is_placing) ids.push_back(id);
        }
    }
    std::size_t next = 0;
    bool has_failed = false;
    std::vector<task<void>> workers;
    for (std::size_t i = 0; i < std::min(max_in_flight, ids.size()); ++i) workers.push_back(repair_some(&ids, home, &next, &has_failed));
    co_await when_all(std::move(workers));
    co_return !has_failed;
}

COVEY_INLINE task<void> replicas::repair_in_background(std::shared_ptr<objects> home) {
    call_service& calls = calls_of(co_await get_context());
    bool is_complete = false;
    try {
        is_complete = co_await repair(home);
    } catch (const std::exception& e) {
        calls.env().log(log_level::warning, concat({"the replicas of objects could not be repaired: ", e.what()}));
    }
    replicas& table = home->replicas();
    const std::lock_guard lock(table.m_mutex);
    table.m_is_repairing = false;
    if (is_complete || ++table.m_attempts >= max_repair_attempts) co_return;
    table.m_next_repair = std::min(table.m_next_repair, after(calls.env().now(), std::chrono::seconds(1U << table.m_attempts)));
}

COVEY_INLINE void replicas::maintain(call_service& calls, const std::shared_ptr<objects>& home) {
    const std::uint64_t view = calls.members()->number;
    std::size_t lacking = 0, to_log = 0;
    bool repairs = false;
    {
        const std::lock_guard lock(m_mutex);
        if (std::exchange(m_checked_view, view) != view) {
            m_next_repair = {};
            m_attempts = 0;
        }
        repairs = !m_all.empty() && !m_is_repairing && m_next_repair <= calls.env().now() && !calls.records().leaves;
        if (repairs) {
            m_is_repairing = true;
            m_next_repair = never;
        }
        lacking = m_lacking;
        to_log = m_is_repairing ? 0 : m_lacking_to_log;
    }
    m_report.update(calls, lacking, to_log);
    if (repairs) calls.services().spawn_control(repair_in_background(home));
}

COVEY_INLINE task<void> replicas::hand_over(std::shared_ptr<objects> home, unique_function<bool(const object_id&)> is_needed) {
    call_service& calls = calls_of(co_await get_context());
    replicas& table = home->replicas();
    std::set<peer_id> primaries;
    {
        const std::lock_guard lock(table.m_mutex);
        if (table.m_all.empty()) co_return;
        for (const auto& [id, known] : table.m_all) primaries.insert(known.primary);
    }
    calls.services().get<leaving_peers>()->add(home->self(), *calls.members());
    std::erase_if(primaries, [&calls](peer_id who) { return calls.members()->find(who) == nullptr; });
    // A primary may be dead without anybody knowing yet. This peer then does the work itself, which a slow one merely repeats.
    const call_options options{.deadline = std::chrono::seconds(5)};
    const std::vector<peer_id> asked(primaries.begin(), primaries.end());
    if (!asked.empty()) {
        const auto answers = co_await try_on_every(options, asked, control_fn<replace_object_keeper>(), home->self());
        for (const auto& each : answers) {
            if (!each.has_value() || !each.value()) primaries.erase(each.peer);
        }
    }
    {
        const std::lock_guard lock(table.m_mutex);
        for (auto& [id, known] : table.m_all) {
            if (known.primary ? primaries.contains(known.primary) : known.is_placing) continue;
            // `is_placing` keeps `repair` away from an object that ends with this peer.
            known.is_placing = !std::exchange(known.primary, {}) && !is_needed(id);
        }
    }
    static_cast<void>(co_await repair(home));
}

// ---- finding copies

COVEY_INLINE task<std::vector<object_info>> find_replicas(std::vector<object_id> ids) {
    constexpr std::size_t asked_at_once = 4, max_rounds = 3;
    call_service& calls = calls_of(co_await get_context());
    std::vector<object_info> found;
    std::vector<peer_id> unasked;
    const std::shared_ptr<const mesh::view> members = calls.members();
    for (const member& m : members->members) {
        if (m.role() != member_role::observer) unasked.push_back(m.id());
    }
    const call_options options{.deadline = std::chrono::seconds(2)};
    for (std::size_t round = 0; round < max_rounds && !ids.empty() && !unasked.empty(); ++round) {
        if (round != 0) co_await schedule_after(std::chrono::milliseconds(200));
        std::vector<peer_id> silent;
        while (!ids.empty() && !unasked.empty()) {
            // In the order in which copies are placed.
            std::vector<located_peer> candidates = locate_peers(*calls.members(), unasked);
            for (located_peer& each : candidates) each.rank = successors::chance(each.id, ids.front());
            const std::vector<peer_id> asked = ids_of(spread_over_hosts(std::move(candidates), asked_at_once));
            if (asked.empty()) break;
            std::erase_if(unasked, [&asked](peer_id who) { return includes_peer(asked, who); });
            const auto answers = co_await try_on_every(options, asked, control_fn<locate_replicas>(), ids);
            std::set<object_id> wanted(ids.begin(), ids.end());
            for (const auto& each : answers) {
                if (!each.has_value()) {
                    silent.push_back(each.peer);
                    continue;
                }
                for (const object_info& about : each.value()) {
                    if (wanted.erase(about.id) != 0) found.push_back(about);
                }
            }
            ids.assign(wanted.begin(), wanted.end());
        }
        unasked = std::move(silent);
    }
    co_return found;
}

}  // namespace covey::detail
