// Sends one caller's calls of one target in order.
#pragma once

#include <covey/call/detail/start_gate.hpp>
#include <covey/core/time.hpp>
#include <covey/task/detail/ordered_task.hpp>
#include <covey/task/frame_pool.hpp>

#include <utility>

namespace covey::detail {

/// Holds a call back until its caller's earlier calls are in the link's buffer, and the later ones until this call is.
class order_gate final : public start_gate, public recycled_frame {
public:
    order_ticket& ticket() noexcept { return m_ticket; }

    /// Returns false if the call must await `wait` or `wait_within`. Only the first time counts.
    bool try_start() noexcept override {
        if (std::exchange(m_was_asked, true)) return true;
        const task_context* const caller = running_context();
        return m_ticket.try_start(caller != nullptr ? caller->turn : nullptr);
    }
    task<void> wait() override { return m_ticket.wait(); }
    /// Waits for at most `*limit`, unless that is zero, and subtracts the time that it took. Throws errc::timed_out and `stopped`.
    task<void> wait_within(duration* limit);
    void on_sent() noexcept override { m_ticket.leave(); }

private:
    order_ticket m_ticket;
    bool m_was_asked = false;
};

/// Whether the first of a call's arguments has a member `order_gate* gate()`, whose result may be null.
template <class Arguments>
inline constexpr bool has_order_gate = false;

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/order_gate.ipp>
#endif
