// Operations on a deployment, from any peer.
#pragma once

#include <covey/serve/detail/protocol.hpp>
#include <covey/serve/detail/settings.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <string>

namespace covey::serve::detail {

using shared_ref = std::shared_ptr<const deployment_ref>;

/// `type` names the user's class.
task<shared_ref> create_deployment(settings config, const char* type, version first);
/// Returns null if there is none.
task<shared_ref> find_deployment(std::string name, const char* type);
/// Sends a command to the controller, first at `hint`, and follows it if it has moved.
task<answer> ask_controller(shared_ref to, peer_id hint, command what);
/// These throw what the controller refuses.
task<deployment_status> query_status(shared_ref of);
task<void> execute(shared_ref on, command what);
task<void> stop_deployment(shared_ref which);

}  // namespace covey::serve::detail

#ifndef COVEY_COMPILED
#include <covey/serve/impl/client.ipp>
#endif
