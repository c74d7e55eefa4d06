// Keeps the other users of a host from its replicas' ports. The kernel drops each packet for such a port that is not signed with the
// replica's key (TCP's MD5 option, RFC 2385), which needs no privilege. Thread-safe.
#pragma once

#include <cstdint>
#include <string>

namespace peerd {

/// Call it before the socket listens or connects. Returns false if the kernel refuses it.
bool set_tcp_key(int socket, const std::string& key);

/// Say which key a port of this host needs, and that no port needs it any more. @{
void add_replica_key(std::uint16_t port, const std::string& key);
void remove_replica_key(const std::string& key);
/// @}
/// Returns an empty text for a port that needs none.
std::string replica_key_of(std::uint16_t port);

}  // namespace peerd
