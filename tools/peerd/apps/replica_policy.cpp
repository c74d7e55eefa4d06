#include <peerd/apps/replica_policy.hpp>

#include <covey/util/assert.hpp>
#include <covey/util/backoff.hpp>

#include <algorithm>
#include <array>
#include <cmath>
#include <tuple>
#include <utility>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr replica_policy::time max_scale_down_delay = 60s;
constexpr replica_policy::time placement_time = 2s;  // for which a replica is blocked before another makes room
constexpr replica_policy::time min_idle_time = 2s;   // before a replica gives way, so that it outlasts the gap between two calls
constexpr replica_policy::time min_blocked_timeout = 5s;
constexpr replica_policy::time rollout_progress_timeout = 15min;  // enough to boot a node and copy a build
constexpr covey::util::backoff replica_backoff{1s, 16s};

}  // namespace

const char* state_name(replica_state state) noexcept {
    constexpr std::array names{"queued", "starting", "running", "unhealthy", "stopping", "ended"};
    return state <= replica_state::ended ? names[static_cast<std::size_t>(state)] : "unknown";
}

/// One step. Fresh replicas are those that may stay; stale ones serve until fresh ones are ready.
class replica_policy::round {
public:
    round(replica_policy& policy, const observation& seen, time now)
        : m_policy(policy), m_seen(seen), m_now(now), m_wanted(seen.next ? *seen.next : *seen.current) {
        const std::string displaced = std::exchange(policy.m_displaced, {});
        for (std::size_t i = 0; i < seen.replicas.size(); ++i) {
            m_has_stopping = m_has_stopping || (at(i).state == replica_state::stopping && at(i).holds_resources);
            if (at(i).state >= replica_state::stopping) continue;
            if (at(i).id == displaced) {
                policy.m_displaced = displaced;
                m_decided.stops.push_back(i);
                m_has_stopping = true;
            } else {
                (is_intact(i, m_wanted) ? m_fresh : m_stale).push_back(i);
            }
        }
        m_ready = count(m_fresh, replica_state::ready);
    }

    decision decide() {
        note_progress();
        if (!m_seen.next && m_stale.empty()) give_way();
        const std::size_t target = m_policy.demand(m_wanted, m_now);
        const bool is_on_trial = m_seen.next && m_ready == 0;
        const bool keeps_current = is_on_trial && m_seen.current && !m_policy.m_has_made_room;
        group current;
        for (const std::size_t i : std::exchange(m_stale, {})) {
            if (keeps_current && is_intact(i, *m_seen.current)) {
                current.push_back(i);
            } else {
                (at(i).state == replica_state::ready ? m_stale : m_decided.stops).push_back(i);
            }
        }
        if (keeps_current) {
            const std::size_t needed = m_policy.demand(*m_seen.current, m_now);
            while (!m_stale.empty() && m_stale.size() + count(current, replica_state::ready) > needed) stop_one(m_stale);
            const std::size_t wanted = is_handing_over() ? 0 : m_seen.load != 0 ? needed : m_seen.current->min;
            resize(current, *m_seen.current, wanted - std::min(wanted, m_stale.size()), needed);  // stale ones serve too
            m_stale.insert(m_stale.end(), current.begin(), current.end());
        }
        while (!is_on_trial && !m_stale.empty() && m_ready + m_stale.size() > target) stop_one(m_stale);
        const std::size_t surge = (target + 3) / 4;
        resize(m_fresh, m_wanted, is_on_trial ? 1 : std::min(target, target + surge - m_stale.size()), is_on_trial ? surge : target);

        m_decided.commits = m_seen.next && m_stale.empty() && m_ready >= std::max<std::size_t>(m_wanted.min, 1);
        if (!m_decided.commits) unblock();
        return std::move(m_decided);
    }

private:
    using group = std::vector<std::size_t>;

    const replica& at(std::size_t i) const { return m_seen.replicas[i]; }
    bool is_intact(std::size_t i, const goal& of) const { return at(i).version == of.version && !at(i).is_leaving && !at(i).is_degraded; }
    std::size_t count(const group& some, replica_state state) const {
        return static_cast<std::size_t>(std::count_if(some.begin(), some.end(), [&](std::size_t i) { return at(i).state == state; }));
    }

