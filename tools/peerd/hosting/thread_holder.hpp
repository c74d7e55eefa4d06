// Holds the threads of other processes still with ptrace. Unlike a stop by a signal, that is not reported to their parents.
#pragma once

#include <condition_variable>
#include <functional>
#include <mutex>
#include <thread>
#include <vector>

#include <sys/types.h>

namespace peerd {

/// Its own thread is the tracer. The kernel releases all when that ends, with the signals that they were about to get. Not thread-safe.
class thread_holder {
public:
    thread_holder();
    thread_holder(const thread_holder&) = delete;
    thread_holder& operator=(const thread_holder&) = delete;
    ~thread_holder();

    /// Asks these threads of a process to stop, and returns false if that is not allowed. One that a debugger traces stays stopped only
    /// while that is held too. Blocks.
    bool hold(pid_t process, const std::vector<pid_t>& threads);

private:
    void serve();
    void reap_ended_threads() const;

    std::vector<pid_t> m_followers;  // the threads that lead no process
    std::mutex m_mutex;              // guards the next two
    std::function<void()> m_task;
    bool m_is_ending = false;
    std::condition_variable m_changed;
    std::thread m_tracer;
};

}  // namespace peerd
