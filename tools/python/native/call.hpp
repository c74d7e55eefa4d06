// The state of one operation that Python has started. It is shared by a future and a coroutine.
#pragma once

#include <python/native/messages.hpp>

#include <covey/task/async_mutex.hpp>
#include <covey/task/event.hpp>
#include <covey/task/future.hpp>
#include <covey/task/semaphore.hpp>

#include <condition_variable>
#include <mutex>
#include <optional>

namespace pycovey {

class actor_pool;
class call;
class mailbox;

using extension::flow_output;

/// Counts the unfinished calls of an executor, and limits how many run at a time. Thread-safe.
class group {
public:
    /// 0: no limit. `is_ordered`: see start_order.hpp.
    group(std::size_t max_running, bool is_ordered) : m_is_ordered(is_ordered) {
        if (max_running != 0) m_permits.emplace(max_running);
    }

    /// Null: there is no limit.
    covey::semaphore* permits() noexcept { return m_permits ? &*m_permits : nullptr; }
    bool is_ordered() const noexcept { return m_is_ordered; }
    /// Makes a call the last in the order. Returns the one before it, or null if that is gone.
    std::shared_ptr<call> append(const std::shared_ptr<call>& next) {
        const std::lock_guard lock(m_mutex);
        return std::exchange(m_last, next).lock();
    }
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
    const bool m_is_ordered;
    std::optional<covey::semaphore> m_permits;
    std::atomic<std::size_t> m_unfinished{0};
    std::atomic<std::size_t> m_without_result{0};
    std::mutex m_mutex;  // guards the rest
    std::condition_variable m_is_idle;
    std::weak_ptr<call> m_last;
};

/// How an operation ended.
struct result : outcome {
    result() = default;
    explicit result(outcome reply) : outcome(std::move(reply)) {}

    fetched_objects fetched;           ///< of its handles
    std::shared_ptr<actor_pool> pool;  ///< that it has created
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
    /// Waits for the result. It is null after `release`.
    covey::task<result_ptr> ended();
    /// Says that Python has the value. A single result that takes much of the heap is then freed; others stay for later calls.
    void release() noexcept;
    bool is_read() const noexcept { return m_is_read; }
    /// Replaces a finished result with an equal one, unless it was released.
    void replace(result_ptr same) noexcept;

    /// Makes it the first run of a dataflow call, before Python has it.
    void drive(std::shared_ptr<extension::flow_promise> first_run) noexcept;
    /// Returns one of its results as an input for other work. It is empty after `release`.
    flow_output output(std::size_t index);
    /// Says that somebody waits for it, so that it is not held back to save memory.
    void want() noexcept;

    claim start_claim() { return claim(std::shared_ptr<claim::record>(shared_from_this(), &m_claim)); }
    /// Null: it belongs to none.
    group* owner() const noexcept { return m_group.get(); }

    /// Set when a call of an actor has its place in the caller's order, or a call of an ordered group has started.
    covey::event placed;
    /// Set when the actor has begun it, which is known only if its methods run concurrently, and at the latest when it is done.
    covey::event begun;
    /// The coroutine of the call. It does not change once Python has the call.
    covey::future<void> running;
    /// A call of an actor must keep its place in the order, so a cancelled one is sent too, and skipped there.
    std::atomic<bool> stops_on_cancel{true};
    /// For a method, the call that has created its actor.
    std::weak_ptr<call> actor;
    /// For a call of a pool, the peer of its instance.
    std::atomic<covey::peer_id> runs_at{};
    std::uint64_t id = 0;  ///< see order::id
    std::string title;     ///< see terms::title

private:
    const std::shared_ptr<group> m_group;
    claim::record m_claim;
    std::atomic<bool> m_is_done{false};
    std::atomic<bool> m_is_read{false};
    covey::event m_done;

    mutable std::mutex m_mutex;  // guards the rest
    std::condition_variable m_changed;
    result_ptr m_result;
    std::shared_ptr<extension::flow_promise> m_promise;  // until it is done
    std::shared_ptr<extension::flow_demand> m_demand;    // until it is done, or while a result is stored
    bool m_is_dismissed = false;
    std::shared_ptr<mailbox> m_subscriber;
    std::vector<std::uint64_t> m_tokens;
};
using call_ptr = std::shared_ptr<call>;

/// Calls, as long as something else keeps them. Not thread-safe.
class weak_calls {
public:
    void add(const call_ptr& one) {
        if (m_all.size() >= m_sweep_at) {
            std::erase_if(m_all, [](const std::weak_ptr<call>& each) { return each.expired(); });
            m_sweep_at = 64 + 2 * m_all.size();
        }
        m_all.push_back(one);
    }
    /// Oldest first. @{
    const std::vector<std::weak_ptr<call>>& all() const noexcept { return m_all; }
    std::vector<std::weak_ptr<call>> take() noexcept { return std::exchange(m_all, {}); }
    /// @}

private:
    std::vector<std::weak_ptr<call>> m_all;
    std::size_t m_sweep_at = 64;
};

}  // namespace pycovey
