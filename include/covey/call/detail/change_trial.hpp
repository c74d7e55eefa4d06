// Finds out whether the calls of a map change a large shared argument whose members are hidden.
#pragma once

#include <covey/call/detail/value_size.hpp>
#include <covey/core/hash.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <string_view>

namespace covey::detail {

/// Returns a hash of the encoding of a value and of its own bytes, which show members that it does not serialize.
template <class T>
std::uint64_t fingerprint_of(const T& value) noexcept {
    const std::hash<std::string_view> hash_of;
    const bool was_measuring = std::exchange(is_measuring, true);
    std::uint64_t hash = hash_of(as_text(std::as_bytes(std::span(std::addressof(value), 1))));
    try {
        byte_buffer bytes;
        wire::encode(bytes, value);
        hash = hash_combine(hash, hash_of(as_text(bytes.view())));
    } catch (...) {
        // Copying or sending it reports the error.
    }
    is_measuring = was_measuring;
    return hash;
}

/// Calls get copies of their own until several have left theirs unchanged, and for good once one has not. Thread-safe.
class change_trial {
public:
    /// Larger values are never copied.
    static constexpr std::size_t max_bytes = std::size_t{64} << 20U;

    bool needs_copies() const noexcept { return has_changed() || m_unchanged.load(std::memory_order_relaxed) < enough; }
    bool has_changed() const noexcept { return m_has_changed.load(std::memory_order_relaxed); }
    void record(bool is_changed) noexcept {
        if (is_changed) {
            m_has_changed.store(true, std::memory_order_relaxed);
        } else {
            m_unchanged.fetch_add(1, std::memory_order_relaxed);
        }
    }

private:
    static constexpr std::size_t enough = 8;

    std::atomic<std::size_t> m_unchanged{0};
    std::atomic<bool> m_has_changed{false};
};

}  // namespace covey::detail
