// The state of one operation that Python has started. It is shared by a future and a coroutine.
#pragma once

#include <python/native/messages.hpp>

#include <covey/task/event.hpp>
#include <covey/task/future.hpp>
#include <covey/task/semaphore.hpp>

#include <condition_variable>
#include <mutex>
#include <optional>

namespace pycovey {

class mailbox;

/// Counts the unfinished calls of an executor, and limits how many run at a time. Thread-safe.
class group {
public:
    /// 0: no limit.
    explicit group(std::size_t max_running) {
        if (max_running != 0) m_permits.emplace(max_running);
    }

    /// Null: there is no limit.
    covey::semaphore* permits() noexcept { return m_permits ? &*m_permits : nullptr; }
    void add() noexcept {
        ++m_unfinished;
        ++m_without_result;
    }
    /// Comes before a call's result is visible, and `remove` after that.
    void note_result() noexcept { --m_without_result; }
    void remove() noexcept {
        if (--m_unfinished != 0) return;
        const std::lock_guard lock(m_mutex);
        m_is_idle.notify_all();
    }
    std::size_t unfinished() const noexcept { return m_without_result; }
    /// Returns true if no call is unfinished.
    bool wait_for(covey::duration limit) {
        std::unique_lock lock(m_mutex);
        return m_is_idle.wait_for(lock, limit, [this] { return m_unfinished == 0; });
    }

private:
    std::optional<covey::semaphore> m_permits;
    std::atomic<std::size_t> m_unfinished{0};
    std::atomic<std::size_t> m_without_result{0};
    std::mutex m_mutex;
    std::condition_variable m_is_idle;
};

/// How an operation ended.
struct result : outcome {
    result() = default;
    explicit result(outcome reply) : outcome(std::move(reply)) {}

    fetched_objects fetched;  ///< of its handles
    /// Of a failure, whether the program has looked at it. Calls that fail for the same cause share it.
    std::shared_ptr<std::atomic<bool>> is_seen;
};
using result_ptr = std::shared_ptr<const result>;

/// Returns the result that stands for the current exception.
result current_failure();

/// Thread-safe.
class call : public std::enable_shared_from_this<call> {
public:
    /// `owner` may be null.
    explicit call(std::shared_ptr<group> owner = nullptr) noexcept : m_group(std::move(owner)) {
        if (m_group != nullptr) m_group->add();
    }

    /// Only the first result counts.
    bool finish(result_ptr ended) noexcept;
    void finish(result ended) { finish(std::make_shared<const result>(std::move(ended))); }
    /// Finishes it as cancelled, and returns true, unless it has been sent or has finished in another way.
    bool cancel();
    /// Finishes it as cancelled also if it has been sent. Returns false if it has finished before.
    bool abort();
    /// Keeps its failure from being reported, now or later.
    void dismiss_failure() noexcept;

    bool is_done() const noexcept { return m_is_done.load(std::memory_order_acquire); }
    bool is_cancelled() const noexcept { return m_claim.is.load() == claim::state::cancelled; }
    bool is_running() const noexcept { return m_claim.is.load() == claim::state::started && !is_done(); }
    /// Returns when it was sent to a worker, if it has been.
    std::optional<claim::clock::time_point> started_at() const noexcept {
        const claim::clock::time_point at = m_claim.started_at.load(std::memory_order_relaxed);
        return at != claim::clock::time_point() ? std::optional(at) : std::nullopt;
    }
    /// Returns true if it is done.
    bool wait_for(covey::duration limit);
    /// Returns false if it is done. Otherwise the mailbox gets the token when it is.
    bool subscribe(std::shared_ptr<mailbox> to, std::uint64_t token);
    /// Null before the end, and after `release`.
    result_ptr get() const;
    /// Frees the result, unless a call that has not started needs it.
    void release() noexcept;

    /// Makes sure that the result is kept for `as_input`. Returns false if it was released.
    bool reserve() noexcept;
    /// Waits for the result. Call it once for each `reserve`.
    covey::task<result_ptr> as_input();

    claim start_claim() { return claim(std::shared_ptr<claim::record>(shared_from_this(), &m_claim)); }
    /// Null: it belongs to none.
    group* owner() const noexcept { return m_group.get(); }

    /// Set when a call of an actor has its place in the caller's order.
    covey::event placed;
    /// Set when the actor has begun it, which is known only if its methods run concurrently, and at the latest when it is done.
    covey::event begun;
    /// The coroutine of the call. It does not change once Python has the call.
    covey::future<void> running;
    /// A call of an actor must keep its place in the order, so a cancelled one is sent too, and skipped there.
    bool stops_on_cancel = true;
    /// For a method, the call that has created its actor.
    std::shared_ptr<call> actor;
    std::uint64_t id = 0;  ///< see order::id

private:
    const std::shared_ptr<group> m_group;
    claim::record m_claim;
    std::atomic<bool> m_is_done{false};
    covey::event m_done;

    mutable std::mutex m_mutex;  // guards the rest
    std::condition_variable m_changed;
    result_ptr m_result;
    std::size_t m_reservations = 0;
    bool m_is_dismissed = false;
    std::shared_ptr<mailbox> m_subscriber;
    std::uint64_t m_token = 0;
};
using call_ptr = std::shared_ptr<call>;

}  // namespace pycovey
