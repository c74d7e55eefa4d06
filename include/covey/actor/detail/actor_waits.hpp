// The calls and senders that wait for the actors of a peer.
#pragma once

#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/core/function.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/task/context.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/task.hpp>

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>

namespace covey {
class call_service;
class maintenance_timer;
}  // namespace covey

namespace covey::detail {

class actor_place;
class actor_state;
class deadlock_watch;  // NOLINT(cppcoreguidelines-virtual-class-destructor): it is final
class named_handle;
class wait_list;

/// A pool, as its queued requests wait for it.
class awaited_pool {
public:
    /// Visits the instances that take requests, each as a local actor or else by its id, and returns how many there can be.
    virtual std::size_t visit_instances(function_ref<void(const actor_state*, object_id)> visit) const = 0;

protected:
    ~awaited_pool() = default;
};

/// What a coroutine waits for. All of it must outlive the wait.
struct wait_subject {
    enum class kind : std::uint8_t { call, access, mailbox, pool };  ///< `access` is the library's own, and never ended

    kind is = kind::call;
    const task_context* waiter = nullptr;
    const actor_state* actor = nullptr;  ///< null: that of `handle`, or any of `pool`
    const char* method = nullptr;        ///< see method_title
    const named_handle* handle = nullptr;
    const awaited_pool* pool = nullptr;
    /// To end the wait, the place is withdrawn, or else a stop is requested here. Both may be null. @{
    actor_place* place = nullptr;
    stop_source* cancel = nullptr;
    /// @}
};

/// Lists a wait for as long as it lives.
class listed_wait {
public:
    listed_wait(wait_list& list, const wait_subject& what) noexcept;
    listed_wait(const listed_wait&) = delete;
    listed_wait& operator=(const listed_wait&) = delete;
    ~listed_wait();

    /// After the wait: returns the cycle for which it was ended, or an empty text.
    std::string cycle() const;

    const wait_subject subject;
    // Guarded by the list.
    std::uint64_t id = 0;
    time_point since = never;  ///< when the watch first saw it

private:
    friend class wait_list;
    wait_list& m_list;
    listed_wait* m_previous = nullptr;
    listed_wait* m_next = nullptr;
    owning_ptr<std::string> m_cycle;
};

/// While it is not empty, it has the peer's deadlock_watch look at it periodically. It may outlive its peer. Thread-safe.
class wait_list {
public:
    static constexpr duration period = std::chrono::milliseconds(500);

    /// Null: the peer has closed.
    void set_timer(maintenance_timer* timer) noexcept;
    /// For the timer, before it looks at the list.
    void note_fired() noexcept { m_is_armed.store(false, std::memory_order_relaxed); }
    void arm() noexcept;
    /// No wait ends during its visit.
    void for_each(function_ref<void(listed_wait&)> visit);
    /// Ends the wait with this id, if it is still there.
    void end_wait(std::uint64_t id, const std::string& cycle);

private:
    friend class listed_wait;
    static constexpr std::size_t shard_count = 16;
    struct shard {
        spin_lock lock;
        listed_wait* first = nullptr;
        std::uint64_t waits = 0;
        std::array<char, 104> padding{};  // keeps the locks in different cache lines
    };

    std::array<shard, shard_count> m_shards;
    std::atomic<bool> m_is_armed{false};
    std::mutex m_timer_mutex;
    maintenance_timer* m_timer = nullptr;
};

/// Awaits `waiting` as a listed wait. Throws errc::deadlock_suspected if it is part of a cycle.
task<void> wait_unless_deadlocked(wait_list* list, task<void> waiting, wait_subject what);
/// The same for a permit of a full mailbox.
task<void> wait_for_mailbox(wait_list* list, semaphore* room, wait_subject what);

/// Creates the watch over a peer's waits. `list` must live until the peer has closed.
std::shared_ptr<deadlock_watch> make_deadlock_watch(call_service& calls, wait_list& list);

/// The compiler's name of this function, which contains that of the method; see method_title.
template <auto M>
constexpr const char* raw_method_name() noexcept {
    return __PRETTY_FUNCTION__;
}
/// Returns "account::add" for a raw_method_name, any other text as it is, and "a method" for null.
std::string method_title(const char* raw);

}  // namespace covey::detail

// The implementation comes with actor_state.hpp.
