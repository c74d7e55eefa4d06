// One run of a simulated job: what it is given, and what becomes of it.
#pragma once

#include <covey/simulate/check.hpp>

#include <array>
#include <atomic>
#include <cstdint>
#include <string>
#include <vector>

namespace covey::sim::detail {

/// A peer that sends itself SIGKILL. An earlier attempt at the run has found it, by dying of it.
struct self_kill {
    std::uint64_t event = 0;
    std::uint64_t host = 0;
};

struct run_request {
    std::uint64_t seed = 0;
    std::vector<job_fault> faults{};
    std::vector<self_kill> self_kills{};
    std::uint64_t max_events = ~std::uint64_t{0};  ///< beside the limit of the options
    std::uint64_t last_event = ~std::uint64_t{0};  ///< ends the run before this one, to write the trace of a crash
    std::string trace_file{};
    bool keeps_marks = false;
    bool is_shown = false;  ///< print faults and log lines as they happen
};

/// LeakSanitizer cannot tell the frames of a killed peer from leaks, so it checks only the runs in which none can be killed.
inline bool may_kill_peers(const check_options& options, const run_request& request) noexcept {
    return !request.faults.empty() || !request.self_kills.empty() || options.max_restarts != 0;
}

/// The state of a run after one of its events, to find where two runs part.
struct run_mark {
    std::int64_t time_ns = 0;
    std::uint64_t fingerprint = 0;
};

struct run_outcome {
    verdict end = verdict::passed;
    std::string cause{};
    std::vector<job_fault> faults{};  ///< those that have happened, with their targets resolved
    std::vector<self_kill> self_kills{};
    std::vector<std::string> story{};  ///< faults and restarts in words
    std::vector<std::string> warnings{};
    std::vector<run_mark> marks{};
    std::string output{};  ///< its end, if it was captured
    std::uint64_t steps = 0;
    std::uint64_t events = 0;
    std::uint64_t fingerprint = 0;  ///< leaves out the contents of messages, which name functions as the compiler does
    std::uint64_t contents = 0;
    std::uint64_t output_hash = 0;
    int process = 0;           ///< the id of the child process in which it ran, or 0
    bool has_stalled = false;  ///< it has exceeded `max_blocking` or `max_events`, so another attempt takes as long
    bool has_padding = false;  ///< a message may have had undefined bytes, so `contents` means nothing
    bool has_lost_state = false, has_lost_name = false;  ///< an actor has
    std::uint16_t error_code = 0;                        ///< the errc that the job has thrown
    std::uint64_t retries = 0;                           ///< of the job's calls
    std::uint64_t hits = 0;                              ///< faults that have hit a peer with work or state
    std::uint64_t messages = 0;                          ///< reads from links
    std::int64_t length_ns = 0;
    std::string busiest_peer{};
};

/// What another thread or the parent process can see of a run.
struct run_pulse {
    static constexpr std::uint64_t no_peer = ~std::uint64_t{0};
    std::atomic<std::uint64_t> event{0};
    std::atomic<std::uint64_t> host{no_peer};
    std::atomic<std::uint64_t> peer{no_peer};

    /// Keeps the outcome's faults and story, as far as they fit, for a parent that outlives a crash. @{
    void save_story(const run_outcome& from);
    void load_story(run_outcome& to) const;
    /// @}

private:
    std::array<std::byte, 65536> m_story{};
    std::size_t m_story_size = 0;
};

/// Runs the job on this thread.
run_outcome run_job(main_coroutine main, const check_options& options, const run_request& request, run_pulse& pulse);

/// Runs the job in a child process, again for each peer that kills itself. Calls `on_wait` several times a second.
run_outcome run_forked(main_coroutine main, const check_options& options, run_request request, function_ref<void()> on_wait);

/// Runs the job on this thread. If it crashes, or blocks for longer than the options allow, the process ends after printing `last_words`.
run_outcome run_watched(main_coroutine main, const check_options& options, const run_request& request, const std::string& last_words);

/// Returns "3.412 ms" or "12.500 s".
std::string time_text(duration time);
inline std::string peer_name(std::uint64_t index) { return "peer-" + std::to_string(index); }

}  // namespace covey::sim::detail
