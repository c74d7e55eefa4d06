// Trials that ignore their timeout, because they block their thread.
#pragma once

#include <covey/core/time.hpp>
#include <covey/task/task.hpp>
#include <covey/tune/detail/messages.hpp>

#include <condition_variable>
#include <map>
#include <mutex>
#include <thread>

namespace covey::tune::detail {

/// Returns the text that names a blocked trial and the remedy.
std::string describe_blocked(std::size_t trial);

/// Acts as `timeout`, but leaves the call to its peer if it has not ended some seconds after the limit.
task<outcome> timeout_or_abandon(task<outcome> call, duration limit);

/// Warns of attempts that outlast their timeout. It has its own thread, because they may block all others. Thread-safe.
class watchdog {
public:
    explicit watchdog(duration limit);
    ~watchdog();
    watchdog(const watchdog&) = delete;
    watchdog& operator=(const watchdog&) = delete;

    void add(const attempt_id& attempt);
    void remove(const attempt_id& attempt);

private:
    struct watched {
        std::size_t trial = 0;
        std::chrono::steady_clock::time_point start;
    };

    void run();

    duration m_limit;
    std::mutex m_mutex;
    std::condition_variable m_wake;
    std::map<std::uint64_t, watched> m_attempts;  // by launch, so the oldest is first
    bool m_is_ending = false;
    std::thread m_thread;
};

}  // namespace covey::tune::detail
