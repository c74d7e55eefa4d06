// Bounds the results that a map holds because an earlier one is missing.
#pragma once

#include <covey/call/service.hpp>
#include <covey/task/event.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>

namespace covey::detail {

/// The bytes that the maps of a peer hold.
struct map_memory {
    explicit map_memory(call_service& calls);

    std::uint64_t limit = UINT64_MAX;  ///< for the inputs, and for the results
    std::atomic<std::uint64_t> inputs{0}, results{0};
    std::atomic<std::uint64_t> early_results{0};  ///< the part of `results` that waits for an earlier one
};

/// Such results may take half of the memory for results. Beyond that, only the input whose result is needed next may start. Thread-safe.
class result_order {
public:
    explicit result_order(call_service& calls);
    result_order(const result_order&) = delete;
    result_order& operator=(const result_order&) = delete;
    ~result_order();

    /// Stands for an input that is behind all others.
    static constexpr std::size_t any_later = SIZE_MAX;

    /// Returns the index of the result that is needed next.
    std::size_t next() const noexcept { return m_next.load(); }
    /// Returns true if the call for an input may start.
    bool admits(std::size_t index) const noexcept;
    /// Ends when it may. This must outlive the task.
    task<void> wait(std::size_t index);

    /// A result of this size has to wait.
    void hold(std::uint64_t bytes) noexcept;
    /// The next result has been used. `bytes`: what `hold` was told about it, or 0.
    void advance(std::uint64_t bytes) noexcept;

private:
    void release(std::uint64_t bytes) noexcept;

    const std::shared_ptr<map_memory> m_peer;
    std::atomic<std::size_t> m_next{0};
    std::atomic<std::uint64_t> m_held{0};
    std::mutex m_mutex;                 // guards the next one
    std::shared_ptr<event> m_advanced;  // null while nobody waits
};

}  // namespace covey::detail

// What is behind this comes with byte_window.hpp.
