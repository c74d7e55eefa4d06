#pragma once

#include <covey/core/error.hpp>
#include <covey/core/progress.hpp>

#include <atomic>
#include <condition_variable>
#include <cstdlib>
#include <mutex>
#include <new>
#include <stdexcept>
#include <thread>

#include <sys/ioctl.h>
#include <unistd.h>

namespace covey {

struct progress_bar::state {
    using clock = std::chrono::steady_clock;

    explicit state(const progress_options& options)
        : label(options.label),
          output(options.output != nullptr ? options.output : stderr),
          in_place(options.style == progress_style::automatic ? is_terminal(output) : options.style == progress_style::terminal),
          interval(options.interval != duration::zero() ? options.interval : std::chrono::milliseconds(in_place ? 100 : 5000)),
          total(options.total) {}

    static bool is_terminal(std::FILE* file) noexcept {
        const char* const type = std::getenv("TERM");
        return ::isatty(::fileno(file)) == 1 && (type == nullptr || std::string_view(type) != "dumb");
    }

    /// Leaves the last column free, because writing to it wraps the line on some terminals.
    std::size_t columns() const noexcept {
        ::winsize size{};
        return ::ioctl(::fileno(output), TIOCGWINSZ, &size) == 0 && size.ws_col > 1 ? size.ws_col - 1u : 79u;
    }

    progress_snapshot snapshot() noexcept {
        const std::lock_guard lock(mutex);
        const std::uint64_t errors = failed.load(std::memory_order_relaxed);
        return {.label = label,
                .done = succeeded.load(std::memory_order_relaxed) + errors,
                .failed = errors,
                .total = total,
                .elapsed = end.value_or(clock::now()) - start,
                .ended = end.has_value()};
    }

    void draw(const progress_snapshot& now) const noexcept {
        try {
            const std::string line = format_progress(now, in_place ? columns() : 0);
            std::fprintf(output, in_place ? "\r%s\033[K%s" : "%s%s", line.c_str(), now.ended || !in_place ? "\n" : "");
            std::fflush(output);
        } catch (const std::bad_alloc&) {
            // A missed update must not end the job.
        }
    }

    /// Waits for one interval. Returns false as soon as the job ends.
    bool wait_for_update() {
        std::unique_lock lock(mutex);
        return !ended.wait_for(lock, interval, [this] { return end.has_value(); });
    }

    void draw_until_finished() noexcept {
        static std::atomic<bool> terminal_taken{false};
        bool has_terminal = false;
        std::uint64_t shown = 0;
        while (wait_for_update()) {
            const progress_snapshot now = snapshot();
            if (now.ended) break;
            if (in_place && !has_terminal) has_terminal = !terminal_taken.exchange(true);
            if (in_place ? has_terminal : now.done != shown) draw(now);
            shown = now.done;
        }
        draw(snapshot());
        if (has_terminal) terminal_taken.store(false);
    }

    const std::string label;
    std::FILE* const output;
    const bool in_place;
    const duration interval;
    const clock::time_point start = clock::now();
    std::atomic<std::uint64_t> succeeded{0};
    std::atomic<std::uint64_t> failed{0};

    std::mutex mutex;  // guards `total` and `end`; never held during output
    std::optional<std::uint64_t> total;
    std::optional<clock::time_point> end;
    std::condition_variable ended;

    std::mutex join_mutex;
    std::thread drawer;
};

COVEY_INLINE progress_bar::progress_bar(const progress_options& options) : m_state(std::make_unique<state>(options)) {
    if (options.interval < duration::zero() || options.interval > std::chrono::hours(24)) {
        throw basic_error<std::invalid_argument>("progress_bar: the interval must be between 0 and 24 hours");
    }
    m_state->drawer = std::thread([s = m_state.get()] { s->draw_until_finished(); });
}

COVEY_INLINE progress_bar::~progress_bar() { finish(); }

COVEY_INLINE void progress_bar::add(std::uint64_t count) noexcept { m_state->succeeded.fetch_add(count, std::memory_order_relaxed); }

COVEY_INLINE void progress_bar::add_failed(std::uint64_t count) noexcept { m_state->failed.fetch_add(count, std::memory_order_relaxed); }

COVEY_INLINE void progress_bar::set_total(std::uint64_t total) noexcept {
    const std::lock_guard lock(m_state->mutex);
    m_state->total = total;
}

COVEY_INLINE progress_snapshot progress_bar::snapshot() const noexcept { return m_state->snapshot(); }

COVEY_INLINE void progress_bar::finish() noexcept {
    const std::lock_guard joining(m_state->join_mutex);
    if (!m_state->drawer.joinable()) return;
    {
        const std::lock_guard lock(m_state->mutex);
        m_state->end = state::clock::now();
    }
    m_state->ended.notify_one();
    m_state->drawer.join();
}

}  // namespace covey
