#pragma once

#include <covey/call/detail/call_start.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/detail/recipe.hpp>

#include <algorithm>

namespace covey::detail {

COVEY_INLINE recipe::ingredients::ingredients(byte_buffer arguments, const inner_objects& among_them) : bytes(std::move(arguments)) {
    for (const std::shared_ptr<object_state>& each : among_them) {
        const std::shared_ptr<object_state> kept = each->home()->find(each->id());
        std::shared_ptr<const recipe> made_by = kept != nullptr ? kept->made_by() : nullptr;
        if (made_by == nullptr) {
            objects.push_back({each->about(), each, nullptr});
            continue;
        }
        steps = std::max(steps, made_by->m_all.steps + 1);
        objects.push_back({each->about(), nullptr, std::move(made_by)});
    }
}

COVEY_INLINE bool recipe::ingredients::is_too_much() const noexcept {
    return steps > process_limits::lineage_steps_max.get() || bytes.size() > process_limits::lineage_call_bytes_max.get() ||
           bytes.size() + bytes_of_all.load(std::memory_order_relaxed) > process_limits::lineage_bytes_max.get();
}

COVEY_INLINE recipe::recipe(ingredients all) noexcept : m_all(std::move(all)) {
    bytes_of_all.fetch_add(m_all.bytes.size(), std::memory_order_relaxed);
}
COVEY_INLINE recipe::~recipe() { bytes_of_all.fetch_sub(m_all.bytes.size(), std::memory_order_relaxed); }

COVEY_INLINE std::shared_ptr<const void> recipe::revive(const task_context& here) const {
    detail::objects& home = *detail::objects::of(calls_of(here));
    auto all = std::make_shared<std::vector<std::shared_ptr<object_state>>>();
    for (const ingredient& each : m_all.objects)
        all->push_back(each.itself != nullptr ? each.itself : home.revive(each.about, each.made_by));
    return all;
}

COVEY_INLINE void let_remember(object_state& made, peer_id who) { made.let_remember(who); }
COVEY_INLINE task<void> replicate_if_possible(std::shared_ptr<object_state> made) {
    try {
        co_await replicate(std::move(made), 1, false);
    } catch (const error& e) {
        if (e.code() != errc::unreachable) throw;
    }
}
COVEY_INLINE void remember(const object_state& made, std::shared_ptr<const recipe> how) { made.home()->remember(made, std::move(how)); }

}  // namespace covey::detail
