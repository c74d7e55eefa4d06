// A scope guard for scheduler::begin_long_step().
#pragma once

#include <covey/core/environment.hpp>

namespace covey::detail {

class long_step {
public:
    explicit long_step(scheduler& on) noexcept : m_on(on) { on.begin_long_step(); }
    long_step(const long_step&) = delete;
    long_step& operator=(const long_step&) = delete;
    ~long_step() { m_on.end_long_step(); }

private:
    scheduler& m_on;
};

}  // namespace covey::detail
