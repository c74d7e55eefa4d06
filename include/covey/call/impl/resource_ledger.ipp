#pragma once

#include <covey/call/context.hpp>
#include <covey/call/detail/resource_ledger.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/hash.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>

namespace covey::detail {

// ---- one call

COVEY_INLINE resource_place::resource_place(resource_ledger& at, quantities what, const function_entry& for_what, peer_id caller,
                                            priority rank, std::uint64_t parent)
    : m_keeper(at.shared_from_this()),
      m_ledger(at),
      m_what(std::move(what)),
      m_function(for_what),
      m_caller(caller),
      m_rank(rank),
      m_id(at.new_id()),
      m_parent(parent) {}

COVEY_INLINE resource_place::~resource_place() {
    m_on_stop.reset();
    resource_place* served = nullptr;
    {
        const std::lock_guard lock(m_ledger.m_mutex);
        if (m_stage == stage::waiting) std::erase(m_ledger.m_line, this);
        if (m_stage == stage::taken) m_ledger.give_back(*this);
        served = m_ledger.settle();
    }
    resource_ledger::resume(served);
    if (m_stage == stage::taken) m_ledger.notify(&ledger_listener::on_resources_freed);
}

COVEY_INLINE void resource_ledger::resume(resource_place* served) noexcept {
    while (served != nullptr) {
        resource_place& each = *served;
        served = each.m_next;  // before: then it may be gone
        each.m_context->scheduler->post(each.m_waiter);
    }
}

COVEY_INLINE std::uint64_t devices_of(const resource_place& place) noexcept { return place.devices(); }
COVEY_INLINE std::uint64_t id_of(const resource_place& place) noexcept { return place.id(); }

COVEY_INLINE void detach_from_caller(resource_place& place) noexcept { place.detach(); }

COVEY_INLINE void resource_place::detach() noexcept {
    const std::lock_guard lock(m_ledger.m_mutex);
    m_parent = 0;
}

COVEY_INLINE bool resource_place::holds_back() noexcept {
    if (m_passed < resource_ledger::passed_max) return false;
    // Long enough for the running calls to end. It is bounded because an actor may hold the resources forever.
    const time_point now = m_context->scheduler->now();
    if (m_hold_until == never) m_hold_until = now + (now - std::max(m_since, m_passed_since)) / 4;
    if (now < m_hold_until) return true;
    m_passed = 0;
    m_passed_since = now;
    m_hold_until = never;
    return false;
}

COVEY_INLINE bool resource_place::take_now() {
    const std::lock_guard lock(m_ledger.m_mutex);
    if (m_stage == stage::taken) return true;
    // It may overtake calls that wait for something else, but not forever. A nested call always may: they could be waiting for its parent.
    for (resource_place* const other : m_ledger.m_line) {
        if (m_parent == 0 && other->m_rank <= m_rank && m_what.competes_with(other->m_what) && other->holds_back()) return false;
    }
    if (!m_ledger.take(*this)) return false;
    for (resource_place* const other : m_ledger.m_line) {
        if (other->m_rank <= m_rank) ++other->m_passed;
    }
    return true;
}

COVEY_INLINE bool resource_place::enter_line(std::coroutine_handle<> self, const task_context& context) {
    if (m_parent != 0) m_ledger.notify(&ledger_listener::on_nested_wait);
    m_waiter = self;
    m_context = &context;
    if (context.stop.stop_possible()) m_on_stop.emplace(context.stop, on_stop{this});
    const std::lock_guard lock(m_ledger.m_mutex);
    if (m_stage == stage::stopped || m_ledger.take(*this)) return false;
    m_stage = stage::waiting;
    m_since = context.scheduler->now();
    const auto behind = std::find_if(m_ledger.m_line.begin(), m_ledger.m_line.end(), [this](const resource_place* other) {
        return other->m_rank > m_rank && other->m_passed < resource_ledger::passed_max;
    });
    m_ledger.m_line.insert(behind, this);
    m_ledger.m_taken.reserve(m_ledger.m_taken.size() + m_ledger.m_line.size());  // whoever gives something back must not fail
    return true;
}

COVEY_INLINE void resource_place::leave_line() {
    m_on_stop.reset();
    if (m_context != nullptr) m_context->enter();
    if (m_stage == stage::stopped) throw stopped{};
    if (m_stage == stage::deadlocked) throw_resource_deadlock(m_function.readable_name(), m_what);
}

COVEY_INLINE void resource_place::on_stop::operator()() const noexcept {
    bool was_waiting = false;
    {
        const std::lock_guard lock(self->m_ledger.m_mutex);
        if (self->m_stage == stage::taken) return;
        was_waiting = self->m_stage == stage::waiting;
        if (was_waiting) std::erase(self->m_ledger.m_line, self);
        self->m_stage = stage::stopped;
    }
    if (was_waiting) self->m_context->scheduler->post(self->m_waiter);
}

// ---- all of them

COVEY_INLINE void resource_ledger::set_total(quantities total) {
    const std::lock_guard lock(m_mutex);
    m_total = m_free = std::move(total);
    m_devices.assign(m_total.gpus / 1000, 1000);
}

COVEY_INLINE quantities resource_ledger::free(bool is_nested) const {
    const std::lock_guard lock(m_mutex);
    quantities result = m_free;
    result.cores = free_cores(is_nested);
    return result;
}

COVEY_INLINE std::uint32_t resource_ledger::free_cores(bool is_nested) const noexcept {
    const std::uint64_t used = m_used_cores - (is_nested ? m_lent_cores : 0);
    return used < m_total.cores ? static_cast<std::uint32_t>(m_total.cores - used) : 0;
}

COVEY_INLINE void resource_ledger::set_listener(ledger_listener* listener) noexcept {
    const std::lock_guard lock(m_listener_mutex);
    m_listener = listener;
}

COVEY_INLINE void resource_ledger::notify(void (ledger_listener::*event)() noexcept) noexcept {
    const std::lock_guard lock(m_listener_mutex);
    if (m_listener != nullptr) (m_listener->*event)();
}

COVEY_INLINE bool resource_ledger::lend_cores(std::uint64_t id, bool begins) noexcept {
    resource_place* served = nullptr;
    {
        const std::lock_guard lock(m_mutex);
        const auto at = std::find_if(m_taken.rbegin(), m_taken.rend(), [id](const resource_place* each) { return each->m_id == id; });
        if (at == m_taken.rend() || (*at)->m_what.cores == 0) return false;
        resource_place& holder = **at;
        if (!begins) {
            // The holder continues at once, even if another nested call is still using its cores.
            if (--holder.m_children == 0) m_lent_cores -= holder.m_what.cores;
            return true;
        }
        if (holder.m_children++ != 0) return true;
        m_lent_cores += holder.m_what.cores;
        served = settle();
    }
    resume(served);
    notify(&ledger_listener::on_resources_freed);
    return true;
}

COVEY_INLINE std::uint64_t resource_ledger::new_id() noexcept {
    return mix64(m_next_id.fetch_add(1, std::memory_order_relaxed)) % call_ancestry::max_holder + 1;
}

COVEY_INLINE void resource_ledger::add_spawn(std::uint64_t id, std::uint64_t parent, unique_function<bool()> is_awaited) {
    const std::lock_guard lock(m_mutex);
    m_spawns.try_emplace(id, parent, std::move(is_awaited));
}

COVEY_INLINE void resource_ledger::remove_spawn(std::uint64_t id) noexcept {
    decltype(m_spawns)::node_type removed;  // destroyed without the mutex, because it may own the call's result
    const std::lock_guard lock(m_mutex);
    removed = m_spawns.extract(id);
}

COVEY_INLINE std::vector<std::pair<std::uint64_t, std::uint64_t>> resource_ledger::awaited_spawns() const {
    std::vector<std::pair<std::uint64_t, std::uint64_t>> all;
    const std::lock_guard lock(m_mutex);
    for (const auto& [id, link] : m_spawns) {
        if (link.second()) all.emplace_back(id, link.first);
    }
    return all;
}

COVEY_INLINE std::uint64_t resource_ledger::devices_within(std::uint64_t holder) const {
    const std::lock_guard lock(m_mutex);
    for (std::size_t left = m_taken.size() + m_spawns.size(); holder != 0 && left != 0; --left) {
        const auto at = std::find_if(m_taken.begin(), m_taken.end(), [holder](const resource_place* each) { return each->m_id == holder; });
        if (at != m_taken.end() && (*at)->m_devices != 0) return (*at)->m_devices;
        const auto spawned = m_spawns.find(holder);
        holder = at != m_taken.end() ? (*at)->m_parent : spawned != m_spawns.end() ? spawned->second.first : 0;
    }
    return 0;
}

COVEY_INLINE void resource_ledger::fail_waiters_of(std::uint64_t parent, const quantities& needs) noexcept {
    resource_place* failed = nullptr;
    {
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_line, [&](resource_place* each) {
            if (each->m_parent != parent || each->m_what != needs) return false;
            each->m_stage = resource_place::stage::deadlocked;
            each->m_next = std::exchange(failed, each);
            return true;
        });
    }
    resume(failed);
}

