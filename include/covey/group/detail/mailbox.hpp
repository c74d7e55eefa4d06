// Holds parcels until their operation takes them, and wakes operations that sleep.
#pragma once

#include <covey/core/time.hpp>
#include <covey/group/detail/operation.hpp>
#include <covey/group/detail/parcel.hpp>
#include <covey/task/event.hpp>

#include <atomic>
#include <cstddef>
#include <map>
#include <mutex>
#include <vector>

namespace covey::detail::group_ops {

/// Thread-safe. The windows of transfers and the limits on operations in flight bound its contents.
class mailbox {
public:
    class reader;
    /// What a sleeping operation waits for. The key is not always that of its reader.
    struct sleeper {
        operation of;
        operation_key key;
        time_point since = never;
    };

private:
    struct slot {
        std::vector<parcel> parcels;
        reader* owner = nullptr;
    };
    using slots = std::map<operation_key, slot>;

public:
    /// A running operation. To sleep it calls `begin_sleep`, checks once more for work, awaits `wait` and calls `end_sleep`.
    class reader {
    public:
        reader(mailbox& box, const operation_key& key);
        reader(const reader&) = delete;
        reader& operator=(const reader&) = delete;
        ~reader();

        bool has_mail() const noexcept { return m_has_mail.load(std::memory_order_acquire); }
        /// Returns the parcels that have arrived since the last call.
        std::vector<parcel> take();

        /// `wants_room`: it waits for room in a ring. `why` counts only the first time.
        void begin_sleep(bool wants_room, const sleeper& why) noexcept;
        event::wait_awaiter wait() noexcept { return m_wake.wait(); }
        void end_sleep() noexcept;

    private:
        friend class mailbox;

        mailbox& m_box;
        slots::iterator m_slot;
        std::atomic<bool> m_has_mail{false};
        bool m_is_asleep = false, m_wants_room = false;  // guarded by the mailbox's mutex
        sleeper m_why;                                   // likewise
        event m_wake;
    };

    /// Data is kept even if its operation has not begun. Other kinds are dropped unless it has a reader.
    void deliver(parcel p);
    bool is_running(const operation_key& key);
    /// Returns true if parcels wait for an operation that has no reader.
    bool has_unclaimed() const noexcept { return m_unclaimed.load() != 0; }
    std::size_t readers() const noexcept { return m_readers.load(std::memory_order_relaxed); }
    std::size_t sleepers() const noexcept { return m_sleepers.load(); }

    std::vector<sleeper> sleeping();

    /// Wakes one sleeper, which reads the rings for all, and every one that waits for room.
    void ring_doorbell() noexcept;
    /// Wakes the reader with this key, if there is one.
    void wake(const operation_key& key) noexcept;
    void wake_all() noexcept;

private:
    std::mutex m_mutex;
    slots m_slots;
    std::atomic<std::size_t> m_sleepers{0}, m_readers{0}, m_unclaimed{0};  // written under the mutex
};

}  // namespace covey::detail::group_ops

#ifndef COVEY_COMPILED
#include <covey/group/impl/mailbox.ipp>
#endif
