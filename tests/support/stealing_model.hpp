// How idle peers find work, simulated: the real protocol between peers (place/work_finder.hpp) at the scale of a thousand of them.
//
// A worker takes first what other peers ask and tell, then calls that came from elsewhere, the oldest first, then the newest of those that wait
// on its peer; others are given the oldest. A peer uses the protocol as place/impl/placement.ipp does. What things cost:
//   a message on its way           50 us to 100 us; 10 us between the 4 peers of one machine
//   a question for work, a notice  20 us of the next worker that is free where it arrives
//   a call that is given away      2 us of the same worker; one that a worker takes for itself: 1 us
//   a call                         in a tree 0.5 ms to 20 ms with a heavy tail, 1 ms on average; in a map 1 ms to 3 ms
//   a death                        noticed after 100 ms to 200 ms; until then what is sent there is lost
#pragma once

#include "sim/agenda.hpp"

#include <covey/core/function.hpp>
#include <covey/core/random.hpp>
#include <covey/place/detail/job_shares.hpp>
#include <covey/place/work_finder.hpp>

#include <algorithm>
#include <array>
#include <bit>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <utility>
#include <vector>

namespace covey_test {

struct stealing_options {
    std::uint64_t seed = 1;                    ///< everything follows from it
    std::uint32_t peers = 1000, workers = 10;  ///< `workers`: of each peer
    /// How long a tree keeps all workers busy, more or less.
    covey::duration work = std::chrono::milliseconds(500);
    /// Not a tree but a map: one peer makes so many calls, 16 for each worker of all peers at a time.
    std::uint32_t map = 0;
    /// Deaths at any moment of `work`, never of a peer that has a root; and newcomers in its first quarter.
    std::uint32_t kills = 0, joins = 0;
    /// The same work so often, each time from the next peer, after 100 ms in which there was none. Less than `peers`.
    std::uint32_t rounds = 1;
    /// So long after the first another job begins, at the last peer: a tree, or a map if the first is one. Zero: none does.
    covey::duration other_after{};
    /// The other one is a map of so many calls, whatever the first is.
    std::uint32_t other_map = 0;
};

/// How many calls are complete, and the sum of their hashes: none can be missing or counted twice without a difference.
struct stealing_total {
    std::uint64_t calls = 0, hashes = 0;
    friend bool operator==(const stealing_total&, const stealing_total&) = default;
    friend stealing_total operator+(stealing_total a, stealing_total b) noexcept { return {a.calls + b.calls, a.hashes + b.hashes}; }
};

/// The calls. All that one does follows from its hash. The tree is like the geometric ones of UTS (Olivier et al., LCPC 2006): each call has
/// 4 children on average, down to a certain depth.
class stealing_load {
public:
    explicit stealing_load(const stealing_options& how, std::uint32_t map)
        : m_is_map(map != 0), m_root(covey::mix64(how.seed + map)), m_width(map) {
        if (m_is_map) return;
        const double wanted = std::max(5.0, static_cast<double>(how.work / std::chrono::milliseconds(1)) * how.peers * how.workers);
        double below = 1;  // calls in the tree of one child of the root
        for (; below * 16 < wanted; ++m_levels) below = 1 + 4 * below;
        m_width = static_cast<std::uint32_t>(wanted / below);
    }

    std::uint64_t root() const noexcept { return m_root; }
    static std::uint64_t child(std::uint64_t hash, std::uint64_t i) noexcept { return covey::mix64(hash + i); }
    std::uint32_t children(std::uint64_t hash, unsigned depth) const {
        if (depth == 0) return m_width;
        if (depth > m_levels) return 0;
        if (depth <= 2) return 4;  // with so few, chance would decide how much work there is
        const double u = (static_cast<double>(hash & UINT32_MAX) + 1) * 0x1p-32;
        return static_cast<std::uint32_t>(std::min(100.0, std::log(u) / std::log(0.8)));
    }
    covey::duration time(std::uint64_t hash) const {
        const double u = (static_cast<double>(hash >> 32) + 1) * 0x1p-32;
        return covey::duration(static_cast<std::int64_t>(m_is_map ? 1e6 + 2e6 * u : std::min(20e6, 0.5e6 / std::sqrt(u))));
    }

