// Threads for driver calls that release something and may block until a device is idle.
#pragma once

#include <atomic>
#include <chrono>
#include <concepts>
#include <exception>
#include <thread>
#include <utility>

namespace covey::gpu::detail {

/// The cleanups of one kind of resource. Each has its own thread, so a hung device delays no other. Thread-safe.
template <class Resource>
class cleanup_threads {
public:
    static constexpr std::chrono::seconds max_wait{10};

    /// Makes the process wait for cleanups at exit. Call it after the driver has started, so that the wait precedes the driver's exit.
    static void wait_at_exit() noexcept {
        struct waiter {
            ~waiter() {
                is_exiting.store(true);
                wait();
            }
        };
        static const waiter at_exit;
    }

    /// Runs `cleanup` on a new thread. If none can start, the resource stays until the process ends.
    template <std::invocable F>
    static void start(F cleanup) noexcept {
        running.fetch_add(1);
        try {
            if (!is_exiting.load()) {
                return std::thread([run = std::move(cleanup)] {
                           run();
                           running.fetch_sub(1);
                       })
                    .detach();
            }
        } catch (const std::exception&) {
            // See above.
        }
        running.fetch_sub(1);
    }

    static bool is_busy() noexcept { return running.load() != 0; }

    /// Blocks until no cleanup is running, for at most `max_wait`.
    static void wait() noexcept {
        const auto end = std::chrono::steady_clock::now() + max_wait;
        while (is_busy() && std::chrono::steady_clock::now() < end) std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }

private:
    static inline std::atomic<int> running{0};
    static inline std::atomic<bool> is_exiting{false};
};

}  // namespace covey::gpu::detail
