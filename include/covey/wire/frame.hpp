// The frame: the unit that a link carries. 24 bytes of header, little-endian, then a body.
#pragma once

#include <covey/core/bytes.hpp>

#include <cstdint>

namespace covey::wire {

/// What a frame is. Values are part of the wire format: never renumber.
enum class frame_kind : std::uint8_t {
    hello = 1,    ///< first frame in each direction: who is there (net/)
    goodbye = 2,  ///< last frame: why the link is closed, as text (net/)
    ping = 3,     ///< liveness of an idle link (net/)
    pong = 4,
    mesh = 5,     ///< a stream message of the membership (mesh/)
    call = 6,     ///< run a function (call/)
    reply = 7,    ///< its result (call/)
    failure = 8,  ///< its exception (call/)
    cancel = 9,   ///< nobody waits for the result any more (call/)
    item = 10,    ///< of the stream that a called function gives, which the reply ends, or of one that its caller gives (call/)
    credit = 11,  ///< how much more of it may be sent (call/)
    part = 12,    ///< bytes of the large values of a call or a reply that went before (net/)
};

/// Flag of a call: hashes of the function's name and types stand in front of the arguments, `function` is unused.
inline constexpr std::uint8_t call_by_name = 1;
/// Flag of a call: a trace context stands in front of the body: ids of the trace (16 bytes) and of the caller's span (8), flags (1).
inline constexpr std::uint8_t call_traced = 2;
/// Flag of a call: it must not run twice. Behind the trace context, if there is one, stand its number among the caller's calls and
/// the lowest one that may be tried again (8 bytes each).
inline constexpr std::uint8_t call_once = 4;
/// Flag of a call: nobody waits for its result. The answer is a reply without a body, which gives the slot back.
inline constexpr std::uint8_t call_told = 8;

/// Flag of a call and of a reply: the last 8 bytes of the body say how many bytes of large values follow in parts.
inline constexpr std::uint8_t in_parts = 16;

/// Flag of a call and of a reply: it goes before others that wait to be sent, and such a call begins before others that came with it.
inline constexpr std::uint8_t urgent = 32;
/// Flag of a call: it begins after everything that waits at its peer.
inline constexpr std::uint8_t call_patient = 64;

/// Flag of a call: it takes resources. Behind the number, if there is one, stand whether it waits for them (1 byte) and how much (call/).
inline constexpr std::uint8_t call_takes = 128;

/// Among the `further` flags of a call: its peer has asked for work, and is to finish this before it leaves.
inline constexpr std::uint8_t call_was_offered = 1;
/// The same: it is not a part of its caller's own job. The job stands behind the trace context, if there is one (8 bytes).
inline constexpr std::uint8_t call_of_job = 2;
/// The same: an enclosing call holds resources, whose id follows the job (8 bytes). Sent only between peers of the same program.
inline constexpr std::uint8_t call_nested = 4;
/// A bit of that id, which may otherwise be zero: the caller and the number of an attempt follow it (8 bytes each).
inline constexpr std::uint64_t nested_in_attempt = std::uint64_t{1} << 63;
/// The same: the time left does not fit into `deadline_us` (71 minutes), and follows that id in nanoseconds (8 bytes).
inline constexpr std::uint8_t call_long_deadline = 8;
/// The same: it is answered, but outlives its link as a one-way call does. Sent only between peers of the same program.
inline constexpr std::uint8_t call_outlives_link = 16;
/// The same, beside `call_was_offered`: two bits that hold a `push_kind`. Sent only between peers of the same program.
inline constexpr std::uint8_t call_push_bits = 96;

/// Why a call goes to a peer that has not asked for it. That peer confirms its arrival.
enum class push_kind : std::uint8_t {
    none = 0,
    prompt = 32,  ///< for a free worker; confirmed before it starts
    brief = 64,   ///< the same for a call so short that the confirmation may wait for the reply, or for a few milliseconds
    ahead = 96    ///< to follow an earlier call on its worker; confirmed as a brief one
};

/// Among the `further` flags of a call, a reply or an item: the message limit applies instead of the body limit, and `reserved` holds
/// bits 32 to 39 of the size. Sent only to a peer whose hello has a message limit.
inline constexpr std::uint8_t extended_size = 128;
/// The largest body that a header can describe.
inline constexpr std::uint64_t extended_size_max = (std::uint64_t{1} << 40) - 1;

/// Flag of an item and of credit: of the stream that is an argument of the call, from the caller to the function. Of a part: of the
/// call's arguments, not of the reply.
inline constexpr std::uint8_t of_argument = 1;
/// Flag of an item of an argument: it is none, for the stream has ended.
inline constexpr std::uint8_t last_item = 2;
/// Flag of credit: it has no body, and confirms that the pushed call in this slot has arrived.
inline constexpr std::uint8_t call_arrived = 2;

/// The header of every frame. Fields that a kind does not use are zero.
struct frame_header {
    std::uint32_t size = 0;         ///< bytes of the body; see body_size()
    frame_kind kind{};              ///< what the frame is
    std::uint8_t flags = 0;         ///< meaning depends on the kind
    std::uint8_t further = 0;       ///< more flags
    std::uint8_t reserved = 0;      ///< zero, except with `extended_size`
    std::uint32_t slot = 0;         ///< call: index of the pending call at the caller
    std::uint32_t generation = 0;   ///< call: which use of that slot
    std::uint32_t function = 0;     ///< call: index into the function table, when both tables are equal
    std::uint32_t deadline_us = 0;  ///< call: time left in microseconds; 0: none