    /// Of a call and all below it: what one alone gets who makes them.
    stealing_total total(std::uint64_t hash, unsigned depth = 0) const {
        stealing_total all{1, hash};
        for (std::uint32_t i = children(hash, depth); i > 0; --i) all = all + total(child(hash, i), depth + 1);
        return all;
    }

private:
    bool m_is_map;
    std::uint64_t m_root;
    std::uint32_t m_width;  // the root's children
    unsigned m_levels = 0;  // below those
};

struct stealing_result {
    stealing_total total;                                 ///< what the roots of all rounds got
    covey::duration took{};                               ///< the last round
    double utilisation = 0, steady = 0;                   ///< the share of that in calls; `steady`: but for its first and last twentieth
    covey::duration ramp_up{};                            ///< until 90% of the workers were busy, in the slowest round
    covey::duration waited{};                             ///< the longest time from making a call until it ran
    covey::duration newcomer{};                           ///< the longest time from joining to the first call
    covey::duration silence{};                            ///< how soon after the end the last message was sent; negative: before it
    stealing_total other_total;                           ///< of the other job
    double other_share = 0;                               ///< of the time in calls, while both jobs ran
    std::uint64_t questions = 0, notices = 0, moved = 0;  ///< `moved`: calls
    std::uint64_t left = 0;                               ///< at the very end: calls, busy workers, newcomers that never had a call
};

class stealing_model {
public:
    explicit stealing_model(const stealing_options& how)
        : m_how(how), m_loads{stealing_load(how, how.map), stealing_load(how, std::max(how.map, how.other_map))}, m_random(how.seed) {
        for (index i = 0; i < how.peers; ++i) add_peer();
        for (peer& each : m_peers) look_at_members(each);
        for (std::uint32_t i = 0; i < how.kills; ++i) after(up_to(how.work), m_peers[0], [this] { kill(); });
        for (std::uint32_t i = 0; i < how.joins; ++i) after(up_to(how.work / 4), m_peers[0], [this] { join(); });
    }

    /// Until nothing happens any more, at most a minute.
    stealing_result run() {
        begin();
        if (m_how.other_after != duration::zero()) after(m_how.other_after, m_peers[m_how.peers - 1], [this] { begin_other(); });
        while (!m_agenda.empty() && m_agenda.next_time() < covey::time_point{} + std::chrono::minutes(1)) {
            const covey::sim::agenda::entry next = m_agenda.take();
            m_worked += m_busy * (next.when - m_now);
            m_worked_other += m_busy_other * (next.when - m_now);
            m_now = next.when;
            peer& me = m_peers[next.host];
            if (!me.is_alive) continue;
            if (next.kind == call_has_run) {
                on_run(me, next.payload);
            } else {
                std::exchange(m_actions[next.payload], nullptr)();
            }
        }
        return judge();
    }

private:
    using duration = covey::duration;
    using finder = covey::place::work_finder;
    using index = std::uint32_t;
    static constexpr index none = ~index{0};
    static constexpr duration us = std::chrono::microseconds(1), ms = 1000 * us;
    static constexpr duration handling = 20 * us, giving = 2 * us, taking = us, patience = 5 * ms;
    enum event : std::uint8_t { call_has_run, other_event };

    using shares = covey::detail::job_shares;
    static constexpr std::uint8_t jobs = 2;

    struct call {
        std::uint64_t hash = 0;
        std::uint8_t job = 0;
        stealing_total total{};  // of itself and its children, as far as they are complete
        covey::time_point made{};
        index host = none, parent = none;                  // the peer that it is on, and the call that awaits it
        std::uint32_t attempt = 0;                         // grows when it is made again: what was done for earlier ones does not count
        std::uint32_t for_attempt = 0;                     // of its parent
        std::uint32_t depth = 0, awaited = 0, unmade = 0;  // `awaited`: children; `unmade`: those of them that are not made yet
        bool is_unwanted = false;
    };
    struct peer {
        covey::peer_id id;
        index self;
        finder finds;
        std::uint32_t free, running = 0;  // workers, and those that run calls
        bool is_alive = true, is_member = true, is_new = false, awaits_free_worker = false, awaits_backlog = true;
        std::deque<covey::unique_function<duration()>> heard{};  // what others ask and tell; returns how long it keeps the worker
        std::deque<index> arrived{};                             // calls, the oldest first
        std::array<std::deque<index>, jobs> offers{};            // the same, of each job
        std::array<bool, jobs> is_awaited{};                     // that is that job's turn
        std::array<shares::place, jobs> places{0, 1};
        shares used{};
        std::vector<std::uint64_t> missed{};
        std::uint32_t taken = 0, question = 0, asked = 0;
        covey::time_point given_at{}, joined{};
    };

