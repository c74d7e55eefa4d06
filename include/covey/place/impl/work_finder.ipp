#pragma once

#include <covey/core/hash.hpp>
#include <covey/place/work_finder.hpp>

#include <algorithm>

namespace covey::place {

namespace detail {

inline bool has(const std::vector<peer_id>& all, peer_id who) noexcept { return std::find(all.begin(), all.end(), who) != all.end(); }

}  // namespace detail

COVEY_INLINE void work_finder::set_others(std::vector<other> all) {
    m_others = std::move(all);
    m_lifelines.clear();
    const std::size_t n = m_others.size();
    if (n <= few) {
        for (const other& each : m_others) m_lifelines.push_back(each.id);
    } else {
        // The first one at or behind the points at a half, a quarter, ... of the way around.
        for (int bit = 63; bit >= 0; --bit) {
            const peer_id point{m_self.value + (std::uint64_t{1} << bit)};
            const auto at =
                std::lower_bound(m_others.begin(), m_others.end(), point, [](const other& each, peer_id id) { return each.id < id; });
            const peer_id finger = at != m_others.end() ? at->id : m_others.front().id;
            if (!detail::has(m_lifelines, finger)) m_lifelines.push_back(finger);
        }
    }
    const auto has_gone = [this](const entry& each) { return !is_other(each.who); };
    for (std::vector<entry>* const list : {&m_leads, &m_standing, &m_line}) std::erase_if(*list, has_gone);
    m_told.clear();  // some may have stood in line only with those who are gone: everybody is told once more
    if (!is_other(m_source)) m_source = {};
}

COVEY_INLINE bool work_finder::has(const std::vector<entry>& all, peer_id who, std::uint64_t job) noexcept {
    return std::any_of(all.begin(), all.end(),
                       [&](const entry& each) { return each.who == who && (each.job == any_job || each.job == job); });
}

COVEY_INLINE bool work_finder::is_other(peer_id who) const noexcept {
    const auto at = std::lower_bound(m_others.begin(), m_others.end(), who, [](const other& each, peer_id id) { return each.id < id; });
    return at != m_others.end() && at->id == who;
}

// ---- for who has nothing to do

/// Both sides of a line keep it in the same way. False: it is full of those who stand there for any job; one who does for a single job, which may be long
/// over, makes room.
COVEY_INLINE bool work_finder::stand_in(std::vector<entry>& line, std::size_t most, peer_id who, std::uint64_t job) {
    const auto is_for_one = [](const entry& each) { return each.job != any_job; };
    if (job == any_job) std::erase_if(line, [&](const entry& each) { return each.who == who && is_for_one(each); });
    if (has(line, who, job)) return true;
    if (line.size() >= most) {
        const auto at = std::find_if(line.begin(), line.end(), is_for_one);
        if (at == line.end()) return false;
        line.erase(at);
    }
    line.push_back({who, job});
    return true;
}

COVEY_INLINE void work_finder::begin_search(duration lasted, std::uint64_t job, std::uint64_t first) noexcept {
    if (lasted < short_time) {
        if (m_was_enough) m_appetite = std::min(2 * m_appetite, std::max(appetite_max, m_threads));
    } else if (lasted > long_time) {
        m_appetite = std::max(m_appetite / 2, m_threads);
    }
    m_wanted = job;
    m_first = first;
    m_asked.clear();
    m_chances = chances;
    m_takes_hint = true;
}

COVEY_INLINE void work_finder::add_lead(entry lead) {
    std::erase_if(m_leads, [&](const entry& each) { return each.who == lead.who && each.is_about(lead.job); });
    m_leads.push_back(lead);
    const auto is_alike = [&](const entry& each) { return each.job == lead.job; };
    if (std::count_if(m_leads.begin(), m_leads.end(), is_alike) > static_cast<std::ptrdiff_t>(leads_max))
        m_leads.erase(std::find_if(m_leads.begin(), m_leads.end(), is_alike));
    if (m_leads.size() > all_leads_max) m_leads.erase(m_leads.begin());
}

COVEY_INLINE std::optional<peer_id> work_finder::next(std::uint64_t random) {
    const auto ask = [this](peer_id who) {
        m_asked.push_back(who);
        return who;
    };
    const auto knows = [this](peer_id who) { return detail::has(m_asked, who) || has(m_standing, who, m_wanted); };
    for (;;) {
        // The last one, of the job that goes first if there is any.
        auto lead = m_leads.rend();
        for (auto each = m_leads.rbegin(); each != m_leads.rend(); ++each) {
            if (each->is_about(m_wanted) && (lead == m_leads.rend() || (lead->job != m_first && each->job == m_first))) lead = each;
        }
        if (lead == m_leads.rend()) break;
        const peer_id who = lead->who;
        m_leads.erase(std::next(lead).base());
        if (!detail::has(m_asked, who)) return ask(who);
    }
    while (m_chances > 0 && !m_others.empty()) {
        // The first time one that is near, if there is any.
        const bool near = m_chances-- == chances;
        const std::size_t n = m_others.size();
        std::size_t start = random % n;
        if (n > many) {
            const peer_id point{hash_combine(m_self.value, (random ^ (random >> 32)) % chance_points)};
            const auto is_before = [point](const other& each) { return each.id < point; };
            start = static_cast<std::size_t>(std::partition_point(m_others.begin(), m_others.end(), is_before) - m_others.begin());
        }
        std::size_t i = 0;
        while (near && i < n && !m_others[(start + i) % n].is_near) ++i;
        const peer_id who = m_others[(start + i) % n].id;
        if (!knows(who)) return ask(who);
        random = random * 6364136223846793005u + 1442695040888963407u;
    }
    for (const peer_id who : m_lifelines) {
        if (!knows(who)) return ask(who);
    }
    return std::nullopt;
}

COVEY_INLINE void work_finder::on_answer(peer_id from, std::size_t given, bool stands, peer_id lead, std::uint64_t job,
                                         std::uint64_t asked) {
    const auto is_from = [from](const entry& each) { return each.who == from; };
    if (given != 0) {
        std::erase_if(m_standing, is_from);
        // Nobody gives more than half of what he has: who gave all that was asked for has as much left.
        m_was_enough = given >= m_appetite;
        m_source = m_was_enough ? from : peer_id{};
        if (m_was_enough) add_lead({from, job});
        return;
    }
    if (stands) stand_in(m_standing, standing_max, from, asked);
    if (m_source == from) m_source = {};
    // Once in a search. Where few have work each hint would lead to the next one who has none, and nobody would ask by chance any more.
    if (m_takes_hint && lead != m_self && is_other(lead) && !detail::has(m_asked, lead)) {
        add_lead({lead, asked});
        m_takes_hint = false;
    }
}

COVEY_INLINE void work_finder::on_silence(peer_id who) noexcept {
    std::erase_if(m_standing, [who](const entry& each) { return each.who == who; });
    if (m_source == who) m_source = {};
}

COVEY_INLINE std::vector<work_finder::message> work_finder::on_notice(peer_id from, notice what) {
    // It has told this peer, and written it off.
    std::erase_if(m_standing, [&](const entry& each) { return each.who == from && each.is_about(what.job); });
    if (what.where == m_self || !is_other(what.where)) return {};
    add_lead({what.where, what.job});
    std::erase(m_asked, what.where);
    return what.threads > m_threads ? tell(what, what.threads - m_threads, from) : std::vector<message>();
}

// ---- for who has work

COVEY_INLINE bool work_finder::on_question(peer_id from, std::size_t given, std::uint64_t job) {
    const auto is_his = [&](const entry& each) { return each.who == from && each.is_about(job); };
    std::erase_if(m_told, is_his);
    if (!is_other(from)) return false;
    if (given != 0) {
        std::erase_if(m_line, is_his);
        return false;
    }
    return stand_in(m_line, line_max, from, job);
}

COVEY_INLINE bool work_finder::has_listeners(std::uint64_t job) const noexcept {
    return std::any_of(m_line.begin(), m_line.end(), [job](const entry& each) { return each.is_about(job); }) ||
           std::any_of(m_lifelines.begin(), m_lifelines.end(), [&](peer_id who) {
               return std::none_of(m_told.begin(), m_told.end(), [&](const entry& each) { return each.who == who && each.is_about(job); });
           });
}

COVEY_INLINE std::vector<work_finder::message> work_finder::on_backlog(std::size_t calls, std::uint64_t job) {
    const auto threads = static_cast<std::uint32_t>(std::min<std::size_t>(calls, UINT32_MAX));
    return tell({m_self, threads, job}, threads, {});
}

COVEY_INLINE std::vector<work_finder::message> work_finder::tell(notice what, std::uint32_t threads, peer_id but) {
    std::vector<message> all;
    const auto is_told = [&all](peer_id who) {
        return std::any_of(all.begin(), all.end(), [who](const message& m) { return m.to == who; });
    };
    const auto add = [&](peer_id who) {
        // Those two know of it. They are not told, and so stay in the line.
        if (all.size() >= threads || who == what.where || who == but) return false;
        all.push_back({who, what});
        return true;
    };
    std::erase_if(m_line, [&](const entry& each) { return each.is_about(what.job) && (is_told(each.who) || add(each.who)); });
    for (const peer_id who : m_lifelines) {
        if (is_told(who) || has(m_told, who, what.job) || !add(who)) continue;
        if (m_told.size() == told_max) m_told.erase(m_told.begin());
        m_told.push_back({who, what.job});
    }
    // Each gets an equal part to pass on.
    for (std::size_t i = 0; i < all.size(); ++i) {
        all[i].what.threads = static_cast<std::uint32_t>(threads / all.size() + (i < threads % all.size() ? 1 : 0));
    }
    return all;
}

}  // namespace covey::place
