// The messages of a tunnel. They are sent as mesh frames, which peers without tunnels count and ignore.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/error.hpp>
#include <covey/core/id.hpp>

#include <cstdint>
#include <cstring>

namespace covey::net::detail {

struct tunnel_message {
    /// Part of the wire format: never renumber.
    static constexpr std::uint16_t magic = 0x5443;
    enum class step : std::uint8_t {
        open = 1,         ///< to the relay; `value` is the id of the target
        incoming = 2,     ///< from the relay; `value` is the id of the origin
        accept = 3,       ///< from the target
        data = 4,         ///< `bytes` continue the stream
        credit = 5,       ///< `value` more bytes have been consumed
        end_writing = 6,  ///< no data follows
        close = 7,        ///< the last message
    };

    step what = step::close;
    std::uint64_t tunnel = 0;  ///< random, chosen by the origin
    std::uint64_t value = 0;
    bytes_view bytes{};

    void write(byte_buffer& out) const {
        byte_writer writer(out);
        writer.number(magic);
        writer.number(what);
        writer.number(tunnel);
        writer.number(value);
        writer.raw(bytes);
    }

    /// Throws errc::bad_message if it is cut short. The step may be one of a later version.
    static tunnel_message read(bytes_view from) {
        byte_reader in(from);
        static_cast<void>(in.number<std::uint16_t>());
        tunnel_message m;
        m.what = in.number<step>();
        m.tunnel = in.number<std::uint64_t>();
        m.value = in.number<std::uint64_t>();
        m.bytes = in.raw(in.left());
        return m;
    }
};

inline bool is_tunnel_message(bytes_view bytes) noexcept {
    return bytes.size() > sizeof tunnel_message::magic && byte_reader(bytes).number<std::uint16_t>() == tunnel_message::magic;
}

/// Returns true for the messages whose number grows with the bytes that a tunnel carries.
inline bool is_tunnel_traffic(bytes_view bytes) noexcept {
    if (!is_tunnel_message(bytes)) return false;
    const auto what = static_cast<tunnel_message::step>(bytes[2]);
    return what == tunnel_message::step::data || what == tunnel_message::step::credit;
}

}  // namespace covey::net::detail
