// What the relay and its daemon know about the ports of this host's replicas. Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

namespace peerd {

// ---- Keys keep the other users of a host from those ports. The kernel drops each packet for such a port that is not signed with the
// replica's key (TCP's MD5 option, RFC 2385), which needs no privilege.

/// Call it before the socket listens or connects. Returns false if the kernel refuses it.
bool set_tcp_key(int socket, const std::string& key);

/// Say which key a port of this host needs, and that no port needs it any more. @{
void add_replica_key(std::uint16_t port, const std::string& key);
void remove_replica_key(const std::string& key);
/// @}
/// Returns an empty text for a port that needs none.
std::string replica_key_of(std::uint16_t port);

// ---- Stops by force. The kernel closes the connections of a killed process in order, so a response without a length would look complete.

/// Call them before the signal. They affect only the connections that exist. @{
void note_forced_stop(std::uint16_t port) noexcept;
void note_forced_stop_of_all() noexcept;
/// @}
/// Returns a number that changes at each forced stop of a replica at that port.
unsigned forced_stops(std::uint16_t port) noexcept;

// ---- Responses that have no end of their own: event streams and WebSockets

/// It counts for the replica at that port while it exists.
class open_stream {
public:
    explicit open_stream(std::uint16_t port) noexcept;
    open_stream(const open_stream&) = delete;
    open_stream& operator=(const open_stream&) = delete;
    ~open_stream();

private:
    std::uint16_t m_port;
};

std::size_t open_streams(std::uint16_t port) noexcept;

}  // namespace peerd
