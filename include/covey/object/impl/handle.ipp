#pragma once

#include <covey/call/detail/value_size.hpp>
#include <covey/call/remote.hpp>
#include <covey/object/detail/copy.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <cstring>
#include <exception>
#include <tuple>
#include <utility>

namespace covey::detail {

inline constinit thread_local writing_handles* writes_handles = nullptr;
inline constinit thread_local reading_handles* reads_handles = nullptr;

COVEY_INLINE const object_id& id_of(const object_state& object) noexcept { return object.id(); }
COVEY_INLINE std::uint64_t bytes_of(const object_state& object) noexcept { return object.bytes(); }
COVEY_INLINE bool is_here(const object_state& object) noexcept { return object.is_here(); }
COVEY_INLINE void add_to(const object_state& object, locality& near) { object.add_to(near); }
COVEY_INLINE bytes_view see(const content& all) noexcept { return all.bytes(); }
COVEY_INLINE task<std::shared_ptr<const content>> get_content(std::shared_ptr<object_state> object) {
    return object_state::get(std::move(object));
}
COVEY_INLINE std::shared_ptr<const void> value_of(const object_state& object) noexcept { return object.value(); }
COVEY_INLINE void set_value(object_state& object, const std::shared_ptr<const void>& made) noexcept { object.set_value(made); }

COVEY_INLINE writing_handles::writing_handles(bool outlives_job) noexcept
    : m_outer(std::exchange(writes_handles, this)), m_outlives_job(outlives_job) {}
COVEY_INLINE bool writing_handles::outlives_job() noexcept { return writes_handles != nullptr && writes_handles->m_outlives_job; }
COVEY_INLINE writing_handles::~writing_handles() { writes_handles = m_outer; }
COVEY_INLINE reading_handles::reading_handles(std::shared_ptr<const void> within) noexcept
    : m_outer(std::exchange(reads_handles, this)), m_within(std::move(within)) {}
COVEY_INLINE reading_handles::~reading_handles() { reads_handles = m_outer; }

COVEY_INLINE bool is_reading_handles() noexcept { return reads_handles != nullptr || copied_handles::current != nullptr; }

COVEY_INLINE written_handle write_handle(const std::shared_ptr<object_state>& object) {
    if (object == nullptr || is_measuring) return {};
    if (copied_handles* const copied = copied_handles::current) {
        copied->all.push_back(object);
        return {.about = object->about(), .sender = {}, .number = copied->all.size() - 1};
    }
    written_handle h{.about = object->about(), .sender = {}, .number = 0};
    if (writes_handles != nullptr) {
        writes_handles->add(object);
    } else {
        std::tie(h.sender, h.number) = object->home()->send(object);
    }
    return h;
}

COVEY_INLINE std::shared_ptr<object_state> read_handle(const written_handle& handle) {
    if (handle.about.id.number == 0) return nullptr;
    if (const copied_handles* const copied = copied_handles::current) return copied->all.at(handle.number);
    call_service* const calls = call_service::receiving();
    if (calls == nullptr)
        throw error(errc::no_peer, "an object handle was deserialized outside a peer: decode it in a coroutine running on one");
    objects& all = *objects::of(*calls);
    if (reads_handles != nullptr) return all.receive(handle.about, reads_handles->within());
    return all.receive(handle.about, handle.sender, handle.number);
}

COVEY_INLINE task<std::shared_ptr<object_state>> put_memory(object_memory memory, inner_objects inner) {
    objects& all = *objects::of(calls_of(co_await get_context()));
    co_return all.add(std::make_shared<const content>(std::move(memory), std::move(inner)));
}

COVEY_INLINE task<std::shared_ptr<object_state>> put_memory(std::shared_ptr<const block> memory, std::size_t bytes) {
    return put_memory(object_memory::of(std::move(memory), bytes));
}

/// Copies the step of `bytes` that starts at `first`.
inline void copy_step(const object_memory& memory, bytes_view bytes, std::size_t first) {
    const std::size_t n = std::min(object_memory::step, bytes.size() - first);
    memory.back(first + n);
    if (bytes.size() >= past_caches_min) return copy_past_caches(memory.data + first, bytes.data() + first, n);
    std::memcpy(memory.data + first, bytes.data() + first, n);
}

COVEY_INLINE task<std::shared_ptr<object_state>> put_bytes(bytes_view bytes, inner_objects inner) {
    object_memory memory = co_await take_memory(bytes.size());
    for (std::size_t i = 0; i < bytes.size(); i += object_memory::step) {
        if (i != 0) co_await schedule();  // others run in between
        copy_step(memory, bytes, i);
    }
    co_return co_await put_memory(std::move(memory), std::move(inner));
}

COVEY_INLINE task<std::shared_ptr<object_state>> put_encoded(encoded_value value) {
    const encoded_value all = std::move(value);  // released at the end, even if the task is kept
    co_return co_await put_bytes(all.bytes.view(), all.inner);
}

COVEY_INLINE task<std::shared_ptr<object_state>> put_copy_of(bytes_view bytes) {
    object_memory memory;
    try {
        memory = take_memory_blocking(bytes.size());
    } catch (const error& e) {
        if (e.code() != errc::out_of_memory || bytes.size() > store::of_process()->count().budget) throw;
        // There may be room once earlier puts have been awaited, or other processes have released what they have mapped.
        encoded_value copy;
        copy.bytes.append(bytes.data(), bytes.size());
        return put_encoded(std::move(copy));
    }
    for (std::size_t i = 0; i < bytes.size(); i += object_memory::step) copy_step(memory, bytes, i);
    return put_memory(std::move(memory));
}

/// Who has an object, on the word of its owner.
inline task<std::vector<peer_id>> readers_of(object_id id) {
    const std::shared_ptr<object_state> object = objects::of(calls_of(co_await get_context()))->find(id);
    if (object == nullptr) co_return std::vector<peer_id>{};
    co_return object->readers();
}

COVEY_INLINE task<std::vector<peer_id>> find_readers(std::shared_ptr<object_state> object) {
    const peer_id self = calls_of(co_await get_context()).self();
    std::exception_ptr why;
    for (const peer_id each : object->keepers()) {
        if (!each) break;
        const peer_id keeper = object->home()->heirs().find(each, object->id());
        if (keeper == self) co_return object->readers();
        try {
            co_return co_await remote(on(keeper), control_fn<readers_of>(), object->id());
        } catch (const error& e) {
            if (!is_out_of_reach(e)) throw;
            why = std::current_exception();
        }
    }
    std::rethrow_exception(why);
}

COVEY_INLINE void writing_handles::add(std::shared_ptr<object_state> object) { m_written.push_back(std::move(object)); }

}  // namespace covey::detail
