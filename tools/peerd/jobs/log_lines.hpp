// Turns the pages of one daemon's log of a job into whole lines, with a line for each gap. No I/O.
#pragma once

#include <peerd/jobs/job_log.hpp>

#include <map>
#include <utility>

namespace peerd {

class log_lines {
public:
    /// `min_segment`: as in log_start. The output of earlier jobs with the same ID is left out.
    /// `is_exact`: the standard output of peer 0 is passed on as it was written, and not in lines.
    explicit log_lines(std::uint64_t min_segment = 0, bool is_exact = false) : m_min_segment(min_segment), m_is_exact(is_exact) {}

    /// Returns pieces that consist of whole lines, and whose times do not decrease.
    std::vector<log_piece> add(const log_page& page);
    /// Returns the lines that have no end yet. `has_job_ended`: and a line if the end of the main peer's output is missing.
    std::vector<log_piece> finish(bool has_job_ended);

    /// Returns the starts of lines that have no end yet, by peer and whether they are error output.
    const std::map<std::pair<std::uint32_t, bool>, std::string>& unfinished() const noexcept { return m_parts; }
    /// These return who has written to standard output since the last call: starts by their tokens, and a task for each of its runs. @{
    std::set<std::uint64_t> take_starts() { return std::exchange(m_starts, {}); }
    std::vector<std::uint32_t> take_tasks() { return std::exchange(m_tasks, {}); }
    /// @}
    /// Returns the token of the last start whose output was seen, or 0.
    std::uint64_t token() const noexcept { return m_token; }
    bool has_output() const noexcept { return m_position.segment != 0; }
    /// Returns the cause of the last gap, or null.
    const char* gap() const noexcept { return m_gap; }
    /// Returns true if output was removed before it was read.
    bool was_trimmed() const noexcept { return m_was_trimmed; }
    /// Returns true if a start has gone on although its daemon could not write its output.
    bool was_dropped() const noexcept { return m_was_dropped; }
    /// Returns true if a line of standard output was too long to stay whole.
    bool has_split_output() const noexcept { return m_has_split_output; }
    /// Returns true if the main peer's last start has no end in what was read.
    bool lacks_end() const noexcept { return (m_is_running && m_has_main) || m_ends_unwritten; }

private:
    using stream = std::pair<std::uint32_t, bool>;

    bool is_of_earlier_job(const log_page& page) const;
    void add_mark(const log_piece& mark, std::uint64_t segment);
    void add_text(const log_piece& piece);
    void end_lines();
    void end_exact_line();
    void note_gap(const char* cause);

    std::uint64_t m_min_segment;
    bool m_is_exact;
    bool m_has_open_line = false;  // of the exact output
    bool m_is_next_added = false;  // the next piece is not the program's
    bool m_was_trimmed = false, m_was_dropped = false, m_has_split_output = false;
    const char* m_gap = nullptr;
    log_cursor m_position;  // after the last piece
    std::int64_t m_time_ms = 0;
    std::uint64_t m_token = 0;
    bool m_is_running = false;  // a start has no end yet
    bool m_has_main = false;
    bool m_is_after_gap = false;    // and before any text
    bool m_ends_unwritten = false;  // the last segment is empty
    std::map<stream, std::string> m_parts;
    std::set<stream> m_cut;  // their next line has lost its beginning
    std::vector<log_piece> m_ready;
    std::set<std::uint64_t> m_starts;
    std::vector<std::uint32_t> m_tasks;
};

}  // namespace peerd
