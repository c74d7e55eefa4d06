// How calls of all kinds begin: what does not depend on their types.
#pragma once

#include <covey/call/detail/locality.hpp>
#include <covey/call/detail/outgoing.hpp>
#include <covey/call/detail/request_ptr.hpp>
#include <covey/call/function_table.hpp>
#include <covey/call/options.hpp>
#include <covey/call/service.hpp>
#include <covey/core/error.hpp>
#include <covey/task/context.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>

namespace covey::detail {

class function_run;
class pending_call;
class resource_ledger;
struct held_place;

/// The calls of the peer that a coroutine runs on. Throws errc::no_peer.
call_service& calls_of(const task_context& context);

/// Lends the cores of the enclosing call, if it holds any on this peer, for as long as this lives.
class core_loan {
public:
    core_loan(call_service& service, std::uint64_t holder) noexcept {
        if (holder != 0) [[unlikely]]
            begin(service, holder);
    }
    /// For a call of `child`, unless that is a control function.
    core_loan(call_service& service, const task_context& caller, const function_entry& child) noexcept
        : core_loan(service, child.is_control.load(std::memory_order_relaxed) ? 0 : caller.ancestry.holder()) {}
    core_loan(const core_loan&) = delete;
    core_loan& operator=(const core_loan&) = delete;
    ~core_loan() {
        if (m_ledger != nullptr) [[unlikely]]
            end();
    }

private:
    void begin(call_service& service, std::uint64_t holder) noexcept;
    void end() noexcept;

    resource_ledger* m_ledger = nullptr;
    std::uint64_t m_holder = 0;
};

/// Runs a spawned call, whose context has a holder id of its own, on behalf of the holder `parent`. See resource_ledger::add_spawn. @{
std::uint64_t new_holder_id(call_service& service) noexcept;
task<void> run_linked_to(std::uint64_t parent, unique_function<bool()> is_awaited, task<void> call);
/// @}

/// Awaits pending_call::wait() as control work, and throws errc::timed_out or errc::deadlock_suspected if that is the outcome.
task<void> wait_in_queue(call_service& service, pending_call& call, time_point deadline);

/// What calls of all kinds begin with: the peer that the caller runs on, and what each attempt carries. Throws errc::no_peer.
struct call_start {
    call_start(const task_context& context, const attempt_options& options);

    call_service& service;
    call_terms terms;
};

/// Waits for what the call takes of this very peer.
task<std::shared_ptr<resource_place>> place_here(call_service& service, const function_entry& entry, const call_terms& terms);

/// The beginning of a call with a stream, which is made once: throws errc::bad_argument for the options of retries.
struct single_start : call_start {
    /// `what`: see call_service::choose. Both must outlive it.
    single_start(const task_context& context, const call_options& options, const resource_request* what, const function_entry& entry,
                 const locality& near);

    /// For a call that needs resources or has no target yet: waits for them, and chooses the peer unless one was named.
    task<void> take_place();
    /// On this very peer.
    task<void> run_here(function_run& run);

    peer_id target;

private:
    const resource_request* const m_chosen_by;  // null: a peer was named
    const function_entry& m_entry;
    std::shared_ptr<const held_place> m_held;
    core_loan m_loan;
};

/// Throws errc::bad_argument for what cannot be asked where each of several peers is called.
void check_for_each(const call_options& options, const resource_request* what);

/// Pause before the n-th further attempt: 10 ms, doubled each time, at most 1 s, jittered to between half and the whole.
duration retry_pause(int attempt, std::uint64_t random) noexcept;

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/attempts.ipp>
#include <covey/call/impl/call_start.ipp>
#endif
