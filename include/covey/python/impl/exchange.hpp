// The steps that every call between the languages takes.
#pragma once

#include <covey/python/detail/protocol.hpp>

namespace covey::python::detail {

using covey::detail::is_out_of_reach;

inline reply reply_of(status is, std::string text, peer_id by = {}) { return {.is = is, .text = std::move(text), .by = by}; }

/// In a handler: rethrows the error, with the name of the user's function in place of covey's own.
[[noreturn]] void rethrow_with_name(const error& e, const std::string& name);

/// Fetches the shared arrays. Throws as object::get.
task<void> fetch_arrays(message* all);
/// Calls `serve` on a peer.
task<reply> call_serve(call_options options, request what);

/// Decides after each attempt of a call whether it needs another. Arrays are lost with the process that made them.
class attempts {
public:
    explicit attempts(int retries) noexcept : m_retries(retries) {}

    /// Copies the arrays if the owner of one has gone or is suspected, which a reader would take seconds to find out.
    task<void> prepare(request* what);
    /// Fetches the result, or repairs the request and returns false. Throws if the retries are used up.
    task<bool> settle(request* what, reply* answer);

private:
    int m_retries;
    bool m_has_copied_arrays = false;
};

}  // namespace covey::python::detail
