// What a peer keeps about its calls.
#pragma once

#include <covey/call/detail/counters.hpp>
#include <covey/call/detail/crash_log.hpp>
#include <covey/call/detail/demand_board.hpp>
#include <covey/call/detail/effect_table.hpp>
#include <covey/call/detail/left_out_peers.hpp>
#include <covey/call/detail/lost_work.hpp>
#include <covey/call/detail/once_table.hpp>
#include <covey/call/detail/resource_ledger.hpp>
#include <covey/call/detail/running_calls.hpp>
#include <covey/call/detail/serving_count.hpp>
#include <covey/call/detail/span_log.hpp>
#include <covey/call/detail/told_log.hpp>
#include <covey/call/detail/wait_reporters.hpp>
#include <covey/net/link.hpp>
#include <covey/task/stop.hpp>

#include <atomic>
#include <cstddef>
#include <memory>
#include <utility>

namespace covey::detail {

class call_scheduler;

/// Shared by the peer's channels, so that a call that ends last may still touch it. Thread-safe.
struct call_records {
    serving_count serving;
    std::atomic<bool> refuses{false};                                 ///< all calls of others from now on, for this peer is about to end
    std::atomic<bool> leaves{false};                                  ///< this peer hands over what it has, and begins nothing that lasts
    std::atomic<bool> has_actor_traffic{false};                       ///< a one-way message was sent or begun since this was cleared
    std::atomic<std::size_t> asked_for{0};                            ///< of those, calls that this peer has asked for
    std::atomic<std::uint64_t> retries{0};                            ///< attempts after the first, of calls made here
    std::atomic<std::uint64_t> tells_received{0}, tells_finished{0};  ///< one-way calls that this peer serves, also for itself
    std::atomic<std::uint64_t> detached_tells{0};                     ///< one-way calls that are being served although their link has ended
    std::atomic<std::uint64_t> unanswered_tells{0};                   ///< one-way messages that this peer has accepted for named actors
    std::atomic<std::uint64_t> local_tells{0};                        ///< one-way calls of this peer to itself that have not finished
    std::atomic<std::uint64_t> early_tells{0};  ///< those of the last two kinds that were accepted before the job's end
    std::atomic<bool> is_job_ending{false};     ///< the main coroutine has ended, and this peer leaves with it
    call_scheduler* placement = nullptr;        ///< the peer's own; it lives as long as it serves anything
    const std::shared_ptr<resource_ledger> all_resources =
        std::make_shared<resource_ledger>();  ///< who has taken some may outlive the peer
    resource_ledger& resources = *all_resources;
    call_counters counters;
    once_table once;
    told_log told;
    lost_work lost;
    crash_log crashes;
    left_out_peers left_out;
    running_calls running;
    effect_table effects;
    std::unique_ptr<span_log> spans;  ///< null: none are kept; set before the first call
    demand_board demand;
    wait_reporters reporters;
    std::atomic<time_point> leave_by{never};  ///< when the drain hooks must have ended
    stop_source eviction;                     ///< requested when this peer is leaving and has no more time for calls

    /// Counts a one-way message in `early_tells` and returns true, unless the job is ending.
    bool count_if_early() noexcept {
        if (is_job_ending) return false;
        ++early_tells;
        return true;
    }
    void note_actor_traffic() noexcept {
        if (!has_actor_traffic.load()) has_actor_traffic.store(true);
    }
    /// The span of a call within another; without one, the first of a trace if spans are kept, else none.
    trace_context span_within(const trace_context* parent, scheduler& random) const noexcept {
        if (parent != nullptr) return parent->child(random);
        return spans != nullptr ? trace_context{.flags = trace_context::sampled}.child(random) : trace_context{};
    }
    bool keeps(const trace_context& span) const noexcept { return spans != nullptr && span.is_sampled(); }
};

/// Keeps a link while it has something to tell its channel. As for what is served, the end of the peer waits for that: what is posted
/// when the last worker goes is never run.
class kept_link {
public:
    kept_link() noexcept = default;
    kept_link(std::shared_ptr<net::link> link, std::shared_ptr<call_records> records) noexcept
        : m_records(std::move(records)), m_link(std::move(link)) {
        m_records->serving.begin();
    }
    kept_link(kept_link&&) noexcept = default;
    kept_link& operator=(kept_link other) noexcept {
        m_records.swap(other.m_records);
        m_link.swap(other.m_link);
        return *this;
    }
    ~kept_link() {
        m_link.reset();
        if (m_records != nullptr) m_records->serving.end();
    }

private:
    std::shared_ptr<call_records> m_records;
    std::shared_ptr<net::link> m_link;
};

}  // namespace covey::detail
