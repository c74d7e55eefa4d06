// Base class for the result of scheduler::control().
#pragma once

#include <covey/core/environment.hpp>

namespace covey::detail {

/// Forwards everything except `post` to the scheduler of the workers.
class control_scheduler : public scheduler {
public:
    explicit control_scheduler(scheduler& workers) noexcept : m_workers(&workers) {}

    time_point now() const noexcept final { return m_workers->now(); }
    void arm(timer& t, time_point when) final { m_workers->arm(t, when); }
    time_point real_now() const noexcept final { return m_workers->real_now(); }
    void arm_real(timer& t, time_point when) final { m_workers->arm_real(t, when); }
    bool cancel(timer& t) noexcept final { return m_workers->cancel(t); }
    std::uint64_t random() noexcept final { return m_workers->random(); }
    unsigned concurrency() const noexcept final { return m_workers->concurrency(); }

private:
    scheduler* m_workers;
};

}  // namespace covey::detail