    /// A queued replica has no reason until the scheduler has tried to place it.
    bool is_blocked(std::size_t i) const { return at(i).state == replica_state::queued && !at(i).reason.empty(); }
    const replica* first_blocked() const {
        const auto found = std::ranges::find_if(m_fresh, [this](std::size_t i) { return is_blocked(i); });
        return found != m_fresh.end() ? &at(*found) : nullptr;
    }

    /// Returns true if a new replica of the current version could take the volumes back from the one on trial.
    bool is_handing_over() const {
        const bool has_state = m_wanted.may_have_state || (m_seen.current && m_seen.current->may_have_state);
        return has_state && (m_fresh.empty() || !std::ranges::all_of(m_fresh, [this](std::size_t i) { return is_blocked(i); }));
    }

    void note_progress() {
        if (m_ready > m_policy.m_max_ready) m_policy.m_progressed = m_now;
        m_policy.m_max_ready = std::max(m_policy.m_max_ready, m_ready);
        if (m_ready != 0) m_policy.m_has_made_room = false;
        if (m_has_stopping || count(m_fresh, replica_state::starting) != 0 || first_blocked() == nullptr) m_policy.m_unblocked = m_now;
    }

    /// Offers the replicas that only a past load keeps, and stops those that are wanted. Only new requests bring them back.
    void give_way() {
        const std::size_t needed = m_policy.demand(m_wanted, m_now, min_idle_time);
        for (const std::size_t i : std::exchange(m_fresh, {})) {
            const bool leaves = at(i).is_wanted && at(i).state == replica_state::ready && m_ready > needed;
            (leaves ? m_decided.stops : m_fresh).push_back(i);
            if (leaves) m_policy.m_needed_at.resize(std::min(m_policy.m_needed_at.size(), --m_ready));
        }
        std::size_t claimed = m_fresh.size() - count(m_fresh, replica_state::queued);
        for (const std::size_t i : m_fresh) {
            if (at(i).state == replica_state::ready && m_ready > needed) m_decided.spare[i] = m_ready - needed;
            if (at(i).state == replica_state::queued && ++claimed > needed) m_decided.spare[i] = 1;
        }
    }

    /// Stops one that does not serve, or else one that leaves anyway, or else one on the daemon that has most.
    void stop_one(group& some) {
        std::map<daemon_id, std::size_t> crowd;
        for (const std::size_t i : some) ++crowd[at(i).daemon];
        const auto rank = [&](std::size_t i) {
            return std::tuple(at(i).state == replica_state::queued, at(i).state != replica_state::ready, at(i).is_leaving,
                              crowd[at(i).daemon], i);
        };
        const auto chosen = std::max_element(some.begin(), some.end(), [&](std::size_t a, std::size_t b) { return rank(a) < rank(b); });
        m_decided.stops.push_back(*chosen);
        some.erase(chosen);
    }

    void resize(group& some, const goal& of, std::size_t min, std::size_t max) {
        COVEY_ASSERT(min <= max && max <= of.max);
        while (some.size() > max) stop_one(some);
        if (count(some, replica_state::ready) >= std::max<std::size_t>(max, 1)) m_policy.m_failures.erase(of.version);
        if (some.size() < min && m_policy.may_start(of.version, m_seen.load != 0, m_now))
            m_decided.starts.insert(m_decided.starts.end(), min - some.size(), of.version);
    }

    /// Frees resources for a fresh replica that finds none, or gives up. A version that has never been ready gets those of one replica.
    void unblock() {
        if (m_seen.next && m_now - m_policy.m_progressed > m_wanted.ready_limit + rollout_progress_timeout)
            m_decided.failure = "no further replica became ready; see peerd ps and peerd app logs";
        const time blocked = m_now - m_policy.m_unblocked;
        const replica* const queued = first_blocked();
        if (blocked < placement_time || queued == nullptr) return;
        const obstacle cause = queued->waits_for;
        if (cause == obstacle::new_node && blocked < m_wanted.ready_limit) return;
        const bool is_hopeless = cause == obstacle::no_such_machine;
        const bool has_enough = m_ready >= std::max<std::size_t>(m_wanted.min, 1);
        std::erase_if(m_stale, [&](std::size_t i) {
            const bool helps = !is_hopeless && !m_policy.m_has_made_room && (at(i).holds_resources || has_enough);
            return at(i).state == replica_state::queued || !(helps || at(i).is_leaving);
        });
        if (!m_stale.empty()) {
            stop_one(m_stale);
            m_policy.m_displaced = at(m_decided.stops.back()).id;
            m_policy.m_has_made_room = true;
            m_policy.m_unblocked = m_now;
        } else if (m_seen.next && cause != obstacle::new_node && blocked >= min_blocked_timeout &&
                   (is_hopeless || blocked >= m_wanted.ready_limit)) {
            m_decided.failure = "cannot place a replica: " + queued->reason;
        }
    }

