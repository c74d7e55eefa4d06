// Lets work that chooses other peers wait until a new peer knows them.
#pragma once

#include <covey/call/detail/call_start.hpp>
#include <covey/call/service.hpp>
#include <covey/core/function.hpp>
#include <covey/task/schedule.hpp>

#include <atomic>
#include <chrono>

namespace covey::detail {

/// A peer service. Members can call a new peer before its seed's answer arrives, because the two use different links. Until then the
/// peer appears to be alone, and would register names and keep replicas only with itself.
class pending_join {
public:
    /// Returns whether the peer has reached a seed and has no answer yet. Set before the peer serves calls.
    unique_function<bool()> awaits_answer;
    /// Starts to compare the member table with that of the peer at this address. Set likewise.
    unique_function<void(const endpoint&)> compare_members;

    /// Waits for the answer. All waits of a peer end `timeout` after the first began, because the seed may hang.
    static task<void> wait() {
        call_service& calls = calls_of(co_await get_context());
        pending_join& self = *calls.services().get<pending_join>();
        while (!calls.is_closed() && self.awaits_answer && self.awaits_answer()) {
            const time_point now = calls.env().now();
            time_point end = never;
            if (!self.m_end.compare_exchange_strong(end, after(now, timeout)) && end <= now) break;
            co_await schedule_after(std::chrono::milliseconds(2));
        }
    }

private:
    static constexpr duration timeout = std::chrono::seconds(5);

    std::atomic<time_point> m_end{never};
};

}  // namespace covey::detail
