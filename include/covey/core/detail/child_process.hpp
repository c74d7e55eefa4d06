// What everybody needs who starts another program: its variables, and how it has ended.
#pragma once

#include <covey/core/time.hpp>

#include <algorithm>
#include <cstring>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <sys/wait.h>
#include <unistd.h>

namespace covey::detail {

/// This process's environment with changes: "NAME=value" sets, "NAME" removes.
inline std::vector<std::string> changed_environment(const std::vector<std::string>& changes) {
    const auto name_of = [](std::string_view entry) { return entry.substr(0, entry.find('=')); };
    std::vector<std::string> result;
    for (char** entry = environ; *entry != nullptr; ++entry) {
        bool is_changed = false;
        for (const std::string& change : changes) is_changed = is_changed || name_of(change) == name_of(*entry);
        if (!is_changed) result.emplace_back(*entry);
    }
    for (const std::string& change : changes) {
        if (change.find('=') != std::string::npos) result.push_back(change);
    }
    return result;
}

/// As exec takes them, good as long as `texts`.
inline std::vector<char*> pointers_to(std::vector<std::string>& texts) {
    std::vector<char*> result;
    for (std::string& text : texts) result.push_back(text.data());
    result.push_back(nullptr);
    return result;
}

/// "exit code 3" or "signal 9 (Killed)", of what waitpid gives.
inline std::string describe_status(int status) {
    if (WIFSIGNALED(status)) return "signal " + std::to_string(WTERMSIG(status)) + " (" + strsignal(WTERMSIG(status)) + ")";
    return "exit code " + std::to_string(WEXITSTATUS(status));
}

/// How long to wait before a process that has ended is started again.
class restart_pauses {
public:
    /// One that has lasted so long ends the row of those that have not.
    static constexpr duration long_enough = std::chrono::seconds(10);
    static constexpr duration first = std::chrono::milliseconds(100);
    static constexpr duration longest = 128 * first;

    /// Not at all at first, and then twice as long each time.
    duration next(duration lasted) noexcept {
        if (lasted >= long_enough) m_next = {};
        return std::exchange(m_next, m_next == duration{} ? first : std::min(2 * m_next, longest));
    }

private:
    duration m_next{};
};

}  // namespace covey::detail
