#pragma once

#include <covey/call/remote.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/detail/residents.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <exception>
#include <map>
#include <utility>

namespace covey::detail {

COVEY_INLINE residents& residents::of_process() {
    static residents& one = *new residents;
    return one;
}

COVEY_INLINE void residents::use(const std::shared_ptr<object_state>& object) {
    place& at = object->place();
    const std::lock_guard lock(m_mutex);
    if (at.m_is_taken) {
        m_all.splice(m_all.end(), m_all, at.m_at);
    } else {
        at.m_at = m_all.insert(m_all.end(), object);
        at.m_is_taken = true;
    }
}

COVEY_INLINE void residents::remove(place& at) noexcept {
    if (!at.m_is_taken) return;  // nobody else has the object any more
    const std::lock_guard lock(m_mutex);
    m_all.erase(at.m_at);
}

COVEY_INLINE std::shared_ptr<const block> residents::take(std::size_t bytes) {
    constexpr int tries_max = 64;
    store& all = *store::of_process();
    if (std::shared_ptr<const block> found = all.find(bytes)) return found;
    const std::lock_guard turn(m_turn);
    // Somewhat more than is needed, for it has to lie in one piece, and the next will come.
    const std::size_t budget = all.count().budget, some = std::max(bytes, budget / 16);
    for (int i = 0; i < tries_max && bytes <= budget; ++i) {
        if (std::shared_ptr<const block> found = all.find(bytes)) return found;
        if (spill(some) == 0) break;
    }
    return all.place(bytes);
}

/// Gives how many bytes have become free; 0: somebody reads all that is left.
COVEY_INLINE std::size_t residents::spill(std::size_t bytes) {
    std::vector<std::shared_ptr<object_state>> some;
    {
        const std::lock_guard lock(m_mutex);
        std::size_t found = 0;
        for (auto at = m_all.begin(); at != m_all.end() && found < bytes; ++at) {
            std::shared_ptr<object_state> object = at->lock();
            if (object == nullptr) continue;
            if (object->is_idle()) found += static_cast<std::size_t>(object->bytes());
            some.push_back(std::move(object));  // also if it is in use: it must not end under the mutex
        }
    }
    std::size_t freed = 0;
    for (const std::shared_ptr<object_state>& object : some) {
        try {
            freed += object->spill();
        } catch (const error&) {
            if (freed == 0) throw;
            break;
        }
    }
    // Each later search would pass over those on disk again. A reader that restores one lists it afterwards.
    const std::lock_guard lock(m_mutex);
    for (const std::shared_ptr<object_state>& object : some) {
        place& at = object->place();
        if (!at.m_is_taken || object->only_on_disk() == nullptr) continue;
        m_all.erase(at.m_at);
        at.m_is_taken = false;
    }
    return freed;
}

COVEY_INLINE std::vector<std::shared_ptr<object_state>> residents::mapped() const {
    std::vector<std::shared_ptr<object_state>> all;
    const std::lock_guard lock(m_mutex);
    for (const std::weak_ptr<object_state>& each : m_all) {
        if (std::shared_ptr<object_state> object = each.lock()) all.push_back(std::move(object));
    }
    return all;
}

// ---- with the help of neighbours

/// The caller needs the memory of these objects, which this process has mapped. Gives those that are being read.
inline task<std::vector<object_id>> let_go(std::vector<object_id> all) {
    const std::shared_ptr<objects>& here = objects::of(calls_of(co_await get_context()));
    std::erase_if(all, [&](const object_id& id) { return here->let_go(id); });
    co_return all;
}

struct asked_mapping {
    std::shared_ptr<object_state> object;
    mapping by;
};

/// Gives how many are mapped no more.
inline task<std::size_t> ask_to_let_go(peer_id who, std::vector<asked_mapping> all) {
    std::vector<object_id> ids, kept;
    for (const asked_mapping& each : all) ids.push_back(each.object->id());
    try {
        kept = co_await remote(on(who, {.deadline = std::chrono::seconds(5)}), control_fn<let_go>(), ids);
    } catch (const std::exception&) {
        if (all.front().object->home()->may_be_mapping(who)) co_return 0;  // whatever it says, or does not say
    }
    std::sort(kept.begin(), kept.end());
    std::size_t n = 0;
    for (const asked_mapping& each : all) {
        if (!std::binary_search(kept.begin(), kept.end(), each.object->id()) && each.object->forget_mapping(each.by)) ++n;
    }
    co_return n;
}

inline task<std::size_t> ask_neighbours() {
    const std::shared_ptr<objects>& here = objects::of(calls_of(co_await get_context()));
    std::map<peer_id, std::vector<asked_mapping>> by_peer;
    for (const std::shared_ptr<object_state>& object : residents::of_process().mapped()) {
        if (object->home() != here) continue;
        for (const mapping& each : object->mappings()) by_peer[each.by].push_back({object, each});
    }
    std::vector<task<std::size_t>> questions;
    for (auto& [who, objects] : by_peer) questions.push_back(ask_to_let_go(who, std::move(objects)));
    std::size_t n = 0;
    const auto counts = co_await when_all(std::move(questions));
    for (const std::size_t each : counts) n += each;
    co_return n;
}

COVEY_INLINE object_memory take_memory_blocking(std::size_t bytes) {
    if (std::optional<object_memory> small = object_memory::take_from_heap(bytes)) return std::move(*small);
    return object_memory::of(residents::of_process().take(bytes), bytes);
}

COVEY_INLINE task<object_memory> take_memory(std::size_t bytes) {
    if (std::optional<object_memory> small = object_memory::take_from_heap(bytes)) co_return std::move(*small);
    std::shared_ptr<const block> found = store::of_process()->find(bytes);
    for (bool has_asked = false; found == nullptr; has_asked = true) {
        std::exception_ptr why;
        auto take = [bytes] { return residents::of_process().take(bytes); };
        try {
            found = co_await blocking(take);
        } catch (const error&) {
            why = std::current_exception();
        }
        if (found == nullptr && (has_asked || co_await ask_neighbours() == 0)) std::rethrow_exception(why);
    }
    co_return object_memory::of(std::move(found), bytes);
}

}  // namespace covey::detail
