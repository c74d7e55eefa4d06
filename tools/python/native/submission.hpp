// What the callers of functions, actors, pools and gangs have in common.
#pragma once

#include <python/native/mailbox.hpp>
#include <python/native/results.hpp>

namespace pycovey {

/// A call before it is sent.
struct submission {
    covey::call_options options{};
    order what{};
    std::vector<covey::byte_object> needed{};
    std::vector<flow_output> inputs{};
    std::vector<payload_ptr> code{};  ///< stays available to the worker
    std::shared_ptr<group> owner{};
    std::string needs{};  ///< says who needs which resources, if any
};

/// Gives the order its inputs, and appends their objects to the first `own` of `needed`.
void set_inputs(order& what, std::vector<covey::byte_object>& needed, std::size_t own, const std::vector<extension::flow_value>& values);

result with_handle(handle what);
inline result with_status(status is) { return result(outcome_of(is)); }
covey::task<covey::call_service*> own_calls();
/// Returns the peers that run this build's tasks and actors.
std::vector<covey::peer_id> worker_peers(const covey::call_service& calls);
[[noreturn]] void throw_refused(const foreign::candidates& peers);
/// In a handler: rethrows the error, with a remark if it is a timeout.
[[noreturn]] void rethrow_with_remark(const covey::error& e, const std::string& remark);
/// Returns what is left of a time limit, which is never zero unless the limit is.
covey::duration time_left(covey::duration limit, claim::clock::time_point since) noexcept;

/// These tell a caller about its work, and ignore its loss. Without a peer, text goes to this process's standard error. @{
covey::task<void> send_output(covey::peer_id to, int file, std::string text);
covey::task<void> send_warning(covey::peer_id to, std::string text);
covey::task<void> send_start_notice(covey::peer_id to, std::uint64_t id);
/// @}

}  // namespace pycovey
