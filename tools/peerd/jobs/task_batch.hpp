// Runs the tasks of a batch. One shell starts them in turn, and writes a mark with the exit code to both of its streams after each.
#pragma once

#include <peerd/hosting/job_host.hpp>
#include <peerd/jobs/job_record.hpp>

#include <array>
#include <chrono>
#include <mutex>

namespace peerd {

/// Thread-safe.
class task_batch final : public event_filter {
public:
    /// `lines`: the file of the array's task_lines, or an empty text. With --output it runs only its first task, whose files those then are.
    /// Blocks. Throws std::runtime_error.
    task_batch(const job_spec& spec, std::uint64_t token, const std::string& lines);

    /// Turns the start of the job's program into that of the shell. `folder_check`: from task_folder_check.
    void wrap(program& what, const std::string& folder_check) const;
    std::size_t size() const noexcept { return m_tasks.size(); }
    /// Removes the marks, and makes a task's number the peer of its output.
    std::vector<happening> filter(happening what) override;

    /// Returns those of the tasks that have ended.
    std::vector<int> exit_codes() const;
    /// Returns when the last task has ended, on the steady clock; 0 before the first has.
    std::chrono::milliseconds last_end() const;
    /// Makes the tasks that have succeeded count as failed, because their files were not kept.
    void fail_all();

private:
    struct stream {
        std::string unread;  // may be the start of a mark
        std::size_t task = 0;
        bool has_open_line = false;
        bool is_after_last = false;  // what follows is of processes that the last task has left
    };

    void emit(bool is_error, std::string text, std::vector<happening>& to);
    void end_task(bool is_error, int exit_code, std::vector<happening>& to);

    const std::string m_mark;
    std::vector<std::uint32_t> m_tasks;
    std::vector<std::string> m_lines;  // of each task, or none
    mutable std::mutex m_mutex;        // guards the rest
    std::array<stream, 2> m_streams;
    std::vector<int> m_exit_codes;
    std::chrono::milliseconds m_last_end{};
};

}  // namespace peerd
