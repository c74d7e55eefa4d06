// What a library needs to start another program as a member of its peer's mesh.
#pragma once

#include <covey/call/service.hpp>
#include <covey/core/error.hpp>
#include <covey/mesh/companion_label.hpp>

#include <map>
#include <string>

namespace covey {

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
