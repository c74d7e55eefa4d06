// Reports the cancellation of a wait as a value, for streams that survive it.
#pragma once

#include <covey/core/error.hpp>
#include <covey/task/detail/as_task.hpp>

#include <optional>
#include <type_traits>
#include <utility>

namespace covey::detail {

/// Returns the result of the wait, or nothing if it threw `stopped`.
template <awaitable Awaitable>
task<std::optional<value_or_monostate<await_result<Awaitable>>>> unless_stopped(Awaitable wait) {
    std::optional<value_or_monostate<await_result<Awaitable>>> result;
    try {
        if constexpr (std::is_void_v<await_result<Awaitable>>) {
            co_await std::move(wait);
            result.emplace();
        } else {
            result.emplace(co_await std::move(wait));
        }
    } catch (const stopped&) {}
    co_return result;
}

}  // namespace covey::detail
