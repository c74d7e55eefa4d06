// What the runtime has to tell Python. The runtime's threads never take the GIL, so a Python thread collects it.
#pragma once

#include <condition_variable>
#include <cstdint>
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

    /// There is at most one token for each unfinished call.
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

    /// Waits for tokens or output. Returns false once it is closed and empty.
    bool wait(std::vector<std::uint64_t>& finished) {
        std::unique_lock lock(m_mutex);
        m_changed.wait(lock, [this] { return m_is_closed || !m_finished.empty() || !m_output.empty(); });
        finished.swap(m_finished);
        return !finished.empty() || !m_output.empty() || !m_is_closed;
    }
    std::vector<output> take_output() {
        const std::lock_guard lock(m_mutex);
        m_unread = 0;
        return std::exchange(m_output, {});
    }

private:
    std::mutex m_mutex;
    std::condition_variable m_changed;
    std::vector<std::uint64_t> m_finished;
    std::vector<output> m_output;
    std::size_t m_unread = 0;
    bool m_is_closed = false;
};

}  // namespace pycovey