    static constexpr std::size_t bytes = 24;  ///< of a header on the wire
};
static_assert(sizeof(frame_header) == frame_header::bytes && std::is_trivially_copyable_v<frame_header>);

/// A header as its bytes. @{
inline void store(const frame_header& h, std::byte* to) noexcept { std::memcpy(to, &h, frame_header::bytes); }
inline frame_header load_frame_header(const std::byte* from) noexcept {
    frame_header h;
    std::memcpy(&h, from, frame_header::bytes);
    return h;
}
/// @}

/// Returns the size of the body of a valid header.
inline std::uint64_t body_size(const frame_header& h) noexcept { return std::uint64_t{h.reserved} << 32 | h.size; }
/// Returns true for the kinds that carry user values, and may therefore have an extended size.
inline bool carries_values(frame_kind kind) noexcept {
    return kind == frame_kind::call || kind == frame_kind::reply || kind == frame_kind::item;
}

/// Why a header cannot be right, or nullptr. Checked before a single byte of the body is waited for.
inline const char* fault(const frame_header& h, std::uint32_t body_bytes_max) noexcept {
    constexpr int call_flags = call_was_offered | call_of_job | call_nested | call_long_deadline | call_outlives_link | call_push_bits;
    if (h.reserved != 0 || (h.further & ~(h.kind == frame_kind::call ? call_flags : 0)) != 0) return "reserved bits are set";
    if (h.kind < frame_kind::hello || h.kind > frame_kind::part) return "unknown kind of frame";
    if (h.size > body_bytes_max) return "body over the limit";
    return nullptr;
}

/// The same for a receiver that accepts extended sizes up to `message_bytes_max`; 0: it accepts none.
inline const char* fault(frame_header h, std::uint32_t body_bytes_max, std::uint64_t message_bytes_max) noexcept {
    if (message_bytes_max == 0 || !carries_values(h.kind)) return fault(h, body_bytes_max);
    const std::uint64_t size = body_size(h);
    if ((h.further & extended_size) != 0) {
        h.further ^= extended_size;
        h.size = h.reserved = 0;
    }
    if (const char* const other = fault(h, body_bytes_max)) return other;
    return size > message_bytes_max ? "body over message_bytes_max" : nullptr;
}

}  // namespace covey::wire
