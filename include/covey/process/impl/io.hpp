// The thread on which all commands and sandboxes of a process are watched, so that their limits hold while every worker is busy.
#pragma once

#include <covey/process/impl/protocol.hpp>
#include <covey/task/on.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <optional>

namespace covey::detail::processes {

scheduler& io_thread();

template <class T>
task<T> on_io_thread(task<T> work) {
    return starts_on(io_thread(), std::move(work));
}

/// Starts a task on the I/O thread, and ignores its exceptions. Thread-safe.
void in_background(task<void> work);

/// Throws process_error with the text of errno.
[[noreturn]] void throw_system_failure(const char* operation);

struct descriptor_pair {
    descriptor own, other;
};
descriptor_pair socket_pair(int type);
/// Returns a sealed file in memory.
descriptor memory_file(std::string_view contents, bool is_executable = false);
/// The same without seals, so that it can be written.
descriptor empty_memory_file(bool is_executable = false);
/// Returns a new descriptor, with a number above 3, of the agent's executable.
descriptor agent_file();
/// Where a runtime finds that.
inline constexpr const char* agent_path = "/proc/self/fd/3";

/// A non-blocking descriptor that belongs to the I/O thread.
class async_file {
public:
    async_file() noexcept;
    ~async_file();

    void open(descriptor file);
    /// Ends the waits too.
    void close() noexcept;
    int get() const noexcept { return m_file.get(); }
    explicit operator bool() const noexcept { return static_cast<bool>(m_file); }

    /// Waits until it is readable, writable or closed.
    task<void> wait(bool for_writing = false);
    /// Appends one read of at most 64 KiB. Never waits.
    reception read_now(std::string& to) const;
    /// Returns false if either side has closed it.
    task<bool> write(std::string_view bytes);
    /// Returns nothing at the end.
    task<std::optional<message>> receive();

private:
    struct watcher;
    descriptor m_file;
    std::unique_ptr<watcher> m_watcher;
};

}  // namespace covey::detail::processes
