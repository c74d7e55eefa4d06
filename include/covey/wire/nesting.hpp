// Bounds the recursion of encoding and decoding, by a count of levels and by the stack that is left.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>

namespace covey::wire::detail {

/// This many levels are always allowed, so that ordinary values pay for no check.
inline constexpr unsigned unchecked_depth = 32;

/// Sets the max number of levels for the whole process.
void set_depth_max(unsigned levels) noexcept;
/// Throws `code` if a value at this depth must not contain another level.
void check_depth(unsigned depth, errc code);

/// Counts the levels that a value is nested in.
class level {
public:
    level(unsigned& depth, errc code) : m_depth(depth) {
        if (depth >= unchecked_depth) check_depth(depth, code);
        ++m_depth;
    }
    level(const level&) = delete;
    level& operator=(const level&) = delete;
    ~level() { --m_depth; }

private:
    unsigned& m_depth;
};

}  // namespace covey::wire::detail

#ifndef COVEY_COMPILED
#include <covey/wire/impl/nesting.ipp>
#endif
