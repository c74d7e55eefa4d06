// Which program this is.
#pragma once

#include <covey/core/config.hpp>

#include <cstdint>
#include <string>
#include <string_view>

namespace covey {

/// The build id that the linker put into the running program (the NT_GNU_BUILD_ID note), in hex: equal for the same file,
/// different for any other. Without one, a hash of the program's code and data. Computed once.
const std::string& build_id();

namespace detail {

/// Held by each peer. Fixes the `build_hash` of this process: that of the tag, or without one that of the program's code.
class build_claim {
public:
    /// Throws errc::bad_argument if another peer of the process has a different tag.
    explicit build_claim(std::string_view tag);
    build_claim(const build_claim&) = delete;
    build_claim& operator=(const build_claim&) = delete;
    ~build_claim();

    static std::uint64_t current() noexcept;
};

}  // namespace detail

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/impl/build.ipp>
#include <covey/call/impl/build_claim.ipp>
#endif
