#pragma once

#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/exception_table.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/detail/recipe.hpp>
#include <covey/object/impl/bringing.ipp>
#include <covey/sched/blocking.hpp>

#include <algorithm>
#include <atomic>
#include <cstring>
#include <utility>
#include <vector>

namespace covey::detail {

COVEY_INLINE void object_state::deleter::operator()(object_state* state) const noexcept {
    static constinit thread_local object_state* pending = nullptr;
    static constinit thread_local bool is_deleting = false;
    state->m_next_to_delete = std::exchange(pending, state);
    if (std::exchange(is_deleting, true)) return;
    while (pending != nullptr) delete std::exchange(pending, pending->m_next_to_delete);
    is_deleting = false;
}

COVEY_INLINE object_state::~object_state() {
    residents::of_process().remove(m_place);
    m_home->leave(*this);
}

COVEY_INLINE error object_state::lost(std::string_view why) const {
    return error(errc::object_lost, concat({"object ", m_id.number, " of peer ", to_string(m_id.owner), ": ", why}), m_id.owner);
}

COVEY_INLINE void object_state::add_to(locality& near) const {
    if (m_bytes < small_object_max) return;  // it travels in no time
    const peer_id self = m_home->self();
    const object_keepers all = keepers();
    for (const peer_id keeper : all) {
        if (keeper) near.add(keeper, m_bytes);
    }
    if (is_here() && std::find(all.begin(), all.end(), self) == all.end()) near.add(self, m_bytes);
}

COVEY_INLINE std::vector<std::shared_ptr<const distant_content>> object_state::distant() const {
    std::vector<std::shared_ptr<const distant_content>> all;  // destroyed without the lock, for the last of a copy may be here
    std::size_t n = 0;
    {
        const std::lock_guard lock(m_lock);
        n = m_distant_copies.size() + (m_distant != nullptr ? 1 : 0);
    }
    if (n == 0) return all;
    all.reserve(n + 1);
    const std::lock_guard lock(m_lock);
    if (m_distant != nullptr) all.push_back(m_distant);
    for (const auto& each : m_distant_copies) {
        if (all.size() == all.capacity()) break;
        if (auto copy = each.lock()) all.push_back(std::move(copy));
    }
    return all;
}

COVEY_INLINE void object_state::add_distant_copy(const std::shared_ptr<const distant_content>& one) {
    const std::lock_guard lock(m_lock);
    std::erase_if(m_distant_copies, [](const auto& each) { return each.expired(); });
    m_distant_copies.push_back(one);
}

// ---- for other peers

COVEY_INLINE task<std::pair<bytes_view, std::shared_ptr<const void>>> object_state::part(std::size_t index) {
    std::shared_ptr<const content> all;
    std::shared_ptr<arrival> arriving;
    std::shared_ptr<const spilled_content> spilled;
    {
        const std::lock_guard lock(m_lock);
        all = m_content;
        arriving = m_arriving;
        spilled = m_spilled;
    }
    if (all != nullptr) {
        const object_part where = object_part::at(index, all->memory.bytes);
        co_return std::pair<bytes_view, std::shared_ptr<const void>>(all->bytes().subspan(where.first, where.bytes), all);
    }
    const std::vector<std::shared_ptr<const distant_content>> distant = this->distant();
    std::exception_ptr failure;
    // What is still on its way to a device is waited for only where it does not come to the host first.
    for (const bool whole : {true, false}) {
        if (!whole && (spilled != nullptr || (arriving != nullptr && arriving->has_begun()))) break;
        for (const std::shared_ptr<const distant_content>& each : distant) {
            if (each->is_whole() != whole) continue;
            try {
                std::pair<bytes_view, std::shared_ptr<const void>> found = co_await each->read(index);
                if (found.second != nullptr) co_return found;
            } catch (const error&) {
                failure = std::current_exception();  // the device, perhaps
            }
        }
    }
    if (spilled != nullptr) {  // whoever reads it needs it but once, so it takes no room in the store
        const object_part where = object_part::at(index, spilled->bytes->size());
        std::shared_ptr<std::byte[]> bytes = std::make_shared_for_overwrite<std::byte[]>(where.bytes);
        if (where.bytes != 0) co_await blocking([&] { spilled->bytes->read(index, bytes.get()); });
        const bytes_view seen(bytes.get(), where.bytes);
        co_return std::pair<bytes_view, std::shared_ptr<const void>>(seen, std::move(bytes));
    }
    if (arriving == nullptr && failure != nullptr) std::rethrow_exception(failure);
    if (arriving == nullptr) co_return std::pair<bytes_view, std::shared_ptr<const void>>();
    const bytes_view bytes = co_await arriving->wait(index);
    co_return std::pair<bytes_view, std::shared_ptr<const void>>(bytes, arriving);
}

COVEY_INLINE peer_id object_state::source_for(peer_id reader, peer_id self, std::span<const peer_id> failed, std::uint32_t max_chain) {
    const std::lock_guard lock(m_lock);
    if (!m_spread) m_spread.emplace(self);
    return m_spread->source_for(reader, failed, max_chain);
}

COVEY_INLINE void object_state::forget_reader(peer_id who) {
    const std::lock_guard lock(m_lock);
    if (m_spread) m_spread->remove(who);
}

COVEY_INLINE std::vector<peer_id> object_state::readers() const {
    std::vector<peer_id> all;
    const auto add = [&all](peer_id who) {
        if (std::find(all.begin(), all.end(), who) == all.end()) all.push_back(who);
    };
    const std::lock_guard lock(m_lock);
    for (const peer_id keeper : m_keepers) {
        if (keeper && !(m_is_remembered && keeper != m_id.owner)) add(m_home->heirs().find(keeper, m_id));
    }
    if (m_spread) {
        for (const peer_id reader : m_spread->who()) add(reader);
    }
    return all;
}

COVEY_INLINE void object_state::set_inner(const content& bare, inner_objects inner) {
    if (inner.empty()) return;
    auto whole = std::make_shared<const content>(bare.memory, std::move(inner));
    std::shared_ptr<const spilled_content> without;
    const std::lock_guard lock(m_lock);
    m_content.swap(whole);
    m_spilled.swap(without);
}

// ---- to make room

COVEY_INLINE std::size_t object_state::spill(bool for_ranges) {
    std::shared_ptr<const content> all;
    std::shared_ptr<const spilled_content> spilled;
    bool is_distant = false;  // then this is a copy of what a device has
    {
        const std::lock_guard lock(m_lock);
        if (!is_idle_but_for(1)) return 0;
        all = m_content;
        spilled = m_spilled;
        is_distant = m_distant != nullptr;
    }
    if (spilled == nullptr && !is_distant) {
        spilled_content written{spill_disk::of_process()->write(all->bytes()), all->inner};
        if (for_ranges) {
            const std::vector<std::uint32_t> sums = sector_checksums(all->bytes());
            written.sector_checksums = spill_disk::of_process()->write(std::as_bytes(std::span(sums)));
        }
        spilled = std::make_shared<const spilled_content>(std::move(written));
    }
    const std::lock_guard lock(m_lock);
    m_spilled.swap(spilled);
    if (m_content != all || !is_idle_but_for(2)) return 0;  // somebody has come meanwhile
    if (is_distant && m_distant == nullptr) return 0;
    m_content = nullptr;
    return all->memory.bytes;
}

COVEY_INLINE void object_state::map(peer_id by) {
    const std::lock_guard lock(m_lock);
    const auto at = std::find_if(m_mappings.begin(), m_mappings.end(), [by](const mapping& each) { return each.by == by; });
    if (at != m_mappings.end()) {
        ++at->times;
    } else {
        m_mappings.push_back({by, 1});
    }
}

COVEY_INLINE std::vector<mapping> object_state::mappings() const {
    const std::lock_guard lock(m_lock);
    return m_mappings;
}

COVEY_INLINE bool object_state::forget_mapping(const mapping& m) noexcept {
    const std::lock_guard lock(m_lock);
    return std::erase_if(m_mappings, [&m](const mapping& each) { return each.by == m.by && each.times == m.times; }) != 0;
}

COVEY_INLINE bool object_state::let_go() noexcept {
    std::shared_ptr<const content> last;
    const std::lock_guard lock(m_lock);
    if (m_arriving != nullptr) return false;
    if (m_content == nullptr || m_content->memory.in_store != nullptr) return true;  // not where it lies there
    if (m_content.use_count() != 1) return false;
    last.swap(m_content);
    return true;
}

COVEY_INLINE task<std::shared_ptr<const content>> object_state::restore(std::shared_ptr<object_state> self,
                                                                        std::shared_ptr<const spilled_content> from) {
    const std::size_t size = from->bytes->size();
    object_memory memory;
    try {
        memory = co_await take_memory(size);
        auto read = [&] {
            for (std::size_t i = 0; i < object_part::count(size); ++i) {
                const object_part where = object_part::at(i, size);
                memory.back(where.first + where.bytes);
                from->bytes->read(i, memory.data + where.first);
            }
        };
        co_await blocking(read);
    } catch (const error& e) {
        if (e.code() != errc::out_of_memory) throw;
        memory = {};
    }
    if (memory.data == nullptr) {  // memory and disk are full: then it is seen where it lies
        std::shared_ptr<const std::byte> mapped = co_await blocking([&] { return spilled_bytes::map(from->bytes); });
        std::byte* const data = const_cast<std::byte*>(mapped.get());  // which nobody writes
        co_return std::make_shared<const content>(object_memory{data, size, std::move(mapped), nullptr}, from->inner);
    }
    const auto all = std::make_shared<const content>(std::move(memory), from->inner);
    const std::lock_guard lock(self->m_lock);
    self->m_content = all;
    co_return all;
}

/// Null: the copy that was on its way to that device does not come.
COVEY_INLINE task<std::shared_ptr<const content>> object_state::restore(std::shared_ptr<object_state> self,
                                                                        std::shared_ptr<const distant_content> from) {
    object_memory memory = co_await take_memory(self->bytes());
    std::atomic<bool> is_whole{true};
    const auto read = [&](std::size_t i, object_part where) -> task<void> {
        const auto [bytes, keeper] = co_await from->read(i);
        if (bytes.size() != where.bytes) is_whole = false;
        if (!is_whole) co_return;
        memory.back(where.first + where.bytes);
        std::memcpy(memory.data + where.first, bytes.data(), where.bytes);
    };
    co_await for_parts(self->bytes(), copied_at_once, read);
    if (!is_whole) co_return nullptr;
    const auto all = std::make_shared<const content>(std::move(memory));
    const std::lock_guard lock(self->m_lock);
    self->m_content = all;
    co_return all;
}

COVEY_INLINE std::size_t object_state::withdraw(const std::shared_ptr<object_state>& self) {
    std::shared_ptr<const distant_content> from;
    std::shared_ptr<const content> all;
    {
        const std::lock_guard lock(self->m_lock);
        if (self->m_distant == nullptr || self->m_distant.use_count() != 1) return 0;
        from = self->m_distant;
        all = self->m_content;
    }
    if (all == nullptr) {
        const auto bytes = static_cast<std::size_t>(self->m_bytes);
        object_memory memory = take_memory_blocking(bytes);
        memory.back(bytes);
        from->read_all(memory.data);
        all = std::make_shared<const content>(std::move(memory));
    }
    {
        const std::lock_guard lock(self->m_lock);
        if (self->m_distant.use_count() != 2) return 0;  // somebody has come meanwhile
        if (self->m_content == nullptr) self->m_content = all;
        self->m_distant = nullptr;
    }
    if (all->memory.in_store != nullptr) residents::of_process().use(self);
    return static_cast<std::size_t>(self->m_bytes);
}

// ---- making it again

COVEY_INLINE task<std::shared_ptr<const content>> object_state::make_again(std::shared_ptr<object_state> self,
                                                                           std::shared_ptr<const recipe> how) {
    std::shared_ptr<object_state> again;
    std::shared_ptr<const content> made;
    for (int left = 3; made == nullptr;) {  // who has made it may be gone before it is here
        try {
            again = co_await how->make();
            made = co_await get(again, false);
        } catch (const remote_error& e) {
            throw self->lost(concat({"its peer is gone and reconstruction failed: ", e.what()}));
        } catch (const received_exception& e) {
            throw self->lost(concat({"its peer is gone and reconstruction failed: ", e.origin.what()}));
        } catch (const error& e) {
            if ((!is_out_of_reach(e) && e.code() != errc::object_lost) || --left == 0) throw;
        }
    }
    if (again->bytes() != self->bytes()) {
        throw self->lost(concat({"its peer is gone and reconstruction produced ", again->bytes(), " bytes instead of ", self->bytes()}));
    }
    inner_objects inner;
    if (how->has_handles()) inner.push_back(std::move(again));
    const auto all = std::make_shared<const content>(made->memory, std::move(inner));
    const std::lock_guard lock(self->m_lock);
    self->m_content = all;
    co_return all;
}

// ---- its bytes

COVEY_INLINE task<std::shared_ptr<const content>> object_state::get(std::shared_ptr<object_state> self, bool may_map) {
    return find(std::move(self), may_map, nullptr);
}

COVEY_INLINE task<void> object_state::copy_to(std::shared_ptr<object_state> self, part_taker& to) {
    const std::shared_ptr<const content> all = co_await find(self, true, &to);
    if (all == nullptr) co_return;
    const auto copy = [&](std::size_t i, object_part where) -> task<void> {
        if (to.has(i)) co_return;
        part_taker::room room = to.make_room(i);
        std::memcpy(room.data, all->memory.data + where.first, where.bytes);
        co_await to.take(i, std::move(room));
    };
    co_await for_parts(self->bytes(), copied_at_once, copy);
}

/// `elsewhere`: null is an answer, too: all of it is there.
COVEY_INLINE task<std::shared_ptr<const content>> object_state::find(std::shared_ptr<object_state> self, bool may_map,
                                                                     part_taker* elsewhere) {
    std::shared_ptr<const content> all = self->here();
    if (all == nullptr) {
        // This peer may keep a copy.
        std::shared_ptr<object_state> kept = self->m_home->find(self->id());
        if (kept != nullptr && kept != self && kept->is_here()) co_return co_await find(kept, true, elsewhere);
        const task_context& reader = co_await get_context();
        const fetch_guard fetching(reader.ancestry.ticket() != 0 ? &calls_of(reader).call_scheduler() : nullptr);
        const async_mutex::guard turn = co_await self->m_bringing.lock();
        all = self->here();
        if (all == nullptr) {
            // For another device it is copied from there. Who brings one may wait for this await, so only those that are whole count.
            std::vector<std::shared_ptr<const distant_content>> distant;
            if (elsewhere == nullptr) distant = self->distant();
            std::erase_if(distant, [](const auto& each) { return !each->is_whole(); });
            std::shared_ptr<const spilled_content> spilled;
            {
                const std::lock_guard lock(self->m_lock);
                all = self->m_content;  // it may have come from a device since
                spilled = self->m_spilled;
            }
            std::exception_ptr failure;
            for (std::size_t i = 0; all == nullptr && i < distant.size(); ++i) {
                try {
                    all = co_await restore(self, distant[i]);
                } catch (const error&) {
                    failure = std::current_exception();
                }
            }
            if (all == nullptr && spilled != nullptr) all = co_await restore(self, std::move(spilled));
            if (all == nullptr) {
                call_service& calls = calls_of(co_await get_context());
                try {
                    bringing one(calls, *self, may_map, elsewhere);
                    all = co_await one.run();
                    if (all == nullptr) co_return nullptr;
                } catch (const error& e) {
                    if (e.code() != errc::object_lost) throw;
                    if (failure != nullptr) std::rethrow_exception(failure);  // nobody else has it
                    kept = self->m_home->find(self->id());                    // it may be remembered only since
                    if (kept == nullptr || kept->made_by() == nullptr) throw;
                }
                if (all == nullptr && kept != self) co_return co_await get(kept, false);
                if (all == nullptr) all = co_await make_again(self, self->made_by());
            }
        }
    }
    if (all->memory.in_store != nullptr) residents::of_process().use(self);
    co_return all;
}

}  // namespace covey::detail
