#pragma once

#include <covey/call/trace.hpp>
#include <covey/util/hex.hpp>

namespace covey {

namespace detail {

COVEY_INLINE void append(byte_buffer& to, const trace_context& t) {
    byte_writer writer(to);
    writer.number(t.trace_high);
    writer.number(t.trace_low);
    writer.number(t.span);
    writer.number(t.flags);
}

COVEY_INLINE trace_context take_trace_context(bytes_view& from) {
    byte_reader reader(from);
    trace_context t;
    t.trace_high = reader.number<std::uint64_t>();
    t.trace_low = reader.number<std::uint64_t>();
    t.span = reader.number<std::uint64_t>();
    t.flags = reader.number<std::uint8_t>();
    from = from.subspan(25);
    return t;
}

}  // namespace detail

COVEY_INLINE std::string trace_context::traceparent() const {
    return "00-" + util::to_hex(trace_high) + util::to_hex(trace_low) + '-' + util::to_hex(span) + '-' + util::to_hex(flags, 2);
}

COVEY_INLINE std::optional<trace_context> trace_context::parse(std::string_view text) noexcept {
    constexpr std::size_t size = 55;
    if (text.size() < size || text[2] != '-' || text[35] != '-' || text[52] != '-') return std::nullopt;
    // Lower case only, as the standard has it.
    const auto field = [text](std::size_t at, std::size_t digits) { return util::from_hex(text.substr(at, digits)); };
    const auto version = field(0, 2), high = field(3, 16), low = field(19, 16), span_id = field(36, 16), bits = field(53, 2);
    if (!version || !high || !low || !span_id || !bits || text.find_first_of("ABCDEF") < size) return std::nullopt;
    if (*version == 0xff || (text.size() > size && (*version == 0 || text[size] != '-'))) return std::nullopt;
    const trace_context t{.trace_high = *high, .trace_low = *low, .span = *span_id, .flags = static_cast<std::uint8_t>(*bits)};
    if (!t) return std::nullopt;
    return t;
}

COVEY_INLINE trace_context trace_context::child(scheduler& random) const noexcept {
    trace_context t = *this;
    while ((t.trace_high | t.trace_low) == 0) {
        t.trace_high = random.random();
        t.trace_low = random.random();
    }
    do {
        t.span = random.random();
    } while (t.span == 0);
    return t;
}

}  // namespace covey
