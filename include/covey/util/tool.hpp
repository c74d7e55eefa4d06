// Runs helper programs such as tar. Every function blocks.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/time.hpp>
#include <covey/util/files.hpp>

#include <array>
#include <string>
#include <vector>

namespace covey::util {

/// Returns the first executable file of that name in PATH, or an empty string.
std::string find_in_path(const std::string& name);

/// Starts a program in a new session, with default signals. It gets `descriptors` as its numbers from 0 on, and /dev/null for -1. Returns
/// its pid, or -1 and sets errno. It copies no page tables, so its cost does not grow with this process.
int spawn(const std::string& file, std::vector<std::string> arguments, std::vector<std::string> variables,
          std::initializer_list<int> descriptors);

/// How a tool runs.
struct tool_options {
    std::vector<std::string> variables{};      ///< changes to this process's: "NAME=value" sets, "NAME" removes
    std::string directory = ".";               ///< in which it starts
    duration timeout = std::chrono::hours(1);  ///< after which `step` gives up
    std::size_t max_output = 1 << 20;          ///< of each stream; the rest is dropped
    bool merges_output = false;                ///< its standard output goes to `errors` too
};

/// A helper program without input or terminal. It ends with its process group when the object is destroyed or this process dies: by
/// SIGTERM, and SIGKILL three seconds later. It needs /bin/sh. For the programs of users, see covey::process.
class tool {
public:
    /// Starts it. Throws std::system_error, with ENOENT if there is no such program.
    explicit tool(std::vector<std::string> arguments, const tool_options& options = {});
    tool(const tool&) = delete;
    tool& operator=(const tool&) = delete;
    /// Waits for its end.
    ~tool();

    /// Collects output for up to 50 ms. Returns false once the program has ended or its time is over.
    bool step();
    /// Waits for its end and returns its output. Unless it succeeds, throws std::runtime_error with `context` and its errors.
    std::string finish(const std::string& context);

    /// Returns what it has printed. The caller may remove text, to make room. @{
    std::string& output() noexcept { return m_texts[0]; }
    std::string& errors() noexcept { return m_texts[1]; }
    /// @}
    /// Returns true if some standard output was dropped.
    bool is_truncated() const noexcept { return m_is_truncated; }
    /// After the last `step`: returns "exit code 3" or the like, or an empty string after success.
    std::string failure() const;

private:
    std::array<descriptor, 3> m_ends;    // output, errors, and a socket for the exit code
    std::array<std::string, 3> m_texts;  // read from those
    std::size_t m_max_output;
    duration m_timeout;
    std::chrono::steady_clock::time_point m_start = std::chrono::steady_clock::now();
    int m_pid = -1;
    bool m_is_truncated = false;
};

}  // namespace covey::util

#ifndef COVEY_COMPILED
#include <covey/util/impl/tool.ipp>
#endif