    replica_policy& m_policy;
    const observation& m_seen;
    const time m_now;
    const goal& m_wanted;
    group m_fresh;
    group m_stale;
    std::size_t m_ready = 0;  // of the fresh ones
    bool m_has_stopping = false;
    decision m_decided;
};

void replica_policy::on_failure(std::uint64_t version, std::uint64_t rollout, bool was_ready, const std::string& cause, time now) {
    if (rollout != 0) m_causes.emplace(rollout, cause);
    failed_starts& failures = m_failures[version];
    if (!was_ready) ++failures.count;
    failures.last = now;
}

/// Waiting requests shorten the pause after a failure.
bool replica_policy::may_start(std::uint64_t version, bool has_load, time now) const {
    const auto found = m_failures.find(version);
    if (found == m_failures.end() || (has_load && found->second.count == 0)) return true;
    return now - found->second.last >= replica_backoff.at(has_load ? 0 : found->second.count / 2);
}

void replica_policy::note_load(const observation& seen, time now) {
    const goal& wanted = seen.next ? *seen.next : *seen.current;
    const double weight = std::min(1.0, std::chrono::duration<double>(now - m_last_step.value_or(now)).count());
    m_mean_load += (static_cast<double>(seen.load) - m_mean_load) * weight;
    // The mean hides short bursts, and the margin keeps a load at the limit from adding a replica.
    const double busy = std::min(m_mean_load, static_cast<double>(seen.load)) / wanted.concurrency - 0.1;
    auto needed = static_cast<std::size_t>(std::clamp(std::ceil(busy), 0.0, static_cast<double>(wanted.max)));
    std::size_t live = 0;
    bool is_starting = false;
    for (const replica& each : seen.replicas) {
        if (each.state < replica_state::stopping) ++live;
        const auto failures = m_failures.find(each.version);
        const bool keeps_failing = failures != m_failures.end() && failures->second.count != 0;
        is_starting = is_starting || (each.state == replica_state::starting && !keeps_failing);
    }
    if (wanted.is_lazy && live == 0) m_needed_at.clear();
    if (seen.load != 0 || seen.had_requests || seen.next || is_starting) needed = std::max<std::size_t>(needed, 1);
    if (!m_last_step) needed = std::max(needed, live);
    m_needed_at.resize(std::max(m_needed_at.size(), needed));
    std::fill_n(m_needed_at.begin(), needed, now);
    m_last_step = now;
}

std::size_t replica_policy::demand(const goal& of, time now, time memory) const {
    const time delay = of.idle == 0s ? max_scale_down_delay : std::min(of.idle, max_scale_down_delay);
    std::size_t count = of.idle == 0s ? 1 : 0;
    while (count < m_needed_at.size() && now - m_needed_at[count] < std::min(count == 0 ? of.idle : delay, memory)) ++count;
    return std::clamp(count, of.min, of.max);
}

replica_policy::decision replica_policy::step(const observation& seen, time now) {
    if (std::exchange(m_rollout, seen.rollout) != seen.rollout || !m_last_step) {
        m_max_ready = 0;
        m_progressed = m_unblocked = now;
        m_has_made_room = false;
        m_displaced.clear();
    }
    std::erase_if(m_causes, [&](const auto& each) { return each.first != seen.rollout; });
    std::erase_if(m_failures, [&](const auto& each) { return !seen.current || each.first != seen.current->version; });
    decision decided;
    if (!m_causes.empty()) {
        decided.failure = m_causes.begin()->second;
    } else if (seen.current || seen.next) {
        note_load(seen, now);
        decided = round(*this, seen, now).decide();
    } else {
        for (std::size_t i = 0; i < seen.replicas.size(); ++i) {
            if (seen.replicas[i].state < replica_state::stopping) decided.stops.push_back(i);
        }
    }
    return decided;
}

}  // namespace peerd
