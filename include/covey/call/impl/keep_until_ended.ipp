#pragma once

#include <covey/call/keep_until_ended.hpp>
#include <covey/task/detail/race.hpp>

#include <memory>
#include <utility>

namespace covey::detail {

COVEY_INLINE task<void> run_with_keeper(untyped_task inner, std::shared_ptr<call_keeper> keeper) {
    task_context context = co_await get_context();
    wait_source source(context.stop, wait_source::contender_of(context.stop));
    keeper->outer = keeper_of(context.stop);
    source.keeper = std::move(keeper);
    context.stop = source.get_token();
    co_await inner.under(context);
}

}  // namespace covey::detail
