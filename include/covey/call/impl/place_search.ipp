#pragma once

#include <covey/call/context.hpp>
#include <covey/call/detail/place_search.hpp>
#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <utility>
#include <variant>
#include <vector>

namespace covey::detail {

// ---- at the peer that has the place

/// What `hold_place` is asked; `needs` are the bytes of quantities, which only covey reads.
struct place_request {
    std::string needs;
    std::uint32_t function = 0;  ///< its index, if the peers have the same table
    priority rank = priority::normal;
    bool waits = false;
};

/// Gives the number of a place, and keeps it until nobody reads any more; or nothing if there is too little left, or this peer is about to leave.
inline stream<std::uint64_t> hold_place(context& ctx, place_request asked) {
    const task_context& here = co_await get_context();
    call_service& service = calls_of(here);
    resource_ledger& ledger = service.records().resources;
    bytes_view in = as_bytes_view(asked.needs);
    const quantities needs = quantities::take(in);
    const std::atomic<bool>& leaves = service.records().leaves;
    if (leaves || !ledger.has(needs)) co_return;
    const function_entry* const named = function_table::instance().at(asked.function);
    const function_entry& function = named != nullptr ? *named : expose<hold_place>::entry;
    const auto taken = std::make_shared<resource_place>(ledger, needs, function, ctx.caller(), asked.rank);
    if (!taken->take_now()) {
        if (!asked.waits) co_return;
        co_await taken->wait();
        if (leaves) co_return;
    }
    const std::uint64_t number = service.env().random() | 1;
    ledger.reserve(number, taken);
    co_yield number;
    event never_set;
    co_await never_set.wait();
}

// ---- at the one who wants it

/// As hold_place_at, but throws what is wrong with the peer.
inline task<std::optional<held_place>> ask_for_place(peer_id where, quantities what, const function_entry& entry, priority rank,
                                                     bool waits) {
    call_service& service = calls_of(co_await get_context());
    const std::shared_ptr<const mesh::view> members = service.members();
    const member* const there = members->find(where);
    const bool is_same_program = there != nullptr && there->table_digest() == function_table::instance().digest();
    if (where != service.self()) {
        // The place keeps a slot of the link until its call has ended, which needs another one: places must not take them all.
        const std::shared_ptr<call_channel> channel = co_await service.connect(where, never, expose<hold_place>::entry);
        const std::size_t slots = channel->slots();
        if (slots < 2) {
            throw error(errc::overloaded,
                        concat({entry.readable_name(), " requests resources, which requires a call_credit of at least 2 on its peer"}),
                        where);
        }
        if (2 * channel->free_slots() <= slots) co_return std::nullopt;
    }
    byte_buffer bytes;
    what.append_to(bytes);
    place_request asked;
    asked.needs = as_text(bytes.view());
    asked.function = is_same_program ? entry.index.load(std::memory_order_relaxed) : UINT32_MAX;
    asked.rank = rank;
    asked.waits = waits;
    held_place place{where, {}, remote_stream(on(where, {.priority = rank}), control_fn<hold_place>(), covey::moved(asked))};
    const std::optional<std::uint64_t> number = co_await place.held.next();
    if (!number) co_return std::nullopt;
    place.number.reservation = *number;
    co_return std::optional<held_place>(std::move(place));
}

/// It is gone, going, or not to be reached.
inline constexpr error_set cannot_be_asked{errc::unreachable, errc::unknown_peer, errc::link_lost,
                                           errc::peer_lost,   errc::shut_down,    errc::overloaded};

COVEY_INLINE task<std::optional<held_place>> hold_place_at(peer_id where, quantities what, const function_entry& entry, priority rank,
                                                           bool waits) {
    try {
        co_return co_await ask_for_place(where, std::move(what), entry, rank, waits);
    } catch (const std::exception&) {
        // There may be others.
    }
    co_return std::nullopt;
}

/// Of one peer: calls of one job that take the same wait in one line, and only as many of them search as may find something at a time.
class wanted_places {
public:
    struct line {
        explicit line(std::size_t places) : room(places) {}
        semaphore room;
        std::atomic<int> searching{0};

        /// For who finds nobody here, but somebody may come: whether to wait on. All in the line wait for him together, and not one after the other.
        bool is_worth_waiting(time_point now) {
            constexpr duration a_while = std::chrono::seconds(1);
            const std::lock_guard lock(m_mutex);
            if (after(m_asked, a_while) < now) m_since = now;  // somebody has been there since
            m_asked = now;
            return now < after(m_since, gpu_process_patience);
        }

    private:
        std::mutex m_mutex;
        time_point m_asked{};
        time_point m_since{};
    };

    std::shared_ptr<line> line_for(const demands& what, priority rank, std::uint64_t job, std::size_t places) {
        byte_buffer bytes;
        what.needs.append_to(bytes);
        std::string key(as_text(bytes.view()));
        key += concat({static_cast<int>(rank), " ", job, " "});
        for (const demands::label& each : what.labels) key += concat({each.name, each.is_wanted ? "=" : "!=", each.value, ","});
        for (const peer_id each : what.among) key += to_string(each);
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_lines, [](const auto& each) { return each.second.expired(); });
        std::weak_ptr<line>& known = m_lines[std::move(key)];
        std::shared_ptr<line> found = known.lock();
        if (found == nullptr) known = found = std::make_shared<line>(places);
        return found;
    }

private:
    std::mutex m_mutex;
    std::map<std::string, std::weak_ptr<line>> m_lines;  // only while somebody waits there
};

