// Data that a call refers to is copied at the call if it is small. Otherwise it is watched for changes until it is read.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/config.hpp>

#include <cstddef>
#include <cstdint>

namespace covey::wire::detail {

/// Data of this size is worth sending from where it is.
inline constexpr std::size_t min_borrowed_bytes = std::size_t{64} * 1024;

/// A hash of some of the bytes. It notices a buffer that was refilled, but not every change.
class borrowed_sample {
public:
    /// Checks nothing.
    borrowed_sample() noexcept = default;
    /// Precondition: there are at least min_borrowed_bytes.
    explicit borrowed_sample(bytes_view all) noexcept : m_hash(hash_of(all)) {}

    /// Warns if the same range now has another sample.
    void check(bytes_view all) const noexcept {
        if (m_hash != 0 && hash_of(all) != m_hash) warn_of_change();
    }

private:
    static std::uint64_t hash_of(bytes_view all) noexcept;
    static void warn_of_change() noexcept;

    std::uint64_t m_hash = 0;
};

}  // namespace covey::wire::detail

#ifndef COVEY_COMPILED
#include <covey/wire/impl/borrowed.ipp>
#endif
