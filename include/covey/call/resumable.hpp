// resumable: a stream whose producer survives a cancelled next().
#pragma once

#include <covey/call/detail/background_reader.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/stream.hpp>

#include <concepts>
#include <utility>

namespace covey {

/// Returns a stream of the same items that can be read with `timeout` or `when_any`. If a `next()` is cancelled, the producer runs on
/// to its next `co_yield`, and the following `next()` returns that item. The streams that covey returns already behave like this.
///
/// The producer runs under the reader's scheduler and peer, but not under its stop token or the limit of a `timeout`. Destroying the
/// stream stops a producer that is still running, without waiting for it, so the producer must own what it uses.
template <std::move_constructible T>
stream<T> resumable(stream<T> items) {
    return detail::read_in_background(std::move(items));
}

}  // namespace covey
