// The thread that asks the driver which places of streams have been passed.
#pragma once

#include <covey/gpu/detail/passages.hpp>
#include <covey/sched/parker.hpp>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <mutex>
#include <thread>

namespace covey::gpu {

/// How awaits learn that a device has got somewhere. Whichever it is, the driver is asked every 10 ms, for after an error it tells nobody.
enum class completion : std::uint8_t {
    polling,   ///< a thread asks the driver every 10 to 200 us: for most programs the quickest
    callback,  ///< the driver wakes that thread: it takes no processor time meanwhile, and longer to tell
    memory,    ///< the device writes into memory that the thread reads: where many threads use the driver, and questions would hold them up
};

}  // namespace covey::gpu

namespace covey::gpu::detail {

/// One a process, and none before the first await that has to wait. Thread-safe.
class reactor {
public:
    /// How long it asks again at once after something has happened, and how long it sleeps in between then: 10 us at first.
    static constexpr std::chrono::microseconds spins_for{20};
    static constexpr std::chrono::microseconds sleeps_least{10}, sleeps_most{200};
    /// How long it relies on being told.
    static constexpr std::chrono::milliseconds trusts_for{10};

    ~reactor() { close(); }

    /// That of the process. It is closed at exit and never destroyed, so that who still uses it then is refused.
    static reactor& of_process();

    /// Its event is recorded. Throws errc::overloaded if the thread cannot be started, errc::shut_down after `close`.
    void submit(passage& p);
    /// It looks at all that wait, soon. Never blocks.
    void wake() noexcept;
    completion way() const noexcept { return m_way.load(std::memory_order_relaxed); }
    void set_way(completion w) noexcept { m_way.store(w, std::memory_order_relaxed); }
    /// So long after a stop the device is given up.
    duration patience() const noexcept { return m_patience.load(std::memory_order_relaxed); }
    void set_patience(duration after_stop) noexcept { m_patience.store(after_stop, std::memory_order_relaxed); }
    /// Ends all that wait with cudaErrorCudartUnloading, and the thread.
    void close() noexcept;

private:
    void run() noexcept;
    bool take_new(passages& waiting) noexcept;
    void sleep(duration most) noexcept;
    static void end(passage* list) noexcept;

    std::atomic<duration> m_patience{std::chrono::seconds(10)};
    std::atomic<completion> m_way{completion::polling};
    std::mutex m_mutex;
    passage* m_new = nullptr;  // the latest first
    bool m_closed = false;
    std::atomic<bool> m_is_called{false};
    std::atomic<bool> m_sleeps{false};
    parker m_bed;
    std::thread m_thread;
};

}  // namespace covey::gpu::detail

#ifndef COVEY_COMPILED
#include <covey/gpu/impl/reactor.ipp>
#endif
