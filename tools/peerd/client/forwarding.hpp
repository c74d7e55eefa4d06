// Brings the port of a job or app to this machine.
#pragma once

#include <peerd/attach/async_io.hpp>
#include <peerd/attach/channel_finder.hpp>

namespace peerd::client {

/// Carries the listener's connections. `port`: 0 for an app. Throws once the job has ended, or was not found for a minute.
[[noreturn]] void forward_port(observer& looking, channel_finder& finder, descriptor listener, std::uint16_t port);

}  // namespace peerd::client
