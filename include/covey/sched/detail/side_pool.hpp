// The threads that functions run on which block.
#pragma once

#include <covey/sched/detail/side_request.hpp>
#include <covey/sched/detail/user_thread.hpp>

#include <array>
#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <exception>
#include <mutex>

namespace covey::detail {

/// Threads for functions that block. One is started whenever a request finds none idle, up to a bound; beyond it requests
/// wait in line, oldest first, which takes no memory. Threads without work for a while end. Thread-safe.
class side_pool {
public:
    static constexpr unsigned most_threads = 64;
    static constexpr std::chrono::seconds default_idle_limit{5};

    /// `threads` is at most most_threads.
    explicit side_pool(unsigned threads = most_threads, std::chrono::nanoseconds idle_limit = default_idle_limit) noexcept
        : m_limit(threads), m_idle_limit(idle_limit) {}
    side_pool(const side_pool&) = delete;
    side_pool& operator=(const side_pool&) = delete;
    ~side_pool() { close(); }

    /// The pool of the process. It is closed at exit, before the destruction of any static that was made before its first use,
    /// and never destroyed, so that who still uses it then is refused.
    static side_pool& of_process();

    /// Throws errc::overloaded if there is no thread and none can be started, errc::shut_down after `close`.
    void submit(side_request& request);
    /// True: it was still in line, and will neither run nor be refused.
    bool cancel(side_request& request) noexcept;
    /// Refuses those in line, waits for those that run, and for the ends of the threads; of the calling one not, should it
    /// be one of them.
    void close() noexcept;

    /// Threads that run at the moment.
    unsigned threads() const noexcept;
    /// Those of them that wait for something to do.
    unsigned idle_threads() const noexcept;

private:
    bool start_thread(std::exception_ptr& why) noexcept;
    void run(unsigned index) noexcept;
    void push(side_request& request) noexcept;
    void unlink(side_request& request) noexcept;

    const unsigned m_limit;
    const std::chrono::nanoseconds m_idle_limit;

    mutable std::mutex m_mutex;
    std::condition_variable m_work;
    std::condition_variable m_thread_ended;
    side_request* m_first = nullptr;
    side_request* m_last = nullptr;
    std::size_t m_queued = 0;
    unsigned m_running = 0;
    unsigned m_idle = 0;
    bool m_closed = false;
    std::array<user_thread, most_threads> m_threads;  // those that run; the index is in their names
    user_thread m_ended;                              // the last that ended: joined by the next, or by close
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/sched/impl/blocking.ipp>
#endif
