// Which actors wait for what runs here.
#pragma once

#include <covey/core/id.hpp>

#include <atomic>
#include <cstdint>
#include <string>
#include <vector>

namespace covey {

struct task_context;

namespace detail {

class actor_state;

/// One turn of an actor anywhere: which of its peer's, and which of its turns.
struct turn_mark {
    peer_id peer;
    std::uint64_t actor = 0;
    std::uint64_t turn = 0;
    std::string name;  ///< of the actor, for people
};

}  // namespace detail

/// The turn of an actor that a coroutine is a part of; see task_context. Lives as long as the method runs.
struct actor_turn {
    const actor_turn* outer = nullptr;                       ///< that this actor was called in, at the same peer
    const detail::actor_state* actor = nullptr;              ///< null: this only says what was before
    std::uint64_t number = 0;                                ///< see actor_state::begin_turn
    const std::vector<detail::turn_mark>* before = nullptr;  ///< those at other peers that this is called from, innermost first; null: none
    const task_context* caller = nullptr;                    ///< of the coroutine that awaits the method; null: none does
    const char* method = nullptr;                            ///< see method_title
    const std::atomic<bool>* has_ended = nullptr;            ///< only for a copy that may outlive the method

    /// Returns false if nothing waits in this turn any more, nor in those before it.
    bool lasts() const noexcept { return has_ended == nullptr || !has_ended->load(); }
};

namespace detail {

/// What a call to another peer takes along: innermost first, and not more than so many.
inline constexpr std::size_t turn_marks_max = 32;
std::vector<turn_mark> marks_of(const actor_turn* innermost);

}  // namespace detail

}  // namespace covey
