#pragma once

#include <covey/actor/detail/lease_voter.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/core/error.hpp>

#include <algorithm>

namespace covey::detail {

COVEY_INLINE lease_vote lease_voter::judge(const entry& e, const lease_bid& bid, time_point now) noexcept {
    using answer = lease_vote::answer;
    lease_vote said{answer::given, e.promised.number, {}, {}};
    if (e.until > now && e.held.bidder != bid.bidder) {
        said.is = e.among == bid.among ? answer::held : answer::other_voters;
        said.holder = e.holder;
        said.left = e.until - now;
    } else if (bid.number < e.promised.number || (bid.number == e.promised.number && bid.bidder != e.promised.bidder)) {
        said.is = answer::outbid;
    }
    return said;
}

COVEY_INLINE lease_vote lease_voter::prepare(const lease_bid& bid, time_point now) {
    entry& e = enter(bid.name, now);
    const lease_vote said = judge(e, bid, now);
    if (said.is == lease_vote::answer::given) e.promised = {bid.number, bid.bidder};
    return said;
}

COVEY_INLINE lease_vote lease_voter::accept(const lease_bid& bid, time_point now) {
    entry& e = enter(bid.name, now);
    const lease_vote said = judge(e, bid, now);
    if (said.is != lease_vote::answer::given) return said;
    e.promised = e.held = {bid.number, bid.bidder};
    e.holder = bid.by;
    e.among = bid.among;
    e.until = after(now, bid.length + 2 * clock_error_after(bid.length));
    return said;
}

COVEY_INLINE bool lease_voter::release(const lease_bid& bid) {
    const auto at = m_all.find(bid.name);
    if (at == m_all.end()) return false;
    entry& e = at->second;
    // What he has sent before may still come, and must not find a promise.
    if (e.promised.number < bid.number || (e.promised.number == bid.number && e.promised.bidder == bid.bidder))
        e.promised = {bid.number, 0};
    // He may have it again by a later bid, which this one has overtaken.
    if (e.held.bidder != bid.bidder || e.held.number > bid.number) return false;
    e.held = {};
    e.until = {};
    return true;
}

COVEY_INLINE bool lease_voter::is_held(const std::string& name, time_point now) const {
    const auto at = m_all.find(name);
    return at != m_all.end() && at->second.until > now;
}

COVEY_INLINE lease_voter::entry& lease_voter::enter(const std::string& name, time_point now) {
    const auto known = m_all.find(name);
    if (known != m_all.end()) return known->second;
    const std::size_t max = process_limits::leases_max.get();
    if (m_all.size() >= std::min(m_forget_at, max)) forget(now);
    if (m_all.size() >= max)
        throw error(errc::overloaded, "this peer already votes on too many leases" + process_limits::leases_max.hint());
    entry& made = m_all[name];
    made.promised.number = m_promised_before;
    return made;
}

COVEY_INLINE void lease_voter::forget(time_point now) {
    std::erase_if(m_all, [&](const auto& each) {
        const entry& e = each.second;
        if (e.until > now) return false;
        m_promised_before = std::max(m_promised_before, e.promised.number);
        return true;
    });
    m_forget_at = std::max<std::size_t>(2 * m_all.size(), 1000);
}

}  // namespace covey::detail
