#pragma once

#include <covey/task/detail/joins.hpp>
#include <covey/task/detail/race.hpp>
#include <covey/task/when_any.hpp>

#include <exception>
#include <utility>
#include <vector>

namespace covey::detail {

/// Returns the index of the first task that ends. The others are stopped and awaited.
class first_end_awaiter : public vector_join<void> {
public:
    using vector_join<void>::vector_join;

    template <class Promise>
    std::coroutine_handle<> await_suspend(std::coroutine_handle<Promise> parent) {
        return run<join::stop_at_first>(parent);
    }
    std::size_t await_resume() {
        forget_tasks();
        const std::size_t first = m_join->first();
        m_join->finish();
        return first;
    }
};

struct race_entry : contender {
    std::exception_ptr failure;
    bool was_stopped = false;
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

COVEY_INLINE task<std::size_t> run_race(std::vector<untyped_task> alternatives) {
    const stop_token stop = co_await get_stop_token();
    race shared(begin_take(stop));
    std::vector<race_entry> entries(alternatives.size());
    std::vector<task<void>> running;
    running.reserve(entries.size());
    for (std::size_t i = 0; i < entries.size(); ++i) {
        entries[i].owner = &shared;
        running.push_back(contend(&alternatives[i], &entries[i]));
    }
    first_end_awaiter all(std::move(running));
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
