// What a replica's daemon knows about it, and tells the gateways that connect.
#pragma once

#include <cstdint>
#include <string>

namespace peerd {

/// The first that a program has answered. Daemons exchange these numbers: never renumber.
enum class program_protocol : std::uint8_t { unknown, http1, http2, tls, other };

struct replica_facts {
    std::string token{};  ///< the one that its program was started with
    program_protocol protocol = program_protocol::unknown;

    /// Returns true if the gateway cannot read its requests.
    bool is_opaque() const noexcept { return protocol >= program_protocol::tls; }
};

}  // namespace peerd
