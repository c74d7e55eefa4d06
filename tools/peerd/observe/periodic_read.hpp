// Repeats a blocking read on a thread of its own, and keeps the latest result.
#pragma once

#include <peerd/common/observer.hpp>

#include <algorithm>
#include <chrono>
#include <functional>
#include <future>
#include <string>

namespace peerd {

/// For one thread at a time. Its destructor waits for the read.
template <class Result>
class periodic_read {
public:
    using clock = std::chrono::steady_clock;

    /// A slow read is repeated less often, so that it takes at most a fifth of the time, but after half a minute at the latest.
    periodic_read(Result initial, clock::duration min_interval) : m_latest(std::move(initial)), m_min_interval(min_interval) {}

    bool is_due() const { return !m_pending.valid() && clock::now() >= m_next; }
    /// Call it only if a read `is_due`.
    void start(std::function<Result()> read) {
        m_begun = clock::now();
        m_pending = std::async(std::launch::async, [this, read = std::move(read)] {
            Result result = read();
            m_took = clock::now() - m_begun;
            return result;
        });
    }
    /// Takes the result if it arrives by then. After a failure the last result stays.
    void collect(clock::time_point deadline) {
        if (!m_pending.valid() || m_pending.wait_until(deadline) != std::future_status::ready) return;
        m_next = m_begun + m_min_interval;
        try {
            m_latest = m_pending.get();
            m_failure.clear();
            m_next = std::max(m_next, m_begun + m_took + std::min<clock::duration>(4 * m_took, std::chrono::seconds(30)));
        } catch (const std::exception& e) {
            m_failure = words_of(e);
        }
    }

    const Result& latest() const noexcept { return m_latest; }
    /// Returns why the last read has failed, or an empty text.
    const std::string& failure() const noexcept { return m_failure; }

private:
    Result m_latest;
    std::string m_failure;
    const clock::duration m_min_interval;
    clock::time_point m_begun{}, m_next{};
    clock::duration m_took{};
    std::future<Result> m_pending;
};

}  // namespace peerd
