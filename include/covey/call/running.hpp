// What a peer is running.
#pragma once

#include <covey/core/id.hpp>

#include <cstdint>
#include <string>

namespace covey {

/// A call that has started on a peer and has not ended; see peer::running_at.
struct running_call {
    std::string function;         ///< the function, method or lambda, or "the main coroutine"
    peer_id caller{};             ///< the peer that made the call
    std::int64_t elapsed_ns = 0;  ///< since it started, accurate to a few milliseconds
    bool is_on_thread = false;    ///< it is computing or blocking; otherwise it is suspended in a co_await
};

}  // namespace covey
