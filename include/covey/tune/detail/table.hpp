// The live table of a study.
#pragma once

#include <covey/core/function.hpp>
#include <covey/tune/detail/study.hpp>

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <mutex>
#include <thread>

namespace covey::tune::detail {

/// What the table shows.
struct table_contents {
    std::size_t complete = 0;
    std::size_t pruned = 0;
    std::size_t failed = 0;
    std::size_t running = 0;
    std::vector<trial_record> rows{};    ///< the best, some running and the latest failed trials, each with only its last report
    std::vector<std::string> metrics{};  ///< the names of the objectives, if they have any

    static table_contents of(const study& shown);
    std::size_t finished() const noexcept { return complete + pruned + failed; }
};

/// Returns a summary, and then the lines of the table. Each has at most `columns` characters unless that is 0, and none for control.
std::vector<std::string> format_table(const table_contents& contents, std::size_t columns);

/// Draws from its own thread, so that it updates while every worker is busy. Its destructor prints the final table.
class live_table {
public:
    live_table(const options& how, unique_function<table_contents()> source);
    ~live_table();
    live_table(const live_table&) = delete;
    live_table& operator=(const live_table&) = delete;

    /// Says that the study has ended by itself, even if a grid had fewer trials than were allowed.
    void set_done() noexcept { m_is_done = true; }

private:
    void run();
    void draw(bool is_final);

    unique_function<table_contents()> m_source;
    std::FILE* m_output;
    bool m_redraws;
    std::size_t m_earlier;  // trials that earlier runs finished
    std::size_t m_total;
    std::chrono::steady_clock::time_point m_start = std::chrono::steady_clock::now();
    std::size_t m_drawn_lines = 0;
    std::string m_last_summary;

    std::atomic<bool> m_is_done{false};
    std::mutex m_mutex;
    std::condition_variable m_wake;
    bool m_is_ending = false;
    std::thread m_thread;
};

}  // namespace covey::tune::detail
