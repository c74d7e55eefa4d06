// What a replica's daemon knows about it, and tells the gateways that connect.
#pragma once

#include <cstdint>
#include <string>

namespace peerd {

/// The first that a program has answered, unless its app is declared `tcp`. Daemons exchange these numbers.
enum class program_protocol : std::uint8_t { unknown, http1, http2, tcp };

struct replica_facts {
    std::string token{};  ///< the one that its program was started with; empty: it must see none
    program_protocol protocol = program_protocol::unknown;
};

}  // namespace peerd