COVEY_INLINE double resource_ledger::part_taken(std::uint32_t quantities::* which) const noexcept {
    const std::lock_guard lock(m_mutex);
    const std::uint32_t total = m_total.*which;
    return total != 0 ? 1.0 * (total - m_free.*which) / total : 0;
}

COVEY_INLINE void resource_ledger::reserve(std::uint64_t number, const std::shared_ptr<resource_place>& what) {
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_reserved, [](const auto& each) { return each.second.expired(); });
    m_reserved.emplace_back(number, what);
}

COVEY_INLINE std::shared_ptr<resource_place> resource_ledger::reserved(std::uint64_t number) const {
    const std::lock_guard lock(m_mutex);
    const auto at = std::find_if(m_reserved.begin(), m_reserved.end(), [number](const auto& each) { return each.first == number; });
    return at != m_reserved.end() ? at->second.lock() : nullptr;
}

COVEY_INLINE bool resource_ledger::has(const quantities& what) const {
    const std::lock_guard lock(m_mutex);
    return what.fits_into(m_total);
}

/// Whole ones that nobody uses, or a part of the one that has least left beside it. Of more than 64 the others have no bit.
COVEY_INLINE std::optional<std::uint64_t> resource_ledger::find_devices(std::uint32_t gpus) const {
    std::uint64_t found = 0;
    if (gpus == 0) return found;
    const std::size_t n = std::min<std::size_t>(m_devices.size(), 64);
    if (gpus < 1000) {
        std::size_t best = n;
        for (std::size_t i = 0; i < n; ++i) {
            if (m_devices[i] >= gpus && (best == n || m_devices[i] < m_devices[best])) best = i;
        }
        if (best == n) return std::nullopt;
        return std::uint64_t{1} << best;
    }
    std::uint32_t left = gpus / 1000;
    for (std::size_t i = 0; i < n && left > 0; ++i) {
        if (m_devices[i] != 1000) continue;
        found |= std::uint64_t{1} << i;
        --left;
    }
    return left == 0 ? std::optional(found) : std::nullopt;
}

