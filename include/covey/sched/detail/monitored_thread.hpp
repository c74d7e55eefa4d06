// The threads of this process that run user code.
#pragma once

#include <covey/task/work.hpp>

#include <csignal>
#include <cstdint>
#include <mutex>
#include <vector>

#include <pthread.h>
#include <sys/mman.h>

namespace covey::detail {

/// Lives on the stack of a thread. Lets other threads see which call it runs, and gives it a signal stack on which a stack overflow
/// can be reported.
class monitored_thread {
public:
    monitored_thread() noexcept {
        add_signal_stack();
        find_stack_end();
        const std::lock_guard lock(all().mutex);
        m_next = std::exchange(all().first, this);
    }
    monitored_thread(const monitored_thread&) = delete;
    monitored_thread& operator=(const monitored_thread&) = delete;
    ~monitored_thread() {
        remove_signal_stack();
        const std::lock_guard lock(all().mutex);
        monitored_thread** link = &all().first;
        while (*link != this) link = &(*link)->m_next;
        *link = m_next;
    }

    /// Returns the ids of the calls that are on a thread at this moment.
    static std::vector<std::uint64_t> current_calls() {
        std::vector<std::uint64_t> ids;
        const std::lock_guard lock(all().mutex);
        for (const monitored_thread* each = all().first; each != nullptr; each = each->m_next) {
            if (const std::uint64_t id = __atomic_load_n(&each->m_state->call, __ATOMIC_RELAXED)) ids.push_back(id);
        }
        return ids;
    }

    /// Returns whether a fault at `address` shows that the calling thread has run out of stack. Async-signal-safe.
    static bool is_stack_overflow(std::uintptr_t address, std::uintptr_t stack_pointer) noexcept {
        constexpr std::uintptr_t slack = 64 << 10, max_frame = std::uintptr_t{1} << 34;
        return address < stack_end + slack && address + slack >= stack_pointer && stack_pointer + max_frame > stack_end;
    }

private:
    static inline constinit thread_local std::uintptr_t stack_end = 0;  // its lowest address
    static void find_stack_end() noexcept {
        pthread_attr_t attributes;
        if (::pthread_getattr_np(::pthread_self(), &attributes) != 0) return;
        void* lowest = nullptr;
        std::size_t size = 0;
        if (::pthread_attr_getstack(&attributes, &lowest, &size) == 0) stack_end = reinterpret_cast<std::uintptr_t>(lowest);
        ::pthread_attr_destroy(&attributes);
    }

    static constexpr std::size_t signal_stack_size = std::size_t{128} << 10;

    struct list {
        std::mutex mutex;
        monitored_thread* first = nullptr;
    };
    static list& all() noexcept {
        static constinit list threads;
        return threads;
    }

    void add_signal_stack() noexcept {
        stack_t stack{};
        if (::sigaltstack(nullptr, &stack) != 0 || (stack.ss_flags & SS_DISABLE) == 0) return;  // a sanitizer has its own
        m_signal_stack = ::mmap(nullptr, signal_stack_size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        if (m_signal_stack == MAP_FAILED) return;
        stack.ss_sp = m_signal_stack;
        stack.ss_size = signal_stack_size;
        stack.ss_flags = 0;
        ::sigaltstack(&stack, nullptr);
    }
    void remove_signal_stack() const noexcept {
        if (m_signal_stack == MAP_FAILED) return;
        stack_t stack{};
        stack.ss_flags = SS_DISABLE;
        ::sigaltstack(&stack, nullptr);
        ::munmap(m_signal_stack, signal_stack_size);
    }

    const thread_state* m_state = &this_thread_state();
    monitored_thread* m_next = nullptr;
    void* m_signal_stack = MAP_FAILED;
};

}  // namespace covey::detail
