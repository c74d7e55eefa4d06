// Catches fatal signals, and holds the crashed thread while an ordinary thread reports the crash.
#pragma once

#include <covey/core/detail/descriptor.hpp>
#include <covey/core/error.hpp>
#include <covey/impl/stack_trace.hpp>
#include <covey/sched/detail/monitored_thread.hpp>
#include <covey/task/work.hpp>

#include <array>
#include <atomic>
#include <chrono>
#include <csignal>
#include <span>
#include <string_view>

#include <execinfo.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

namespace covey::detail {

/// One at a time in a process. It leaves alone the signals that the program or a sanitizer handles. The process always dies of the
/// original signal, so core dumps and debuggers work as usual.
class fatal_signals {
public:
    static constexpr std::chrono::seconds stack_timeout{10};

    struct fault {
        int signal = 0;
        std::uintptr_t unmapped_address = 0;
        std::uint64_t call = 0;  ///< see running_calls
        bool is_stack_overflow = false;
    };

    fatal_signals() {
        if (!m_event) throw error(errc::overloaded, "cannot watch for crashes: too many open files");
        ::backtrace(m_frames.data(), 1);  // the first call loads the unwinder, which allocates
        instance.store(this);
        struct sigaction action{};
        action.sa_sigaction = &handle;
        action.sa_flags = SA_SIGINFO | SA_ONSTACK;
        for (const int number : numbers) {
            if (is_replaceable(action_of(number))) ::sigaction(number, &action, nullptr);
        }
    }
    fatal_signals(const fatal_signals&) = delete;
    fatal_signals& operator=(const fatal_signals&) = delete;
    ~fatal_signals() {
        for (const int number : numbers) {
            if (action_of(number).sa_sigaction == &handle) std::signal(number, SIG_DFL);
        }
        if (instance.exchange(nullptr) == nullptr) wait_for_death();
    }

    /// Becomes readable at a crash and after `wake`.
    int fd() const noexcept { return m_event.get(); }
    void wake() const noexcept { ::eventfd_write(fd(), 1); }

    /// For the reporting thread, in this order. `caught` returns null without a crash. Unwinding a corrupt stack can end the process,
    /// so it comes after the essentials. @{
    const fault* caught() const noexcept { return m_stage.load() >= stage::caught ? &m_fault : nullptr; }
    std::span<void* const> unwind() noexcept {
        constexpr std::size_t own_frames = 2;  // the handler and the signal trampoline
        m_stage.store(stage::reported);
        if (!wait_for(stage::unwound, report_timeout) || m_frame_count < own_frames) return {};
        return std::span(m_frames).subspan(own_frames, m_frame_count - own_frames);
    }
    void finish() noexcept { m_stage.store(stage::finished); }
    /// @}

private:
    enum class stage : std::uint8_t { none, caught, reported, unwound, finished };
    static constexpr std::array<int, 6> numbers{SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT, SIGTRAP};
    static constexpr std::chrono::seconds report_timeout{3};

    /// Null once a thread has crashed.
    static inline constinit std::atomic<fatal_signals*> instance{nullptr};
    static struct sigaction action_of(int number) noexcept {
        struct sigaction action{};
        ::sigaction(number, nullptr, &action);
        return action;
    }
    /// libfabric loads the PSM libraries, which install handlers at load time that turn a crash into exit code 1.
    static bool is_replaceable(const struct sigaction& action) {
        if (action.sa_handler == SIG_DFL) return true;
        const std::string library = locate_frame(reinterpret_cast<std::uintptr_t>(action.sa_handler)).module_path;
        return library.find("/libinfinipath.") != std::string::npos || library.find("/libpsm2.") != std::string::npos;
    }
    static void wait_for_death() noexcept {
        for (auto left = stack_timeout + 2 * report_timeout; left.count() > 0; --left) ::poll(nullptr, 0, 1000);
    }
    bool wait_for(stage wanted, std::chrono::milliseconds timeout) const noexcept {
        for (; timeout.count() > 0 && m_stage.load() < wanted; --timeout) ::poll(nullptr, 0, 1);
        return m_stage.load() >= wanted;
    }

    static bool has_overflowed_stack(const siginfo_t& info, [[maybe_unused]] const ucontext_t& context) noexcept {
        const auto address = reinterpret_cast<std::uintptr_t>(info.si_addr);
#if defined(__x86_64__)
        const auto stack_pointer = static_cast<std::uintptr_t>(context.uc_mcontext.gregs[REG_RSP]);
#elif defined(__aarch64__)
        const auto stack_pointer = static_cast<std::uintptr_t>(context.uc_mcontext.sp);
#else
        const std::uintptr_t stack_pointer = address;
#endif
        return info.si_signo == SIGSEGV && info.si_code > 0 && monitored_thread::is_stack_overflow(address, stack_pointer);
    }

    static void handle(int number, siginfo_t* info, void* context) {
        fatal_signals* const self = instance.exchange(nullptr);
        if (self == nullptr) {
            wait_for_death();
        } else if (self->m_pid == ::getpid()) {  // a forked child has no reporting thread
            const bool is_unmapped = number == SIGSEGV && info->si_code == SEGV_MAPERR;
            self->m_fault = {number, is_unmapped ? reinterpret_cast<std::uintptr_t>(info->si_addr) : 0, this_thread_state().call,
                             has_overflowed_stack(*info, *static_cast<const ucontext_t*>(context))};
            self->m_stage.store(stage::caught);
            self->wake();
            const bool is_reported = self->wait_for(stage::reported, report_timeout);
            const int count = ::backtrace(self->m_frames.data(), static_cast<int>(self->m_frames.size()));
            self->m_frame_count = static_cast<std::size_t>(count);
            self->m_stage.store(stage::unwound);
            // The reporting thread may be stuck on a lock that this one holds, such as the allocator's.
            if (!is_reported || !self->wait_for(stage::finished, stack_timeout + report_timeout)) {
                constexpr std::string_view header = "covey: fatal signal; the raw stack is:\n";
                static_cast<void>(!::write(STDERR_FILENO, header.data(), header.size()));
                ::backtrace_symbols_fd(self->m_frames.data(), count, STDERR_FILENO);
            }
        }
        std::signal(number, SIG_DFL);
        ::raise(number);
    }

    const pid_t m_pid = ::getpid();
    const descriptor m_event{::eventfd(0, EFD_CLOEXEC)};
    std::atomic<stage> m_stage{stage::none};
    fault m_fault;
    std::array<void*, 42> m_frames{};
    std::size_t m_frame_count = 0;
};

}  // namespace covey::detail
