// How higher modules add their waits to `peerd why`.
#pragma once

#include <covey/call/waiting.hpp>
#include <covey/task/task.hpp>

#include <mutex>
#include <vector>

namespace covey::detail {

class wait_reporter {
public:
    wait_reporter(const wait_reporter&) = delete;
    wait_reporter& operator=(const wait_reporter&) = delete;

    /// Appends what this peer knows. For any thread.
    virtual void describe_waits(std::vector<waiting_calls>& to) = 0;
    /// Asks other peers for what the next `describe_waits` should mention. Takes two seconds at most. May return an empty task.
    virtual task<void> inquire() { return {}; }

protected:
    wait_reporter() = default;
    ~wait_reporter() = default;
};

/// The reporters of one peer. They are its services, and so live as long as it serves anything. Thread-safe.
class wait_reporters {
public:
    void add(wait_reporter& reporter) {
        const std::lock_guard lock(m_mutex);
        m_all.push_back(&reporter);
    }
    std::vector<wait_reporter*> all() const {
        const std::lock_guard lock(m_mutex);
        return m_all;
    }

private:
    mutable std::mutex m_mutex;
    std::vector<wait_reporter*> m_all;
};

}  // namespace covey::detail
