// The reader's side of a loan, during which a holder keeps an object registered with its carrier, and the holder's record of renewals.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/call/service_host.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/task/schedule.hpp>

#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <set>
#include <utility>

namespace covey::detail {

/// A loan lasts at least this long after its start or its last renewal.
inline constexpr duration loan_term = std::chrono::seconds(10);

/// Collects renewals until the holder's next maintenance applies them. Thread-safe.
class loan_renewals {
public:
    void add(std::uint64_t number) {
        const std::lock_guard lock(m_mutex);
        if (m_numbers.size() < max_numbers) m_numbers.insert(number);
    }
    std::set<std::uint64_t> take() {
        const std::lock_guard lock(m_mutex);
        return std::exchange(m_numbers, {});
    }

private:
    static constexpr std::size_t max_numbers = std::size_t{1} << 16;

    std::mutex m_mutex;
    std::set<std::uint64_t> m_numbers;
};

inline task<void> renew_loan(std::uint64_t number) {
    const task_context& here = co_await get_context();
    service_host::of(here).get<loan_renewals>()->add(number);
}
inline task<bool> end_loan(std::uint64_t number) { co_return objects::of(calls_of(co_await get_context()))->end_loan(number); }

/// A loan that this peer has been given. Unless `end` succeeds, it is returned in the background once the carrier has stopped reading:
/// a read from a closed region resets the connection, with every other transfer on it.
class borrowed_region {
public:
    borrowed_region(call_service& calls, peer_id holder, std::uint64_t number) noexcept
        : m_calls(calls), m_holder(holder), m_number(number) {}
    borrowed_region(const borrowed_region&) = delete;
    borrowed_region& operator=(const borrowed_region&) = delete;
    ~borrowed_region() {
        if (m_is_ended) return;
        try {
            const service_host::shutdown_guard is_open(m_calls.services());
            if (is_open) m_calls.services().spawn_control(end_later(m_holder, m_number, m_reading));
        } catch (const std::bad_alloc&) {  // NOLINT(bugprone-empty-catch): the loan expires
        }
    }

    /// Wraps the keeper of the destination. The carrier is taken to be reading while it holds the result.
    std::shared_ptr<const void> track(std::shared_ptr<const void> keeper) {
        std::shared_ptr<const void> tracked = std::make_shared<std::shared_ptr<const void>>(std::move(keeper));
        m_reading = tracked;
        return tracked;
    }

    /// Renews the loan until it is stopped.
    task<void> keep() const {
        constexpr duration period = loan_term / 5;
        for (;;) {
            co_await schedule_after(period);
            try {
                co_await remote(on(m_holder, {.deadline = period}), control_fn<renew_loan>(), m_number);
            } catch (const error&) {  // NOLINT(bugprone-empty-catch): `end` tells whether it lasted
            }
        }
    }

    /// Returns false if the loan had expired, so that the bytes may be wrong.
    task<bool> end() {
        const bool was_kept = co_await remote(on(m_holder), control_fn<end_loan>(), m_number);
        m_is_ended = true;
        co_return was_kept;
    }

private:
    static task<void> end_later(peer_id holder, std::uint64_t number, std::weak_ptr<const void> reading) {
        constexpr duration pause = std::chrono::milliseconds(50);
        try {
            for (duration waited{}; !reading.expired() && waited < loan_term; waited += pause) co_await schedule_after(pause);
            co_await remote(on(holder, {.deadline = loan_term}), control_fn<end_loan>(), number);
        } catch (const error&) {    // NOLINT(bugprone-empty-catch): the loan expires
        } catch (const stopped&) {  // NOLINT(bugprone-empty-catch): the same
        }
    }

    call_service& m_calls;
    const peer_id m_holder;
    const std::uint64_t m_number;
    std::weak_ptr<const void> m_reading;
    bool m_is_ended = false;
};

}  // namespace covey::detail
