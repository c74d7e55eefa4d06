// A call of a peer to itself.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/detail/outgoing.hpp>
#include <covey/call/detail/running_calls.hpp>
#include <covey/call/function_table.hpp>
#include <covey/call/statistics.hpp>
#include <covey/call/trace.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/time.hpp>
#include <covey/task/context.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <cstdint>
#include <exception>

namespace covey {
class call_service;
}

namespace covey::detail {

class function_run;

/// Lives while the function runs, and counts it: as one that was made and as one that was served. `offered`: when, if it was.
class local_call {
public:
    local_call(call_service& service, const function_entry& function, const task_context& caller, time_point offered = never) noexcept;
    local_call(const local_call&) = delete;
    local_call& operator=(const local_call&) = delete;
    ~local_call();

    /// What the function runs under.
    const task_context& task() const noexcept { return m_task; }
    /// The function has a worker and starts now.
    void start() noexcept;
    /// The function holds these resources.
    void hold(const resource_place& resources) noexcept { m_task.ancestry.set_holder(id_of(resources)); }
    /// Otherwise than with a value; see call_counts::ends.
    void ended(std::size_t how) noexcept { m_how = how; }
    void ended(const std::exception_ptr& why) noexcept;
    /// In a handler: with what is handled. Gives what its caller gets, which is what he would get of another peer.
    std::exception_ptr failed() noexcept;

private:
    call_service& m_service;
    const function_entry& m_function;
    task_context m_task;
    const std::uint64_t m_parent_span;
    const trace_context m_trace;
    const std::uint8_t m_worker;  // thread that made it, if its span is kept
    const time_point m_begun;
    const time_point m_offered;
    std::size_t m_how = call_counts::value;
    running_calls::entry m_running;
};

/// Nothing is serialised, but errors look as they would from another peer. `offered`: when; never: it has waited for no worker yet.
covey::task<void> run_here(call_service& service, const function_entry& entry, function_run& run, const call_terms& terms,
                           time_point offered = never);

/// The same for a call with a deadline. As on another peer, the caller gets errc::timed_out on time even if the function keeps running.
/// Await it as control work; `caller` is the context for the function. Returns `run` with its result.
covey::task<owning_ptr<function_run>> run_here_until_deadline(call_service& service, const function_entry& entry,
                                                              owning_ptr<function_run> run, const call_terms& terms,
                                                              const task_context& caller, time_point offered);

/// The same for a function that shares state with its caller. At the deadline it is asked to stop, and errc::timed_out follows its end.
covey::task<void> run_here_in_time(call_service& service, const function_entry& entry, function_run& run, const call_terms& terms,
                                   time_point offered = never);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/local_call.ipp>
#endif