    // ---- rounds
    void begin() {
        m_began = m_now;
        m_ramp_up = duration::max();
        m_samples.clear();
        take_sample(m_rounds);
        offer(m_peers[m_rounds], {.hash = m_loads[0].root()});
        wake(m_peers[m_rounds]);
    }
    void begin_other() {
        peer& me = m_peers[m_how.peers - 1];
        m_both = {m_worked, m_worked_other};
        offer(me, {.hash = m_loads[1].root(), .job = 1});
        wake(me);
    }
    void end_both() {
        if (m_both_ended) return;
        m_both_ended = true;
        const duration all = m_worked - m_both.first, other = m_worked_other - m_both.second;
        m_result.other_share = static_cast<double>(other.count()) / static_cast<double>(std::max(all, ms).count());
    }
    void take_sample(std::uint32_t round) {
        if (round != m_rounds) return;
        m_samples.push_back(m_worked);
        after(ms, m_peers[0], [this, round] { take_sample(round); });
    }
    void end(const stealing_total& total, std::uint8_t job) {
        m_ended_last = m_now;
        if (m_how.other_after != duration::zero()) end_both();
        if (job != 0) {
            m_result.other_total = total;
            return;
        }
        m_samples.push_back(m_worked);
        m_result.total = m_result.total + total;
        m_result.took = m_now - m_began;
        m_result.ramp_up = std::max(m_result.ramp_up, std::min(m_ramp_up, m_result.took));
        if (++m_rounds != m_how.rounds) after(100 * ms, m_peers[0], [this] { begin(); });
    }

    // ---- time and messages
    duration up_to(duration most) { return duration(m_random.below(static_cast<std::uint64_t>(most.count()))); }
    /// If that peer still lives then.
    void after(duration d, const peer& where, covey::unique_function<void()> f) {
        m_agenda.add({.when = m_now + d, .kind = other_event, .host = where.self, .payload = static_cast<index>(m_actions.size())});
        m_actions.push_back(std::move(f));
    }
    void send(const peer& from, const peer& to, covey::unique_function<void()> f, duration later = {}) {
        m_spoke_last = m_now;
        after(later + (are_near(from, to) ? 10 * us : 50 * us + up_to(50 * us)), to, std::move(f));
    }
    /// The next worker that is free there sees to it.
    template <class F>
    void send_to_worker(const peer& from, peer& to, F f) {
        send(from, to, [this, &to, f] {
            to.heard.emplace_back(f);
            wake(to);
        });
    }

