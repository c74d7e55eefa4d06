// Runs that may crash or block: in a child process, or with a watchdog.
#include <covey/core/detail/concat.hpp>
#include <covey/core/hash.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/simulate/detail/run.hpp>
#include <covey/simulate/detail/settings.hpp>
#include <covey/util/files.hpp>
#include <covey/wire/codec.hpp>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <iostream>
#include <mutex>
#include <system_error>
#include <thread>

#include <fcntl.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

// NOLINTNEXTLINE(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming): null without LeakSanitizer
extern "C" [[gnu::weak]] int __lsan_do_recoverable_leak_check();

namespace covey::sim::detail {
namespace {

void require_call(bool has_succeeded, const char* what) {
    if (!has_succeeded) throw basic_error<std::system_error>(errno, std::generic_category(), std::string("simulation: ") + what);
}

/// Notices a run that stays in one event. It counts its own looks, so time in which the whole process is stopped does not count.
class stall_detector {
public:
    static constexpr std::chrono::milliseconds period{250};

    stall_detector(const run_pulse& pulse, duration limit) : m_pulse(&pulse), m_limit(limit) {}

    bool has_stalled_after_period() {
        const std::uint64_t event = m_pulse->event.load(std::memory_order_relaxed);
        m_stalled = std::exchange(m_event, event) == event ? m_stalled + period : duration();
        return m_stalled >= m_limit;
    }
    std::string cause() const {
        return covey::detail::concat(
            {culprit(*m_pulse), " computes or blocks for more than ", time_text(m_limit),
             " of real time. If it needs longer, raise max_blocking. Nothing else runs meanwhile, and simulated time stands still, "
             "so a function that waits for a deadline or another thread without co_await never ends"});
    }
    static std::string culprit(const run_pulse& pulse) {
        const std::uint64_t index = pulse.peer.load(std::memory_order_relaxed);
        return index == run_pulse::no_peer ? "a peer's start" : peer_name(index);
    }

private:
    const run_pulse* m_pulse;
    duration m_limit;
    std::uint64_t m_event = 0;
    duration m_stalled{};
};

class forked_run {
public:
    forked_run() : m_output(::memfd_create("covey-output", MFD_CLOEXEC)) {
        require_call(static_cast<bool>(m_output), "memfd_create");
        void* const page = ::mmap(nullptr, sizeof(run_pulse), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        require_call(page != MAP_FAILED, "mmap");
        m_pulse = ::new (page) run_pulse;
    }
    forked_run(const forked_run&) = delete;
    forked_run& operator=(const forked_run&) = delete;
    ~forked_run() { ::munmap(m_pulse, sizeof(run_pulse)); }

    /// Returns nothing if a peer has killed itself, which is then added to the request.
    std::optional<run_outcome> run(main_coroutine main, const check_options& options, run_request& request, function_ref<void()> on_wait) {
        std::array<int, 2> ends{};
        require_call(::pipe2(ends.data(), O_CLOEXEC) == 0, "pipe");
        const util::descriptor reading(ends[0]);
        pid_t child = 0;
        {
            const util::descriptor writing(ends[1]);
            flush_output();
            child = ::fork();
            require_call(child >= 0, "fork");
            if (child == 0) be_child(main, options, request, writing.get());
        }
        stall_detector stalls(*m_pulse, options.max_blocking);
        byte_buffer answer;
        const bool has_stalled = !read_answer(reading.get(), answer, stalls, on_wait);
        if (has_stalled) ::kill(child, SIGKILL);
        int status = 0;
        while (::waitpid(child, &status, 0) < 0 && errno == EINTR) {}

        run_outcome outcome;
        if (!has_stalled && !answer.empty() && status == 0) {
            wire::decode_into(answer.view(), outcome);
        } else if (!has_stalled && WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL && add_self_kill(request)) {
            return std::nullopt;
        } else {
            outcome.end = has_stalled ? verdict::hung : verdict::crashed;
            outcome.cause = has_stalled ? stalls.cause() : crash_cause(status);
            outcome.self_kills = request.self_kills;
            outcome.fingerprint = outcome.events = m_pulse->event.load();
            outcome.has_stalled = has_stalled;
            m_has_died = true;
            m_pulse->load_story(outcome);
        }
        outcome.process = child;
        read_output(outcome);
        return outcome;
    }

    bool has_died() const noexcept { return m_has_died; }

private:
    static void flush_output() {
        std::cout.flush();
        static_cast<void>(std::fflush(nullptr));
    }

    [[noreturn]] void be_child(main_coroutine main, const check_options& options, const run_request& request, int answer) const noexcept {
        ::prctl(PR_SET_PDEATHSIG, SIGKILL);
        const rlimit no_core{0, 0};
        ::setrlimit(RLIMIT_CORE, &no_core);
        const util::descriptor nothing(::open("/dev/null", O_RDONLY | O_CLOEXEC));
        ::dup2(nothing.get(), STDIN_FILENO);
        ::dup2(m_output.get(), STDOUT_FILENO);
        ::dup2(m_output.get(), STDERR_FILENO);
        static std::array<char, BUFSIZ> line;
        static_cast<void>(std::setvbuf(stdout, line.data(), _IOLBF, line.size()));  // so that a crash loses none
        run_outcome outcome;
        try {
            outcome = run_job(main, options, request, *m_pulse);
        } catch (const std::exception& e) {
            outcome.end = verdict::refused;
            outcome.cause = e.what();
        }
        flush_output();
        const bool can_tell_leaks = !may_kill_peers(options, request) && &__lsan_do_recoverable_leak_check != nullptr;
        if (outcome.end == verdict::passed && options.checks_leaks && can_tell_leaks && __lsan_do_recoverable_leak_check() != 0) {
            outcome.end = verdict::leaked;
            outcome.cause = "the job leaks memory, as LeakSanitizer reports";
        }
        byte_buffer bytes;
        wire::encode(bytes, outcome);
        const int code = util::write_all(answer, bytes.view()) ? 0 : 1;
        // A failed run is abandoned with its threads. ThreadSanitizer's _exit would report them, and its code would hide the cause.
        if (outcome.end != verdict::passed) ::syscall(SYS_exit_group, code);
        ::_exit(code);
    }

    /// Returns false if the child has stalled.
    static bool read_answer(int from, byte_buffer& answer, stall_detector& stalls, function_ref<void()> on_wait) {
        for (std::array<std::byte, 16384> piece{};;) {
            pollfd waiting{from, POLLIN, 0};
            const int ready = ::poll(&waiting, 1, stall_detector::period.count());
            if (ready == 0 && stalls.has_stalled_after_period()) return false;
            if (ready == 0) on_wait();
            if (ready <= 0) continue;
            const ssize_t size = ::read(from, piece.data(), piece.size());
            if (size == 0 || (size < 0 && errno != EINTR)) return true;
            if (size > 0) answer.append(piece.data(), static_cast<std::size_t>(size));
        }
    }

    bool add_self_kill(run_request& request) const {
        const self_kill found{m_pulse->event.load(), m_pulse->host.load()};
        const bool is_new = request.self_kills.empty() || request.self_kills.back().event < found.event;
        if (found.host == run_pulse::no_peer || !is_new || request.self_kills.size() == max_peers) return false;
        request.self_kills.push_back(found);
        return true;
    }

    std::string crash_cause(int status) const {
        const std::string culprit = stall_detector::culprit(*m_pulse);
        if (WIFSIGNALED(status))
            return covey::detail::concat({culprit, " crashes with signal ", WTERMSIG(status), " (", ::strsignal(WTERMSIG(status)), ")"});
        return covey::detail::concat({culprit, " exits the process, with code ", WEXITSTATUS(status)});
    }

    void read_output(run_outcome& outcome) const {
        constexpr std::size_t max_kept = 2048;
        std::array<char, 16384> piece{};
        ssize_t size = 0;
        for (off_t offset = 0; (size = ::pread(m_output.get(), piece.data(), piece.size(), offset)) > 0; offset += size) {
            const std::string_view text(piece.data(), static_cast<std::size_t>(size));
            outcome.output_hash = hash_combine(outcome.output_hash, fnv1a(text));
            outcome.output += text;
            outcome.output.erase(0, outcome.output.size() - std::min(outcome.output.size(), max_kept));
        }
    }

    util::descriptor m_output;
    run_pulse* m_pulse = nullptr;
    bool m_has_died = false;
};

/// Aborts the process if a run stalls, because nothing else gets its thread back.
class watchdog {
public:
    watchdog(const run_pulse& pulse, duration limit) : m_stalls(pulse, limit), m_thread([this] { watch(); }) {}
    watchdog(const watchdog&) = delete;
    watchdog& operator=(const watchdog&) = delete;
    ~watchdog() {
        {
            const std::lock_guard lock(m_mutex);
            m_is_over = true;
        }
        m_ended.notify_one();
        m_thread.join();
    }

private:
    void watch() {
        std::unique_lock lock(m_mutex);
        while (!m_ended.wait_for(lock, stall_detector::period, [this] { return m_is_over; })) {
            if (!m_stalls.has_stalled_after_period()) continue;
            static_cast<void>(std::fprintf(stderr, "covey: %s\n", m_stalls.cause().c_str()));
            std::abort();
        }
    }