/// The search of one call. It lies in the frame of `find_place`.
struct place_search {
    call_service& service;
    const demands& what;
    const function_entry& entry;
    const priority rank;
    const std::shared_ptr<wanted_places::line> line;

    peer_id choose(const std::vector<peer_id>& tried) const {
        const peer_id who = service.choose_for(&entry, tried, &what, {});
        const std::shared_ptr<const mesh::view> members = service.members();
        const member* const there = members->find(who);
        if (there != nullptr && what.suits(*there)) return who;
        throw error(errc::no_such_resources,
                    concat({entry.readable_name(), " needs ", what.needs.text(), ", and none of its target peers is a member"}), who);
    }
    /// The same, but waits for who is about to come; not for ever, for he may not.
    static task<peer_id> choose_soon(const place_search& of, std::vector<peer_id> tried) {
        constexpr duration pause = std::chrono::milliseconds(10);
        while (of.service.should_wait_for(of.what) && of.line->is_worth_waiting(of.service.env().now())) co_await schedule_after(pause);
        co_return of.choose(tried);
    }
    /// Waits at one peer until it is this call's turn. Throws if none can be reached for a while; one that is about to end still refuses for a moment.
    static task<held_place> stay_at(const place_search& of, peer_id where) {
        constexpr duration patience = std::chrono::seconds(2);
        time_point failing_since = never;
        for (int attempt = 1;; ++attempt) {
            try {
                std::optional<held_place> place = co_await ask_for_place(where, of.what.needs, of.entry, of.rank, true);
                if (place) co_return std::move(*place);
                failing_since = never;
            } catch (const error& e) {
                const time_point now = of.service.env().now();
                failing_since = std::min(failing_since, now);
                if (!cannot_be_asked.contains(e.code()) || after(failing_since, patience) <= now) throw;
            }
            co_await schedule_after(retry_pause(std::min(attempt, 4), of.service.env().random()));
            std::vector<peer_id> tried(1, where);
            where = co_await choose_soon(of, std::move(tried));
        }
    }
    static task<void> wait_for(duration d) { co_await schedule_after(d); }
    /// Meanwhile asks the others, one by one, whether they have room: all that search together some 200 a second, and fewer the longer it lasts.
    static task<held_place> look_around(const place_search& of, peer_id but) {
        constexpr duration pause = std::chrono::milliseconds(5), most = std::chrono::milliseconds(500), patience = std::chrono::seconds(1);
        std::vector<peer_id> tried{but};
        for (int round = 1;;) {
            const peer_id next = co_await choose_soon(of, tried);
            if (std::find(tried.begin(), tried.end(), next) != tried.end()) {
                tried.assign(1, but);
                round = std::min(round + 1, 100);
            } else {
                // Not `timeout`, whose deadline would be that of the place.
                task<std::optional<held_place>> asking = hold_place_at(next, of.what.needs, of.entry, of.rank, false);
                auto said = co_await when_any(std::move(asking), wait_for(patience));
                if (said.index() == 0 && std::get<0>(said)) co_return std::move(*std::get<0>(said));
                tried.push_back(next);
            }
            co_await schedule_after(std::min(pause * round * std::max(of.line->searching.load(std::memory_order_relaxed), 1), most));
        }
    }
    static task<held_place> run(const place_search& of) {
        co_await of.line->room.acquire();
        struct place_in_line {
            explicit place_in_line(wanted_places::line& l) noexcept : in(l) { in.searching.fetch_add(1, std::memory_order_relaxed); }
            place_in_line(const place_in_line&) = delete;
            place_in_line& operator=(const place_in_line&) = delete;
            ~place_in_line() {
                in.searching.fetch_sub(1, std::memory_order_relaxed);
                in.room.release();
            }
            wanted_places::line& in;
        };
        const place_in_line held(*of.line);
        std::vector<peer_id> none;
        const peer_id first = co_await choose_soon(of, std::move(none));
        std::variant<held_place, held_place> found = co_await when_any(stay_at(of, first), look_around(of, first));
        co_return found.index() == 0 ? std::get<0>(std::move(found)) : std::get<1>(std::move(found));
    }
};

COVEY_INLINE task<held_place> find_place(call_service& service, const demands& what, const function_entry& entry, const call_terms& terms) {
    const std::size_t places = service.places_for(what);
    const std::string name = entry.readable_name();
    std::string text = what.needs.text();
    if (service.should_wait_for(what)) {
        text += ": a GPU process is starting";
    } else {
        text += concat({": the mesh has capacity for ", places, places == 1 ? " such call" : " such calls", ", all in use"});
    }
    call_service::waiting_note note(service, name);
    note.set(waiting_calls::reason::resources, "for " + text);
    const std::uint64_t job = (co_await get_context()).job;
    const place_search search{service, what, entry, terms.priority,
                              service.part<wanted_places>().line_for(what, terms.priority, job, places)};
    task<held_place> running = place_search::run(search);
    if (terms.deadline == never) co_return co_await std::move(running);
    try {
        co_return co_await timeout(std::move(running), terms.deadline - service.env().now());
    } catch (const error& e) {
        if (e.code() != errc::timed_out) throw;
    }
    throw error(errc::timed_out, concat({name, " did not get its resources within the deadline: ", text}));
}

}  // namespace covey::detail