    // ---- workers and calls
    void wake(peer& me) {
        while (me.free != 0 && start_something(me)) {}
    }
    bool start_something(peer& me) {
        if (!me.heard.empty()) {
            --me.free;
            after(take(me.heard, true)(), me, [this, &me] {
                ++me.free;
                wake(me);
            });
        } else if (!me.arrived.empty()) {
            start(me, take(me.arrived, true));
        } else if (const std::optional<index> next = take_offer(me)) {
            start(me, *next);
            if (waiting(me) != 0 && std::exchange(me.awaits_backlog, false)) {
                for (std::uint8_t job = 0; job < jobs; ++job) {
                    if (me.offers[job].empty()) continue;
                    tell(me, me.finds.on_backlog(me.offers[job].size(), job + 1));
                    me.awaits_backlog = me.awaits_backlog || me.finds.has_listeners(job + 1);
                }
            }
        } else {
            if (std::exchange(me.awaits_free_worker, false)) search(me, finder::any_job);
            return false;
        }
        return true;
    }
    static std::uint64_t only_job(const peer& me) {
        const shares::places known = me.used.known();
        return known != 0 && !me.used.has_several() ? me.used.job_at(static_cast<shares::place>(std::countr_zero(known))) : finder::any_job;
    }
    static std::size_t waiting(const peer& me) { return me.offers[0].size() + me.offers[1].size(); }
    /// As in call/impl/offers.ipp. There the place of a job is any.
    shares::place enter(peer& me, std::uint8_t job) {
        shares::places in_use = 0;
        for (std::uint8_t j = 0; j < jobs; ++j) {
            if (!me.offers[j].empty() || me.is_awaited[j]) in_use |= shares::bit(me.places[j]);
        }
        me.used.forget_old(in_use, m_now);
        return me.places[job] = me.used.enter(job + 1u, in_use, m_now);
    }
    std::optional<index> take_offer(peer& me) {
        if (waiting(me) == 0) {
            me.awaits_free_worker = me.awaits_free_worker || me.is_awaited[0] || me.is_awaited[1];
            me.is_awaited = {};
            return std::nullopt;
        }
        for (bool was_awaited = false;; was_awaited = true) {
            const auto is_candidate = [&](std::uint8_t j) { return !me.offers[j].empty() || (me.is_awaited[j] && !was_awaited); };
            const shares::places all =
                (is_candidate(0) ? shares::bit(me.places[0]) : 0) | (is_candidate(1) ? shares::bit(me.places[1]) : 0);
            const std::uint8_t job = is_candidate(0) && me.used.next(all) == me.places[0] ? 0 : 1;
            if (!me.offers[job].empty()) {
                if (me.used.has_several()) me.used.expect(me.places[job]);
                if (me.offers[job].size() == 1 && me.used.has_several()) me.is_awaited[job] = true;
                return take(me.offers[job], ++me.taken % 61 == 0);
            }
            me.is_awaited[job] = false;
            search(me, job + 1);
        }
    }
    void await_turn(peer& me, std::uint64_t job) {
        enter(me, static_cast<std::uint8_t>(job - 1));
        if (me.used.has_several()) me.is_awaited[job - 1] = true;
    }
    void search(peer& me, std::uint64_t job) {
        if (me.question != 0) {
            if (job != me.finds.wanted_job()) me.missed.push_back(job);
            return;
        }
        const std::uint64_t first = job != finder::any_job || !me.used.has_several() ? job : me.used.job_at(me.used.next(me.used.known()));
        me.finds.begin_search(m_now - me.given_at, job, first);
        ask_next(me);
    }
    void end_search(peer& me) {
        for (const std::uint64_t job : std::exchange(me.missed, {})) {
            if (job == finder::any_job) {
                me.awaits_free_worker = true;
            } else {
                await_turn(me, job);
            }
        }
    }
    template <class T>
    static T take(std::deque<T>& from, bool oldest) {
        T taken = std::move(oldest ? from.front() : from.back());
        oldest ? from.pop_front() : from.pop_back();
        return taken;
    }
    void start(peer& me, index which) {
        if (m_calls[which].is_unwanted) return complete(me, which);
        const call& c = m_calls[which];
        m_result.waited = std::max(m_result.waited, m_now - c.made);
        if (std::exchange(me.is_new, false)) m_result.newcomer = std::max(m_result.newcomer, m_now - me.joined);
        --me.free;
        ++me.running;
        ++m_busy;
        m_busy_other += c.job;
        if (10 * m_busy >= 9 * m_workers) m_ramp_up = std::min(m_ramp_up, m_now - m_began);
        m_agenda.add({.when = m_now + taking + m_loads[c.job].time(c.hash), .kind = call_has_run, .host = me.self, .payload = which});
    }
    void on_run(peer& me, index which) {
        ++me.free;
        --me.running;
        --m_busy;
        call& c = m_calls[which];
        m_busy_other -= c.job;
        if (me.used.has_several()) me.used.ran(enter(me, c.job), m_loads[c.job].time(c.hash));
        c.total = {1, c.hash};
        c.awaited = c.unmade = c.is_unwanted ? 0 : m_loads[c.job].children(c.hash, c.depth);
        for (std::uint32_t i = std::min(c.unmade, 16 * m_how.peers * m_how.workers); i > 0; --i) offer_child(me, which);
        if (m_calls[which].awaited == 0) complete(me, which);
        wake(me);
    }
    void offer_child(peer& me, index parent) {
        call& p = m_calls[parent];
        offer(me, {.hash = stealing_load::child(p.hash, p.unmade--),
                   .job = p.job,
                   .parent = parent,
                   .for_attempt = p.attempt,
                   .depth = p.depth + 1});
    }
    void offer(peer& me, call c) {
        if (m_free_calls.empty()) {
            m_free_calls.push_back(static_cast<index>(m_calls.size()));
            m_calls.emplace_back();
        }
        const index which = m_free_calls.back();
        m_free_calls.pop_back();
        c.attempt = m_calls[which].attempt;
        m_calls[which] = c;
        offer(me, which);
    }
    void offer(peer& me, index which) {
        m_calls[which].made = m_now;
        m_calls[which].host = me.self;
        const std::uint8_t job = m_calls[which].job;
        const bool is_first = me.offers[job].empty();
        enter(me, job);
        me.offers[job].push_back(which);
        if (is_first && me.used.has_several()) me.awaits_backlog = true;
    }
    void remove(index which) {
        m_calls[which].host = none;
        ++m_calls[which].attempt;
        m_free_calls.push_back(which);
    }
    bool is_awaited(const call& c) const { return c.parent != none && m_calls[c.parent].attempt == c.for_attempt; }
    /// It has run, and so have all that it awaited. That may make its parent complete as well.
    void complete(peer& me, index which) {
        const call done = m_calls[which];
        remove(which);
        if (done.parent == none) return end(done.total, done.job);
        if (!is_awaited(done)) return;
        peer& owner = m_peers[m_calls[done.parent].host];
        if (&owner == &me) return on_completion(me, done);
        send(me, owner, [this, &owner, done] {
            if (is_awaited(done)) on_completion(owner, done);
            wake(owner);
        });
    }
    void on_completion(peer& me, const call& done) {
        call& parent = m_calls[done.parent];
        parent.total = parent.total + done.total;
        const bool was_last = --parent.awaited == 0;
        if (parent.unmade != 0) offer_child(me, done.parent);
        if (was_last) complete(me, done.parent);
    }

