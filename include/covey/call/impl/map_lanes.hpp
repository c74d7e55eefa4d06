// The coroutines that make a map's calls, and the way of its results to the caller.
#pragma once

#include <covey/call/map.hpp>
#include <covey/task/channel.hpp>

#include <optional>

namespace covey::detail {

/// Each lane makes one call after another. With plain inputs the lanes are control work, so they keep the mesh busy while calls hold this
/// peer's workers; results for which user code must run then wait in a buffer. Thread-safe.
class map_lanes {
public:
    map_lanes(map_source& typed, const map_options& options, const map_shape& shape)
        : source(typed), m_progress(options, shape.size), m_keeps_errors(shape.keeps_errors) {}

    task<void> run_lane() {
        for (;;) {
            outcome_ptr one;
            co_await source.call_next(&one);
            if (!one) co_return;
            count(*one);
            if (one->failure != nullptr) co_await schedule();  // a call may fail without suspending
            if (m_buffer) {
                co_await m_buffer->send(std::move(one));
            } else {
                deliver(*one);
            }
        }
    }

    /// Takes what a range gives for an input; see map_source::decode. The bytes must outlive the task. Throws what ends the map.
    task<void> finish(std::size_t index, bytes_view bytes, std::exception_ptr failure) {
        const task_context& here = co_await get_context();
        if (failure != nullptr && here.stop.stop_requested()) std::rethrow_exception(failure);
        outcome_ptr one = source.decode(index, bytes, std::move(failure));
        count(*one);
        if (!m_buffer) co_return deliver(*one);
        co_await m_buffer->send(std::move(one));
    }

    /// Makes the lanes buffer their results, and returns the task that delivers them until `close`.
    task<void> buffer_results(std::size_t capacity) {
        m_buffer.emplace(capacity);
        return deliver_buffered();
    }
    void close() {
        if (m_buffer) m_buffer->close();
    }

    map_source& source;

private:
    void count(const any_outcome& one) {
        if (one.failure != nullptr && !m_keeps_errors) std::rethrow_exception(one.failure);
        m_progress.show(one.failure == nullptr);
    }
    void deliver(any_outcome& one) {
        source.deliver(one);
        m_progress.report();
    }
    task<void> deliver_buffered() {
        while (const auto one = co_await m_buffer->receive()) deliver(**one);
    }

    map_progress m_progress;
    const bool m_keeps_errors;
    std::optional<channel<outcome_ptr>> m_buffer;
};

}  // namespace covey::detail
