// How the processes of a job learn that its main process is stopped.
#pragma once

#include <covey/core/detail/descriptor.hpp>

#include <csignal>
#include <cstdint>
#include <cstdio>
#include <string>
#include <string_view>

#include <fcntl.h>
#include <unistd.h>

namespace covey::detail {

/// True if a signal or a debugger has stopped the main thread of the process. False if there is no such process.
inline bool is_process_stopped(int pid) noexcept {
    char text[128];
    std::snprintf(text, sizeof text, "/proc/%d/task/%d/stat", pid, pid);
    const descriptor file(::open(text, O_RDONLY | O_CLOEXEC));
    const ssize_t size = file ? ::read(file.get(), text, sizeof text) : 0;
    const std::string_view stat(text, size > 0 ? static_cast<std::size_t>(size) : 0);
    const std::size_t name_end = stat.rfind(") ");  // "pid (name) state ..."; the name may contain anything
    if (name_end == std::string_view::npos) return false;
    const std::string_view state = stat.substr(name_end + 2, 1);
    return state == "T" || state == "t";
}

/// An in-memory file that a launcher shares with its children. On the main process's host it holds that pid, so workers see a pause
/// even if the launcher is stopped too. On other hosts the daemon writes the state into it. Thread-safe.
class pause_file {
public:
    /// If `path` is not an accessible in-memory file, nothing is written and the job never counts as paused.
    explicit pause_file(const std::string& path) noexcept : m_file(::open(path.c_str(), O_RDWR | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)) {
        if (m_file && ::fcntl(m_file.get(), F_GET_SEALS) < 0) m_file.reset();
    }

    /// Registers this process as the main one, unless there is one. The launcher may know only a wrapper, such as a debugger.
    void claim() const noexcept {
        if (::lseek(m_file.get(), 0, SEEK_END) == 0) store(::getpid());
    }
    void set_paused(bool value) const noexcept { store(value ? paused : 0); }

    bool is_paused() const noexcept {
        const std::int32_t value = load();
        return value == paused || (value > 0 && value != ::getpid() && is_process_stopped(value));
    }
    /// True if the launcher that owns `path` runs and has not seen the main process end. It ends the workers itself when that happens.
    static bool is_job_alive(const std::string& path) noexcept {
        const pause_file file(path);
        const std::int32_t value = file.load();
        return file.m_file && (value <= 0 || ::kill(value, 0) == 0);
    }

private:
    static constexpr std::int32_t paused = -1;

    std::int32_t load() const noexcept {
        std::int32_t value = 0;
        return ::pread(m_file.get(), &value, sizeof value, 0) == static_cast<ssize_t>(sizeof value) ? value : 0;
    }
    void store(std::int32_t value) const noexcept { static_cast<void>(!::pwrite(m_file.get(), &value, sizeof value, 0)); }

    descriptor m_file;
};

}  // namespace covey::detail
