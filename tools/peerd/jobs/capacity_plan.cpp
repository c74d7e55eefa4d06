#include <peerd/jobs/capacity_plan.hpp>

#include <covey/util/assert.hpp>

#include <algorithm>

namespace peerd {

void capacity_plan::amounts::add(const job_resources& needs, std::int64_t times) {
    cpus += needs.cpus * times;
    gpus += needs.gpus * times;
    memory_mib += needs.memory_mib * times;
    for (const auto& [name, each] : needs.custom) custom[name] += each * times;
}

std::int64_t capacity_plan::amounts::count(const job_resources& needs, const job_resources* only_of) const {
    const job_resources& counted = only_of != nullptr ? *only_of : needs;
    std::int64_t fitting = UINT32_MAX;
    const auto limit_by = [&fitting](std::int64_t there, std::uint32_t each, bool counts) {
        if (each != 0 && counts) fitting = std::clamp<std::int64_t>(there / each, 0, fitting);
    };
    limit_by(cpus, needs.cpus, counted.cpus != 0);
    limit_by(gpus, needs.gpus, counted.gpus != 0);
    limit_by(memory_mib, needs.memory_mib, counted.memory_mib != 0);
    for (const auto& [name, each] : needs.custom) {
        const auto found = custom.find(name);
        limit_by(found != custom.end() ? found->second : 0, each, counted.custom.contains(name));
    }
    return fitting;
}

std::int64_t capacity_plan::amounts::count(const request& wanted) const {
    const std::int64_t fitting = count(wanted.needs);
    if (wanted.per_node == 0) return std::min<std::int64_t>(fitting, wanted.count);
    return fitting >= wanted.per_node ? wanted.per_node : 0;
}

void capacity_plan::node::add(const booking& added) {
    free.add(added.needs, -std::int64_t{added.count});
    if (added.span.until_ms != job_span::never) bookings.emplace(added.span.until_ms, added);
}

capacity_plan::amounts capacity_plan::node::free_at(std::int64_t time_ms, bool is_certain) const {
    amounts then = free;
    for (const auto& [until_ms, each] : bookings) {
        if (until_ms <= time_ms && (each.span.is_certain || !is_certain)) then.add(each.needs, each.count);
    }
    return then;
}

void capacity_plan::add_node(daemon_id id, const job_resources& capacity, std::string group) {
    node& added = m_nodes[id] = {std::move(group), {}};
    added.free.add(capacity, 1);
}

void capacity_plan::book(daemon_id id, const job_resources& needs, std::uint32_t count, job_span span) {
    const auto found = m_nodes.find(id);
    if (found == m_nodes.end()) return;
    found->second.add({needs, count, span});
    for (reservation& each : m_reservations) {
        const auto claimed = each.claims.find(id);
        if (claimed == each.claims.end() || !span.may_outlast(claimed->second.at_ms)) continue;
        amounts& free = claimed->second.free;
        const std::int64_t before = free.count(each.wanted);
        free.add(needs, -std::int64_t{count});
        each.surplus -= before - free.count(each.wanted);
        COVEY_ASSERT(each.surplus >= 0);
    }
}

std::optional<capacity_plan::opening> capacity_plan::find_opening(const request& wanted, bool is_certain) const {
    std::multimap<std::int64_t, std::pair<const node*, std::int64_t>> gains;  // of places, by time
    for (const daemon_id id : wanted.nodes) {
        const node& where = m_nodes.at(id);
        amounts free = where.free;
        std::int64_t known = 0;
        const auto note = [&](std::int64_t time_ms) {
            const std::int64_t before = std::exchange(known, free.count(wanted));
            if (known != before) gains.emplace(time_ms, std::pair(&where, known - before));
        };
        note(m_now_ms);
        for (const auto& [until_ms, each] : where.bookings) {
            if (is_certain && !each.span.is_certain) continue;
            free.add(each.needs, each.count);
            note(until_ms);
        }
    }
    std::map<std::string_view, std::int64_t> totals;
    for (const auto& [time_ms, gain] : gains) {
        std::int64_t& total = totals[gain.first->group];
        total += gain.second;
        if (total >= wanted.count) return opening{time_ms, gain.first->group};
    }
    return std::nullopt;
}

/// The claim counts only on those ends that the job needs. It does without the latest jobs first, so that those which have passed it can
/// never become what it waits for. It also does without the earliest first, because they may be the ones that go on.
std::optional<capacity_plan::claim> capacity_plan::claim_on(const node& where, const request& wanted, std::int64_t at_ms) {
    const amounts idle = where.free_at(job_span::never, false);
    const std::int64_t most = idle.count(wanted);
    if (most == 0) return std::nullopt;
    amounts at_best = where.free;
    for (const auto& [until_ms, each] : where.bookings) {
        if (!each.span.is_certain) at_best.add(each.needs, each.count);
    }
    for (const auto& [until_ms, each] : where.bookings) {
        if (!each.span.is_certain || at_best.count(wanted) != 0) continue;
        at_best.add(each.needs, each.count);
        at_ms = std::max(at_ms, until_ms);
    }
    std::multimap<std::int64_t, const booking*> by_start;
    for (const auto& [until_ms, each] : where.bookings) {
        if (each.span.may_outlast(at_ms)) by_start.emplace(each.span.since_ms, &each);
    }
    const auto free_beside = [&](auto from, const auto& to) {
        amounts free = idle;
        for (; from != to; ++from) {
            const booking& each = *from->second;
            free.add(each.needs, -std::int64_t{each.count});
            if (free.count(wanted) < most) free.add(each.needs, each.count);
        }
        return free;
    };
    const amounts first = free_beside(by_start.rbegin(), by_start.rend());
    amounts free = free_beside(by_start.begin(), by_start.end());
    for (const auto kind : {&amounts::cpus, &amounts::gpus, &amounts::memory_mib}) free.*kind = std::min(free.*kind, first.*kind);
    for (const auto& [name, each] : first.custom) free.custom[name] = std::min(free.custom[name], each);
    return claim{at_ms, std::move(free)};
}

void capacity_plan::reserve(const job_record& job, const request& wanted, job_span span) {
    const std::optional<opening> certain = find_opening(wanted, true), expected = find_opening(wanted, false);
    if (certain) {
        const std::int64_t at_ms = std::max(certain->at_ms, span.since_ms);
        reservation& made = m_reservations.emplace_back(reservation{&job, wanted, -std::int64_t{wanted.count}});
        for (const daemon_id id : wanted.nodes) {
            if (m_nodes.at(id).group != certain->group) continue;
            claim own{at_ms, m_nodes.at(id).free_at(at_ms, true)};
            made.surplus += own.free.count(wanted);
            if (own.free.count(wanted) != 0) made.claims.emplace(id, std::move(own));
        }
        COVEY_ASSERT(made.surplus >= 0);
    }
    const bool is_guess = !certain || certain->at_ms > span.since_ms;
    if (is_guess) {
        span.is_certain = false;
        reservation& made = m_reservations.emplace_back(reservation{&job, wanted});
        for (const daemon_id id : wanted.nodes) {
            if (std::optional<claim> own = claim_on(m_nodes.at(id), wanted, span.since_ms)) made.claims.emplace(id, std::move(*own));
        }
    }
    const std::optional<opening>& chosen = is_guess ? expected : certain;
    if (!chosen) return;
    std::int64_t left = wanted.count;
    for (const daemon_id id : wanted.nodes) {
        node& where = m_nodes.at(id);
        if (left == 0 || where.group != chosen->group) continue;
        const std::int64_t count = std::min(left, where.free_at(span.since_ms, !is_guess).count(wanted));
        if (count != 0) where.add({wanted.needs, static_cast<std::uint32_t>(count), span});
        left -= count;
    }
}

const job_record* capacity_plan::limit(const job_resources& needs, job_span span, bool is_gang, places& allowed) const {
    const job_record* ahead = nullptr;
    for (const reservation& each : m_reservations) {
        std::int64_t surplus = each.surplus;
        for (auto& [id, count] : allowed) {
            const auto claimed = each.claims.find(id);
            if (claimed == each.claims.end() || !span.may_outlast(claimed->second.at_ms)) continue;
            amounts free = claimed->second.free;
            const std::int64_t before = free.count(each.wanted);
            if (before > surplus) {
                amounts spare = free;
                spare.add(each.wanted.needs, each.wanted.per_node != 0 ? -before : surplus - before);
                const std::int64_t fitting = spare.count(needs, &each.wanted.needs);
                if (fitting < count && ahead == nullptr) ahead = each.job;
                count = static_cast<std::uint32_t>(std::min<std::int64_t>(count, fitting));
            }
            if (!is_gang) continue;
            free.add(needs, -std::int64_t{count});
            surplus -= before - free.count(each.wanted);
        }
        std::erase_if(allowed, [](const auto& place) { return place.second == 0; });
    }
    return ahead;
}

}  // namespace peerd
