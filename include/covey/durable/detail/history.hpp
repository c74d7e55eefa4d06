// The stored records of a journal, and the state that replaying them gives. No I/O. The layout is in docs/reference/formats.md.
#pragma once

#include <covey/durable/detail/table.hpp>

#include <cstdint>
#include <set>
#include <string>
#include <string_view>

namespace covey::durable::detail {

inline constexpr std::string_view log_prefix = "log-";
inline constexpr std::string_view snapshot_prefix = "snapshot-";
inline constexpr std::string_view tail_prefix = "tail-";

/// The log is a sequence of slots without gaps. A slot holds a claim, which starts the term of a writer, or a batch of its changes.
/// A batch may announce a tail, to which its writer appends changes. The next batch repeats those of them that count.
struct history {
    table contents;
    std::uint64_t last = 0;     ///< the last slot that was read or written
    std::uint64_t damaged = 0;  ///< the number of unreadable slots that end at `last`
    std::uint64_t writer = 0;   ///< the random id in the last claim
    std::uint64_t id = 0;       ///< the random id in the first claim
    std::uint64_t token = 0;    ///< the highest fencing token
    std::uint64_t tail = 0;     ///< the slot of the last batch that was read, if it announces a tail
    /// The slots that are never removed, because a replaced writer would use one of them next.
    std::set<std::uint64_t> fences;
    std::uint64_t snapshot_bytes = 0;
    std::uint64_t log_cost = 0;  ///< of the slots after the snapshot

    /// These throw storage::corrupt or storage::unsupported_version, with `name` in the message. @{
    void read_snapshot(bytes_view stored, std::uint64_t slot, const std::string& name);
    void read_next(bytes_view stored, const std::string& name);
    void read_tail(bytes_view changes, const std::string& name);
    /// @}
    void skip_damaged();

    /// Returns a claim for the next slot, which takes effect when it is read.
    byte_buffer make_claim(std::uint64_t new_writer, std::uint64_t new_token) const;
    /// Returns a batch for the next slot, and advances to it.
    byte_buffer append_batch(bytes_view changes);
    /// Returns the state at `last`, and starts to count the log from there.
    byte_buffer make_snapshot();
};

/// Makes a batch announce a tail, by its format version.
void announce_tail(byte_buffer& batch) noexcept;

}  // namespace covey::durable::detail
