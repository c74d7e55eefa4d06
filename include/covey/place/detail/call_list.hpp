// An intrusive list of pending calls.
#pragma once

#include <covey/call/detail/call_scheduler.hpp>

namespace covey::detail {

/// Not thread-safe; never allocates.
struct call_list {
    pending_call* oldest = nullptr;
    pending_call* newest = nullptr;
    std::size_t size = 0;

    void push(pending_call& call, bool as_oldest = false) noexcept {
        call.older = as_oldest ? nullptr : newest;
        call.newer = as_oldest ? oldest : nullptr;
        (call.older != nullptr ? call.older->newer : oldest) = &call;
        (call.newer != nullptr ? call.newer->older : newest) = &call;
        ++size;
    }
    void remove(pending_call& call) noexcept {
        (call.older != nullptr ? call.older->newer : oldest) = call.newer;
        (call.newer != nullptr ? call.newer->older : newest) = call.older;
        --size;
    }
    /// Calls `visit(call)` for at most `max` calls, oldest first. It may remove or destroy the call.
    template <std::invocable<pending_call&> Visit>
    void for_each(Visit visit, std::size_t max = SIZE_MAX) const {
        for (pending_call* next = oldest; next != nullptr && max != 0; --max) visit(*std::exchange(next, next->newer));
    }
};

/// What a peer with spare capacity asks of a peer with queued calls.
struct steal_request {
    static constexpr std::uint32_t max_batch = 256;

    std::uint32_t ready = 0;     ///< calls that it can start at once
    std::uint32_t prefetch = 0;  ///< further calls that it expects to start within milliseconds
    std::uint64_t job = 0;       ///< 0: any
    std::uint64_t group = 0;     ///< the call_group that it was invited to; 0: calls without constraints

    /// Returns how many of `queued` calls it gets at most: half, so that other peers find some too.
    std::size_t share_of(std::size_t queued) const noexcept {
        return std::min({std::size_t{ready} + prefetch, (queued + 1) / 2, std::size_t{max_batch}});
    }
};

}  // namespace covey::detail
