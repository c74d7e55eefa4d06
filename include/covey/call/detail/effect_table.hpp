// A peer's record of which attempts have had an effect; see effects.hpp. No I/O.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/core/hash.hpp>
#include <covey/task/context.hpp>

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <mutex>

namespace covey::detail {

class effect_table;

/// The answer to an attempt that asks for a permit.
struct effect_verdict {
    bool is_permitted = true;
    attempt_id enclosing{};  ///< its caller must be asked too
};

/// One attempt at its caller. It is either revoked or permitted an effect, never both.
class attempt_guard {
public:
    attempt_guard() noexcept = default;
    attempt_guard(const attempt_guard&) = delete;
    attempt_guard& operator=(const attempt_guard&) = delete;
    ~attempt_guard() { end(false); }

    /// Ends any earlier attempt as a failed one, and lists a new one. `number` comes from effect_table::take_numbers.
    void begin(effect_table& table, std::uint64_t number, attempt_id enclosing) noexcept;
    /// A function that has not returned may still be running, so the table then remembers what to answer it.
    void end(bool has_returned) noexcept {
        if (m_table != nullptr) unlist(has_returned);
    }

    /// Returns false if the attempt may have had an effect. Otherwise it will never have one. Thread-safe.
    bool try_revoke() noexcept { return settle(state::revoked); }
    bool has_permit() const noexcept { return m_state.load() == state::permitted; }

private:
    friend class effect_table;
    enum class state : std::uint8_t { open, permitted, revoked };

    bool settle(state wanted) noexcept {
        state before = state::open;
        return m_state.compare_exchange_strong(before, wanted) || before == wanted;
    }
    void unlist(bool has_returned) noexcept;

    effect_table* m_table = nullptr;  // null: it is not listed
    attempt_guard* m_previous = nullptr;
    attempt_guard* m_next = nullptr;
    std::uint64_t m_number = 0;
    attempt_id m_enclosing;
    std::atomic<state> m_state{state::open};
};

/// Thread-safe. Must outlive its guards.
class effect_table {
public:
    /// So many failed attempts are remembered.
    static constexpr std::size_t max_failed = 65536;

    /// Returns the first of so many consecutive numbers for attempts.
    std::uint64_t take_numbers(std::size_t count) noexcept { return m_next_number.fetch_add(count, std::memory_order_relaxed); }
    /// Answers an attempt that this peer has made. One that has ended without being replaced is permitted.
    effect_verdict decide(std::uint64_t number);

    /// The permits of attempts that run on this peer. This is a cache: an attempt that it has dropped asks again. @{
    bool knows_permit(attempt_id of) const noexcept {
        const std::uint64_t key = key_of(of);
        return m_permits[key % m_permits.size()].load(std::memory_order_relaxed) == key;
    }
    void note_permit(attempt_id of) noexcept {
        const std::uint64_t key = key_of(of);
        m_permits[key % m_permits.size()].store(key, std::memory_order_relaxed);
    }
    /// @}

private:
    friend class attempt_guard;
    struct alignas(64) bucket {
        spin_lock lock;  // guards the list
        attempt_guard* first = nullptr;
    };

    static std::uint64_t key_of(attempt_id id) noexcept { return mix64(mix64(id.caller) + id.number) | (std::uint64_t{1} << 63U); }
    bucket& bucket_of(std::uint64_t number) noexcept { return m_buckets[number % m_buckets.size()]; }
    void remember_failed(std::uint64_t number, effect_verdict verdict) noexcept;

    std::array<bucket, 64> m_buckets;
    std::atomic<std::uint64_t> m_next_number{1};
    std::mutex m_mutex;  // guards the next two
    std::map<std::uint64_t, effect_verdict> m_failed;
    std::deque<std::uint64_t> m_failed_order;  // oldest first
    std::array<std::atomic<std::uint64_t>, 2048> m_permits{};
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/effect_table.ipp>
#endif
