// The state of one operation that Python has started. It is shared by a future and a coroutine.
#pragma once

#include <python/native/messages.hpp>

#include <covey/python/detail/protocol.hpp>
#include <covey/task/event.hpp>
#include <covey/task/future.hpp>
#include <covey/task/semaphore.hpp>

#include <condition_variable>
#include <mutex>
#include <optional>

namespace pycovey {

namespace foreign = covey::python::detail;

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
    void add() noexcept { ++m_unfinished; }
    void remove() noexcept {
        if (--m_unfinished != 0) return;
        const std::lock_guard lock(m_mutex);
        m_is_idle.notify_all();
    }
    /// Returns true if no call is unfinished.
    bool wait_for(covey::duration limit) {
        std::unique_lock lock(m_mutex);
        return m_is_idle.wait_for(lock, limit, [this] { return m_unfinished == 0; });
    }

private:
    std::optional<covey::semaphore> m_permits;
    std::atomic<std::size_t> m_unfinished{0};
    std::mutex m_mutex;
    std::condition_variable m_is_idle;
};

/// How an operation ended.
struct result : outcome {
    result() = default;
    explicit result(outcome reply) : outcome(std::move(reply)) {}

    covey::errc code{};                              ///< after `failed`
    std::shared_ptr<const foreign::byte_view> view;  ///< of an object that was fetched
    std::shared_ptr<const foreign::reply> from_cpp;  ///< of an exported function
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
    void finish(result_ptr ended) noexcept;
    void finish(result ended) { finish(std::make_shared<const result>(std::move(ended))); }
    /// Finishes it as cancelled, and returns true, unless it has been sent or has finished in another way.
    bool cancel();

    bool is_done() const noexcept { return m_is_done.load(std::memory_order_acquire); }
    bool is_cancelled() const noexcept { return m_claim.load() == claim::state::cancelled; }
    bool is_running() const noexcept { return m_claim.load() == claim::state::started && !is_done(); }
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

    claim start_claim() { return claim(std::shared_ptr<std::atomic<claim::state>>(shared_from_this(), &m_claim)); }
    /// Null: it belongs to none.
    group* owner() const noexcept { return m_group.get(); }

    /// Set when a call of an actor has its place in the caller's order.
    covey::event placed;
    /// The coroutine of the call. Only threads that hold the GIL use it.
    covey::future<void> running;
    /// A call of an actor must keep its place in the order, so a cancelled one is sent too, and skipped there.
    bool stops_on_cancel = true;

private:
    const std::shared_ptr<group> m_group;
    std::atomic<claim::state> m_claim{claim::state::pending};
    std::atomic<bool> m_is_done{false};
    covey::event m_done;

    mutable std::mutex m_mutex;  // guards the rest
    std::condition_variable m_changed;
    result_ptr m_result;
    std::size_t m_reservations = 0;
    std::shared_ptr<mailbox> m_subscriber;
    std::uint64_t m_token = 0;
};
using call_ptr = std::shared_ptr<call>;

}  // namespace pycovey