    // ---- what placement does for who has work
    void tell(const peer& me, const std::vector<finder::message>& all) {
        m_result.notices += all.size();
        for (const finder::message& each : all) {
            peer& to = peer_of(each.to);
            send_to_worker(me, to, [this, &me, &to, what = each.what] {
                tell(to, to.finds.on_notice(me.id, what));
                await_turn(to, what.job);
                to.awaits_free_worker = true;
                return handling;
            });
        }
    }
    duration give(peer& me, peer& to, std::uint32_t most, std::uint32_t question, std::uint64_t job) {
        if (!to.is_member) return handling;
        const auto suits = [&](std::uint8_t j) { return !me.offers[j].empty() && (job == finder::any_job || job == j + 1u); };
        const std::size_t there = (suits(0) ? me.offers[0].size() : 0) + (suits(1) ? me.offers[1].size() : 0);
        std::vector<index> given(std::min<std::size_t>({most, (there + 1) / 2, 256}));
        std::uint8_t from = suits(0) && suits(1) ? (me.used.next(me.used.known()) == me.places[0] ? 0 : 1) : (suits(0) ? 0 : 1);
        const std::uint64_t first = from + 1u;
        for (index& each : given) {
            each = take(me.offers[from], true);
            m_calls[each].host = to.self;
            if (suits(1 - from)) from = 1 - from;
        }
        const bool stands = me.finds.on_question(to.id, given.size(), job);
        if (me.finds.has_listeners(only_job(me))) me.awaits_backlog = true;
        if (!given.empty()) me.awaits_free_worker = true;
        const duration took = handling + giving * static_cast<std::int64_t>(given.size());
        send(me, to, [=, this, &me, &to, lead = me.finds.lead()] { on_answer(to, me, question, given, stands, lead, first, job); }, took);
        return took;
    }

    // ---- and for who has none
    void ask_next(peer& me) {
        const auto whom = me.finds.next(m_random.next());
        const std::uint32_t question = me.question = whom ? ++me.asked : 0;
        if (!whom) return end_search(me);
        ++m_result.questions;
        peer& to = peer_of(*whom);
        send_to_worker(me, to, [=, this, &me, &to, most = me.finds.appetite(), job = me.finds.wanted_job()] {
            return give(to, me, most, question, job);
        });
        after(patience, me, [=, this, &me] {
            if (me.question == question) ask_next(me);
        });
    }
    void on_answer(peer& me, const peer& from, std::uint32_t question, const std::vector<index>& given, bool stands, covey::peer_id lead,
                   std::uint64_t job, std::uint64_t asked) {
        me.arrived.insert(me.arrived.end(), given.begin(), given.end());
        m_result.moved += given.size();
        for (const index each : given) {
            const shares::place p = enter(me, m_calls[each].job);
            if (me.used.has_several()) me.used.expect(p);
        }
        me.finds.on_answer(from.id, given.size(), stands, lead, job, asked);
        if (me.question == question) {
            if (given.empty()) return ask_next(me);
            me.question = 0;
            end_search(me);
        }
        if (given.empty()) return;
        await_turn(me, job);
        if (me.question == 0 && me.finds.first_job() != finder::any_job && me.finds.first_job() != job) search(me, me.finds.first_job());
        me.given_at = m_now;
        me.awaits_free_worker = true;
        wake(me);
    }