    stall_detector m_stalls;
    std::mutex m_mutex;
    std::condition_variable m_ended;
    bool m_is_over = false;
    std::thread m_thread;
};

/// Prints some text before a fatal signal reaches its earlier handler, and makes a call of `exit` fail the process.
class crash_notice {
public:
    explicit crash_notice(const std::string& text) noexcept : m_text(&text) {
        crash_notice* none = nullptr;
        if (!installed.compare_exchange_strong(none, this)) return;  // a check on another thread has the handlers
        [[maybe_unused]] static const int is_registered = std::atexit(&on_exit_call);
        struct sigaction action{};
        action.sa_handler = &on_signal;
        action.sa_flags = SA_ONSTACK;
        for (std::size_t i = 0; i < signals.size(); ++i) ::sigaction(signals.at(i), &action, &m_before.at(i));
    }
    crash_notice(const crash_notice&) = delete;
    crash_notice& operator=(const crash_notice&) = delete;
    ~crash_notice() {
        if (installed.load() != this) return;
        restore();
        installed.store(nullptr);
    }

private:
    static constexpr std::array<int, 5> signals{SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT};

    static inline constinit std::atomic<crash_notice*> installed{nullptr};
    void restore() const noexcept {
        for (std::size_t i = 0; i < signals.size(); ++i) ::sigaction(signals.at(i), &m_before.at(i), nullptr);
    }
    static void on_exit_call() {
        const crash_notice* const self = installed.load();
        if (self == nullptr || simulated_system::current() == nullptr) return;
        static_cast<void>(std::fputs(self->m_text->c_str(), stderr));
        static_cast<void>(std::fflush(nullptr));
        ::_exit(1);
    }
    static void on_signal(int number) {
        if (const crash_notice* const self = installed.load()) {
            static_cast<void>(::write(STDERR_FILENO, self->m_text->data(), self->m_text->size()) < 0);
            self->restore();
        }
        static_cast<void>(::raise(number));
    }

