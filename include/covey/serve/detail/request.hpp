// A request on the caller's peer: its place in the router's queue, and its attempts.
#pragma once

#include <covey/call/keep_until_ended.hpp>
#include <covey/call/options.hpp>
#include <covey/serve/detail/client.hpp>
#include <covey/task/event.hpp>

#include <cstdint>
#include <memory>
#include <optional>

namespace covey::serve::detail {

class router;
struct occupancy;

/// See service::is_ready. Throws errc::no_peer.
bool probe(const shared_ref& to);
/// See service::check_ready.
task<bool> probe_afresh(shared_ref to);

class request {
public:
    /// A key of 0 allows any instance. Throws errc::overloaded.
    request(const task_context& caller, const shared_ref& to, std::uint64_t key, const call_options& options);
    request(const request&) = delete;
    request& operator=(const request&) = delete;
    ~request();

    bool must_wait() const noexcept { return m_must_wait; }
    /// Waits for an instance. Throws errc::timed_out, or why there is none.
    task<void> wait();

    /// These describe the next attempt. The first throws errc::timed_out.
    call_options attempt() const;
    request_header header() const noexcept;
    /// Returns the workers if the instance is on this peer, and otherwise null.
    scheduler* local_workers() const noexcept;
    /// Returns a task that awaits the attempt. If that is abandoned, its instance stays occupied until it has ended there.
    template <class T>
    task<T> occupy(task<T> sending) {
        if (local_workers() != nullptr) return sending;  // the instance's own admission decides without a round trip
        return covey::keep_until_ended(std::move(sending), share_occupancy());
    }

    /// Queues the request again, ahead of younger ones.
    void on_refused(verdict why);
    /// The same if the error allows another attempt; otherwise returns false.
    bool retry_after(const error& cause);
    /// Throws the failure of a later stage, for which `retry_after` does not blame this instance.
    [[noreturn]] void throw_forwarded(const captured_error& cause) {
        m_is_forwarded = true;
        cause.rethrow();
    }
    void on_success() noexcept { m_has_succeeded = true; }

private:
    friend class router;
    [[noreturn]] void throw_expired() const;
    std::shared_ptr<const void> share_occupancy();

    std::shared_ptr<router> m_router;
    std::uint64_t m_key;
    time_point m_begin;
    time_point m_deadline;
    error_set m_retry_on;
    covey::priority m_priority;
    bool m_is_idempotent;
    bool m_is_at_most_once;
    int m_retries;
    int m_busy_count = 0;
    int m_undelivered_count = 0;
    bool m_is_forwarded = false;
    bool m_has_seen_crash = false;
    bool m_must_wait = false;
    bool m_has_succeeded = false;
    std::shared_ptr<occupancy> m_occupancy;
    // The router sets these.
    std::uint64_t m_id = 0;
    instance_address m_instance;
    std::optional<failure> m_rejection;
    event m_decided;
};

}  // namespace covey::serve::detail

#ifndef COVEY_COMPILED
#include <covey/serve/impl/router.ipp>
#endif
