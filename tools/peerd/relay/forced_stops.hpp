// Tells the relay that this daemon stops a replica by force. The kernel closes the connections of a killed process in order, so a
// response without a length would look complete. Thread-safe.
#pragma once

#include <cstdint>

namespace peerd {

/// Call them before the signal. They affect only the connections that exist. @{
void note_forced_stop(std::uint16_t port) noexcept;
void note_forced_stop_of_all() noexcept;
/// @}
/// Returns a number that changes at each forced stop of a replica at that port.
unsigned forced_stops(std::uint16_t port) noexcept;

}  // namespace peerd
