// Bounds the bytes of a map's unfinished inputs, or of its unread results.
#pragma once

#include <covey/call/detail/result_order.hpp>
#include <covey/call/detail/start_gate.hpp>
#include <covey/call/service.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/event.hpp>

#include <atomic>
#include <cstdint>
#include <memory>
#include <utility>

namespace covey::detail {

/// A value's size is unknown until it exists, so until then it counts as much as the largest recent one. One value is always admitted,
/// whatever its size. Thread-safe. Must outlive its claims.
class byte_window {
public:
    /// Each has its own limit per peer, so that inputs never keep results from being produced.
    enum class contents : std::uint8_t { inputs, results };

    static constexpr std::uint64_t memory_divisor = 8;       ///< the windows of a peer share this part of its memory
    static constexpr std::uint64_t ample_bytes = 64 << 20;   ///< a window exceeds this only to keep the workers busy
    static constexpr std::uint64_t ignored_bytes = 1 << 20;  ///< a window may hold this whatever the others hold

    /// `is_width_given`: the user has chosen the number of calls, so `ample_bytes` does not apply.
    byte_window(call_service& calls, contents kind, bool is_width_given);
    byte_window(const byte_window&) = delete;
    byte_window& operator=(const byte_window&) = delete;
    ~byte_window();

    /// The share of one value, until this is destroyed. Not thread-safe.
    class claim final : public start_gate {
    public:
        /// Without a window it admits and counts nothing.
        explicit claim(byte_window* window = nullptr) noexcept : m_window(window) {}
        claim(claim&& other) noexcept
            : m_window(other.m_window), m_bytes(other.m_bytes), m_state(std::exchange(other.m_state, state::outside)) {}
        claim& operator=(claim&&) = delete;
        ~claim() {
            if (m_state != state::outside) m_window->leave(*this);
        }

        /// From now on it is admitted only when `order` admits that input too. Precondition: it has a window.
        void follow(result_order& order, std::size_t index) noexcept {
            m_order = &order;
            m_index = index;
        }

        bool try_start() noexcept override {
            return m_window == nullptr || ((m_order == nullptr || m_order->admits(m_index)) && m_window->admit(*this, false));
        }
        task<void> wait() override { return m_window->wait_for_room(this); }
        bool expects_small_result() const noexcept override { return m_window == nullptr || m_window->has_small_values(); }
        /// Returns true if others wait for room, so that `try_start` would fail.
        bool is_behind_others() const noexcept { return m_window != nullptr && m_window->m_waiting.load(std::memory_order_relaxed) != 0; }
        /// The value exists now, and has this size.
        void settle(std::uint64_t bytes) noexcept {
            if (m_window != nullptr) m_window->settle(*this, bytes);
        }

    private:
        friend class byte_window;
        enum class state : std::uint8_t { outside, expected, settled };

        byte_window* m_window;
        result_order* m_order = nullptr;  // needed only until the call has ended
        std::size_t m_index = 0;
        std::uint64_t m_bytes = 0;
        state m_state = state::outside;
    };

private:
    bool has_small_values() noexcept;
    bool admit(claim& one, bool is_first_waiter) noexcept;
    task<void> wait_for_room(claim* one);
    void settle(claim& one, std::uint64_t bytes) noexcept;
    void leave(claim& one) noexcept;

    // With the lock held:
    bool has_room() const noexcept;
    void remove(claim& one) noexcept;
    void publish() noexcept;

    call_service& m_calls;
    const std::shared_ptr<map_memory> m_peer;
    std::atomic<std::uint64_t>& m_peer_bytes;
    const bool m_is_width_given;
    std::atomic<std::size_t> m_waiting{0};
    async_mutex m_first_waiter;
    event m_changed;

    spin_lock m_lock;
    std::size_t m_busy_count = 0;  // so many values keep the mesh's workers busy
    std::size_t m_expected = 0, m_settled = 0;
    std::uint64_t m_settled_bytes = 0;
    std::uint64_t m_estimate = 0;
    std::uint64_t m_published = 0;  // this window's part of m_peer_bytes
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/byte_window.ipp>
#include <covey/call/impl/result_order.ipp>
#endif
