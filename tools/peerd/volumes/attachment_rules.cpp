#include <peerd/volumes/attachment_rules.hpp>

#include <covey/durable/detail/volume_rules.hpp>

#include <algorithm>

namespace peerd {

namespace {

using covey::durable::detail::is_within;

bool claims_overlap(const volume_claim& one, const volume_claim& other) {
    return one.volume == other.volume && covey::durable::detail::folders_overlap(one.folder, other.folder);
}

/// How a claimant stands to another, from the best to the worst.
enum class claim_relation : std::uint8_t { apart, joins, excludes, displaces };

class claim_judge {
public:
    claim_judge(const claimant& next, const std::deque<claimant>& all, const daemon_oracle& daemons)
        : m_next(next), m_all(all), m_daemons(daemons) {
        m_verdict.is_spread = next.may_spread && meets(mount_mode::shared) && !meets(mount_mode::attached);
        if (m_verdict.is_spread) spread_claims(m_next);
        for (const claimant& each : all) {
            if (!each.is_running) continue;
            if (const rival found = compare_with(each); found.relation != claim_relation::apart) m_holders.push_back(found);
        }
    }

    claim_verdict decide() {
        const bool is_joining = may_join(m_holders);
        if (!is_joining && is_hopeless()) return m_verdict;
        if (const std::optional<rival> earlier = find_earlier_waiter())
            return wait_for(*earlier, "for which " + name_of(*earlier->who) + " has waited longer");
        if (m_holders.empty()) return m_verdict;
        for (const rival& each : m_holders) {
            if (!each.who->service.empty() && each.who->service != m_next.service) m_verdict.awaited.push_back(each.who);
        }
        if (!is_joining) return make_room();
        // Otherwise the smaller of their folders might be attached first, also if the one around both is given up meanwhile.
        const auto early = std::ranges::find_if(m_holders, [](const rival& each) { return each.is_nested && each.who->is_preparing; });
        if (early != m_holders.end()) {
            m_verdict.awaited.clear();
            return wait_for(*early, "which " + name_of(*early->who) + " is fetching");
        }
        m_verdict.daemon = m_holders[0].who->daemon;
        m_verdict.volume = m_holders[0].claim->volume;
        return m_verdict;
    }

private:
    struct rival {
        const claimant* who;
        claim_relation relation = claim_relation::apart;
        const volume_claim* claim = nullptr;  ///< its own that decides
        bool is_nested = false;
    };
    using rivals = std::vector<rival>;

    bool has_running(const std::function<bool(const claimant&, const volume_claim&)>& is_it) const {
        return std::ranges::any_of(m_all, [&](const claimant& each) {
            return each.is_running && std::ranges::any_of(each.claims, [&](const volume_claim& claim) { return is_it(each, claim); });
        });
    }

    /// Returns true if one of its attached claims overlaps a running one of that mode.
    bool meets(mount_mode mode) const {
        return std::ranges::any_of(m_next.claims, [&](const volume_claim& own) {
            return own.mode == mount_mode::attached && has_running([&](const claimant&, const volume_claim& other) {
                       return other.mode == mode && claims_overlap(own, other);
                   });
        });
    }

    claim_relation relate(const volume_claim& own, const claimant& other, const volume_claim& its) const {
        if (!claims_overlap(own, its) || (own.mode == mount_mode::shared && its.mode == mount_mode::shared)) return claim_relation::apart;
        if (own.mode == mount_mode::exclusive) return claim_relation::displaces;
        if (own.mode != its.mode || other.owner != m_next.owner) return claim_relation::excludes;
        const auto covers_it = [&own](const claimant&, const volume_claim& each) {
            return each.volume == own.volume && is_within(own.folder, each.folder);
        };
        // An attached folder cannot grow.
        return is_within(own.folder, its.folder) || has_running(covers_it) ? claim_relation::joins : claim_relation::displaces;
    }

    rival compare_with(const claimant& other) const {
        rival found{&other};
        for (const volume_claim& own : m_next.claims) {
            for (const volume_claim& its : other.claims) {
                claim_relation relation = relate(own, other, its);
                if (claims_overlap(own, its) && hands_over(other)) relation = claim_relation::excludes;
                found.is_nested = found.is_nested || (relation == claim_relation::joins && its.folder != own.folder);
                if (relation > found.relation) found = {&other, relation, &its, found.is_nested};
            }
        }
        return found;
    }

    bool is_fellow(const claimant& other) const { return !other.service.empty() && other.service == m_next.service; }
    bool hands_over(const claimant& other) const {
        return is_fellow(other) && (m_next.is_sole || (other.is_sole && other.build != m_next.build));
    }
    bool is_ancestor(const claimant& other) const { return other.is_running && std::ranges::count(m_next.ancestors, other.job) != 0; }
    /// Returns true if it would never leave by itself.
    bool is_fixed(const claimant& other) const {
        return !other.is_stopping && (is_ancestor(other) || (other.is_permanent && !is_fellow(other)));
    }

    bool gives_way(const rival& other) const {
        const claimant& who = *other.who;
        if (who.service.empty()) return false;
        if (m_daemons.state_of(who.daemon) == daemon_oracle::state::leaving) return true;
        if (!is_fellow(who)) return other.relation == claim_relation::displaces;
        return m_next.submitted_ms >= who.submitted_ms && (who.build == m_next.build ? m_next.is_sole : m_next.is_on_trial);
    }

