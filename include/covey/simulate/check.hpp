// check: runs a job on simulated hosts, under faults that are drawn from many seeds.
#pragma once

#include <covey/core/function.hpp>
#include <covey/peer.hpp>
#include <covey/simulate/job_fault.hpp>
#include <covey/simulate/options.hpp>

#include <concepts>
#include <cstdint>
#include <string>
#include <type_traits>
#include <vector>

namespace covey::sim {

/// How a check, or one of its runs, has ended.
enum class verdict : std::uint8_t {
    passed,          ///< every run returned 0
    threw,           ///< the main coroutine threw
    failed,          ///< it returned another code, or the job's end lost accepted work
    hung,            ///< it exceeded `time_limit` or `max_blocking`
    leaked,          ///< a call or a handle outlived the job
    crashed,         ///< the process ended; only with `forks`
    irreproducible,  ///< two runs of one seed differ
    refused,         ///< the job did something that cannot be simulated
};

/// The seeds that fail in one way.
struct failure_group {
    std::string cause{};                 ///< of the first of them
    std::vector<std::uint64_t> seeds{};  ///< in ascending order
    std::string replay{};                ///< of the first of them, with reduced faults
};

/// The result of check(). It converts to true if the check has passed.
struct [[nodiscard]] check_result {
    verdict outcome = verdict::passed;    ///< of the first run that has not passed
    std::uint64_t seed = 0;               ///< of that run
    std::vector<job_fault> faults{};      ///< the smallest schedule found that fails in the same way
    std::string replay{};                 ///< for check_options::replay
    std::string report{};                 ///< what was printed, for people
    std::uint64_t fingerprint = 0;        ///< of the times, hosts and sizes of all events; of the failing run, or else of all runs
    std::uint64_t faults_in_all = 0;      ///< of the runs that have passed
    std::uint64_t hits = 0;               ///< how many of those have hit a peer that had work or state
    std::vector<failure_group> groups{};  ///< only with check_options::keeps_going; the members above describe the first
    std::vector<std::string> warnings{};  ///< about the check itself; they were printed too

    explicit operator bool() const noexcept { return outcome == verdict::passed; }
};

namespace detail {

using main_coroutine = function_ref<task<int>(peer&)>;

/// `command` is the program's command line, if that is how to replay a run.
check_result check_job(main_coroutine main, const check_options& options, const std::string& command = {});
/// Applies COVEY_SIMULATE first.
check_result check_in_test(main_coroutine main, check_options options);

inline task<int> exit_code_of(task<int> job) { return job; }
inline task<int> exit_code_of(task<void> job) {
    co_await std::move(job);
    co_return 0;
}

}  // namespace detail

/// A coroutine function as covey::run takes it.
template <class F>
concept job_function =
    std::same_as<std::invoke_result_t<F&, peer&>, task<int>> || std::same_as<std::invoke_result_t<F&, peer&>, task<void>>;

/// Runs `main` as the main coroutine of a job on simulated hosts, on this thread: once without faults, and then once for each seed.
/// Stops at the first run that throws, returns non-zero, hangs or leaks, reduces its faults, and prints a report to standard error.
/// The variable COVEY_SIMULATE overrides options. Throws errc::bad_argument for invalid options.
template <job_function F>
check_result check(F main, const check_options& options = {}) {
    const auto start = [&main](peer& self) { return detail::exit_code_of(main(self)); };
    return detail::check_in_test(start, options);
}

}  // namespace covey::sim
