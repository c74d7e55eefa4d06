#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/mesh/view.hpp>
#include <covey/object/detail/drain.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/impl/loans.ipp>
#include <covey/task/schedule.hpp>

#include <unistd.h>

#include <algorithm>
#include <list>
#include <new>
#include <optional>
#include <utility>

namespace covey::detail {

// ---- what other peers call

inline task<std::vector<object_id>> tell_references(context& ctx, reference_news news) {
    co_return objects::of(calls_of(co_await get_context()))->read(ctx.caller(), news);
}

// ---- handles

COVEY_INLINE objects::objects(call_service& calls)
    : m_calls(&calls), m_here(calls.self()), m_maintenance(calls.services().add_maintenance([this] { maintain(); })) {}

COVEY_INLINE const std::shared_ptr<objects>& objects::of(call_service& calls) { return calls.services().get<objects>(); }

/// What is left of a peer that has closed in a process that goes on: others may still read its memory.
struct left_mapped {
    std::map<peer_id, process_watch> by;
    holders kept;

    bool has_ended() const noexcept {
        return std::all_of(by.begin(), by.end(), [](const auto& each) { return each.second.has_ended(); });
    }
    /// Keeps it until these processes have ended. Looks at those before.
    static void keep(left_mapped more) noexcept {
        static std::mutex mutex;
        static std::list<left_mapped> all;
        std::list<left_mapped> ended;  // destroyed without the mutex
        const std::lock_guard lock(mutex);
        for (auto at = all.begin(); at != all.end();) {
            const auto next = std::next(at);
            if (at->has_ended()) ended.splice(ended.end(), all, at);
            at = next;
        }
        if (!more.by.empty()) all.push_back(std::move(more));
    }
};

COVEY_INLINE void objects::on_close() noexcept {
    left_mapped left;
    const at_exit keep_left([&left] { left_mapped::keep(std::move(left)); });
    std::map<std::uint64_t, loan> lent;
    m_replicas.on_close();
    const std::lock_guard lock(m_mutex);
    m_calls = nullptr;
    std::erase_if(m_mapping, [](const auto& each) { return each.second.has_ended(); });
    left = {std::exchange(m_mapping, {}), std::exchange(m_holders, {})};
    lent.swap(m_lent);
}

COVEY_INLINE std::shared_ptr<object_state> objects::enter(const object_info& about) {
    std::shared_ptr<object_state> state = m_all.find(about.id);
    if (state != nullptr) {
        // It may have been replicated since this peer's first handle was written.
        if (about.keepers[1] && about.id.owner != m_here && !state->keepers()[1]) state->set_keepers(about.keepers);
        return state;
    }
    state = object_state::make(shared_from_this(), about);
    m_all.set(state);
    return state;
}

template <class Content>
std::shared_ptr<object_state> objects::add_new(std::shared_ptr<const Content> all, std::size_t bytes) {
    const std::lock_guard lock(m_mutex);
    if (m_calls == nullptr) throw error(errc::shut_down, "this peer has left the mesh");
    const object_info about{.id = {m_here, ++m_last}, .bytes = bytes, .keepers = {m_here}};
    const auto state = object_state::make(shared_from_this(), about, std::move(all));
    m_all.set(state);
    return state;
}

COVEY_INLINE std::shared_ptr<object_state> objects::add(std::shared_ptr<const content> all) {
    const bool is_in_store = all->memory.in_store != nullptr;
    const std::size_t bytes = all->memory.bytes;
    std::shared_ptr<object_state> state = add_new(std::move(all), bytes);
    if (is_in_store) residents::of_process().use(state);
    return state;
}
COVEY_INLINE std::shared_ptr<object_state> objects::add(std::shared_ptr<const distant_content> all, std::size_t bytes) {
    return add_new(std::move(all), bytes);
}

COVEY_INLINE std::shared_ptr<object_state> objects::add_copy(const object_info& about, peer_id owner) {
    std::shared_ptr<object_state> copy;
    const std::lock_guard lock(m_mutex);
    if (m_calls == nullptr) throw error(errc::shut_down, "this peer has left the mesh");
    copy = m_copies.find(about.id);
    if (copy != nullptr) return copy;
    copy = object_state::make(shared_from_this(), about);
    m_copies.set(copy);
    m_holders.take(owner, about.id, copy);
    has_news();
    return copy;
}

COVEY_INLINE std::shared_ptr<object_state> objects::add_replica(const object_info& about, replica_goal goal, peer_id primary) {
    std::shared_ptr<object_state> copy;  // which must not end under the mutex
    const std::lock_guard lock(m_mutex);
    if (m_calls == nullptr) throw error(errc::shut_down, "this peer has left the mesh");
    copy = m_copies.find(about.id);
    if (copy == nullptr) {
        copy = object_state::make(shared_from_this(), about);
        m_copies.set(copy);
    }
    if (!m_replicas.add_copy(copy, goal, primary)) return nullptr;
    m_holders.take(primary, about.id, copy);
    has_news();
    return copy;
}

COVEY_INLINE void objects::start_maintenance() {
    const std::lock_guard lock(m_mutex);
    has_news();
}

COVEY_INLINE unique_function<bool(const object_id&)> objects::referenced_by_others() const {
    const std::lock_guard lock(m_mutex);
    std::set<object_id> referenced;
    for (const auto& [id, by] : m_holders.all()) {
        if (std::ranges::any_of(by, [this](peer_id who) { return who != m_here; })) referenced.insert(id);
    }
    return [ids = std::move(referenced), may_come = m_holders.has_sent()](const object_id& id) { return may_come || ids.contains(id); };
}

COVEY_INLINE void objects::remember(const object_state& object, std::shared_ptr<const recipe> how) {
    if (how == nullptr) return;
    const std::shared_ptr<object_state> kept =
        object.id().owner == m_here ? find(object.id()) : add_copy(object.about(), object.id().owner);
    if (kept != nullptr) kept->set_made_by(std::move(how));
}

COVEY_INLINE std::shared_ptr<object_state> objects::revive(const object_info& about, std::shared_ptr<const recipe> how) {
    std::shared_ptr<object_state> state;
    const std::lock_guard lock(m_mutex);
    state = find_kept(about.id);
    if (state != nullptr) return state;
    state = object_state::make(shared_from_this(), object_info{about.id, about.bytes, {m_here}});
    state->set_made_by(std::move(how));
    (about.id.owner == m_here ? m_all : m_copies).set(state);
    return state;
}

COVEY_INLINE void objects::drop_copy(peer_id at, const object_id& id) {
    const std::lock_guard lock(m_mutex);
    if (m_calls == nullptr) return;
    m_borrowings.drop(at, id);
    has_news();
}

COVEY_INLINE std::shared_ptr<object_state> objects::find(const object_id& id) const {
    const std::lock_guard lock(m_mutex);
    std::shared_ptr<object_state> copy = m_copies.find(id);
    return copy != nullptr ? copy : m_all.find(id);
}

COVEY_INLINE std::shared_ptr<object_state> objects::find_kept(const object_id& id) const {
    return id.owner == m_here ? m_all.find(id) : m_copies.find(id);
}

COVEY_INLINE std::pair<peer_id, std::uint64_t> objects::send(std::shared_ptr<const object_state> object) {
    const std::lock_guard lock(m_mutex);
    if (m_calls == nullptr) throw error(errc::shut_down, "the peer that has this object has left the mesh");
    const std::uint64_t number = m_holders.send(std::move(object), m_calls->env().now());
    has_news();
    return {m_here, number};
}

COVEY_INLINE std::shared_ptr<object_state> objects::receive(const object_info& about, peer_id sender, std::uint64_t number) {
    holders::references released;
    std::shared_ptr<object_state> state;  // which must not end under the mutex
    const std::lock_guard lock(m_mutex);
    state = enter(about);
    if (m_calls == nullptr) return state;
    if (sender == m_here) {
        m_holders.arrived(number, released);
    } else if (about.id.owner == m_here) {
        m_borrowings.arrived(sender, number);
    } else {
        m_borrowings.came(about, sender, number);
    }
    has_news();
    return state;
}

COVEY_INLINE std::shared_ptr<object_state> objects::receive(const object_info& about, std::shared_ptr<const void> within) {
    holders::references released;
    std::shared_ptr<object_state> state;
    const std::lock_guard lock(m_mutex);
    state = enter(about);
    if (m_calls == nullptr || about.id.owner == m_here) return state;
    m_borrowings.came(about, std::move(within), released);
    has_news();
    return state;
}

COVEY_INLINE void objects::leave(const object_state& object) noexcept {
    holders::references released;
    const std::lock_guard lock(m_mutex);
    const std::vector<peer_id> held = m_replicas.remove(object);
    const bool is_last_handle = !m_copies.erase(object) && m_all.erase(object);  // else a copy, or another handle has come meanwhile
    if (m_calls == nullptr || (!is_last_handle && held.empty())) return;
    try {
        for (const peer_id keeper : held) m_borrowings.drop(keeper, object.id());
        if (is_last_handle && object.id().owner != m_here) {
            m_borrowings.left(object.id(), released);
        } else if (held.empty()) {
            for (const peer_id keeper : object.keepers()) {
                if (keeper && keeper != m_here) m_borrowings.drop(keeper, object.id());
            }
        }
        has_news();
    } catch (const std::bad_alloc&) {
        m_tells = false;  // with the next news
    }
}

// ---- news

COVEY_INLINE std::vector<object_id> objects::read(peer_id from, const reference_news& news) {
    std::vector<object_id> missing;
    std::vector<std::shared_ptr<object_state>> no_readers;
    holders::references released;
    const std::unique_lock lock(m_mutex);
    for (const object_id& id : news.taken) {
        if (std::shared_ptr<object_state> state = find_kept(id)) {
            m_holders.take(from, id, std::move(state));
            if (id.owner != m_here) m_replicas.promote(id);
        } else {
            missing.push_back(id);
        }
    }
    for (const std::uint64_t number : news.arrived) m_holders.arrived(number, released);
    for (const object_id& id : news.left) {
        m_holders.leave(from, id, released);
        if (std::shared_ptr<object_state> state = find_kept(id)) {
            state->forget_reader(from);
            no_readers.push_back(std::move(state));
        }
    }
    for (const object_id& id : news.dropped) m_holders.leave(from, id, released);
    has_news();
    return missing;
}

COVEY_INLINE void objects::has_news() {
    if (m_calls == nullptr) return;
    if (!m_is_maintenance_due && !(m_holders.empty() && m_borrowings.empty() && m_lent.empty() && m_replicas.empty())) {
        m_is_maintenance_due = true;
        m_maintenance.schedule(maintenance_period);
    }
    if (m_borrowings.has_orphans()) {
        const service_host::shutdown_guard searching(m_calls->services());
        if (searching) m_calls->services().spawn_control(relocate(shared_from_this(), m_borrowings.take_orphans()));
    }
    if (m_tells || !m_borrowings.has_news()) return;
    const service_host::shutdown_guard busy(m_calls->services());  // a handle may go on any thread, also while the peer ends
    if (!busy) return;
    m_tells = true;
    m_calls->services().spawn_control(tell_news(shared_from_this()));
}

COVEY_INLINE task<void> objects::tell_news(std::shared_ptr<objects> self) {
    try {
        co_await schedule();  // more may come together with the first
    } catch (const stopped&) {}
    call_service& calls = calls_of(co_await get_context());
    const std::lock_guard lock(self->m_mutex);
    self->m_tells = false;
    for (const peer_id to : self->m_borrowings.waiting()) {
        if (self->m_told.insert(to).second) calls.services().spawn_control(tell(self, to));
    }
}

COVEY_INLINE task<void> objects::tell(std::shared_ptr<objects> self, peer_id to) {
    call_service& calls = calls_of(co_await get_context());
    for (int failures = 0;;) {
        std::optional<reference_news> news;
        {
            const std::lock_guard lock(self->m_mutex);
            if (!calls.is_closed()) news = self->m_borrowings.next(to);
            if (!news) {
                self->m_told.erase(to);
                co_return;
            }
        }
        std::vector<object_id> missing;
        bool is_told = false, is_stopped = false;
        try {
            missing =
                co_await remote(on(to, {.deadline = std::chrono::seconds(10), .idempotent = true}), control_fn<tell_references>(), *news);
            is_told = true;
            failures = 0;
        } catch (const std::exception&) {
            // Whether that peer is gone the membership says.
        } catch (const stopped&) {
            is_stopped = true;
        }
        {
            holders::references released;
            const std::lock_guard lock(self->m_mutex);
            if (is_told) {
                self->m_borrowings.told(to, *news, missing, released);
                if (!missing.empty()) self->has_news();
            } else {
                self->m_borrowings.not_told(to, *news);
            }
        }
        if (is_told) continue;
        try {
            if (is_stopped) throw stopped{};
            co_await schedule_after(retry_pause(++failures, calls.env().random()));
        } catch (const stopped&) {
            const std::lock_guard lock(self->m_mutex);
            self->m_told.erase(to);
            co_return;
        }
    }
}

// ---- before it leaves

COVEY_INLINE std::vector<std::shared_ptr<object_state>> objects::find_needed(const mesh::view& members, bool& may_come) {
    std::vector<std::shared_ptr<object_state>> all;
    const std::lock_guard lock(m_mutex);
    may_come = m_calls != nullptr && m_holders.has_sent();
    if (m_calls == nullptr) return all;
    const auto is_another = [&](peer_id who) { return who && who != m_here && members.find(who) != nullptr; };
    for (const auto& [id, by] : m_holders.all()) {
        const bool is_needed =
            std::any_of(by.begin(), by.end(), [&, owner = id.owner](peer_id who) { return who != owner && is_another(who); });
        if (!is_needed || m_handed_over.contains(id)) continue;
        std::shared_ptr<object_state> state = find_kept(id);
        if (state == nullptr) continue;
        if (const std::shared_ptr<const content> here = state->here(); here != nullptr && here->is_bound) continue;
        const object_keepers keepers = state->keepers();
        if (!state->is_remembered() && std::any_of(keepers.begin(), keepers.end(), is_another)) continue;
        m_handed_over.insert(id);
        all.push_back(std::move(state));
    }
    return all;
}

// ---- who is gone

COVEY_INLINE void objects::maintain() {
    memory_place::forget_maps();
    m_replicas.maintain(*m_calls, shared_from_this());
    holders::references released;
    const std::shared_ptr<const mesh::view> members = m_calls->members();  // the membership has a lock of its own
    const std::set<std::uint64_t> renewed = m_calls->services().get<loan_renewals>()->take();
    const std::lock_guard lock(m_mutex);
    m_is_maintenance_due = false;
    // Who is no member may be one that this peer has not heard of yet, so it is looked for twice.
    std::vector<peer_id> known = m_holders.peers();
    const std::vector<peer_id> keepers = m_borrowings.peers();
    known.insert(known.end(), keepers.begin(), keepers.end());
    std::set<peer_id> missing;
    for (const peer_id who : known) {
        if (members->find(who) != nullptr) continue;
        if (m_missing.contains(who)) lose(who);
        missing.insert(who);
    }
    m_missing = std::move(missing);
    reconcile(*members, keepers);
    m_borrowings.expire(m_calls->env().now());
    m_holders.look_around(m_calls->env().now(), released, members->is_split_suspected);
    for (auto at = m_lent.begin(); at != m_lent.end();) {
        const auto next = std::next(at);
        if (renewed.contains(at->first)) at->second.until = std::max(at->second.until, after(m_calls->env().now(), loan_term));
        if (at->second.until <= m_calls->env().now()) {
            released.push_back(std::make_shared<loan>(std::move(at->second)));
            m_lent.erase(at);
        }
        at = next;
    }
    has_news();
}

COVEY_INLINE void objects::reconcile(const mesh::view& members, const std::vector<peer_id>& keepers) {
    for (const peer_id who : m_holders.lost()) {
        if (members.find(who) != nullptr) m_holders.found(who);
    }
    for (const peer_id who : m_borrowings.lost()) {
        if (members.find(who) != nullptr) m_borrowings.found(who);
    }
    // A keeper that declared this peer dead takes it back only after one of the two has begun a new epoch.
    const std::map<peer_id, epoch_t> before = std::exchange(m_epochs, {});
    const auto has_rejoined = [&](const member& m) {
        const auto known = before.find(m.id());
        m_epochs[m.id()] = m.epoch();
        return m.epoch() != (known != before.end() ? known->second : 1);
    };
    const bool was_away = has_rejoined(members.members.front());
    for (const peer_id who : keepers) {
        const member* const keeper = members.find(who);
        if ((keeper != nullptr && has_rejoined(*keeper)) || was_away) m_borrowings.renew(who);
    }
}

COVEY_INLINE void objects::lose(peer_id who) {
    if (m_borrowings.has_to_do_with(who) && m_buried.insert(who).second) m_calls->services().spawn_control(bury(shared_from_this(), who));
    const auto mapping = m_mapping.find(who);
    if (mapping != m_mapping.end() && !mapping->second.has_ended()) return;  // it lives, and may be reading
    if (mapping != m_mapping.end()) m_mapping.erase(mapping);
    m_holders.lose(who, m_calls->env().now());
}

COVEY_INLINE task<void> objects::bury(std::shared_ptr<objects> self, peer_id who) {
    std::vector<peer_id> heirs;
    try {
        heirs = co_await find_heirs(self, who);
    } catch (const stopped&) {}
    holders::references released;
    const std::lock_guard lock(self->m_mutex);
    self->m_buried.erase(who);
    self->m_borrowings.lose(who, heirs, released);
    self->has_news();
}

COVEY_INLINE task<void> objects::relocate(std::shared_ptr<objects> self, std::vector<object_id> ids) {
    const std::vector<object_info> found = co_await find_replicas(ids);
    std::vector<std::shared_ptr<object_state>> handles;  // which must not end under the mutex
    holders::references released;
    const std::lock_guard lock(self->m_mutex);
    for (const object_info& about : found) {
        self->m_borrowings.relocate(about);
        if (handles.emplace_back(self->m_all.find(about.id)) != nullptr) handles.back()->set_keepers(about.keepers);
    }
    for (const object_id& id : ids) self->m_borrowings.end_search(id, released);
    self->has_news();
}

COVEY_INLINE bool objects::let_map(peer_id reader, std::int32_t process) {
    if (process == 0 || process == ::getpid()) return false;  // a peer in this very process never ends
    const std::lock_guard lock(m_mutex);
    const auto at = m_mapping.find(reader);
    if (at != m_mapping.end()) return true;
    // lose() does not see a reader that ended while it held nothing.
    std::erase_if(m_mapping, [](const auto& each) { return each.second.has_ended(); });
    process_watch watch(process);
    if (!watch) return false;
    m_mapping.emplace(reader, std::move(watch));
    return true;
}

COVEY_INLINE std::uint64_t objects::lend(std::shared_ptr<const void> all, std::shared_ptr<const void> keeper) {
    const std::lock_guard lock(m_mutex);
    if (m_calls == nullptr) throw error(errc::shut_down, "this peer has left the mesh");
    const std::uint64_t number = m_calls->env().random();
    m_lent[number] = {std::move(all), std::move(keeper), after(m_calls->env().now(), loan_term)};
    has_news();
    return number;
}

COVEY_INLINE bool objects::end_loan(std::uint64_t number) {
    decltype(m_lent)::node_type ended;  // destroyed without the mutex
    const std::lock_guard lock(m_mutex);
    ended = m_lent.extract(number);
    return !ended.empty();
}

COVEY_INLINE bool objects::may_be_mapping(peer_id reader) const {
    const std::lock_guard lock(m_mutex);
    const auto at = m_mapping.find(reader);
    return at != m_mapping.end() && !at->second.has_ended();
}

COVEY_INLINE bool objects::let_go(const object_id& id) const {
    memory_place::forget_maps();
    if (id.owner == m_here) return true;  // it has not mapped its own
    std::shared_ptr<object_state> object;
    {
        const std::lock_guard lock(m_mutex);
        object = m_all.find(id);
    }
    return object == nullptr || object->let_go();  // without the mutex: what goes may have handles within
}

inline task<void> start_drain(call_service& calls) { return objects::of(calls)->on_drain(); }
inline const bool announces_objects = drain_objects.exchange(&start_drain) == nullptr;

}  // namespace covey::detail
