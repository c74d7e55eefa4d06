#pragma once

#include <covey/object/detail/borrowings.hpp>
#include <covey/object/detail/successors.hpp>

#include <algorithm>
#include <iterator>

namespace covey::detail {

COVEY_INLINE void borrowings::letters::append(const letters& more) {
    arrived.insert(arrived.end(), more.arrived.begin(), more.arrived.end());
    dropped.insert(dropped.end(), more.dropped.begin(), more.dropped.end());
    doubtful.insert(doubtful.end(), more.doubtful.begin(), more.doubtful.end());
    std::sort(doubtful.begin(), doubtful.end());
    doubtful.erase(std::unique(doubtful.begin(), doubtful.end()), doubtful.end());
}

COVEY_INLINE borrowings::letters* borrowings::find_owed(peer_id to) noexcept {
    const auto at = std::find_if(m_owed.begin(), m_owed.end(), [to](const owed_letters& each) { return each.to == to; });
    return at != m_owed.end() ? &at->what : nullptr;
}

COVEY_INLINE void borrowings::list(const object_id& id, borrowed& b) {
    if (!std::exchange(b.is_listed, true)) m_letters[b.keeper()].changed.push_back(id);
}

COVEY_INLINE borrowings::borrowed& borrowings::want(const object_info& about) {
    const auto [at, is_new] = m_all.try_emplace(about.id);
    borrowed& b = at->second;
    if (is_new) b.keepers = about.keepers;
    if (!b.keepers[1] && !b.is_lost && about.keepers[0] == b.keepers[0]) b.keepers = about.keepers;  // it was replicated since
    b.is_wanted = true;
    if (!b.is_counted && !b.is_said && !b.is_lost) list(about.id, b);
    return b;
}

COVEY_INLINE void borrowings::came(const object_info& about, peer_id sender, std::uint64_t number) {
    borrowed& b = want(about);
    if ((b.is_lost && !b.is_orphan) || (b.is_counted && !b.is_said)) {
        m_letters[sender].arrived.push_back(number);
    } else {
        b.senders.emplace_back(sender, number);
    }
}

COVEY_INLINE void borrowings::came(const object_info& about, std::shared_ptr<const void> within, references& released) {
    borrowed& b = want(about);
    references& kept = (b.is_lost && !b.is_orphan) || (b.is_counted && !b.is_said) ? released : b.within;
    kept.push_back(std::move(within));
}

COVEY_INLINE void borrowings::left(const object_id& id, references& released) {
    const auto at = m_all.find(id);
    if (at == m_all.end()) return;
    at->second.is_wanted = false;
    if (!at->second.is_said) settle(at, released);
}

COVEY_INLINE void borrowings::confirm(borrowed& b, references& released) {
    for (const auto& [sender, number] : std::exchange(b.senders, {})) m_letters[sender].arrived.push_back(number);
    std::move(b.within.begin(), b.within.end(), std::back_inserter(released));
    b.within.clear();
}

COVEY_INLINE void borrowings::settle(table::iterator at, references& released) {
    borrowed& b = at->second;
    if (b.is_counted || !b.is_wanted) confirm(b, released);
    if (b.is_counted != b.is_wanted) {
        list(at->first, b);
    } else if (!b.is_wanted) {
        m_all.erase(at);
    }
}

COVEY_INLINE std::optional<reference_news> borrowings::next(peer_id to) {
    const auto of = m_letters.find(to);
    if (of == m_letters.end() || of->second.is_under_way) return std::nullopt;
    letters& l = of->second;
    reference_news news;
    const std::size_t n = std::min(l.changed.size(), words_max);
    for (std::size_t i = 0; i < n; ++i) {
        const auto at = m_all.find(l.changed[i]);
        if (at == m_all.end() || at->second.keeper() != to || !at->second.is_listed) continue;
        borrowed& b = at->second;
        b.is_listed = false;
        if (b.is_said || b.is_counted == b.is_wanted) continue;
        b.is_said = true;
        if (!b.is_wanted) {
            news.left.push_back(at->first);
            continue;
        }
        news.taken.push_back(at->first);
        const auto others = std::partition(b.senders.begin(), b.senders.end(), [to](const auto& each) { return each.first != to; });
        for (auto each = others; each != b.senders.end(); ++each) news.arrived.push_back(each->second);
        b.senders.erase(others, b.senders.end());
    }
    l.changed.erase(l.changed.begin(), l.changed.begin() + static_cast<std::ptrdiff_t>(n));
    // After a letter that was lost these may speak of handles whose objects have yet to be taken.
    if (l.changed.empty()) {
        const std::size_t m = std::min(l.arrived.size(), words_max);
        const auto end = l.arrived.begin() + static_cast<std::ptrdiff_t>(m);
        news.arrived.insert(news.arrived.end(), l.arrived.begin(), end);
        l.arrived.erase(l.arrived.begin(), end);
        for (; !l.doubtful.empty() && news.left.size() < words_max; l.doubtful.pop_back()) {
            const auto at = m_all.find(l.doubtful.back());
            const bool is_tracked = at != m_all.end() && at->second.keeper() == to && (at->second.is_counted || at->second.is_said);
            if (!is_tracked) news.left.push_back(l.doubtful.back());
        }
    }
    const auto last = l.dropped.begin() + static_cast<std::ptrdiff_t>(std::min(l.dropped.size(), words_max));
    news.dropped.assign(l.dropped.begin(), last);
    l.dropped.erase(l.dropped.begin(), last);
    if (news.taken.empty() && news.arrived.empty() && news.left.empty() && news.dropped.empty()) {
        if (l.changed.empty()) m_letters.erase(of);
        return std::nullopt;
    }
    l.is_under_way = true;
    return news;
}

COVEY_INLINE void borrowings::told(peer_id to, const reference_news& news, const std::vector<object_id>& missing, references& released) {
    if (const auto of = m_letters.find(to); of != m_letters.end()) of->second.is_under_way = false;
    const auto note = [&](const std::vector<object_id>& ids, bool is_counted) {
        for (const object_id& id : ids) {
            const auto at = m_all.find(id);
            if (at == m_all.end() || at->second.keeper() != to || !at->second.is_said) continue;  // it has another keeper by now
            at->second.is_said = false;
            at->second.is_counted = is_counted;
            settle(at, released);
        }
    };
    note(news.taken, true);
    note(news.left, false);
    for (const object_id& id : missing) {
        const auto at = m_all.find(id);
        if (at != m_all.end() && at->second.keeper() == to) turn_to_next(at, released);
    }
}

COVEY_INLINE void borrowings::not_told(peer_id to, const reference_news& news) {
    letters unconfirmed{.changed = {}, .arrived = {}, .dropped = {}, .doubtful = news.taken};
    unconfirmed.doubtful.insert(unconfirmed.doubtful.end(), news.left.begin(), news.left.end());
    const auto of = m_letters.find(to);
    if (of == m_letters.end()) {
        unconfirmed.arrived = news.arrived;
        unconfirmed.dropped = news.dropped;
        if (letters* const owed = find_owed(to)) owed->append(unconfirmed);
        return;
    }
    letters& l = of->second;
    l.append(unconfirmed);
    l.is_under_way = false;
    std::vector<object_id> again;
    for (const auto* const ids : {&news.taken, &news.left}) {
        for (const object_id& id : *ids) {
            const auto at = m_all.find(id);
            if (at == m_all.end() || at->second.keeper() != to || !at->second.is_said) continue;
            at->second.is_said = false;
            // It may have been counted, or not: so it is told again what is so by now.
            at->second.is_counted = !at->second.is_wanted;
            if (!std::exchange(at->second.is_listed, true)) again.push_back(id);
        }
    }
    l.changed.insert(l.changed.begin(), again.begin(), again.end());
    l.arrived.insert(l.arrived.begin(), news.arrived.begin(), news.arrived.end());
    l.dropped.insert(l.dropped.begin(), news.dropped.begin(), news.dropped.end());
}

COVEY_INLINE void borrowings::turn_to_next(table::iterator at, references& released) {
    borrowed& b = at->second;
    b.is_counted = b.is_said = b.is_listed = false;
    if (b.is_wanted && b.at + 1 < b.keepers.size() && b.keepers[b.at + 1]) {
        ++b.at;
        list(at->first, b);
    } else if (!begin_search(at->first, b)) {
        confirm(b, released);
        m_all.erase(at);
    }
}

COVEY_INLINE bool borrowings::begin_search(const object_id& id, borrowed& b) {
    if (!b.is_wanted || !b.keepers[1] || b.was_searched) return false;
    b.is_lost = b.is_orphan = b.was_searched = true;
    m_orphans.push_back(id);
    return true;
}

COVEY_INLINE void borrowings::relocate(const object_info& about) {
    const auto at = m_all.find(about.id);
    if (at == m_all.end() || !at->second.is_orphan || !about.keepers[0]) return;
    borrowed& b = at->second;
    b.keepers = about.keepers;
    b.at = 0;
    b.is_lost = b.is_orphan = b.was_searched = false;
    list(about.id, b);
}

COVEY_INLINE void borrowings::end_search(const object_id& id, references& released) {
    const auto at = m_all.find(id);
    if (at != m_all.end() && std::exchange(at->second.is_orphan, false)) confirm(at->second, released);
}

COVEY_INLINE void borrowings::lose(peer_id who, const std::vector<peer_id>& heirs, references& released) {
    letters unsent;
    if (auto known = m_letters.extract(who)) unsent = std::move(known.mapped());
    const bool has_unsent = unsent.is_under_way || unsent.size() != 0;
    for (auto at = m_all.begin(); at != m_all.end();) {
        const auto next = std::next(at);
        borrowed& b = at->second;
        if (b.is_orphan) {
            at = next;
            continue;
        }
        if (b.keeper() == who && (b.is_counted || b.is_said)) unsent.doubtful.push_back(at->first);
        if (b.keeper() == who && b.is_wanted && !heirs.empty()) {
            b.is_counted = b.is_said = b.is_listed = false;
            b.keepers[b.at] = successors::choose(heirs, at->first);
            list(at->first, b);
        } else if (b.keeper() == who && b.is_wanted && (b.at + 1 == b.keepers.size() || !b.keepers[b.at + 1])) {
            b.is_counted = b.is_said = b.is_listed = false;
            b.is_lost = true;
            if (!begin_search(at->first, b)) confirm(b, released);
        } else if (b.keeper() == who) {
            turn_to_next(at, released);
        }
        at = next;
    }
    if (!heirs.empty() || (!has_unsent && unsent.doubtful.empty())) return;

    if (find_owed(who) == nullptr) m_owed.push_back({who, {}});
    find_owed(who)->append(unsent);
    std::size_t total = 0;
    for (const owed_letters& each : m_owed) total += 1 + each.what.size();
    for (; total > owed_max && m_owed.size() > 1; m_owed.erase(m_owed.begin())) total -= 1 + m_owed.front().what.size();
}

COVEY_INLINE void borrowings::expire(time_point now) {
    for (owed_letters& each : m_owed) each.until = std::min(each.until, after(now, owed_for));
    std::erase_if(m_owed, [now](const owed_letters& each) { return each.until <= now; });
}

COVEY_INLINE std::vector<peer_id> borrowings::lost() const {
    std::vector<peer_id> all;
    all.reserve(m_owed.size());
    for (const owed_letters& each : m_owed) all.push_back(each.to);
    for (const auto& [id, b] : m_all) {
        if (b.is_lost && !b.is_orphan && std::find(all.begin(), all.end(), b.keeper()) == all.end()) all.push_back(b.keeper());
    }
    return all;
}

COVEY_INLINE void borrowings::found(peer_id who) {
    for (auto& [id, b] : m_all) {
        const auto keeper = std::ranges::find(b.keepers, who);
        if (!b.is_lost || b.is_orphan || keeper == b.keepers.end()) continue;
        b.at = static_cast<std::size_t>(keeper - b.keepers.begin());  // an earlier keeper may have the last copy
        b.is_lost = false;
        list(id, b);
    }
    letters* const owed = find_owed(who);
    if (owed == nullptr) return;
    // Until another keeper counts this peer, only this one keeps the object for it. So it is not told to release it yet.
    const auto is_unprotected = [&](const object_id& id) {
        const auto at = m_all.find(id);
        return at != m_all.end() && at->second.is_wanted && !at->second.is_counted && (at->second.is_lost || at->second.keeper() != who);
    };
    letters deferred;
    std::ranges::copy_if(owed->doubtful, std::back_inserter(deferred.doubtful), is_unprotected);
    std::erase_if(owed->doubtful, is_unprotected);
    m_letters[who].append(std::exchange(*owed, std::move(deferred)));
    if (owed->size() == 0) std::erase_if(m_owed, [who](const owed_letters& each) { return each.to == who; });
}

COVEY_INLINE void borrowings::renew(peer_id who) {
    for (auto& [id, b] : m_all) {
        if (b.keeper() != who || !b.is_wanted || !b.is_counted || b.is_said) continue;
        b.is_counted = false;
        list(id, b);
        m_letters[who].doubtful.push_back(id);
    }
}

COVEY_INLINE std::vector<peer_id> borrowings::waiting() const {
    std::vector<peer_id> all;
    for (const auto& [who, l] : m_letters) {
        if (l.is_waiting()) all.push_back(who);
    }
    return all;
}

COVEY_INLINE bool borrowings::has_news() const noexcept {
    return std::any_of(m_letters.begin(), m_letters.end(), [](const auto& each) { return each.second.is_waiting(); });
}

COVEY_INLINE bool borrowings::has_to_do_with(peer_id who) const {
    return m_letters.contains(who) ||
           std::any_of(m_all.begin(), m_all.end(), [who](const auto& each) { return !each.second.is_lost && each.second.keeper() == who; });
}

COVEY_INLINE std::vector<peer_id> borrowings::peers() const {
    std::vector<peer_id> all;
    for (const auto& [who, l] : m_letters) all.push_back(who);
    for (const auto& [id, b] : m_all) {
        if (!b.is_lost) all.push_back(b.keeper());
    }
    std::sort(all.begin(), all.end());
    all.erase(std::unique(all.begin(), all.end()), all.end());
    return all;
}

}  // namespace covey::detail
