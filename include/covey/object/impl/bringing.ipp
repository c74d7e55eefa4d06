// How the bytes of an object come from another peer: what that one is asked, and one object on its way.
#pragma once

#include <covey/call/detail/exception_table.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/net/detail/path.hpp>
#include <covey/object/detail/landing.hpp>
#include <covey/object/detail/neighbour.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/impl/carried.ipp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <string>
#include <vector>

namespace covey::detail {

// ---- what other peers call

struct object_question {
    object_id id;
    bool may_map = true;
    bool stays_distant = false;   ///< parts are enough, where it is on a device: they are to go to another one
    std::vector<peer_id> failed;  ///< from whom it cannot be had
    bool has_carrier = false;
};
struct object_answer {
    enum class how : std::uint8_t { lost, bytes, place, parts };
    how is = how::lost;
    std::vector<std::byte> bytes;
    memory_place place;
    peer_id source;
    std::string why;  ///< it is lost
};

/// The keeper says how its caller is to have an object.
inline task<object_answer> find_object(context& ctx, object_question q) {
    call_service& calls = calls_of(co_await get_context());
    const std::shared_ptr<objects>& all = objects::of(calls);
    const std::shared_ptr<object_state> object = all->find(q.id);
    object_answer a;
    if (object != nullptr && !object->is_here() && object->made_by() != nullptr) {
        try {
            co_await object_state::get(object, false);
        } catch (const std::exception& e) {
            a.why = e.what();
        }
    }
    if (object == nullptr || !object->is_here()) co_return a;
    std::erase(q.failed, calls.self());  // it has failed as a relay, before it had all of the object
    const bool may_map = q.may_map && object->bytes() >= small_object_max && all->let_map(ctx.caller(), calls.process_of(ctx.caller()));
    std::shared_ptr<const content> here = object->here();
    if (here == nullptr && may_map && !(q.stays_distant && !object->distant().empty())) {
        try {
            here = co_await object_state::get(object);  // from disk or a device
        } catch (const error& e) {
            if (e.code() != errc::out_of_memory) throw;  // its parts need no room here
        }
    }
    if (here != nullptr && here->memory.bytes < small_object_max) {
        a.is = object_answer::how::bytes;
        a.bytes.assign(here->bytes().begin(), here->bytes().end());
    } else if (here != nullptr && may_map && here->memory.in_store != nullptr) {
        object->map(ctx.caller());
        a.is = object_answer::how::place;
        a.place = memory_place::of(here->memory);
    } else {
        const std::uint32_t max_chain = q.has_carrier ? carried_run::max_chain(object->bytes()) : 0;
        a.source = object->source_for(ctx.caller(), calls.self(), q.failed, max_chain);
        if (a.source) a.is = object_answer::how::parts;
    }
    co_return a;
}

/// Gives a part of an object, to be written to that landing; nothing if it is not here.
inline task<landed> read_object(object_id id, std::uint64_t part, std::uint64_t place) {
    const std::shared_ptr<object_state> object = objects::of(calls_of(co_await get_context()))->find(id);
    if (object == nullptr) co_return landed(place, {}, nullptr);
    auto [bytes, keeper] = co_await object->part(static_cast<std::size_t>(part));
    co_return landed(place, bytes, std::move(keeper));
}

// ---- bringing it here

/// One object on its way here.
class bringing {
public:
    static constexpr std::size_t parts_at_once = 4, max_parts = 48;
    static constexpr int failures_max = 32;

    /// `elsewhere`: parts go there, not into this peer's own memory. Null: they do not.
    bringing(call_service& calls, object_state& what, bool may_map, part_taker* elsewhere = nullptr)
        : m_calls(calls), m_what(what), m_may_map(may_map), m_elsewhere(elsewhere) {
        begin();  // also then: its keeper is not to take for forgotten what he is showing us
    }
    bringing(const bringing&) = delete;
    bringing& operator=(const bringing&) = delete;
    ~bringing() { end(nullptr); }