    bool may_join(const rivals& some) const {
        if (some.empty()) return true;
        const daemon_id daemon = some[0].who->daemon;
        const auto is_there = [daemon](const rival& each) { return each.relation == claim_relation::joins && each.who->daemon == daemon; };
        return std::ranges::all_of(some, is_there) && m_daemons.state_of(daemon) == daemon_oracle::state::open &&
               m_daemons.could_fit(daemon, [this](const claimant& each) { return is_fixed(each); });
    }

    bool is_hopeless() {
        rivals fixed = m_holders;
        std::erase_if(fixed, [this](const rival& each) {
            return !is_fixed(*each.who) || gives_way(each) || m_daemons.state_of(each.who->daemon) != daemon_oracle::state::open;
        });
        if (may_join(fixed)) return false;
        const rival& worst = *std::ranges::max_element(fixed, {}, &rival::relation);
        const bool is_parent = is_ancestor(*worst.who);
        m_verdict.what = claim_verdict::kind::refuse;
        m_verdict.volume = worst.claim->volume;
        m_verdict.reason = "which " + name_of(*worst.who) + " writes " + describe(worst) +
                           (is_parent ? "; this would wait for the job that has started it, so mount it with :ro in one of them, "
                                        "or with :shared in both"
                                      : "; that app always runs, so add :ro or :exclusive to the path, or give all its writers :shared");
        return true;
    }

    /// A running writer may be waiting for its descendants, and for the services that will give way anyway. A service does not become idle
    /// until its trial has ended.
    std::optional<rival> find_earlier_waiter() const {
        const auto needs_it = [this](const claimant& each) {
            return is_ancestor(each) || (m_next.is_on_trial && each.is_running && is_fellow(each) && each.build != m_next.build);
        };
        if (std::ranges::any_of(m_all, needs_it)) return std::nullopt;
        for (const claimant& each : m_all) {
            if (each.is_running || each.waiting_since.value_or(UINT64_MAX) >= m_next.waiting_since.value_or(UINT64_MAX)) continue;
            const rival found = compare_with(each);
            if (found.relation == claim_relation::apart) continue;
            const auto is_awaited_job = [&found](const claimant& other, const volume_claim& claim) {
                return other.service.empty() && claims_overlap(claim, *found.claim);
            };
            if (m_next.service.empty() || found.claim->mode != mount_mode::exclusive || !has_running(is_awaited_job)) return found;
        }
        return std::nullopt;
    }

    /// Services stop only once nothing else is in the way.
    claim_verdict make_room() {
        rivals staying = m_holders;
        std::erase_if(staying, [this](const rival& each) { return each.who->is_stopping || gives_way(each); });
        if (!may_join(staying)) {
            const rival& worst = *std::ranges::max_element(staying, {}, &rival::relation);
            return wait_for(worst, "which " + name_of(*worst.who) + " writes " + describe(worst));
        }
        rivals leaving = m_holders;
        std::erase_if(leaving, [this](const rival& each) { return !each.who->is_stopping && !gives_way(each); });
        const auto leaves = [&leaving](const claimant& each) { return std::ranges::count(leaving, &each, &rival::who) != 0; };
        if (!m_daemons.fits_now(staying.empty() ? 0 : staying[0].who->daemon, leaves)) {
            m_verdict.what = claim_verdict::kind::lacks_room;
            return m_verdict;
        }
        for (const rival& each : leaving) {
            if (!each.who->is_stopping) m_verdict.stopped.push_back(each.who);
        }
        return wait_for(leaving.at(0), "until " + name_of(*leaving[0].who) + " has stopped and committed");
    }

    claim_verdict wait_for(const rival& other, std::string reason) {
        m_verdict.what = claim_verdict::kind::wait;
        m_verdict.volume = other.claim->volume;
        m_verdict.reason = std::move(reason);
        return m_verdict;
    }

    std::string name_of(const claimant& other) const {
        return m_next.owner.empty() || other.owner == m_next.owner ? other.name : "another person";
    }

    std::string describe(const rival& other) const {
        if (other.claim->mode == mount_mode::exclusive) return "alone";
        if (other.claim->mode == mount_mode::shared) return "from several daemons";
        if (m_next.claims.at(0).mode == mount_mode::exclusive) return "now, because this must be alone";
        if (other.relation == claim_relation::joins) return "on a daemon where this cannot run";
        return other.who->owner != m_next.owner ? "for another owner" : "in a folder that this cannot share";
    }

    claimant m_next;
    const std::deque<claimant>& m_all;
    const daemon_oracle& m_daemons;
    rivals m_holders;
    claim_verdict m_verdict;
};

}  // namespace

claim_verdict judge_claims(const claimant& next, const std::deque<claimant>& all, const daemon_oracle& daemons) {
    return claim_judge(next, all, daemons).decide();
}

void spread_claims(claimant& job) {
    for (volume_claim& each : job.claims) each.mode = each.mode == mount_mode::attached ? mount_mode::shared : each.mode;
}

}  // namespace peerd
