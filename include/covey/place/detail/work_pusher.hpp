// Sends the calls that no local worker is free for straight to peers that are believed to be idle.
#pragma once

#include <covey/call/service.hpp>
#include <covey/place/detail/pending_queue.hpp>
#include <covey/place/detail/push_ledger.hpp>

#include <atomic>
#include <map>
#include <mutex>
#include <set>

namespace covey::detail {

/// A shortcut for the start of a burst of calls: whatever it leaves queued is stolen. Thread-safe. Its mutex is taken before the queue's lock.
class work_pusher {
public:
    work_pusher(call_service& calls, pending_queue& queue);

    /// Takes calls out of the queue. The caller resumes them.
    call_list assign(const local_workers& here) noexcept;
    /// Assigns and sends calls while every worker is held. `push_soon` does so as control work. @{
    void push() noexcept;
    void push_soon() noexcept;
    /// @}
    /// Returns true if every other worker has just been pushed its share of that group's calls (0: those without constraints), or will be
    /// when its new link is open, and few remain. Replies then fetch the rest, and thieves would only make the shares uneven and open links.
    bool has_dealt(std::uint64_t group_id) noexcept;
    /// Returns up to `max` peers that are left out of pushes, but have no call from here. They may well be idle, and have a link.
    std::vector<peer_id> avoided_peers(std::size_t max);
    /// May be called with the queue locked.
    void on_new_group() noexcept { m_has_new_group.store(true, std::memory_order_relaxed); }
    /// A call that was assigned to another peer is over.
    void on_end(const pending_call& call) noexcept;

    /// Answers a steal request from the queue. Calls that were pushed to the thief meanwhile count as given.
    pending_queue::steal_result serve(peer_id thief, steal_request request);

    /// Returns how many calls have gone to other peers, pushed or stolen.
    std::uint64_t given() const noexcept { return m_given.load(std::memory_order_relaxed); }

private:
    static constexpr std::size_t max_groups = 64;  // in one pass

    struct source : push_source {
        std::shared_ptr<call_group> group;  // null: the calls without constraints
    };
    struct target {
        peer_id id;
        std::size_t workers = 0;
        std::size_t slots = 0;
        std::shared_ptr<call_channel> channel;
    };
    struct watched {
        std::weak_ptr<call_channel> channel;
        bool is_new = true;  // since the last check, so its calls may not have been sent yet
    };
    /// One call of `assign`.
    struct pass {
        std::uint64_t burst = 0;
        time_point now{};
        bool only_thieves = false;  // only peers that have asked for calls before
        bool lacks_workers = false;
        call_list assigned{};
    };

    task<void> push_later();
    task<void> connect(peer_id peer);
    void check_arrivals();

    // With the mutex held:
    void refresh_members();
    void read_queue(const local_workers& here);
    std::span<const member* const> candidates(const call_group* group);
    /// Returns how many of these calls the member can run at a time.
    std::size_t workers_of(const member& m, const call_group* group) const;
    void assign_from(const source& from, pass& state);

    call_service& m_calls;
    pending_queue& m_queue;
    std::atomic<std::uint64_t> m_given{0};
    std::atomic<bool> m_is_posted{false}, m_has_new_group{false};

    std::mutex m_mutex;  // guards the rest
    push_ledger m_ledger;
    std::shared_ptr<const mesh::view> m_view;
    std::vector<const member*> m_order;  // of m_view: those on this host first, each part around the ring from this peer
    std::set<peer_id> m_connecting;
    std::map<const call_channel*, watched> m_unconfirmed;  // where pushed calls may be unconfirmed
    std::uint64_t m_full_in = 0;                           // the burst in which no worker was found,
    time_point m_full_until{};                             // and for how long none is looked for
    std::vector<source> m_sources;                         // these three only keep their memory
    std::vector<target> m_targets;
    std::vector<const member*> m_named;
    maintenance_timer& m_timer;
};

}  // namespace covey::detail
