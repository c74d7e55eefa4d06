// What the runtime has to tell Python. The runtime's threads never take the GIL, so a Python thread collects it.
#pragma once

#include <python/native/call.hpp>

#include <condition_variable>
#include <cstdint>
#include <map>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

namespace pycovey {

/// Thread-safe.
class mailbox {
public:
    /// The number of a file, and what a task has written to it.
    using output = std::pair<int, std::string>;

    /// There is at most one token for each unfinished future.
    void add_finished(std::uint64_t token) {
        const std::lock_guard lock(m_mutex);
        m_finished.push_back(token);
        m_changed.notify_one();
    }
    /// Returns false, and leaves the text, while too much is unread.
    bool add_output(int file, std::string& text) {
        constexpr std::size_t max_unread = 1 << 20;
        const std::lock_guard lock(m_mutex);
        if (m_unread > max_unread && !m_is_closed) return false;
        m_unread += text.size() + sizeof(output);
        if (!m_is_closed) m_output.emplace_back(file, std::move(text));
        m_changed.notify_one();
        return true;
    }
    void close() {
        const std::lock_guard lock(m_mutex);
        m_is_closed = true;
        m_changed.notify_all();
    }

    /// Waits up to a second for tokens or output. Returns false once it is closed and empty.
    bool wait(std::vector<std::uint64_t>& finished) {
        std::unique_lock lock(m_mutex);
        m_changed.wait_for(lock, std::chrono::seconds(1), [this] { return m_is_closed || !m_finished.empty() || !m_output.empty(); });
        finished.swap(m_finished);
        return !finished.empty() || !m_output.empty() || !m_is_closed;
    }
    std::vector<output> take_output() {
        const std::lock_guard lock(m_mutex);
        m_unread = 0;
        return std::exchange(m_output, {});
    }

    /// Keeps a failure until the program has looked at it. Of many, only the first are kept.
    void add_failure(result_ptr failure);
    /// The workers are about to end, and the calls that this fails have been reported as dropped.
    void ignore_later_failures() noexcept { m_ignores_failures = true; }
    /// Returns the failures that nobody has looked at: those that nobody can reach any more, or with `is_last` all.
    std::vector<result_ptr> take_unseen_failures(bool is_last);

    /// The calls whose results are objects, which end with the workers. @{
    void add_stored(const call_ptr& what);
    std::vector<std::weak_ptr<call>> take_stored();
    /// @}

    /// Notes a call or creation that needs resources, under a text that describes them.
    void add_waiting(const std::string& text, const call_ptr& what);
    /// A constructor has started, and so has its resources.
    void remove_waiting(std::uint64_t id);
    /// Returns each text, once, whose calls have waited for five seconds without one of them starting.
    std::vector<std::string> take_long_waits();

    /// On a worker, set when Python has sent the last files of its calls.
    covey::event has_sent_files;

private:
    struct waiters {
        std::vector<std::weak_ptr<call>> calls;
        claim::clock::time_point since;
        bool is_reported = false;
    };

    std::atomic<bool> m_ignores_failures{false};
    std::mutex m_mutex;  // guards the rest
    std::condition_variable m_changed;
    std::vector<std::uint64_t> m_finished;
    std::vector<output> m_output;
    std::vector<result_ptr> m_failures;
    std::map<std::string, waiters> m_waiting;
    weak_calls m_stored;
    std::size_t m_unread = 0;
    bool m_is_closed = false;
};

}  // namespace pycovey