COVEY_INLINE bool resource_ledger::take(resource_place& place) {
    const quantities& what = place.m_what;
    if (what.cores > free_cores(place.m_parent != 0) || !what.fits_without_cores(m_free)) return false;
    const std::optional<std::uint64_t> devices = find_devices(what.gpus);
    if (!devices) return false;
    COVEY_ASSERT(place.m_stage != resource_place::stage::taken);
    m_taken.push_back(&place);
    place.m_devices = *devices;
    place.m_stage = resource_place::stage::taken;
    for (std::size_t i = 0; i < m_devices.size() && i < 64; ++i) {
        if ((*devices >> i & 1) != 0) m_devices[i] -= std::min<std::uint32_t>(what.gpus, 1000);
    }
    m_used_cores += what.cores;
    m_free.cores = free_cores(false);
    m_free.gpus -= what.gpus;
    m_free.memory_mib -= what.memory_mib;
    for (const auto& [name, count] : what.named) {
        for (auto& [other, left] : m_free.named) left -= other == name ? count : 0;
    }
    return true;
}

COVEY_INLINE void resource_ledger::give_back(const resource_place& place) noexcept {
    const quantities& what = place.m_what;
    const std::size_t erased = std::erase(m_taken, &place);
    COVEY_ASSERT(erased == 1 && what.cores <= m_used_cores);
    COVEY_ASSERT(m_free.gpus + std::uint64_t{what.gpus} <= m_total.gpus);
    COVEY_ASSERT(m_free.memory_mib + std::uint64_t{what.memory_mib} <= m_total.memory_mib);
    for (std::size_t i = 0; i < m_devices.size() && i < 64; ++i) {
        if ((place.m_devices >> i & 1) != 0) m_devices[i] += std::min<std::uint32_t>(what.gpus, 1000);
        COVEY_ASSERT(m_devices[i] <= 1000);
    }
    m_used_cores -= what.cores;
    if (place.m_children != 0) m_lent_cores -= what.cores;
    m_free.cores = free_cores(false);
    m_free.gpus += what.gpus;
    m_free.memory_mib += what.memory_mib;
    for (const auto& [name, count] : what.named) {
        COVEY_ASSERT(m_free.of(name) + std::uint64_t{count} <= m_total.of(name));
        for (auto& [other, left] : m_free.named) left += other == name ? count : 0;
    }
}

