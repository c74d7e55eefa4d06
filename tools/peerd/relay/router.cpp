#include <peerd/relay/router.hpp>

#include <covey/util/assert.hpp>

#include <algorithm>

namespace peerd::relaying {

router::ticket::ticket(router& routes, activity& owner, std::optional<std::uint64_t> key)
    : m_router(routes), m_owner(owner), m_wish{key, std::nullopt, {}} {
    routes.integrate_load();
    m_entry = routes.m_owners.insert(routes.m_owners.end(), &owner);
    ++routes.m_total_requests;
}

router::ticket::~ticket() {
    release();
    m_router.integrate_load();
    m_router.m_owners.erase(m_entry);
}

void router::ticket::acquire() {
    const bool is_retry = m_replica != nullptr;
    release();
    std::list<ticket*>& queue = m_router.m_queue;
    // A router that is not about to run has served every waiting request that it can.
    const bool has_capacity = m_router.find_candidates();
    if ((queue.empty() || !m_router.is_woken()) && (has_capacity || is_session()) && m_router.assign(*this)) return;
    if (queue.empty() && m_router.m_on_demand && !(has_capacity && is_session())) m_router.m_on_demand();
    if (!is_retry && queue.size() >= m_router.m_options.max_waiting) return;
    m_queued = queue.insert(is_retry ? queue.begin() : queue.end(), this);
    if (m_router.m_is_refusing) m_router.wake();
}

void router::ticket::announce(std::uint64_t key, session_event event) {
    COVEY_ASSERT(m_replica != nullptr && !m_announcement);
    if (key == m_wish.key) return;
    const std::uint64_t replica = route_hash(m_replica->id());
    m_router.m_sessions.announce(key, replica, event);
    if (m_router.m_sessions.is_awaited(key, replica))
        m_announcement = m_router.m_announcements.insert(m_router.m_announcements.end(), {this, key, replica});
}

void router::ticket::release() noexcept {
    if (m_queued) m_router.m_queue.erase(*m_queued);
    m_queued.reset();
    if (m_announcement) m_router.m_announcements.erase(*m_announcement);
    m_announcement.reset();
    if (m_replica == nullptr) return;
    std::exchange(m_replica, nullptr)->remove_request(m_request);
    if (!m_router.m_queue.empty() || !m_router.m_removed.empty()) m_router.wake();
}

router::router(reactor& loop, offer_table& offers, std::function<void()> on_demand, const route_options& options)
    : activity(loop),
      m_offers(offers),
      m_on_demand(std::move(on_demand)),
      m_options(options),
      m_key(options.key, options.app),
      m_sessions(*this, offers),
      m_metrics(options.app),
      m_last_change(loop.now()) {}

void router::set_options(const route_options& options) {
    m_key = route_key(options.key, options.app);
    if (options.access.needs_token && options.access.tokens != m_options.access.tokens) {
        ++m_token_changes;
        for (activity* const each : m_owners) each->wake();
    }
    m_options = options;
    wake();
}

void router::set_replicas(const std::vector<replica_address>& replicas) {
    std::map<std::string_view, const replica_address*> added;
    for (const replica_address& each : replicas) {
        if (!each.only_has_sessions || m_key.has_sessions()) added[each.id] = &each;
    }
    m_removed.reserve(m_removed.size() + m_listed.size());
    m_listed.reserve(replicas.size());
    for (listed_replica& each : m_listed) {
        if (const auto found = added.find(each.replica->id()); found != added.end())
            each.only_has_sessions = found->second->only_has_sessions;
    }
    std::erase_if(m_listed, [&](const listed_replica& each) {
        const auto found = added.find(each.replica->id());
        if (found == added.end() || found->second->hop.address != each.replica->hop()) {
            m_removed.push_back(each.replica);
            m_sessions.remove(each.hash);
            return true;
        }
        each.replica->set_secret(found->second->hop.secret);
        added.erase(found);
        return false;
    });
    for (const auto& [id, address] : added) {
        upstream& replica = loop().spawn<upstream>(m_offers, *address, *this);
        m_listed.push_back({&replica, route_hash(id), false, address->only_has_sessions});
        m_sessions.add(route_hash(id), replica);
        m_has_bare_root = false;
        replica.set_secret(address->hop.secret);
    }
    wake();
}

void router::set_refusing(bool is_refusing) noexcept {
    m_is_refusing = is_refusing;
    wake();
}

void router::shut_down() noexcept {
    for (activity* each : m_owners) each->finish();
    for (const listed_replica& each : m_listed) each.replica->finish();
    for (upstream* each : m_removed) each->finish();
    finish();
}

port_load router::load() {
    integrate_load();
    port_load result{.in_flight = m_owners.size() - m_queue.size(),
                     .waiting = m_queue.size(),
                     .requests = m_total_requests,
                     .retries = m_counts.retries,
                     .failures = m_counts.failures,
                     .request_seconds = m_request_seconds,
                     .replicas = {}};
    const auto add = [&](const upstream& each) { result.replicas.push_back({each.id(), each.in_flight(), !each.is_usable()}); };
    for (const listed_replica& each : m_listed) add(*each.replica);
    for (const upstream* each : m_removed) add(*each);
    return result;
}

bool router::has_usable_replica() const noexcept {
    return std::any_of(m_listed.begin(), m_listed.end(),
                       [](const listed_replica& each) { return !each.only_has_sessions && each.replica->is_usable(); });
}

void router::step() {
    std::erase_if(m_removed, [](upstream* each) {
        each->close_idle();
        if (each->in_flight() == 0) each->finish();
        return each->in_flight() == 0;
    });
    for (listed_replica& each : m_listed) {
        const bool is_usable = each.replica->is_usable();
        if (std::exchange(each.was_usable, is_usable) && !is_usable && m_on_demand) m_on_demand();
    }
    m_sessions.advance();
    end_announcements();
    bool has_capacity = find_candidates();
    const bool refuses = m_is_refusing && m_candidates.empty();
    for (auto next = m_queue.begin(); next != m_queue.end() && (has_capacity || refuses || m_key.has_sessions());) {
        ticket& request = **next++;
        const bool is_assigned = (has_capacity || request.is_session()) && assign(request);
        if (!is_assigned && (!refuses || (request.is_session() && find_holder(*request.m_wish.key) != nullptr))) continue;
        m_queue.erase(*request.m_queued);
        request.m_queued.reset();
        request.m_owner.wake();
        has_capacity = find_candidates();
    }
}

void router::end_announcements() {
    std::erase_if(m_announcements, [this](const announcement& each) {
        if (m_sessions.is_awaited(each.key, each.replica)) return false;
        each.request->m_announcement.reset();
        each.request->m_owner.wake();
        return true;
    });
}

bool router::is_full(const upstream& replica) const noexcept {
    return m_options.max_in_flight != 0 && replica.in_flight() >= m_options.max_in_flight;
}

bool router::find_candidates() {
    m_candidates.clear();
    m_candidate_replicas.clear();
    bool has_capacity = false;
    for (const listed_replica& each : m_listed) {
        if (each.only_has_sessions || !each.replica->is_usable()) continue;
        m_candidates.push_back({each.hash, each.replica->in_flight(), is_full(*each.replica)});
        m_candidate_replicas.push_back(each.replica);
        has_capacity |= !m_candidates.back().is_full;
    }
    return has_capacity;
}

/// A session outlasts a pause of its machine, so its requests wait until that counts as lost.
std::optional<upstream*> router::find_holder(std::uint64_t key) {
    const std::optional<std::uint64_t> name = m_sessions.find(key);
    if (!name) return std::nullopt;
    const auto found = std::find_if(m_listed.begin(), m_listed.end(), [&](const listed_replica& each) { return each.hash == *name; });
    if (found == m_listed.end() || found->replica->is_ejected() || found->replica->is_lost()) return nullptr;
    if (found->replica->is_usable()) return found->replica;
    wake_by(loop().now() + 100ms);
    return std::nullopt;
}

bool router::assign(ticket& request) {
    COVEY_ASSERT(request.m_replica == nullptr);
    upstream* replica = nullptr;
    if (request.is_session()) {
        const std::optional<upstream*> holder = find_holder(*request.m_wish.key);
        if (!holder || (*holder != nullptr && is_full(**holder))) return false;
        replica = *holder;
    }
    if (replica == nullptr) {
        const std::optional<std::size_t> chosen = m_policy.choose(m_candidates, request.m_wish);
        if (!chosen) return false;
        replica = m_candidate_replicas[*chosen];
        request.m_wish.avoided = m_candidates[*chosen].id;
        if (request.is_session()) m_sessions.assign(*request.m_wish.key, m_candidates[*chosen].id);
    }
    request.m_request = replica->add_request(request.m_owner);
    request.m_replica = replica;
    return true;
}

void router::integrate_load() noexcept {
    const std::chrono::duration<double> passed = loop().now() - std::exchange(m_last_change, loop().now());
    m_request_seconds += passed.count() * static_cast<double>(m_owners.size());
}

}  // namespace peerd::relaying
