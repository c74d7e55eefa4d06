// The actors of a peer.
#pragma once

#include <covey/actor/detail/actor_home.hpp>
#include <covey/actor/detail/actor_waits.hpp>
#include <covey/call/detail/call_parts.hpp>
#include <covey/call/service.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>
#include <covey/task/timeout.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <unordered_map>
#include <vector>

namespace covey::detail {

class actor_state;
class listed_turn;

/// Handles may outlive their peer: then nothing runs any more. Thread-safe.
class actors final : public actor_home {
public:
    explicit actors(call_service& calls) : actor_home(calls, calls.self()), m_watch(make_deadlock_watch(calls, m_waits)) {}

    void add(actor_state& a) noexcept;
    void remove(actor_state& a) noexcept;
    /// Null: none has this number for other peers.
    std::shared_ptr<actor_state> find(std::uint64_t number) const;
    void set_number(actor_state& a, std::uint64_t number);
    /// Those that are there now.
    std::vector<std::shared_ptr<actor_state>> all() const;
    /// Visits the methods that are running as coroutines. None ends during its visit.
    void for_each_turn(function_ref<void(const actor_state&, const listed_turn&)> visit) const;
    wait_list& waits() noexcept { return m_waits; }

    /// Of a message that this thread reads: whether nothing has come yet that its sender has sent after he has lost more links. What comes late would break its order, and its caller has given it
    /// up; see call_service::links_lost.
    bool is_in_time(std::uint32_t links_lost) const {
        if (links_lost == 0 && !m_has_seen_losses.load(std::memory_order_relaxed)) [[likely]]
            return true;
        return is_newest(call_service::sender(), links_lost);
    }

    /// Somebody waits for the end of this one.
    std::shared_ptr<event> watch(const actor_state& a);
    void tell_end(const actor_state& a) noexcept;
    /// The peer leaves, and so they end.
    bool has_left() const noexcept { return m_has_left.load(std::memory_order_relaxed); }
    void leave() noexcept { m_has_left.store(true, std::memory_order_relaxed); }

    /// The job ends, and this peer with it; see actor_shutdown.hpp. @{
    void begin_job_end() noexcept { m_is_job_ending = true; }
    bool is_job_ending() const noexcept { return m_is_job_ending; }
    /// @}
    /// Returns the number of pending_stop objects, and of actors that have just lost their last handle and may not have one yet.
    std::uint64_t pending_stops() const noexcept;

    /// The peer has gone, and nothing runs any more. Actors that refer to each other end, too.
    void on_close() noexcept;
    /// Stops the unnamed actors, each after its mailbox is empty.
    task<void> on_drain();

private:
    friend class pending_stop;
    static constexpr std::size_t senders_max = 10'000;
    bool is_newest(peer_id sender, std::uint32_t links_lost) const;

    wait_list m_waits;
    const std::shared_ptr<deadlock_watch> m_watch;
    mutable spin_lock m_lock;
    actor_state* m_first = nullptr;
    mutable std::atomic<bool> m_has_seen_losses{false};
    std::atomic<bool> m_has_left{false};
    std::atomic<bool> m_is_job_ending{false};
    std::atomic<std::uint64_t> m_pending_stops{0};
    mutable spin_lock m_numbers_lock;  // each call from elsewhere takes it
    std::unordered_map<std::uint64_t, actor_state*> m_by_number;
    mutable std::mutex m_mutex;                                   // of what follows
    mutable std::unordered_map<peer_id, std::uint32_t> m_losses;  // the most that each sender has spoken of
    std::unordered_map<const actor_state*, std::shared_ptr<event>> m_watched;
};

/// An actor's home is always one of these.
inline actors& all_at(actor_home& home) noexcept { return static_cast<actors&>(home); }
inline const actors& all_at(const actor_home& home) noexcept { return static_cast<const actors&>(home); }

}  // namespace covey::detail

// What is behind this comes with actor_state.hpp.
