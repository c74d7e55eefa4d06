// The numbers of an array's tasks, and the lines of --each-line.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

inline constexpr std::uint32_t max_tasks = 1'000'000;

/// A set of numbers, kept as ranges.
class task_set {
public:
    static constexpr std::uint32_t max_number = 999'999'999;
    static constexpr std::size_t max_given_ranges = 5000;

    /// Reads a list such as "1-5,7,10-20:2", which may be empty. Throws std::runtime_error, also for more than max_tasks.
    static task_set parse(std::string_view text);
    /// Returns the shortest such list without steps.
    std::string text() const;

    void add(std::uint32_t first, std::uint32_t last);
    void add(const task_set& other);
    /// Returns the numbers that `other` lacks.
    task_set without(const task_set& other) const;
    /// Removes the lowest numbers, at most so many, and returns them.
    task_set take(std::uint64_t count);

    std::uint64_t size() const noexcept;
    bool empty() const noexcept { return m_ranges.empty(); }
    std::size_t range_count() const noexcept { return m_ranges.size(); }
    /// In ascending order.
    std::vector<std::uint32_t> numbers() const;

private:
    std::map<std::uint32_t, std::uint32_t> m_ranges;  // the last number by the first; they neither overlap nor touch
};

/// A text file's lines in the form in which they are stored. A task has the number of its line, and an empty line has no task.
struct task_lines {
    static constexpr std::size_t max_bytes = std::size_t{256} << 20;

    task_set tasks;
    std::string stored;
};
/// Throws std::runtime_error.
task_lines encode_task_lines(std::string_view text);
/// Returns the lines with these numbers from a file with that form. Blocks. Throws std::runtime_error.
std::vector<std::string> read_task_lines(const std::string& path, const std::vector<std::uint32_t>& numbers);

/// Returns where the text first has "{task}" or "{line}", or npos. After a dollar sign, that is a shell's variable instead.
inline std::size_t find_placeholder(std::string_view text, std::string_view name) {
    std::size_t at = text.find(name);
    while (at != text.npos && at != 0 && text[at - 1] == '$') at = text.find(name, at + 1);
    return at;
}

}  // namespace peerd
