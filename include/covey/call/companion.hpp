// What a library needs to start another program as a member of its peer's mesh.
#pragma once

#include <covey/call/service.hpp>
#include <covey/core/error.hpp>

#include <map>
#include <string>
#include <string_view>

namespace covey {

/// The label of a *companion*: a serving peer that another peer has started on its own host, and calls by its id. Members do not warn
/// that it runs another program, and expect no launcher to report its crash.
inline constexpr std::string_view companion_label = "companion_of";

/// A peer service: `host.get<companion_settings>()`. It does not change after the peer has started.
struct companion_settings {
    /// The environment variables with which a covey program on this host joins this peer's mesh and serves.
    std::map<std::string, std::string> variables;
};

/// Returns the services of the peer whose function or actor this thread is running, for code that is no coroutine. Throws errc::no_peer.
inline service_host& current_services() {
    const task_context* const running = detail::running_context();
    if (running == nullptr) throw error(errc::no_peer, "this thread runs no function or actor of a peer");
    return service_host::of(*running);
}

}  // namespace covey
