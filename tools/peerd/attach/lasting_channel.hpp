// One side of a channel that outlasts its connections, as when a laptop sleeps.
//
// Both sides send a sign of life several times a second. A connection that ends while those arrive was closed, and one that ends after a
// long silence was lost. Only then does the other side wait.
#pragma once

#include <peerd/attach/item_window.hpp>

#include <covey/task/event.hpp>

#include <chrono>
#include <exception>
#include <mutex>

namespace peerd {

/// Thread-safe. Its owner runs each of its two tasks once, and keeps it alive meanwhile.
class lasting_channel : public std::enable_shared_from_this<lasting_channel> {
public:
    static constexpr std::chrono::milliseconds beat_interval{250};

    explicit lasting_channel(std::shared_ptr<channel_end> end);

    const std::shared_ptr<channel_end>& end() const noexcept { return m_end; }
    /// Returns what a new connection reads and writes. It replaces the earlier ones.
    std::shared_ptr<channel_end> connect();
    bool is_connected() const;

    /// Sends what the end has, until that has no more. Throws what the end does.
    covey::task<void> send_all();
    /// Passes what arrives on to the end, until the other side has closed. Throws what the end does, and why the channel has failed.
    covey::task<void> deliver_all();
    /// Call it once in each interval.
    void beat();

    /// Tells the other side that nothing more follows. `failure` may be empty.
    void close(std::string failure);
    /// Makes `deliver_all` throw that after what has arrived.
    void fail(std::exception_ptr failure);

    /// Returns for how long the other side has not been heard, including the time for which this machine has slept.
    std::chrono::milliseconds silence() const;
    /// Returns true if the latest connection is in a long silence, or has had one within that time.
    bool was_silent(std::chrono::milliseconds within) const;

private:
    class connection;

    const std::shared_ptr<channel_end> m_end;
    covey::event m_has_output, m_has_room, m_has_input;
    mutable std::mutex m_mutex;  // guards the rest
    item_window m_window;
    std::uint64_t m_latest = 0;  // the number of that connection
    bool m_is_connected = false, m_is_closed = false;
    std::chrono::milliseconds m_heard;
    std::optional<std::chrono::milliseconds> m_returned;  // from a long silence
    std::exception_ptr m_failure;
};

}  // namespace peerd
