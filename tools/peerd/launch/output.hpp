// The output of many processes on one: whole lines, each with the number of its process in front.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace peerd {

/// Bytes on their way to one of the launcher's own outputs. Never blocks, so that signals are always heeded.
class sink {
public:
    explicit sink(int fd) noexcept : m_fd(fd) {}

    /// Beyond this many waiting bytes whoever fills the sink stops reading its source, which then waits in turn.
    static constexpr std::size_t bytes_max = std::size_t{256} << 10;

    int fd() const noexcept { return m_fd; }
    bool full() const noexcept { return m_waiting.size() >= bytes_max; }
    bool empty() const noexcept { return m_waiting.empty(); }
    bool has_lost_reader() const noexcept { return m_has_lost_reader; }
    /// Returns true if bytes were dropped although a reader may want them, as on a full disk.
    bool has_failed() const noexcept { return m_broken && !m_has_lost_reader; }
    /// Ends a line that `append_open` has left open.
    void append(std::string_view text) {
        if (std::exchange(m_open_line, 0) != 0 && !m_broken) m_waiting += '\n';
        if (!m_broken) m_waiting += text;
    }
    /// Appends the start of a line, and returns a number for it.
    std::uint64_t append_open(std::string_view text) {
        append(text);
        return m_open_line = ++m_opened_lines;
    }
    /// Returns the number of the line that nothing has ended yet, or 0.
    std::uint64_t open_line() const noexcept { return m_open_line; }
    /// Adds to that line.
    void continue_line(std::string_view text) {
        if (!m_broken) m_waiting += text;
    }
    /// Writes one piece, whole lines where they are not too long: the main process writes to the same pipe, and would get between two
    /// pieces of one. To be called when poll() says that it fits. After an error everything is dropped from then on.
    void write_some() noexcept;
    /// Writes what is left, for at most `limit_ms`.
    void flush(int limit_ms) noexcept;

private:
    int m_fd;
    bool m_broken = false, m_has_lost_reader = false;
    std::uint64_t m_open_line = 0, m_opened_lines = 0;
    std::string m_waiting;
};

/// Cuts a stream of bytes into lines and passes them on with a prefix. A line that redraws itself, as a progress bar does, is passed on as
/// it grows. If another line interrupts it, it continues on a new one.
class line_prefixer {
public:
    /// For an output to which another process writes too: a line and its prefix fit into one atomic write (PIPE_BUF is 4096 on Linux).
    static constexpr std::size_t max_shared_line_bytes = 4000;
    static constexpr std::size_t max_own_line_bytes = std::size_t{2} << 20;

    /// A line above `max_bytes` is passed on as several, which are split between UTF-8 characters.
    line_prefixer(std::string prefix, sink& to, std::size_t max_bytes = max_shared_line_bytes)
        : m_prefix(std::move(prefix)), m_to(&to), m_max_bytes(max_bytes) {}

    void feed(std::string_view bytes);
    /// Passes on a last line that has no end.
    void finish();
    /// Passes on the start of any line, for a process that has the output to itself.
    void show_unfinished_lines() noexcept { m_shows_all = true; }
    /// Returns true if it has split a line, or has taken zero bytes for text.
    bool has_altered() const noexcept { return m_has_altered; }

private:
    void pass_on(std::string_view line);
    void show(std::string_view start);

    std::string m_prefix;
    sink* m_to;
    std::size_t m_max_bytes;
    std::string m_partial;
    std::size_t m_shown = 0;        // bytes of it that have been passed on
    std::uint64_t m_open_line = 0;  // of the sink, which has them
    bool m_redraws = false, m_shows_all = false, m_has_altered = false;
};

/// Returns true if a line has a carriage return or backspace before its last byte, which may be the start of CRLF.
inline bool is_redrawn(std::string_view line) noexcept { return !line.empty() && line.find_first_of("\r\b") < line.size() - 1; }

/// Returns `at`, or the start of the UTF-8 character that it points into.
std::size_t character_start(std::string_view text, std::size_t at) noexcept;

}  // namespace peerd
