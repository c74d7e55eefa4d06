#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/place/detail/reservations.hpp>
#include <covey/place/impl/teams/team_commits.ipp>
#include <covey/place/team.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <map>

namespace covey::detail {

// ---- what a peer has of its teams

struct teams {
    template <class T>
    using by_team = std::map<std::uint64_t, std::weak_ptr<T>>;

    std::mutex mutex;
    by_team<team_record> led;     // from here
    by_team<async_mutex> played;  // bounded by the calls that run or wait here
};

struct team_turn {
    std::shared_ptr<async_mutex> all;
    async_mutex::guard mine;
};

COVEY_INLINE task<std::shared_ptr<team_record>> find_team(std::uint64_t team) {
    teams& mine = calls_of(co_await get_context()).part<teams>();
    const std::lock_guard lock(mine.mutex);
    const auto at = mine.led.find(team);
    std::shared_ptr<team_record> record = at != mine.led.end() ? at->second.lock() : nullptr;
    if (record == nullptr) throw error(errc::group_broken, "the team has ended");
    co_return record;
}

// ---- at a place

COVEY_INLINE task<std::shared_ptr<void>> enter_team(std::uint64_t team) {
    teams& mine = calls_of(co_await get_context()).part<teams>();
    const auto taken = std::make_shared<team_turn>();
    {
        const std::lock_guard lock(mine.mutex);
        std::erase_if(mine.played, [](const auto& each) { return each.second.expired(); });
        std::weak_ptr<async_mutex>& known = mine.played[team];
        taken->all = known.lock();
        if (taken->all == nullptr) known = taken->all = std::make_shared<async_mutex>();
    }
    taken->mine = co_await taken->all->lock();
    co_return taken;
}

COVEY_INLINE void check(team_answer answer) {
    if (answer == team_answer::change) throw error(errc::group_broken, "the team is restarting to add ranks");
    if (answer == team_answer::refused) throw error(errc::group_broken, "the team has moved on to a later epoch");
}

COVEY_INLINE bool ends_epoch(const error& e) noexcept {
    static constexpr error_set gone{errc::group_broken, errc::peer_lost,    errc::link_lost,
                                    errc::unreachable,  errc::unknown_peer, errc::shut_down};
    return gone.contains(e.code());
}

// ---- the leader

COVEY_INLINE request_ptr request_of_team(const team_options& options) {
    if (options.least == 0) throw error(errc::bad_argument, "run_team: the size must be at least 1");
    if (std::max(options.least, options.most) > process_limits::gang_size_max.get())
        throw error(errc::bad_argument, "run_team: the size is too large" + process_limits::gang_size_max.hint());
    if (options.most != 0 && options.most < options.least)
        throw error(errc::bad_argument, concat({"run_team: `least` (", options.least, ") exceeds `most` (", options.most, ")"}));
    if (options.replicas > 3) throw error(errc::bad_argument, "run_team: `replicas` must be at most 3");
    call_options each;
    copy_needs(options, each);
    if (each.gpus == 0 && each.cores == 0 && each.memory_mib == 0 && each.resources.empty()) each.cores = 1;
    return request_of(each);
}

COVEY_INLINE team_leader::team_leader(call_service& service, const team_options& options, request_ptr what,
                                      std::shared_ptr<commit_archive> archive)
    : m_service(service),
      m_what(std::move(what)),
      m_least(options.least),
      m_most(options.most != 0 ? options.most : process_limits::gang_size_max.get()),
      m_patience(options.patience),
      m_refill(options.refill),
      m_record(std::make_shared<team_record>(service.env().random(), options.replicas, options.patience, std::move(archive))) {
    teams& all = service.part<teams>();
    const std::lock_guard lock(all.mutex);
    std::erase_if(all.led, [](const auto& each) { return each.second.expired(); });
    all.led[m_record->team()] = m_record;
}

COVEY_INLINE std::string team_leader::describe() const {
    return concat({"a team of ", m_least, (m_most != m_least ? " or more" : ""), " peers"});
}

COVEY_INLINE call_options team_leader::at(std::size_t i) const noexcept {
    call_options options = on(m_places[i].where);
    options.reservation = m_places[i].number.reservation;
    return options;
}

COVEY_INLINE team_leader::suitable team_leader::find_suitable() const {
    suitable found;
    std::vector<peer_id> useless;
    {
        const std::lock_guard lock(m_mutex);
        useless = m_useless;
    }
    const std::shared_ptr<const mesh::view> view = m_service.members();
    for (const peer_id id : m_service.in_reach()) {
        const member* const m = view->find(id);
        if (m == nullptr || !m_what->suits(*m) || std::find(useless.begin(), useless.end(), id) != useless.end()) continue;
        ++found.in_all;
        const auto is_there = [id](const held_place& each) { return each.where == id; };
        if (std::none_of(m_places.begin(), m_places.end(), is_there) && std::none_of(m_newcomers.begin(), m_newcomers.end(), is_there))
            found.others.push_back(id);
    }
    return found;
}

inline task<std::optional<held_place>> ask_for_a_moment(peer_id where, quantities what) {
    task<std::optional<held_place>> asking = hold_place_at(where, std::move(what), expose<take_commit>::entry, priority::normal, false);
    auto said = co_await when_any(std::move(asking), schedule_after(call_service::connect_limit));
    if (said.index() == 0) co_return std::get<0>(std::move(said));
    co_return std::nullopt;
}

COVEY_INLINE task<std::vector<held_place>> team_leader::look(std::size_t asked_max, std::size_t most) {
    std::vector<peer_id> whom = find_suitable().others;
    if (whom.size() > asked_max) {
        // All have their turn, some time.
        std::rotate(whom.begin(), whom.begin() + static_cast<std::ptrdiff_t>(m_service.env().random() % whom.size()), whom.end());
        whom.resize(asked_max);
    }
    std::vector<held_place> found;
    for (std::size_t next = 0; next < whom.size() && found.size() < most;) {
        std::vector<task<std::optional<held_place>>> asking;
        const std::size_t last = std::min(whom.size(), next + std::min(asked_at_a_time, most - found.size()));
        for (; next < last; ++next) asking.push_back(ask_for_a_moment(whom[next], m_what->needs));
        auto said = co_await when_all(std::move(asking));
        for (std::optional<held_place>& each : said) {
            if (each) found.push_back(std::move(*each));
        }
    }
    co_return found;
}

inline void append(std::vector<held_place>& to, std::vector<held_place>&& from) {
    std::move(from.begin(), from.end(), std::back_inserter(to));
    from.clear();
}

COVEY_INLINE task<void> team_leader::gather(std::size_t wanted) {
    const time_point begin = m_service.env().now();
    const time_point refilled = after(begin, m_refill);
    time_point end = after(begin, m_patience);
    const std::string name = describe();
    call_service::waiting_note note(m_service, name);
    demand_board& board = m_service.records().demand;
    demand_board::note lacking(board, begin);
    demand ranks = demand_for(*m_what, name);
    ranks.from = demand::source::gang;
    ranks.hosts = demand::layout::separate_hosts;
    for (int attempt = 1;; ++attempt) {
        append(m_places, co_await look(std::max(m_most, asked_to_gather), m_most - m_places.size()));
        const time_point now = m_service.env().now();
        if (m_places.size() >= wanted || (m_places.size() >= m_least && now >= refilled)) co_return;
        const std::size_t in_all = find_suitable().in_all;
        const std::string missing = concat({m_what->needs.text(), " on each; ", in_all, (in_all == 1 ? " member has" : " members have"),
                                            " that much, and ", m_places.size(), " of them free"});
        const bool awaits_nodes =
            in_all < m_least && in_all + board.capacity_to_come(ranks, m_least, *m_service.members()).size() >= m_least;
        if (awaits_nodes) end = after(now, m_patience);
        ranks.count = wanted - m_places.size();
        lacking.set(ranks);
        if (m_places.size() < m_least) {
            if (in_all < m_least && !awaits_nodes && (!m_has_begun || now >= end))
                throw error(errc::no_such_resources, concat({name, " needs ", missing}));
            if (now >= end && !awaits_nodes) throw error(errc::timed_out, concat({name, " needs ", missing}));
            m_places.clear();  // or two teams could wait for each other's half
        }
        note.set(waiting_calls::reason::resources,
                 concat({"for ", awaits_nodes ? concat({"new nodes of type ", board.suitable_types(ranks), ": "}) : "", missing}));
        co_await schedule_after(retry_pause(attempt, m_service.env().random()));
    }
}

COVEY_INLINE task<team_epoch> team_leader::next_epoch() {
    const std::uint64_t commits = m_record->commits();
    m_in_vain = commits == std::exchange(m_commits_before, commits) ? m_in_vain + 1 : 1;
    if (m_in_vain > epochs_in_vain_max) {
        throw error(errc::group_broken,
                    concat({describe(), " started ", epochs_in_vain_max, " times without a commit; last failure: ", m_why}));
    }
    // What was wrong may pass, or the mesh may still have to find out who is gone.
    if (m_in_vain > 1) co_await schedule_after(retry_pause(m_in_vain - 1, m_service.env().random()));
    const std::size_t before = m_places.size();
    append(m_places, std::move(m_newcomers));
    const std::vector<peer_id> members = m_service.in_reach();
    std::erase_if(m_places, [&](const held_place& each) {
        return std::find(m_lost.begin(), m_lost.end(), each.where) != m_lost.end() ||
               std::find(members.begin(), members.end(), each.where) == members.end();
    });
    const std::size_t wanted = m_refill != duration::zero() ? std::max(before, m_least) : m_least;
    if (m_places.size() < wanted) co_await gather(wanted);
    m_has_begun = true;
    co_await m_record->load_if_needed();
    std::ranges::sort(m_places, {}, &held_place::where);  // as a group orders its ranks
    std::vector<peer_id> ranks;
    for (const held_place& each : m_places) ranks.push_back(each.where);
    co_return m_record->begin_epoch(std::move(ranks), std::exchange(m_why, {}));
}

COVEY_INLINE void team_leader::has_returned(std::size_t i) { m_record->note_return(static_cast<std::uint32_t>(i)); }

COVEY_INLINE void team_leader::note_unfinished_end() {
    if (++m_unfinished_ends < epochs_in_vain_max) return;
    throw error(errc::group_broken, concat({describe(), " ended ", epochs_in_vain_max,
                                            " times with only some of its ranks finished; every rank must return. Last failure: ", m_why}));
}

COVEY_INLINE void team_leader::has_ended(const std::string& why) {
    {
        const std::lock_guard lock(m_mutex);
        if (m_why.empty()) m_why = why;
    }
    m_record->end_epoch();
    m_one_has_ended.set();
}

COVEY_INLINE void team_leader::has_thrown(std::size_t i, const std::exception_ptr& thrown) {
    bool is_lost = false;
    std::string why;
    try {
        std::rethrow_exception(thrown);
    } catch (const error& e) {
        // The place is gone, with the link; or the peer takes no more calls.
        is_lost = ends_epoch(e) || e.code() == errc::no_such_resources || e.code() == errc::overloaded;
        why = e.what();
    } catch (...) {
        // What the function threw.
    }
    {
        const std::lock_guard lock(m_mutex);
        if (is_lost) {
            m_lost.push_back(m_places[i].where);
            m_one_is_lost.set();
        } else if (m_failure == nullptr) {
            m_failure = thrown;
        }
    }
    has_ended(why);
}

COVEY_INLINE void team_leader::has_become_useless(std::size_t i) {
    const std::lock_guard lock(m_mutex);
    m_lost.push_back(m_places[i].where);
    m_useless.push_back(m_places[i].where);
    m_one_is_lost.set();
}

inline task<void> await_all(std::vector<task<void>> calls) { co_await when_all(std::move(calls)); }

COVEY_INLINE task<void> team_leader::limit_the_rest() {
    co_await m_one_has_ended.wait();
    // What is wrong at one place may still come from another one, as an exception. But nobody has to be waited for who waits for a peer that is lost.
    static_cast<void>(co_await when_any(m_one_is_lost.wait(), schedule_after(time_to_end)));
    co_await schedule_after(time_after_loss);
}

COVEY_INLINE task<void> team_leader::look_around() {
    while (m_places.size() + m_newcomers.size() < m_most) {
        co_await schedule_after(pause_between_looks);
        if (m_record->commits() == 0) continue;  // the function may be one that never commits, and so takes in nobody
        const std::shared_ptr<const mesh::view> view = m_service.members();
        std::erase_if(m_newcomers, [&view](const held_place& each) { return view->find(each.where) == nullptr; });
        m_record->ask_for_change(!m_newcomers.empty());
        append(m_newcomers, co_await look(asked_in_a_look, m_most - m_places.size() - m_newcomers.size()));
        m_record->ask_for_change(!m_newcomers.empty());
    }
    event never_set;
    co_await never_set.wait();
}

COVEY_INLINE task<void> team_leader::run(std::vector<task<void>> calls) {
    m_one_has_ended.reset();
    m_one_is_lost.reset();
    m_lost.clear();
    static_cast<void>(co_await when_any(await_all(std::move(calls)), limit_the_rest(), look_around()));
    m_record->rethrow_failure();
    if (m_failure != nullptr) std::rethrow_exception(m_failure);
}

}  // namespace covey::detail
