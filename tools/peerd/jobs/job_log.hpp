// The output of submitted jobs on a daemon's disk: a directory for each job, with numbered segments of which the oldest are removed.
#pragma once

#include <covey/core/detail/descriptor.hpp>

#include <cstdint>
#include <string>
#include <vector>

namespace peerd {

struct log_piece {
    std::int64_t time_ms = 0;  ///< since 1970
    std::uint32_t peer = 0;
    bool is_error = false;
    std::string text;
};

struct log_cursor {
    std::uint64_t segment = 0;
    std::uint64_t offset = 0;
};

struct log_page {
    std::vector<log_piece> pieces;  ///< none: that is all so far
    log_cursor next;
};

/// Blocks. Output that cannot be written is dropped, so that a full disk does not stop the job.
class job_log_writer {
public:
    /// Removes the logs of the oldest jobs in `root`, and creates this job's folder, which shows that it ran even if it prints nothing.
    job_log_writer(const std::string& root, const std::string& id);
    void append(const log_piece& piece);

private:
    void start_segment();

    std::string m_directory;
    covey::detail::descriptor m_file;
    std::size_t m_bytes = 0;
};

/// Returns at most one segment. Throws std::runtime_error for a newer format.
log_page read_job_log(const std::string& root, const std::string& id, log_cursor from);

}  // namespace peerd