    /// Null: all of it is elsewhere.
    task<std::shared_ptr<const content>> run() {
        std::optional<std::shared_ptr<carrier>> by;  // chosen once the object is known to cross the network
        object_question q{.id = m_what.id(), .may_map = m_may_map, .stays_distant = m_elsewhere != nullptr, .failed = {}};
        q.has_carrier = carrier_of(m_calls) != nullptr;
        for (int failures = 0;;) {
            const object_answer a = co_await ask(q);
            if (a.is == object_answer::how::bytes) {
                object_memory memory = co_await take_memory(a.bytes.size());
                memory.back(memory.bytes);
                std::copy(a.bytes.begin(), a.bytes.end(), memory.data);
                co_return end(std::move(memory));
            }
            if (a.is == object_answer::how::place) {
                const std::int32_t process = m_calls.process_of(m_keeper);
                if (std::optional<object_memory> memory = a.place.map(process)) co_return end(std::move(*memory));
                q.may_map = false;
                continue;
            }
            if (!by) by = carrier_for(m_calls, m_what.bytes());
            try {
                part_taker* to = co_await destination();
                if (*by != nullptr) {
                    co_await carry_parts(**by, a.source, *to);
                    to = co_await destination();
                }
                co_await bring_parts(a.source, *to);
                co_return m_elsewhere != nullptr ? nullptr : end(m_arrival->memory());
            } catch (const error& e) {
                if (!is_out_of_reach(e) && e.code() != errc::object_lost) throw;
                // Others that have no more of it are many, perhaps; none is named twice.
                if (a.source == m_keeper && ++failures == failures_max) throw;
            } catch (const remote_error&) {
                if (a.source == m_keeper) throw;  // its device has failed
            } catch (const received_exception&) {
                if (a.source == m_keeper) throw;
            }
            // Its keepers are asked again in any case; if they are gone, that says so.
            if (a.source != m_keeper) q.failed.push_back(a.source);
            replace_if_spoiled();
        }
    }

private:
    void replace_if_spoiled() {
        if (!m_arrival->is_spoiled()) return;
        end(nullptr);
        begin();
    }
    task<part_taker*> destination() {
        if (m_elsewhere != nullptr) co_return m_elsewhere;
        replace_if_spoiled();
        if (m_arrival->memory().data == nullptr) m_arrival->begin(co_await take_memory(m_what.bytes()));
        co_return m_arrival.get();
    }
    void begin() {
        m_arrival = std::make_shared<arrival>();
        const std::lock_guard lock(m_what.m_lock);
        m_what.m_arriving = m_arrival;
    }
    void end(std::nullptr_t) noexcept {
        if (m_arrival == nullptr) return;
        {
            const std::lock_guard lock(m_what.m_lock);
            m_what.m_arriving = nullptr;
        }
        m_arrival->fail();
        m_arrival = nullptr;
    }
    std::shared_ptr<const content> end(object_memory memory) {
        m_arrival->end(memory);
        const auto all = std::make_shared<const content>(std::move(memory));
        const std::lock_guard lock(m_what.m_lock);
        m_what.m_content = all;
        m_what.m_arriving = nullptr;
        m_arrival = nullptr;
        return all;
    }

    /// `waits`: it may be one that this peer has not heard of yet, or does not reach at the moment.
    task<object_answer> ask(peer_id keeper, const object_question& q, bool waits) {
        constexpr int tries = 12;  // some seconds, by which the membership knows whether it is gone
        for (int failures = 0;;) {
            try {
                co_return co_await remote(on(keeper), control_fn<find_object>(), q);
            } catch (const error& e) {
                if (!waits || !is_out_of_reach(e) || has_gone(e, keeper) || ++failures == tries) throw;
            }
            co_await schedule_after(retry_pause(failures, m_calls.env().random()));
        }
    }
    bool has_gone(const error& e, peer_id keeper) const { return e.code() == errc::peer_lost || m_calls.has_gone(keeper); }

    /// Asks its keepers, and those to whom one that has left gave it; `m_keeper` is who answered that he has it.
    task<object_answer> ask(const object_question& q) {
        const std::shared_ptr<objects>& home = m_what.home();
        std::vector<peer_id> keepers;
        const auto add = [&](peer_id who) {
            if (who && who != m_calls.self() && std::find(keepers.begin(), keepers.end(), who) == keepers.end()) keepers.push_back(who);
        };
        for (const peer_id each : m_what.keepers()) add(home->heirs().find(each, m_what.id()));
        // Replicas may have been made since the handle. An object with lineage has none.
        const std::shared_ptr<object_state> kept = home->find(m_what.id());
        const bool may_have_moved = m_what.keepers()[1] && (kept == nullptr || kept->made_by() == nullptr);
        if (keepers.empty() && !may_have_moved) throw m_what.lost("its last local handle was released");
        std::string why = "no peer has a copy";
        // Somebody who is not there now is waited for when nobody else has it.
        for (const bool waits : {false, true}) {
            if (!waits && keepers.size() == 1 && !may_have_moved) continue;
            if (waits && may_have_moved) {
                const std::vector<object_id> wanted{m_what.id()};
                const std::vector<object_info> found = co_await find_replicas(wanted);
                if (!found.empty()) keepers.clear();
                for (const peer_id each : found.empty() ? object_keepers{} : found.front().keepers) add(each);
            }
            for (std::size_t i = 0; i < keepers.size(); ++i) {
                m_keeper = keepers[i];
                bool is_gone = false;
                try {
                    object_answer a = co_await ask(m_keeper, q, waits);
                    if (a.is != object_answer::how::lost) co_return a;
                    why = a.why.empty() ? "its holder no longer has it" : a.why;
                } catch (const error& e) {
                    is_gone = e.code() == errc::unknown_peer || has_gone(e, m_keeper);
                    if (!is_gone && waits && i + 1 == keepers.size()) throw;
                    why = e.what();
                }
                if (!is_gone) continue;
                const std::vector<peer_id> heirs = co_await find_heirs(home, m_keeper);
                if (!heirs.empty()) add(successors::choose(heirs, m_what.id()));
            }
        }
        throw m_what.lost(why);
    }

