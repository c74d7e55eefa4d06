// Decides, in shared memory, which jobs of a batch an interpreter starts. So the peer can take back those behind one that runs long.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <new>

#include <linux/futex.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace pycovey {

inline constexpr std::size_t max_interpreters = 8192;

/// The jobs of one interpreter's batches have consecutive tickets.
class alignas(64) claims {
public:
    /// The first call must come before the forker is forked. Living interpreters differ in `interpreter % max_interpreters`.
    static claims& of(std::uint64_t interpreter) {
        static void* const all =
            ::mmap(nullptr, max_interpreters * sizeof(claims), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        if (all == MAP_FAILED) throw std::bad_alloc();
        return static_cast<claims*>(all)[interpreter % max_interpreters];
    }

    /// For the peer. @{
    void open(std::uint32_t first) noexcept {
        m_ended = first - 1;
        m_next = first;
    }
    /// Waits until the interpreter is through the batch, or the time is up. Returns the first ticket that has not started, and never will.
    std::uint32_t close(std::uint32_t end, std::chrono::nanoseconds limit) noexcept {
        const timespec time{0, limit.count()};
        if (const std::uint32_t ended = m_ended; ended != end - 1) ::syscall(SYS_futex, &m_ended, FUTEX_WAIT, ended, &time, nullptr, 0);
        return m_next.exchange(end);
    }
    /// @}

    /// For the interpreter. @{
    bool start(std::uint32_t ticket) noexcept { return m_next.compare_exchange_strong(ticket, ticket + 1); }
    void end_batch(std::uint32_t last) noexcept {
        m_ended = last;
        ::syscall(SYS_futex, &m_ended, FUTEX_WAKE, 1, nullptr, nullptr, 0);
    }
    /// @}

    static constexpr std::uint32_t max_batch = 32;

private:
    std::atomic<std::uint32_t> m_next;
    std::atomic<std::uint32_t> m_ended;  // an earlier batch that ends late makes the next one end early, which does no harm
};

}  // namespace pycovey
