// A terminal as one page, for programs that show something live.
#pragma once

#include <chrono>
#include <cstddef>
#include <string>
#include <vector>

namespace peerd {

/// The terminal is as before when this ends, when the process is suspended, and when a signal ends it, but for SIGKILL. One at a time, on the main
/// thread, made before there are others: they inherit that only `wait` takes signals.
class screen {
public:
    /// Throws std::system_error.
    screen();
    ~screen();
    screen(const screen&) = delete;
    screen& operator=(const screen&) = delete;

    struct extent {
        std::size_t rows, columns;
    };
    extent size() const noexcept;

    /// Shows these lines instead of those before. Does nothing while the process is in the background.
    void show(const std::vector<std::string>& lines);

    /// Gives the terminal back now, for what follows may take a moment.
    void close() noexcept;

    /// Neither a key nor the end.
    static constexpr int nothing = 0;
    static constexpr int end = -1;
    /// The next key; `nothing` after that time, or when the page has to be drawn anew; `end` when a signal asks for that.
    int wait(std::chrono::milliseconds at_most);

private:
    int m_signals;
    bool m_has_keys;
};

}  // namespace peerd
