// Limits how long a test repeats a race. On a busy machine each yield costs a time slice, so a fixed number of rounds could take minutes.
#pragma once

#include <chrono>

namespace covey_test {

/// Running out of time ends the loop and is not a failure.
class time_budget {
public:
    bool remains() const { return std::chrono::steady_clock::now() < m_end; }

private:
    std::chrono::steady_clock::time_point m_end = std::chrono::steady_clock::now() + std::chrono::seconds(3);
};

}  // namespace covey_test