    /// Brings the missing parts of one run.
    task<void> carry_run(const carried_reads& from, std::size_t run, part_taker& to) {
        const std::size_t size = m_what.bytes(), parts = carried_run::parts_in(size);
        std::vector<std::size_t> missing;
        for (std::size_t i = run * parts; i < std::min((run + 1) * parts, object_part::count(size)); ++i) {
            if (!to.has(i)) missing.push_back(i);
        }
        if (missing.empty()) co_return;
        const object_part first = object_part::at(missing.front(), size), last = object_part::at(missing.back(), size);
        const std::shared_ptr<const device_memory> device = to.expose(first.first, last.first + last.bytes - first.first);
        if (device != nullptr) m_is_exposed = true;
        const auto keepers = std::make_shared<keeper_list>(1, device);
        std::vector<part_taker::room> rooms(missing.size());
        std::vector<carrier::slice> slices;
        for (std::size_t k = 0; k < missing.size(); ++k) {
            const object_part where = object_part::at(missing[k], size);
            if (device == nullptr) {
                if (k != 0 && k % parts_at_once == 0) co_await schedule();  // new pages take time
                rooms[k] = to.make_room(missing[k]);
                keepers->push_back(rooms[k].keeper);
            }
            std::byte* const data = device != nullptr ? device->bytes.data() + (where.first - first.first) : rooms[k].data;
            carrier::slice* const before = slices.empty() ? nullptr : &slices.back();
            if (before != nullptr && before->offset + before->to.size() == where.first && before->to.data() + before->to.size() == data) {
                before->to = {before->to.data(), before->to.size() + where.bytes};
            } else {
                slices.push_back({where.first, {data, where.bytes}});
            }
        }
        co_await from.read(std::move(slices), device.get(), keepers);
        std::vector<task<void>> taken;
        for (std::size_t k = 0; k < missing.size(); ++k) taken.push_back(to.take(missing[k], std::move(rooms[k])));
        co_await when_all(std::move(taken));
    }

    /// Leaves parts missing if the carrier fails, and throws if the source does.
    task<void> carry_parts(carrier& by, peer_id source, part_taker& to) {
        carried_reads from{m_calls, by, source, m_what.id()};
        const std::size_t parts = carried_run::parts_in(m_what.bytes());
        std::exception_ptr failure;
        try {
            const auto bring = [&](std::size_t run) { return carry_run(from, run, to); };
            co_await for_indices((object_part::count(m_what.bytes()) + parts - 1) / parts, carried_run::at_once, bring);
            rdma_service::of(m_calls).count_read(m_what.bytes());
            co_return;
        } catch (const carrier_failure& e) {
            rdma_service::of(m_calls).count_fallback(e.reason, e.what());
        } catch (const std::exception&) {
            failure = std::current_exception();
        }
        // A card may still write to the missing parts. The host's memory can be replaced, and a device's cannot.
        if (m_is_exposed) {
            co_await from.writes.wait();
        } else {
            if ((co_await when_any(from.writes.wait(), schedule_after(std::chrono::seconds(1)))).index() != 0) to.give_up();
        }
        if (failure != nullptr) std::rethrow_exception(failure);
    }

    task<void> bring_parts(peer_id source, part_taker& to) {
        const auto bring = [&](std::size_t i, object_part where) -> task<void> {
            if (to.has(i)) co_return;
            part_taker::room room = to.make_room(i);
            {
                const std::shared_ptr<landing> place = landing::open(m_calls.env().random(), room.data, where.bytes, room.keeper);
                // A link may write there still when its call has ended: then this memory is given up.
                const at_exit look_back([&] {
                    if (place.use_count() > 1) to.give_up();
                });
                const landed part = co_await remote(on(source), control_fn<read_object>(), m_what.id(), std::uint64_t{i}, place->number());
                if (part.size() != where.bytes) throw m_what.lost("a replica has no copy");
            }
            co_await to.take(i, std::move(room));
        };
        // Those that go elsewhere are on their way there while the next ones come.
        const std::size_t min_parts = m_elsewhere != nullptr ? 2 * parts_at_once : parts_at_once;
        // A source that is not the keeper may have no link yet.
        const duration round_trip = std::max(m_calls.round_trip_to(source), m_calls.round_trip_to(m_keeper));
        const std::size_t window = path_window(round_trip, min_parts * object_part::most_bytes, max_parts * object_part::most_bytes);
        co_await for_parts(m_what.bytes(), window / object_part::most_bytes, bring);
    }

    call_service& m_calls;
    object_state& m_what;
    const bool m_may_map;
    part_taker* const m_elsewhere;
    peer_id m_keeper;
    std::atomic<bool> m_is_exposed{false};  // a carrier has been given device memory
    std::shared_ptr<arrival> m_arrival;
};

}  // namespace covey::detail
