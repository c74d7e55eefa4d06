#pragma once

#include <covey/task/detail/joins.hpp>
#include <covey/task/detail/race.hpp>
#include <covey/task/impl/race_entry.hpp>
#include <covey/task/when_any.hpp>

#include <exception>
#include <memory>
#include <span>

namespace covey::detail {

/// An array from the pool of coroutine frames, so that a race in a loop does not use the heap.
template <class T>
class pooled_array {
public:
    explicit pooled_array(std::size_t size) : m_items(static_cast<T*>(allocate_frame(size * sizeof(T))), size) {
        std::uninitialized_value_construct(m_items.begin(), m_items.end());
    }
    pooled_array(const pooled_array&) = delete;
    pooled_array& operator=(const pooled_array&) = delete;
    ~pooled_array() {
        std::destroy(m_items.begin(), m_items.end());
        free_frame(m_items.data(), m_items.size_bytes());
    }

    std::span<T> items() const noexcept { return m_items; }

private:
    std::span<T> m_items;
};

/// Returns the index of the first task that ends. The others are stopped and awaited.
class first_end_awaiter {
public:
    explicit first_end_awaiter(std::span<task<void>> tasks) noexcept : m_tasks(tasks) {}

    bool await_ready() const noexcept { return false; }
    template <class Promise>
    std::coroutine_handle<> await_suspend(std::coroutine_handle<Promise> parent) noexcept {
        const std::uint32_t flags = join::stop_at_first | inherited_flags(parent);
        return transfer_from(parent, start(parent, context_of(parent), flags));
    }
    std::size_t await_resume() {
        for (task<void>& each : m_tasks) static_cast<void>(each.release());  // they have destroyed themselves
        const std::size_t first = m_join->first();
        m_join->finish();
        return first;
    }

private:
    COVEY_NOINLINE std::coroutine_handle<> start(std::coroutine_handle<> parent, const task_context& context,
                                                 std::uint32_t flags) noexcept {
        void* const* const frames = reinterpret_cast<void* const*>(m_tasks.data());  // as in vector_join
        const auto count = static_cast<std::uint32_t>(m_tasks.size());
        m_join.make(frames, count, count, parent, context);
        for (std::uint32_t i = 0; i < count; ++i) {
            const bool is_last = i + 1 == count;
            m_join->adopt(frames[i], i, is_last, is_last ? parent.address() : frames[i + 1], nullptr, flags);
        }
        m_join->start(count);
        return std::coroutine_handle<>::from_address(frames[0]);
    }

    std::span<task<void>> m_tasks;
    late_join m_join;
};

inline task<void> contend(untyped_task* work, race_entry* self) {
    task_context context = co_await get_context();
    wait_source source(context.stop, self);
    context.stop = source.get_token();
    try {
        co_await work->under(context);
    } catch (const stopped&) {
        self->was_stopped = true;
        self->failure = std::current_exception();
    } catch (...) {
        self->failure = std::current_exception();
    }
}

COVEY_INLINE task<std::size_t> run_race(std::span<untyped_task> alternatives) {
    const stop_token stop = co_await get_stop_token();
    race shared(begin_take(stop));
    const pooled_array<race_entry> entry_storage(alternatives.size());
    const pooled_array<task<void>> running(alternatives.size());
    const std::span<race_entry> entries = entry_storage.items();
    for (std::size_t i = 0; i < entries.size(); ++i) {
        entries[i].owner = &shared;
        entries[i].alternatives = entries.size();
        entries[i].frame = alternatives[i].frame();
        running.items()[i] = contend(&alternatives[i], &entries[i]);
    }
    first_end_awaiter all(running.items());
    std::size_t winner = co_await all;
    // What the holder of the claim has taken must reach the caller, even if another alternative ended earlier.
    if (const auto* const holder = static_cast<race_entry*>(shared.holder)) {
        if (!holder->was_stopped) winner = static_cast<std::size_t>(holder - entries.data());
        if (shared.parent != nullptr) confirm_claim(*shared.parent);
    }
    if (entries[winner].failure) rethrow(entries[winner].failure);
    co_return winner;
}

}  // namespace covey::detail
