// Runs the relay's state machines when their sockets or timers are ready.
#pragma once

#include <covey/core/detail/descriptor.hpp>

#include <chrono>
#include <concepts>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <span>

namespace peerd::relaying {

using covey::detail::descriptor;
using clock = std::chrono::steady_clock;
using namespace std::chrono_literals;

class reactor;

/// A state machine that the reactor owns. Activities wake each other instead of calling back, so `step` is never re-entered.
class activity {
public:
    explicit activity(reactor& loop) noexcept : m_loop(loop) {}
    virtual ~activity() = default;
    activity(const activity&) = delete;
    activity& operator=(const activity&) = delete;

    reactor& loop() const noexcept { return m_loop; }
    /// Has `step` called before the reactor is unlocked.
    void wake() noexcept;
    bool is_woken() const noexcept { return m_is_ready; }
    /// Has `step` called at that time or earlier. Only the earliest time is kept, so each step must ask again.
    void wake_by(clock::time_point time);
    /// Has it destroyed before the reactor is unlocked, after those that finished earlier.
    void finish() noexcept;

protected:
    /// Calls `advance` until it returns false, but lets the others run in between if that takes long.
    void repeat(std::predicate auto advance) {
        for (int round = 0; round < 16; ++round) {
            if (!advance() || m_is_finished) return;
        }
        wake_by(clock::now());
    }

private:
    friend class reactor;
    using list = std::list<std::unique_ptr<activity>>;
    using timers = std::multimap<clock::time_point, activity*>;

    virtual void step() = 0;
    /// Called if `step` throws, as when memory is short.
    virtual void on_exception() noexcept { finish(); }

    reactor& m_loop;
    list::iterator m_entry;
    std::optional<timers::iterator> m_timer;
    activity* m_next_ready = nullptr;
    bool m_is_ready = false;
    bool m_is_finished = false;
};

/// A socket in the reactor. Its events are edge-triggered, and only hints: one may be meant for an earlier socket of the same number.
class watched_socket {
public:
    /// Is empty if `socket` is, or if it cannot be watched.
    watched_socket(activity& owner, descriptor socket) : m_loop(owner.loop()), m_owner(&owner) { reset(std::move(socket)); }
    ~watched_socket() { reset(descriptor()); }
    watched_socket(const watched_socket&) = delete;
    watched_socket& operator=(const watched_socket&) = delete;

    /// Closes the socket that it has.
    void reset(descriptor socket);
    int get() const noexcept { return m_socket.get(); }
    reactor& loop() const noexcept { return m_loop; }
    activity& owner() const noexcept { return *m_owner; }
    void set_owner(activity& owner) noexcept { m_owner = &owner; }
    /// These take epoll's flags, which stay set until they are cleared. @{
    bool has(std::uint32_t events) const noexcept { return (m_events & events) != 0; }
    void clear(std::uint32_t events) noexcept { m_events &= ~events; }
    /// @}

private:
    friend class reactor;

    reactor& m_loop;
    activity* m_owner;
    descriptor m_socket;
    std::uint32_t m_events = 0;
};

/// It has a pool of one thread to itself, so that the daemon's other work delays neither requests nor heartbeats.
class reactor {
public:
    /// Guards the reactor and its activities, and runs the woken ones before it unlocks.
    class lock {
    public:
        explicit lock(reactor& loop);
        ~lock();
        lock(const lock&) = delete;
        lock& operator=(const lock&) = delete;

    private:
        reactor& m_loop;
    };

    reactor();
    /// Destroys the remaining activities, the newest first.
    ~reactor();

    /// Starts the thread unless it runs. Call it without the lock, before `spawn`.
    void start();

    template <std::derived_from<activity> Activity, class... Arguments>
    Activity& spawn(Arguments&&... arguments) {
        activity& added = *m_activities.emplace_front(std::make_unique<Activity>(*this, std::forward<Arguments>(arguments)...));
        added.m_entry = m_activities.begin();
        added.wake();
        return static_cast<Activity&>(added);
    }

    /// Returns when the lock was taken.
    clock::time_point now() const noexcept { return m_now; }
    /// Returns the buffer that all reads share.
    std::span<char> scratch() noexcept;

private:
    friend class activity;
    friend class watched_socket;
    struct io;

    void run_ready() noexcept;
    void wake_due() noexcept;
    void set_alarm() noexcept;

    std::mutex m_turnstile;  // held while waiting for m_mutex, so that the busy thread cannot starve other callers
    std::mutex m_mutex;
    std::mutex m_start_mutex;
    std::unique_ptr<io> m_io;
    activity::list m_activities;
    activity::list m_finished;
    activity::timers m_timers;
    activity* m_first_ready = nullptr;
    activity* m_last_ready = nullptr;
    clock::time_point m_now;
    clock::time_point m_alarm = clock::time_point::max();
};

}  // namespace peerd::relaying
