// Runs the tasks of a batch. One shell starts them in turn, and writes a mark with the exit code to both of its streams after each.
#pragma once

#include <peerd/hosting/job_host.hpp>
#include <peerd/jobs/job_arrays.hpp>

#include <array>
#include <chrono>
#include <mutex>

namespace peerd {

/// In the workspace. The shell moves a task's outputs there, as TASK.INDEX, so that the next task finds none.
inline constexpr const char* moved_outputs_folder = "done";
/// Returns the paths of --output, with the task's number for {task} if it is an array's.
std::vector<std::string> outputs_of_task(const job_settings& settings, std::uint32_t task);

// These two keep a task from finding anything of another. A batch ends with the first task that leaves a process, or a file in a private
// folder, so the next task gets new ones. The batch's shell checks that without starting a process.

/// Notes the times of all in the workspace's working directory, except its volumes. Blocks. Throws std::runtime_error.
void stamp_task_folder(const std::string& workspace, const job_settings& settings);

/// Returns shell code that defines the function `covey_is_clean`, which succeeds while a further task may start. `what`: the program, as
/// that workspace has set it up. It must adopt orphans.
std::string task_folder_check(const program& what, const std::string& workspace, const job_settings& settings);

/// Thread-safe.
class task_batch final : public event_filter {
public:
    /// `lines`: the file of the array's task_lines, or an empty text.
    /// Blocks. Throws std::runtime_error.
    task_batch(const job_spec& spec, std::uint64_t token, const std::string& lines);

    /// The `status` of a task's first standard output.
    static constexpr std::int32_t first_output = 1;

    /// Makes the moved_outputs_folder. Blocks. Throws std::runtime_error.
    void prepare_outputs(program& what, const std::string& workspace) const;
    /// Turns the start of the job's program into that of the shell. `folder_check`: from task_folder_check.
    void wrap(program& what, const std::string& folder_check) const;
    std::size_t size() const noexcept { return m_tasks.size(); }
    /// Removes the marks, and makes a task's number the peer of its output.
    std::vector<happening> filter(happening what) override;

    /// Returns that of the tasks that have ended.
    batch_outcome outcome() const;
    /// Returns when the last task has ended, on the steady clock; 0 before the first has.
    std::chrono::milliseconds last_end() const;
    std::vector<std::uint32_t> ended_tasks() const;
    std::vector<std::uint32_t> succeeded_tasks() const;
    /// Once the shell has ended: returns the task to which the files in the working directory belong.
    std::uint32_t last_started() const;
    /// Makes a task count as failed. Returns false unless it had succeeded.
    bool fail(std::uint32_t task);
    /// Makes the tasks that have succeeded count as failed, because their files were not kept.
    void fail_all();

private:
    struct stream {
        std::string unread;  // may be the start of a mark
        std::size_t task = 0;
        bool has_open_line = false;
        bool has_output = false;     // of this task
        bool is_after_last = false;  // what follows is of processes that the last task has left
    };

    void emit(bool is_error, std::string text, std::vector<happening>& to);
    void end_task(bool is_error, int exit_code, std::vector<happening>& to);

    const std::string m_mark;
    std::vector<std::uint32_t> m_tasks;
    std::vector<std::string> m_lines;      // of each task, or none
    std::vector<std::string> m_variables;  // those with placeholders
    std::vector<std::string> m_outputs;    // those that the shell moves
    const bool m_ends_at_failure;
    mutable std::mutex m_mutex;  // guards the rest
    std::array<stream, 2> m_streams;
    std::vector<int> m_exit_codes;
    bool m_has_time_left = false;
    std::chrono::milliseconds m_last_end{};
};

}  // namespace peerd
