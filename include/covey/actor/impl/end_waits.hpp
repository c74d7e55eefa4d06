// How the waits of stop() and terminated() appear among a peer's listed waits.
#pragma once

#include <covey/actor/detail/actor_waits.hpp>
#include <covey/actor/detail/wait_graph.hpp>

#include <string>
#include <utility>

namespace covey::detail {

/// The wait_subject::method of these waits, which is compared by address. Unlike other `access` waits, they can be ended. @{
inline constexpr const char stop_method[] = "stop";
inline constexpr const char terminated_method[] = "terminated";
/// @}

/// The actor that terminated() waits for. It cannot end before its current turn, unless its peer is lost.
struct awaited_end {
    const actor_state* local = nullptr;
    wait_node node{};    ///< of one that is not `local`
    std::string name{};  ///< empty: it has none
};

/// The order of the bases makes `awaited_end` valid for as long as the wait is listed.
class listed_end : public awaited_end, public listed_wait {
public:
    listed_end(wait_list& list, awaited_end end, const task_context& waiter, stop_source* cancel) noexcept
        : awaited_end(std::move(end)),
          listed_wait(
              list, {.is = wait_subject::kind::access, .waiter = &waiter, .actor = local, .method = terminated_method, .cancel = cancel}) {}

    /// Returns null for any other wait.
    static const awaited_end* of(const listed_wait& wait) noexcept {
        return wait.subject.method == terminated_method ? static_cast<const listed_end*>(&wait) : nullptr;
    }
};

}  // namespace covey::detail