    const std::string* m_text;
    std::array<struct sigaction, signals.size()> m_before{};
};

}  // namespace

void run_pulse::save_story(const run_outcome& from) {
    byte_buffer bytes;
    wire::encode(bytes, from.faults, from.story);
    if (bytes.size() > m_story.size()) return;
    std::ranges::copy(bytes.view(), m_story.begin());
    m_story_size = bytes.size();
}

void run_pulse::load_story(run_outcome& to) const {
    if (m_story_size != 0) wire::decode_into(bytes_view(m_story).first(m_story_size), to.faults, to.story);
}

run_outcome run_forked(main_coroutine main, const check_options& options, run_request request, function_ref<void()> on_wait) {
    for (;;) {
        forked_run attempt;
        std::optional<run_outcome> outcome = attempt.run(main, options, request, on_wait);
        if (!outcome) continue;
        if (attempt.has_died() && !request.trace_file.empty()) {
            request.last_event = outcome->events;
            forked_run().run(main, options, request, on_wait);
        }
        return std::move(*outcome);
    }
}

run_outcome run_watched(main_coroutine main, const check_options& options, const run_request& request, const std::string& last_words) {
    const crash_notice notice(last_words);
    run_pulse pulse;
    const watchdog guard(pulse, options.max_blocking);
    return run_job(main, options, request, pulse);
}

}  // namespace covey::sim::detail
