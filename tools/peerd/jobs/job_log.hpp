// The output of submitted jobs on a daemon's disk: a directory for each ID, with numbered segments of which the oldest are removed.
#pragma once

#include <covey/core/detail/descriptor.hpp>

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace peerd {

struct log_piece {
    std::int64_t time_ms = 0;  ///< since 1970
    std::uint32_t peer = 0;
    bool is_error = false;
    std::string text;
};

/// A piece without text that has one of these as its `peer` describes the log. Values are stored.
enum class log_mark : std::uint32_t {
    start = 0xffffff00,  ///< of the job. `time_ms`: its token; `is_error`: the main peer is here
    continued,           ///< the same, at the top of further segments of that start
    end,                 ///< of that start
    follows,             ///< the first piece of each segment but a job's first. `time_ms`: the size of the one before
    lost,                ///< output could not be written here
    open_line,           ///< after `follows` or `lost`: peer `time_ms` is within a line of stream `is_error`
    added_newline,       ///< the program has not written the next piece, which ends a line
    filtered,            ///< only in pages: the pieces of other tasks were left out
    task_output,         ///< a run of the task `time_ms` begins to write to its standard output
};

/// A job's segments are numbered from job_history::first_log_segment, so those of an earlier job with its ID are lower. Segments below
/// this were written without that number.
inline constexpr std::uint64_t min_instance_segment = 1'000'000'000'000;

struct log_cursor {
    std::uint64_t segment = 0;
    std::uint64_t offset = 0;

    friend bool operator==(const log_cursor&, const log_cursor&) = default;
};
/// What a daemon answers to a new reader if it has no folder for the job.
inline constexpr log_cursor no_log_cursor{0, 1};

struct log_page {
    std::vector<log_piece> pieces;  ///< none: that is all so far
    log_cursor next;
};

/// One start of a job on this daemon.
struct log_start {
    std::uint64_t min_segment = 0;
    std::uint64_t token = 0;  ///< 0: the start is not marked
    bool has_main = false;
    std::uint64_t tasks = 1;  ///< of an array, whose log has room for each, up to 128
};

/// Blocks. Output that cannot be written is dropped and marked, so that a full disk does not stop the job.
class job_log_writer {
public:
    /// Removes the logs of the oldest jobs in `root` that have no writer, and creates this job's folder, which shows that it ran even if
    /// it prints nothing.
    job_log_writer(const std::string& root, const std::string& id, log_start start = {});
    job_log_writer(const job_log_writer&) = delete;
    job_log_writer& operator=(const job_log_writer&) = delete;
    ~job_log_writer();

    void append(const log_piece& piece);
    /// Call it before the first standard output of a run of that task.
    void begin_task(std::uint32_t task);
    /// Ends the unfinished lines of a process that has ended.
    void end_lines(std::uint32_t peer, std::int64_t time_ms);
    /// Marks the end of the start. The last output of the first start that has failed is never removed from the log.
    void finish(bool has_failed);
    /// Makes the output durable. Returns the first segment that has changed since the last call, or nothing.
    std::optional<std::uint64_t> sync();
    /// Returns true if further output could soon remove something from that segment on.
    bool is_far_ahead_of(std::uint64_t segment) const noexcept;

private:
    void start_segment();
    std::string describe_state() const;
    void write(const std::string& bytes);

    const std::string m_directory;
    const log_start m_start;
    covey::detail::descriptor m_file;
    std::uint64_t m_segment = 0;
    std::size_t m_bytes = 0;
    std::string m_top;                                      // of the segment, until it is written
    std::set<std::pair<std::uint32_t, bool>> m_open_lines;  // by peer and stream
    std::optional<std::uint64_t> m_first_unsynced;
    bool m_has_begun = false;
    bool m_has_lost = false;
    bool m_is_finished = false;
};

/// Returns the numbers in ascending order.
std::vector<std::uint64_t> log_segments(const std::string& directory);
/// Removes the oldest segments beyond these limits, but neither the first `kept` nor those that are read-only.
void trim_log(const std::string& directory, std::size_t max_segments, std::uintmax_t max_bytes, std::size_t kept = 0);
/// Returns at most one segment. With `task`, it skips the output of all others. Throws std::runtime_error for a newer format.
log_page read_job_log(const std::string& root, const std::string& id, log_cursor from, std::optional<std::uint32_t> task = {});

}  // namespace peerd
