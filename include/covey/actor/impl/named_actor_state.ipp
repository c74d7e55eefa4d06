// Replicates a named actor's state. A method saves the instance before it leaves its turn, so its reply waits for no later method.
#pragma once

#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <string_view>
#include <utility>

namespace covey::detail {

COVEY_INLINE encoded_value named_actor::encode_instance() {
    encoded_value saved;
    m_maker.save(m_instance->instance(), saved);
    if (m_maker.traits.const_may_change) m_state_hash = std::hash<std::string_view>()(as_text(saved.bytes.view()));
    return saved;
}

COVEY_INLINE task<void> named_actor::replicate_objects_of(const encoded_value* instance) {
    saved_objects held;
    add_objects(held, instance->inner);
    const std::size_t copies = std::max<std::size_t>(record()->plan.replicas, 1);
    co_await replicate_local_objects(std::move(held), copies);
}

COVEY_INLINE task<encoded_value> named_actor::save_instance() {
    encoded_value saved = encode_instance();
    if (!saved.inner.empty()) co_await replicate_objects_of(&saved);
    co_return saved;
}

COVEY_INLINE task<std::optional<encoded_value>> named_actor::save_if_changed() {
    const std::optional<std::size_t> before = std::exchange(m_state_hash, std::nullopt);
    std::optional<encoded_value> saved;
    if (caught([&] { saved = encode_instance(); }) != nullptr) {
        const std::lock_guard lock(m_mutex);
        ++m_changes;  // `keep` tries again, and throws to the caller
    } else if (m_state_hash == before) {
        saved.reset();
    } else if (!saved->inner.empty()) {
        co_await replicate_objects_of(&*saved);
    }
    co_return saved;
}

COVEY_INLINE task<std::optional<encoded_value>> named_actor::try_save_instance() {
    std::optional<encoded_value> saved;
    try {
        saved = co_await save_instance();
    } catch (...) {
        m_state_hash.reset();  // `keep` tries again, and throws to the caller
    }
    co_return saved;
}

COVEY_INLINE void named_actor::count_change(std::optional<encoded_value>& saved) {
    ++m_changes;
    if (!saved) return record_saved();
    m_saved.swap(saved);
    m_changes_saved = m_changes;
}

COVEY_INLINE void named_actor::record_saved() {
    if (!m_saved) return;
    const encoded_value saved = std::move(*m_saved);
    change([&](name_record& r) { store_state(r, saved); });
}

COVEY_INLINE task<void> named_actor::save_in_next_turn(const task_context* caller) {
    if (std::shared_ptr<actor_place> place = m_instance->enter()) co_await m_instance->wait(std::move(place), false, "replication", caller);
    const held_turn turn(*m_instance);
    std::optional<encoded_value> saved;
    if (!m_rests) saved = co_await save_instance();
    const std::lock_guard lock(m_mutex);
    m_saved.swap(saved);
    m_changes_saved = m_changes;
}

COVEY_INLINE task<void> named_actor::keep(std::uint64_t changes, const task_context* caller) {
    bool is_saved = false;
    {
        const std::lock_guard lock(m_mutex);
        check_held();
        is_saved = m_changes_saved >= changes;
    }
    if (!is_saved) co_await save_in_next_turn(caller);
    const auto guard = co_await m_keeping.lock();
    call_service& calls = calls_of(co_await get_context());
    const std::uint64_t view = calls.members()->number;
    std::size_t replicas = 0;
    std::uint64_t version = 0;
    std::uint64_t kept = 0;
    bool lacks_keepers = false;
    bool has_voters = false;
    {
        const std::lock_guard lock(m_mutex);
        check_held();
        COVEY_ASSERT(m_changes_kept <= m_changes_saved && m_changes_saved <= m_changes);
        if (m_changes_kept >= changes) co_return;
        record_saved();
        version = m_record->version;
        kept = m_changes_saved;
        replicas = m_record->plan.replicas;
        has_voters = !m_voters.empty();
        lacks_keepers = hosts_with(0) < replicas && std::exchange(m_keepers_view, view) != view;
    }
    if (lacks_keepers) {
        // A peer may have joined since the last maintenance, and the reply must wait for its copy.
        if (const std::shared_ptr<names>& all = names::of(calls); all->is_open()) all->update_keepers(calls, *this);
    }
    if (has_voters) co_await wait_for_voters(version);
    co_await spread(version, replicas);
    const std::lock_guard lock(m_mutex);
    check_held();
    m_changes_kept = kept;
}

COVEY_INLINE task<void> named_actor::end_item() {
    bool has_changes = false;
    {
        const std::lock_guard lock(m_mutex);
        if (m_record->plan.replicas == 0) co_return;
        has_changes = m_changes_saved != m_changes;
    }
    std::optional<encoded_value> saved;
    if (has_changes) {
        saved = co_await try_save_instance();
    } else if (m_maker.traits.const_may_change) {
        saved = co_await save_if_changed();
    }
    if (!has_changes && !saved) co_return;
    const std::lock_guard lock(m_mutex);
    count_change(saved);
}

}  // namespace covey::detail
