// captured_error: what a call threw, as a value.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/id.hpp>

#include <cstdint>
#include <string>

namespace covey {

/// An exception as a serializable value. Return it from a function to forward the failure of a nested call without wrapping it.
struct captured_error {
    /// Captures the exception being handled, or rethrows it if it is `stopped`. An exception that no call threw is attributed to `self`.
    static captured_error current(peer_id self = {});
    /// Throws a new exception: an `error`, a type exposed with `expose_exception`, or else a `remote_error`.
    [[noreturn]] void rethrow() const;

    std::uint16_t code = 0;  ///< An errc, or 0 for an exception of user code.
    std::string type{};      ///< The type name of such an exception.
    std::string record{};    ///< The message. For an exposed type, a zero byte and its members follow.
    peer_id peer{};          ///< Where it happened.
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/impl/captured_error.ipp>
#endif