    // ---- members
    static bool are_near(const peer& a, const peer& b) noexcept { return a.self / 4 == b.self / 4; }
    /// The last bits of an id say who it is.
    peer& peer_of(covey::peer_id id) { return m_peers[id.value % 65536]; }
    peer& add_peer() {
        const index self = static_cast<index>(m_peers.size());
        const covey::peer_id id{m_random.next() / 65536 * 65536 + self};
        m_ids.insert(std::ranges::lower_bound(m_ids, id), id);
        m_workers += m_how.workers;
        return m_peers.emplace_back(peer{id, self, finder(id, m_how.workers), m_how.workers});
    }
    void look_at_members(peer& me) {
        std::vector<finder::other> others;
        for (const covey::peer_id id : m_ids) {
            const peer& other = peer_of(id);
            if (&other != &me && other.is_member) others.push_back({id, are_near(me, other)});
        }
        me.finds.set_others(std::move(others));
        me.awaits_backlog = true;
    }
    /// Everybody learns of it, at different moments.
    void on_change() {
        for (peer& each : m_peers) after(up_to(100 * ms), each, [this, &each] { look_at_members(each); });
    }
    void join() {
        peer& newest = add_peer();
        newest.joined = m_now;
        newest.is_new = true;
        look_at_members(newest);
        on_change();
        after(200 * ms, newest, [this, &newest] {
            newest.awaits_free_worker = m_busy != 0;
            wake(newest);
        });
    }
    void kill() {
        peer& dead = m_peers[m_how.rounds + m_random.below(m_peers.size() - m_how.rounds)];
        if (!dead.is_alive) return;
        dead.is_alive = false;
        m_busy -= dead.running;  // of the first job: nobody dies where there are two
        m_workers -= m_how.workers;
        after(100 * ms + up_to(100 * ms), m_peers[0], [this, &dead] { on_death(dead); });
    }
    /// The calls that it was given are made again. What others still do for calls that were there is not wanted any more.
    void on_death(peer& dead) {
        dead.is_member = false;
        for (index i = 0; i < m_calls.size(); ++i) {
            call& c = m_calls[i];
            if (c.host != dead.self) continue;
            peer& owner = is_awaited(c) ? m_peers[m_calls[c.parent].host] : dead;
            if (owner.is_alive) {
                ++c.attempt;
                offer(owner, i);
                wake(owner);
            } else {
                remove(i);
            }
        }
        for (call& c : m_calls) c.is_unwanted = !is_wanted(c);
        on_change();
    }
    bool is_wanted(const call& c) const { return c.parent == none || (is_awaited(c) && is_wanted(m_calls[c.parent])); }

    stealing_result judge() const {
        stealing_result r = m_result;
        const std::size_t last = m_samples.size() - 2, edge = last / 20;
        const auto share = [&](std::size_t from, std::size_t to, duration time) {
            return std::chrono::duration<double>(m_samples[to] - m_samples[from]) / (time * m_how.peers * m_how.workers);
        };
        r.utilisation = share(0, last + 1, r.took);
        r.steady = share(edge, last - edge, static_cast<std::int64_t>(last - 2 * edge) * ms);
        r.silence = m_spoke_last - m_ended_last;
        r.left = m_calls.size() - m_free_calls.size();
        for (const peer& each : m_peers) r.left += each.is_alive ? m_how.workers - each.free + (each.is_new ? 1 : 0) : 0;
        return r;
    }

    const stealing_options m_how;
    const std::array<stealing_load, jobs> m_loads;
    covey::random_source m_random;
    covey::sim::agenda m_agenda;
    std::deque<covey::unique_function<void()>> m_actions;
    covey::time_point m_now{}, m_began{}, m_spoke_last{}, m_ended_last{};
    std::deque<peer> m_peers;
    std::vector<covey::peer_id> m_ids;  // sorted
    std::vector<call> m_calls;
    std::vector<index> m_free_calls;
    std::uint32_t m_rounds = 0;
    std::int64_t m_busy = 0, m_busy_other = 0, m_workers = 0;  // now
    duration m_ramp_up{}, m_worked{}, m_worked_other{};        // `m_worked`: all workers together
    std::pair<duration, duration> m_both;                      // those two when both began to run
    bool m_both_ended = false;
    std::vector<duration> m_samples;  // of that, one a millisecond
    stealing_result m_result;
};

}  // namespace covey_test
