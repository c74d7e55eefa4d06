// What says to a receiver which attempts belong to one call.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/error.hpp>

#include <cstddef>
#include <cstdint>

namespace covey::detail {

/// What an attempt carries. All attempts of a call carry the same sequence.
struct once_number {
    static constexpr std::size_t bytes = 16;

    std::uint64_t sequence = 0;  ///< of a peer's calls; 0: it may run any number of times
    std::uint64_t floor = 0;     ///< calls below it, to the same receiver, are over: there will be no attempts of them

    explicit operator bool() const noexcept { return sequence != 0; }

    void append_to(byte_buffer& out) const {
        byte_writer writer(out);
        writer.number(sequence);
        writer.number(floor);
    }
    /// Reads and removes it. Throws errc::bad_message.
    static once_number take(bytes_view& from) {
        byte_reader reader(from);
        once_number n;
        n.sequence = reader.number<std::uint64_t>();
        n.floor = reader.number<std::uint64_t>();
        if (n.sequence == 0 || n.floor > n.sequence) throw error(errc::bad_message, "invalid sequence number in an at-most-once call");
        from = from.subspan(bytes);
        return n;
    }
};

}  // namespace covey::detail
