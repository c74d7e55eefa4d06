#pragma once

#include <covey/call/on_every.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/hash.hpp>
#include <covey/group/detail/collectives.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/overlay.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/group/impl/bulletin.hpp>
#include <covey/group/impl/enlisting.hpp>
#include <covey/group/impl/group_table.hpp>
#include <covey/group/impl/group_waits.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <bit>
#include <mutex>
#include <optional>
#include <span>

namespace covey::detail {

// ---- what ranks call

/// Ends when the other side does not use the group any more, and says what had broken it there, if anything has.
inline task<std::optional<group_state::failure>> group_watch(std::uint64_t token) {
    groups& mine = calls_of(co_await get_context()).part<groups>();
    const std::shared_ptr<group_state> group = mine.find(token);
    if (group == nullptr) co_return mine.failure_of(token);
    co_await group->ended().wait();
    co_return group->broken();
}

/// A departure comes with the failure that the teller knows of, so that no rank mistakes an effect for the cause.
struct group_news {
    bool is_formed = false;
    std::optional<group_state::failure> broken;
    std::optional<group_state::failure> left;
};

/// Somebody has found out that a rank has left, or that the group is broken.
inline task<void> group_changed(context& ctx, std::uint64_t token, group_news news) {
    const std::shared_ptr<group_state> group = calls_of(co_await get_context()).part<groups>().find(token);
    if (group == nullptr || group->rank_of(ctx.caller()) == group->ranks()) co_return;
    if (news.is_formed) group->note_formed();
    if (news.broken) group->fail(news.broken->why, news.broken->who);
    if (news.left && group->rank_of(news.left->who) != group->ranks()) group->lose(group->rank_of(news.left->who), news.left->why);
}

/// Also the one who is said to be gone, for it may live and wait for the others. Who cannot be reached finds out by itself.
inline task<void> tell_ranks(std::shared_ptr<const group_state> group, std::optional<group_state::failure> left) {
    std::vector<peer_id> others = group->who().members;
    std::erase_if(others, [&](peer_id each) { return each == group->who().members[group->rank()]; });
    const group_news news{group->is_formed(), group->broken(), std::move(left)};
    try {
        static_cast<void>(co_await try_on_every({.deadline = std::chrono::seconds(10), .idempotent = true}, others,
                                                control_fn<group_changed>(), group->who().token, news));
    } catch (const stopped&) {}
}

inline task<void> ask_why_absent(std::shared_ptr<group_state> group, std::uint32_t rank) {
    call_service& service = calls_of(co_await get_context());
    const peer_id there = group->who().members[rank];
    std::optional<group_state::failure> cause;
    try {
        cause = co_await remote(on(there, {.deadline = std::chrono::seconds(10)}), control_fn<group_watch>(), group->who().token);
    } catch (const std::exception&) {
        // It has left in any case.
    }
    if (!cause) cause = group_state::failure{concat({group->describe(rank), " has left it"}), there};
    group->break_up(service, cause->why, cause->who);
}

// ---- a group

COVEY_INLINE std::shared_ptr<group_state> find_group(call_service& service, std::uint64_t token) {
    return service.part<groups>().find(token);
}

COVEY_INLINE task<bool> await_group(std::uint64_t token) {
    call_service& service = calls_of(co_await get_context());
    groups& mine = service.part<groups>();
    for (const time_point end = after(service.env().now(), std::chrono::seconds(1));;) {
        const std::shared_ptr<event> added = mine.next_addition();
        if (mine.find(token) != nullptr) co_return true;
        try {
            co_await timeout(added->wait(), end - service.env().now());
        } catch (const error&) {
            co_return false;
        }
    }
}

inline std::vector<std::pair<peer_id, std::uint32_t>> sorted_ranks(const std::vector<peer_id>& members) {
    std::vector<std::pair<peer_id, std::uint32_t>> all;
    for (std::uint32_t rank = 0; rank < members.size(); ++rank) all.emplace_back(members[rank], rank);
    std::sort(all.begin(), all.end());
    return all;
}

COVEY_INLINE group_state::group_state(std::string name, roster who, call_service& service)
    : m_home(service.services().get<groups>()),
      m_name(std::move(name)),
      m_who(std::move(who)),
      m_ranks(sorted_ranks(m_who.members)),
      m_rank(rank_of(service.self())),
      m_left_as(m_who.members.size()),
      m_links(std::make_unique<group_ops::transport>(*this, service)) {
    service.services().get<group_waits>();
}

COVEY_INLINE group_state::~group_state() = default;

COVEY_INLINE std::uint32_t group_state::rank_of(peer_id peer) const noexcept {
    const auto at = std::lower_bound(m_ranks.begin(), m_ranks.end(), std::pair(peer, std::uint32_t{0}));
    return at != m_ranks.end() && at->first == peer ? at->second : ranks();
}

COVEY_INLINE std::string group_state::describe(std::uint32_t rank) const {
    return concat({"rank ", rank, " (peer ", to_string(m_who.members[rank]), ")"});
}

COVEY_INLINE void group_state::report_drop(const operation& of) noexcept {
    break_up_here(concat({describe(m_rank), " dropped an operation without awaiting it: ", covey::detail::describe(of),
                          "; await every operation that you call"}));
}

COVEY_INLINE task<void> group_state::run_started(unstarted_operation unstarted, task<void> all) {
    const std::shared_ptr<group_state> self = unstarted.start();
    const operation& of = unstarted.of();
    call_service& service = calls_of(co_await get_context());
    std::string why;
    peer_id who = service.self();
    std::exception_ptr thrown;
    try {
        co_await std::move(all);
        co_return;
    } catch (const error& e) {
        why = e.what();
        if (e.peer()) who = e.peer();
        if (!is_out_of_reach(e)) thrown = std::current_exception();  // this rank's own affair
    } catch (const std::exception& e) {
        why = e.what();
        thrown = std::current_exception();
    } catch (const stopped&) {
        why = concat({self->describe(self->m_rank), " was asked to stop during ", covey::detail::describe(of)});
        thrown = std::current_exception();
    } catch (...) {
        why = concat({self->describe(self->m_rank), " failed during ", covey::detail::describe(of)});
        thrown = std::current_exception();
    }
    self->break_up(service, why, who);
    if (thrown) std::rethrow_exception(thrown);
    throw error(errc::group_broken, concat({covey::detail::describe(of), " in group \"", self->m_name, "\": ", why}), who);
}

COVEY_INLINE std::optional<group_state::failure> group_state::broken() const {
    const std::lock_guard lock(m_mutex);
    return m_broken;
}

COVEY_INLINE std::optional<group_state::failure> group_state::left() const {
    const std::lock_guard lock(m_mutex);
    return m_first_to_leave;
}

COVEY_INLINE bool group_state::fail(const std::string& why, peer_id who) {
    {
        const std::lock_guard lock(m_mutex);
        if (m_broken) return false;
        m_broken = failure{why, who};
        ++m_troubles;
    }
    m_home->remember(m_who.token, {why, who});
    m_links->box().wake_all();
    m_failed.set();
    if (m_is_leaving) m_ended.set();
    return true;
}

COVEY_INLINE void group_state::lose(std::uint32_t rank, const std::string& why) {
    {
        const std::lock_guard lock(m_mutex);
        if (!m_departures.try_emplace(rank, why).second) return;
        if (!m_first_to_leave) m_first_to_leave = failure{why, m_who.members[rank]};
        m_left_as[rank] = m_troubles + 1;
        ++m_troubles;
    }
    m_links->box().wake_all();
}

COVEY_INLINE void group_state::check_intact() const {
    if (troubles() == 0) return;
    if (const std::optional<failure> cause = broken())
        throw error(errc::group_broken, concat({"group \"", m_name, "\": ", cause->why}), cause->who);
}

COVEY_INLINE void group_state::throw_left(std::uint32_t rank) const {
    const std::lock_guard lock(m_mutex);
    throw error(errc::group_broken, concat({"group \"", m_name, "\": ", m_departures.at(rank)}), m_who.members[rank]);
}

COVEY_INLINE std::vector<peer_id> group_state::still_in_it() const {
    std::vector<peer_id> all;
    for (std::uint32_t i = 0; i < ranks(); ++i) {
        if (!has_left(i)) all.push_back(m_who.members[i]);
    }
    return all;
}

COVEY_INLINE void group_state::break_up(call_service& service, const std::string& why, peer_id who) {
    if (!fail(why, who) || service.is_closed()) return;
    const bool is_large = ranks() > overlay::max_direct_ranks;
    service.services().spawn_control(is_large ? tell_tree(shared_from_this(), {}) : tell_ranks(shared_from_this(), std::nullopt));
}

COVEY_INLINE void group_state::break_up_here(const std::string& why) {
    const peer_id self = m_who.members[m_rank];
    const std::lock_guard lock(m_home->calls_mutex);
    if (m_home->calls == nullptr) {
        fail(why, self);
        return;
    }
    const service_host::shutdown_guard keeps_peer(m_home->calls->services());
    break_up(*m_home->calls, why, self);
}

COVEY_INLINE void group_state::break_up_for_absent(call_service& service, std::uint32_t rank) {
    if (!m_failed.is_set() && !service.is_closed()) service.services().spawn_control(ask_why_absent(shared_from_this(), rank));
}

/// Its send has ended, so only a broken group can tell the sender that it is lost.
COVEY_INLINE void group_state::refuse_unreceived() noexcept {
    try {
        {
            const std::lock_guard lock(m_home->calls_mutex);
            if (m_home->calls == nullptr) return;
            const service_host::shutdown_guard keeps_peer(m_home->calls->services());
            if (keeps_peer) m_links->read_rings();
        }
        const std::optional<group_ops::inbox::unreceived_message> lost = m_links->incoming().unreceived();
        if (!lost) return;
        break_up_here(concat({describe(m_rank), " has left it without receiving a message of rank ", lost->from, " with tag ", lost->tag}));
    } catch (const std::exception& e) {
        break_up_here(e.what());
    }
}

COVEY_INLINE void group_state::leave() noexcept {
    if (m_is_formed && !m_failed.is_set()) refuse_unreceived();
    m_stop.request_stop();
    m_is_leaving = true;
    if (m_flights == 0 || m_failed.is_set()) m_ended.set();
}

COVEY_INLINE void group_state::end_flight() noexcept {
    if (--m_flights == 0 && m_is_leaving) m_ended.set();
}

COVEY_INLINE void group_state::has_formed(call_service& service) {
    note_formed();
    m_home->end_setup(*this);
    task_context context = service.services().control_context();
    context.stop = m_stop.get_token();
    if (ranks() > 1) service.run_detached(watch(shared_from_this(), service), context);
}

/// Each rank watches the next one that is there, and the one after that when it has gone. So one that dies is noticed though nobody is sending to it.
COVEY_INLINE task<void> group_state::watch(std::shared_ptr<group_state> group, call_service& service) {
    const bool is_large = group->ranks() > overlay::max_direct_ranks;
    const duration delay = overlay::departure_delay(group->ranks());
    const std::shared_ptr<departure_batch> departures = is_large ? std::make_shared<departure_batch>() : nullptr;
    time_point next_delay = time_point::min();
    for (std::uint32_t next = (group->m_rank + 1) % group->ranks(); next != group->m_rank; next = (next + 1) % group->ranks()) {
        const peer_id there = group->m_who.members[next];
        std::string why = concat({group->describe(next), " has left it"});
        std::optional<failure> broken;
        try {
            // A link that is replaced says nothing about the rank.
            if (!is_large || !group->has_left(next))
                broken = co_await remote(on(there, {.idempotent = true}), control_fn<group_watch>(), group->m_who.token);
        } catch (const stopped&) {
            co_return group->links().settle_answers();
        } catch (const std::exception& e) {
            if (service.is_closed()) {
                group->fail("this peer has left the mesh", service.self());  // operations in shared memory would not notice
                co_return;
            }
            why = concat({group->describe(next), " is gone: ", e.what()});
            if (!group->has_left(next)) broken = failure{why, there};  // its peer may end once it has left the group
        }
        if (broken) group->break_up(service, broken->why, broken->who);
        group->lose(next, why);
        if (!is_large) {
            service.services().spawn_control(tell_ranks(group, failure{why, there}));
            continue;
        }
        // If this rank leaves meanwhile, the one that watches it finds the same departures.
        if (service.env().now() >= next_delay) {
            try {
                co_await schedule_after(delay);
            } catch (const stopped&) {
                co_return group->links().settle_answers();
            }
            next_delay = after(service.env().now(), delay);
        }
        if (departures->add({why, there})) service.services().spawn_control(departure_batch::tell(departures, group));
    }
}

// ---- its beginning

/// A fast rank may break the group while this one is still connecting. The group has formed then, and the first operation reports why
/// it broke; a new epoch would never get that rank.
inline task<void> connect_group(std::shared_ptr<group_state> group) {
    try {
        co_await group->links().connect();
    } catch (const error&) {
        if (!group->is_formed() || !group->broken()) throw;
    }
}

/// The time for one attempt to connect. It grows with the group, whose ranks may share a few cores, and with the round
/// trip, because each round of the first collectives may have to open a link.
inline duration connect_limit_for(std::uint32_t ranks, duration round_trip) noexcept {
    constexpr unsigned trips_per_round = 16;
    return std::chrono::seconds(3) * (1 + ranks / 32) + round_trip * (trips_per_round * static_cast<unsigned>(std::bit_width(ranks)));
}

/// One join of a name at a time on a peer.
class joining {
public:
    joining(groups& in, const std::string& name) : m_in(in), m_name(name) {
        const std::lock_guard lock(in.mutex);
        if (!in.being_joined.insert(name).second)
            throw error(errc::bad_argument,
                        concat({"this peer is already joining the group \"", name, "\"; a peer can be only one rank of a group"}));
    }
    joining(const joining&) = delete;
    joining& operator=(const joining&) = delete;
    ~joining() {
        const std::lock_guard lock(m_in.mutex);
        m_in.being_joined.erase(m_name);
    }

private:
    groups& m_in;
    const std::string& m_name;
};

/// In a mesh without a single main peer, peers that are out of reach may be alive, and form an epoch of their own.
inline void warn_of_minority(call_service& service, const group_state& before, const group_state& now) {
    const std::vector<peer_id> reached = service.in_reach();
    const std::vector<peer_id>& earlier = before.who().members;
    const auto missed = static_cast<std::size_t>(
        std::ranges::count_if(earlier, [&reached](peer_id each) { return std::ranges::count(reached, each) == 0; }));
    if (2 * missed < earlier.size() || now.who().members.front() != service.self()) return;
    service.env().log(log_level::warning, concat({"the group \"", now.name(), "\" goes on without ", missed, " of its ", earlier.size(),
                                                  " ranks; if those are only cut off, they form a second group with its own rank 0. Check "
                                                  "size() after again() to prevent that"}));
}

COVEY_INLINE task<std::shared_ptr<group_state>> form_group(std::string name, std::uint32_t ranks, std::shared_ptr<group_state> before,
                                                           duration limit) {
    call_service& service = calls_of(co_await get_context());
    groups& mine = service.part<groups>();
    const joining only_one(mine, name);
    const time_point begin = service.env().now(), end = after(begin, limit);
    candidate me{.who = service.self(), .ranks = ranks, .epoch = before != nullptr ? before->who().epoch : 0, .previous = {}};
    // Epochs that did not form here, but perhaps at others: as long as this rank has not left those, the others wait for it in the next one.
    struct not_formed {
        ~not_formed() {
            for (const auto& each : all) each->leave();
        }
        std::vector<std::shared_ptr<group_state>> all;
    } failed;
    std::string trouble;
    std::uint32_t here = 0;
    service.services().get<group_waits>();
    call_service::waiting_note note(service, "join");
    const std::string awaited = concat({"for the ranks of the group \"", name, "\""});
    note.set(waiting_calls::reason::answer, awaited);
    for (int failures = 0;;) {
        const duration left = end - service.env().now();
        if (left <= duration::zero()) {
            throw error(errc::timed_out, concat({"group \"", name, "\" did not form within ", limit / std::chrono::milliseconds(1),
                                                 " ms: ", here, " ranks joined", (ranks != 0 ? concat({", expected ", ranks}) : ""),
                                                 (trouble.empty() ? "" : concat({"; ", trouble}))}));
        }
        enlisted answer;
        bool has_failed = false;
        try {
            const peer_id asked = find_coordinator(service, name);
            if (!asked) throw error(errc::unreachable, "this peer is cut off from the job's main peer");
            if (before != nullptr) me.previous = before->still_in_it();
            const duration wait = std::min(left, (service.env().now() - begin) / 4);
            answer = co_await enlist_at(asked, name, me, wait, left);
        } catch (const error& e) {
            trouble = e.what();
            has_failed = true;
        }
        if (!answer.refusal.empty()) throw error(errc::bad_argument, concat({"group \"", name, "\": ", answer.refusal}));
        if (answer.is_left_out)
            throw error(errc::group_broken, concat({"group \"", name, "\" has gone on without this rank, which was out of reach"}));
        here = std::max(here, answer.here);
        if (answer.here != 0) {
            const std::string expected = expected_ranks(me) != 0 ? concat({" of ", expected_ranks(me)}) : "";
            note.set(waiting_calls::reason::answer, concat({awaited, ": ", answer.here, expected, " have joined"}));
        }
        if (answer.who) {
            note.set(waiting_calls::reason::answer, awaited + " to connect");
            const auto group = std::make_shared<group_state>(name, std::move(*answer.who), service);
            mine.add(group);
            failed.all.push_back(group);
            // Only an epoch that all ranks know of begins. On any other way out of here the others are not to count on this rank.
            struct unless_formed {
                ~unless_formed() {
                    if (group != nullptr) group->break_up(service, concat({"it did not form: ", why}), service.self());
                }
                call_service& service;
                std::shared_ptr<group_state> group;
                std::string why = "a rank was asked to stop";
            } guard{service, group};
            try {
                co_await timeout(connect_group(group), std::min(left, connect_limit_for(group->ranks(), service.max_round_trip())));
                guard.group = nullptr;
                failed.all.pop_back();
                group->has_formed(service);
                if (before != nullptr && !service.services().get<job_membership>()->main()) warn_of_minority(service, *before, *group);
                co_return group;
            } catch (const error& e) {
                guard.why = trouble = e.what();
                has_failed = true;
            }
        }
        if (has_failed) co_await schedule_after(std::min(left, retry_pause(++failures, service.env().random())));
    }
}

inline task<void> throw_when_broken(std::shared_ptr<group_state> group) {
    co_await group->failed().wait();
    group->check_intact();
}

inline task<void> form_subgroup(std::shared_ptr<group_state> parent, place_in_line place, std::int64_t color, std::int64_t key,
                                std::shared_ptr<group_state>* result) {
    call_service& service = calls_of(co_await get_context());
    struct choice {
        std::int64_t color, key;
    };
    std::vector<choice> all(parent->ranks(), {color, key});
    const std::uint64_t number = place.number;
    group_request request{.of = operation_on<choice>(collective::split, all.size()), .data = std::as_writable_bytes(std::span(all))};
    co_await perform(*parent, std::move(place), std::move(request));

    std::vector<std::pair<std::int64_t, std::uint32_t>> order;
    for (std::uint32_t rank = 0; rank < all.size(); ++rank) {
        if (all[rank].color == color) order.emplace_back(all[rank].key, rank);
    }
    std::sort(order.begin(), order.end());
    roster who{
        .token = hash_combine(hash_combine(parent->who().token, number), static_cast<std::uint64_t>(color)), .epoch = 1, .members = {}};
    for (const auto& each : order) who.members.push_back(parent->who().members[each.second]);
    // `again` finds the survivors by name, so each subgroup has its own.
    std::string name = concat({parent->name(), "/", parent->who().epoch, ".", number, "/", color});
    *result = std::make_shared<group_state>(std::move(name), std::move(who), service);
    service.part<groups>().add(*result);
    // Nobody watches the new group yet, but the parent notices a rank that dies or gives up.
    co_await when_any(timeout(connect_group(*result), std::chrono::seconds(60)), throw_when_broken(parent));
    (*result)->has_formed(service);
}

inline task<std::shared_ptr<group_state>> run_split(unstarted_operation unstarted, place_in_line place, std::int64_t color,
                                                    std::int64_t key) {
    const std::shared_ptr<group_state> parent = unstarted.start();
    std::shared_ptr<group_state> result;
    try {
        co_await parent->run(unstarted.of(), form_subgroup(parent, std::move(place), color, key, &result));
    } catch (...) {
        if (result != nullptr) result->leave();  // it may have formed at other ranks
        throw;
    }
    co_return result;
}

COVEY_INLINE task<std::shared_ptr<group_state>> split_group(std::shared_ptr<group_state> parent, place_in_line place, std::int64_t color,
                                                            std::int64_t key) {
    return run_split(unstarted_operation(std::move(parent), {.what = collective::split}), std::move(place), color, key);
}

}  // namespace covey::detail