COVEY_INLINE resource_place* resource_ledger::settle() noexcept {
    resource_place* served = nullptr;
    bool is_held_back = false;  // by a call that was overtaken too often
    for (std::size_t i = 0; i < m_line.size();) {
        resource_place& each = *m_line[i];
        if ((is_held_back && each.m_parent == 0) || !take(each)) {
            is_held_back = is_held_back || each.m_passed >= passed_max;
            ++i;
            continue;
        }
        for (std::size_t k = 0; k < i; ++k) ++m_line[k]->m_passed;
        m_line.erase(m_line.begin() + static_cast<std::ptrdiff_t>(i));
        each.m_next = std::exchange(served, &each);
    }
    return served;
}

COVEY_INLINE std::string resource_ledger::shortage_now(const quantities& what) const {
    std::string text;
    const auto say = [&](std::string_view name, std::uint64_t need, std::uint64_t free, std::uint64_t total, std::uint64_t unit) {
        if (need <= free) return;
        text += concat(
            {text.empty() ? "" : ", ", decimal((total - free) * 1000 / unit), " of ", decimal(total * 1000 / unit), " ", name, " in use"});
    };
    say("gpus", what.gpus, m_free.gpus, m_total.gpus, 1000);
    say("cores", what.cores, m_free.cores, m_total.cores, 1000);
    say("MiB of memory", what.memory_mib, m_free.memory_mib, m_total.memory_mib, 1);
    for (const auto& [name, count] : what.named) say(name, count, m_free.of(name), m_total.of(name), 1);
    if (text.empty() && what.gpus != 0 && !find_devices(what.gpus)) text = "no single gpu has that much free";
    return text;
}

COVEY_INLINE std::string resource_ledger::shortage(const quantities& what) const {
    const std::lock_guard lock(m_mutex);
    return shortage_now(what);
}

COVEY_INLINE std::vector<resource_ledger::entry> resource_ledger::entries() const {
    const std::lock_guard lock(m_mutex);
    std::vector<entry> all;
    for (const auto* const list : {&m_line, &m_taken}) {
        for (const resource_place* each : *list)
            all.push_back({&each->m_function, each->m_caller, each->m_what, each->m_since, list == &m_line, each->m_id, each->m_parent});
    }
    return all;
}

}  // namespace covey::detail
