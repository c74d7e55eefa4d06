// Errors: codes that programs test, and the exceptions that carry them.
#pragma once

#include <covey/core/id.hpp>

#include <concepts>
#include <cstdint>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <typeinfo>

namespace covey {

/// What went wrong. Compare with `e.code() == errc::peer_lost`.
enum class errc {
    timed_out = 1,       ///< the deadline passed before the result was there
    peer_lost,           ///< the membership declared the peer dead, or it left
    link_lost,           ///< the connection broke while the operation was in flight; it may have run
    unreachable,         ///< no connection to the peer could be made; the operation did not run
    unknown_peer,        ///< no such member
    unknown_function,    ///< the other peer has no such function, or it is not exposed
    build_mismatch,      ///< the two programs differ in a way that this operation cannot bridge
    bad_message,         ///< bytes that do not decode: truncated, oversized, or of another type
    message_too_large,   ///< over the limit of the link; the limit is an option
    protocol_error,      ///< the other side broke the protocol; the link was closed
    auth_failed,         ///< wrong or missing cluster key
    wrong_cluster,       ///< the other side belongs to a cluster of another id
    insecure_bind,       ///< a non-loopback address needs a cluster key
    address_in_use,      ///< somebody else listens on that port
    bad_address,         ///< not an address, or not one of this machine
    overloaded,          ///< a bound was reached; try later
    shut_down,           ///< the peer or the pool is going away
    no_peer,             ///< called outside a coroutine that runs on a peer
    bad_argument,        ///< an argument or option that cannot be meant
    no_gpu,              ///< no such device, or no driver for it
    gpu_failed,          ///< an operation on a GPU
    gpu_context_lost,    ///< after an error there this process can use no GPU any more
    group_broken,        ///< a rank of a group is gone or has given up; the others form it anew
    out_of_memory,       ///< no room is left for an object of this size
    object_lost,         ///< no live peer has this object any more
    actor_lost,          ///< this actor has ended, or its peer is gone
    deadlock_suspected,  ///< a call waits for an actor or for resources that are waiting for it
    name_taken,          ///< another actor has this name
    no_such_resources,   ///< no member has what a call needs, or all together have too little of it
};

/// For tables with a place for each; new codes come behind it, for their values travel.
inline constexpr errc last_errc = errc::no_such_resources;

/// That of all values of errc.
const std::error_category& category() noexcept;

/// The code of this value, or `otherwise` if there is none: for values that came over the wire.
constexpr errc errc_from(std::uint16_t value, errc otherwise) noexcept {
    const bool known = value >= static_cast<std::uint16_t>(errc::timed_out) && value <= static_cast<std::uint16_t>(last_errc);
    return known ? static_cast<errc>(value) : otherwise;
}

/// Makes errc a std::error_code wherever one is wanted.
inline std::error_code make_error_code(errc e) noexcept { return {static_cast<int>(e), category()}; }

/// A base of every exception that covey throws for a failure: `catch (const covey::any_error& e)`. Each also derives from a standard
/// exception. `stopped` and `std::bad_alloc` are not among them.
class any_error {
public:
    /// Returns the message.
    virtual const char* what() const noexcept = 0;
    /// Returns the same object as a standard exception.
    virtual const std::exception& as_exception() const noexcept = 0;

protected:
    ~any_error() = default;
};

/// A standard exception that is also an any_error. covey's exception classes derive from it.
template <std::derived_from<std::exception> Standard = std::runtime_error>
class basic_error : public Standard, public any_error {
public:
    using Standard::Standard;
    const char* what() const noexcept override { return Standard::what(); }
    const std::exception& as_exception() const noexcept override { return *this; }
};

namespace detail {
/// Returns the type that a caller is told of: the standard one for a plain basic_error, otherwise the same.
const std::type_info& reported_type(const std::type_info& thrown) noexcept;
}  // namespace detail

/// A failed operation of the runtime. `what()` is one line: what, where, which peer, what to do.
class error : public basic_error<> {
public:
    /// `what` says more than the code's own text, which stands before it. @{
    explicit error(errc code);
    error(errc code, const std::string& what, peer_id peer = {});
    /// @}

    /// Compare it with a value of errc.
    const std::error_code& code() const noexcept { return m_code; }
    /// The peer concerned; empty when there is none.
    peer_id peer() const noexcept { return m_peer; }

private:
    std::error_code m_code;
    peer_id m_peer;
};

namespace detail {
/// What an error of this code says beyond the code's own words, which whoever makes an error of it puts there again.
std::string without_code(const std::error_code& code, std::string_view what);

/// Whether it says that a peer cannot be reached, now or ever: another that has the same may be asked.
bool is_out_of_reach(const error& e) noexcept;
}  // namespace detail

/// An exception that a function threw on another peer.
class remote_error : public basic_error<> {
public:
    /// For the library, which makes one of an answer.
    remote_error(std::string type_name, std::string message, peer_id peer, std::error_code code = {});

    /// The demangled type of the original exception, as the other peer saw it: "std::out_of_range".
    const std::string& type_name() const noexcept { return m_type; }
    /// The original `what()`.
    const std::string& message() const noexcept { return m_message; }
    peer_id peer() const noexcept { return m_peer; }
    /// The code of the original exception if that was a covey::error, and otherwise none.
    const std::error_code& thrown_code() const noexcept { return m_code; }

private:
    std::string m_type;
    std::string m_message;
    peer_id m_peer;
    std::error_code m_code;
};

/// The third outcome beside value and error: the operation was asked to stop and did. It is thrown by the await that
/// noticed and ends at the scope, `when_any`, `timeout` or `sync_wait` that asked. Deliberately no std::exception, so
/// that a `catch (const std::exception&)` around a retry does not swallow a request to stop.
struct stopped {};

}  // namespace covey

/// @cond
template <>
struct std::is_error_code_enum<covey::errc> : std::true_type {};
/// @endcond

#ifndef COVEY_COMPILED
#include <covey/core/impl/error.ipp>
#endif
