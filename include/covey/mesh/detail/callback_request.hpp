// Asks a member that cannot be connected to to connect from its side. Peers that do not know the message count and ignore it.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/id.hpp>

#include <cstdint>
#include <cstring>
#include <optional>

namespace covey::mesh::detail {

/// Sent as a datagram or a mesh frame. It names no address, so it can only make a member dial another member.
struct callback_request {
    /// Part of the wire format: never renumber.
    static constexpr std::uint16_t magic = 0x5243;
    static constexpr std::size_t encoded_bytes = 2 + 16 + 8 + 8 + 1;

    cluster_id cluster;
    peer_id origin;
    peer_id target;
    std::uint8_t hops = 0;  ///< how often it may still be forwarded

    byte_buffer encode() const {
        byte_buffer bytes;
        byte_writer out(bytes);
        out.number(magic);
        out.number(cluster.high);
        out.number(cluster.low);
        out.number(origin.value);
        out.number(target.value);
        out.number(hops);
        return bytes;
    }

    /// For bytes for which is_callback_request is true.
    static callback_request decode(bytes_view bytes) {
        byte_reader in(bytes.subspan(sizeof magic));
        callback_request request;
        request.cluster.high = in.number<std::uint64_t>();
        request.cluster.low = in.number<std::uint64_t>();
        request.origin.value = in.number<std::uint64_t>();
        request.target.value = in.number<std::uint64_t>();
        request.hops = in.number<std::uint8_t>();
        return request;
    }
};

inline bool is_callback_request(bytes_view bytes) noexcept {
    return bytes.size() == callback_request::encoded_bytes && byte_reader(bytes).number<std::uint16_t>() == callback_request::magic;
}

}  // namespace covey::mesh::detail
