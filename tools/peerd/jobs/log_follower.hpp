// Reads the logs that the daemons have of one job, each from where it last stopped, and prints them in the order of their times.
//
// It keeps one page of each daemon, so its memory does not grow with the log.
#pragma once

#include <peerd/common/log_printer.hpp>
#include <peerd/jobs/job_client.hpp>
#include <peerd/jobs/log_lines.hpp>
#include <peerd/jobs/task_set.hpp>

#include <deque>

namespace peerd {

class log_follower {
public:
    log_follower(bool json, log_options options);

    bool is_given_up() const noexcept { return m_options.gives_up != nullptr && *m_options.gives_up; }
    /// Returns true if the last poll has had so much that the job may be waiting for the next.
    bool is_busy() const noexcept { return m_polled_bytes >= std::size_t{1} << 20; }
    /// Prints what is new. A daemon that does not answer is reported once, and asked again later or at the last poll.
    void poll(observer& looking, const job_record& job, const std::vector<covey::member>& daemons, bool is_last);
    /// Names the daemons that have run the job, but were not in the mesh to be asked.
    void finish(const job_record& job);
    /// Throws if standard output has not taken everything, or if that is not the whole output of one run.
    void require_whole(const job_record& job) const;

private:
    struct source {
        log_lines lines;
        log_cursor cursor{};
        std::deque<log_piece> ready{};
        std::size_t bytes_left = 0;  ///< in this poll
        bool has_more = true;        ///< the daemon itself, in this poll
        bool is_drained = false;     ///< also its copies, in this poll
        bool is_in_mesh = false;
        bool has_failed = false;  ///< when it was last asked
        bool has_copy = false;    ///< with another daemon
        covey::peer_id failed_peer{};
        std::chrono::milliseconds retry_at{};

        bool needs_page() const noexcept { return ready.empty() && !is_drained && bytes_left != 0; }
        bool is_out_of_reach() const noexcept { return has_failed && !has_copy; }
    };

    source& source_of(daemon_id id);
    void queue(source& from, std::vector<log_piece> pieces) const;
    void take(source& from, const log_page& page);
    void read_own(observer& looking, const covey::member& daemon, bool is_last);
    void read_kept(observer& looking, const covey::member& keeper);
    void print_ready();
    bool has_repeated(const job_record& job) const;
    void keep_for_tail(log_piece piece);
    void print_tail();
    void print(const log_piece& piece);

    std::string m_id;
    std::uint64_t m_min_segment = 0;
    std::size_t m_max_poll_bytes = 0, m_polled_bytes = 0;
    log_printer m_printer;
    log_options m_options;
    std::map<daemon_id, source> m_sources;
    std::map<std::string, std::string> m_earlier_daemons;  // whose output the caller has passed over
    std::deque<log_piece> m_tail;
    std::size_t m_tail_lines = 0;
    bool m_passes_bytes = false;  // of standard output, which is then not cut into lines
    bool m_has_binary_lines = false;
    const bool m_is_partial =
        (m_options.tail && m_options.hold == 0) || m_options.reader;  // the caller has not asked for all, or sees the gaps
    std::set<std::uint64_t> m_starts;                                 // that have written to standard output, as have the next
    task_set m_tasks;
    std::uint64_t m_task_runs = 0;
};

/// As wait_for_job, with a follower that may have read a part of the log.
job_record follow_job(observer& looking, const mesh_options& mesh, const std::string& id, log_follower& log,
                      const std::function<bool(const job_record*)>& is_enough = {});

}  // namespace peerd
