// How the parcels of one rank reach the others: through shared memory, over links, or by RDMA.
#pragma once

#include <covey/core/function.hpp>
#include <covey/group/detail/inbox.hpp>
#include <covey/group/detail/mailbox.hpp>
#include <covey/group/detail/pending_buffers.hpp>
#include <covey/group/detail/plan.hpp>
#include <covey/group/detail/shared_rings.hpp>
#include <covey/task/stop.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <thread>
#include <vector>

namespace covey {
class call_channel;
class call_service;
class carrier;
}  // namespace covey

namespace covey::detail {
class group_state;

/// Waits until this peer has the group with that token, and returns false if it has none within a second.
task<bool> await_group(std::uint64_t token);
}  // namespace covey::detail

namespace covey::detail::group_ops {

class outbox;

/// The fragments of one operation that links are reading from the user's memory.
struct loans {
    /// Afterwards no link reads that memory. It waits at most for another thread that is in the middle of one write.
    void recall() noexcept {
        stop.request_stop();
        while (count != 0) std::this_thread::yield();
    }

    stop_source stop;
    std::atomic<std::size_t> count{0};
};

/// Part of a group_state. Thread-safe after `connect` has ended.
class transport {
public:
    // Link fragments of 512 KiB to 2 MiB make an all_reduce of 64 MiB 5% faster, and lose more than that at 8 MiB on two ranks.
    static constexpr std::size_t link_fragment = 256 << 10, rdma_fragment = 2 << 20;

    transport(group_state& group, call_service& calls);
    transport(const transport&) = delete;
    transport& operator=(const transport&) = delete;
    ~transport();

    /// Learns the hosts and the RDMA transports of all ranks, and maps a segment on each host. A collective, and the group's first.
    task<void> connect();

    const topology& hosts() const noexcept { return m_hosts; }
    mailbox& box() noexcept { return m_box; }
    buffer_pool& buffers() noexcept { return *m_buffers; }

    /// Returns how many bytes of a transfer may be on their way to that rank: at least four fragments. Symmetric.
    std::size_t window_to(std::uint32_t rank, std::size_t element_bytes = 1) const noexcept;
    /// Passes a parcel that has come over a link to the mailbox, the inbox or the outbox.
    void deliver(parcel p);

    // ---- messages

    inbox& incoming() noexcept { return m_inbox; }
    outbox& outgoing() noexcept { return *m_outbox; }
    pending_buffers& borrowed() noexcept { return m_borrowed; }
    /// Tells the senders what the inbox has granted. Call it after each change of the inbox, without a lock.
    void announce_grants() {
        if (m_inbox.has_grants()) send_grants();
    }

    // ---- shared memory

    /// Null: this rank shares no segment.
    shared_rings* rings() const noexcept { return m_rings.get(); }
    static constexpr std::uint8_t no_member = UINT8_MAX;
    /// Returns the number of another rank in the segment, or `no_member`.
    std::uint8_t member_of(std::uint32_t rank) const noexcept { return m_routes[rank].member; }
    /// Returns false if the ring is full.
    bool write(std::uint32_t to, const parcel_header& header, std::span<const std::byte> payload, bool asks_for_room);
    /// Removes a parcel from its ring.
    void pop(shared_rings::oldest& head, std::uint32_t from);
    /// Moves a parcel from its ring to the mailbox or the inbox.
    void set_aside(shared_rings::oldest& head, std::uint32_t from);
    /// Does that with the oldest parcel from a rank. Returns false if there is none, or no ring.
    bool read_ring(std::uint32_t from) { return member_of(from) != no_member && m_rings->has_parcel(member_of(from)) && read_oldest(from); }
    /// Does it with all parcels that are in the rings.
    void read_rings();
    /// Asks for the doorbell at the next parcel, and reads the rings.
    void prepare_sleep();
    /// Makes that rank's peer read its ring, whatever the rank is doing.
    void ask_to_drain(std::uint32_t rank);
    void on_doorbell();

    // ---- links

    /// Smaller payloads are copied, so that nothing waits for them.
    static constexpr std::size_t min_lent_bytes = 64 << 10;

    /// Returns null if `reach` must be awaited first.
    std::shared_ptr<call_channel> channel_to(std::uint32_t rank) const;
    /// Waits until there is a link to that rank, and the rank knows the group. Throws what connecting throws.
    task<void> reach(std::uint32_t rank);
    /// Runs `then` as control work, once a rank that shares no ring is reached. A failure breaks the group.
    void when_reached(std::uint32_t rank, unique_function<void()> then);
    /// Sends a copy. If it does not arrive, the group breaks.
    void send(const std::shared_ptr<call_channel>& channel, std::uint32_t to, const parcel_header& header,
              std::span<const std::byte> payload);
    /// Sends from where the payload is, and later tells `owner` that it has `arrived`.
    void lend(std::shared_ptr<call_channel> channel, std::uint32_t to, const parcel_header& header, std::span<const std::byte> payload,
              const operation_key& owner, std::shared_ptr<loans> of);
    /// For a rank that leaves: sends the answers that its links hold back, and asks for those to its own parcels.
    void settle_answers();
    std::atomic<std::uint32_t>& unanswered(std::uint32_t to) noexcept { return m_routes[to].unanswered; }

    // ---- RDMA

    /// Returns true if both ranks had the same RDMA transport when the group formed. Symmetric.
    bool has_rdma_to(std::uint32_t rank) const noexcept { return m_routes[rank].has_rdma; }
    /// Returns true if a transfer of this size should try RDMA now.
    bool prefers_rdma(std::uint32_t to, std::size_t bytes) const noexcept;
    /// Asks the receiver to read the payload, and later tells `owner` that it has `arrived` or was `declined`. Returns what keeps the
    /// memory registered, or nothing if it cannot be registered.
    std::optional<std::shared_ptr<const void>> offer(std::uint32_t to, const parcel_header& header, std::span<const std::byte> payload,
                                                     const operation_key& owner);
    /// Uses the link to that rank for a while.
    void pause_rdma(std::uint32_t rank) noexcept;

    // ---- hints for operations that wait, shared by those of a group

    std::atomic<unsigned> passes{0};
    std::atomic<unsigned> waits_without_yield{0};
    std::atomic<std::chrono::steady_clock::time_point> last_suspension{};

private:
    struct route {
        std::uint8_t member = no_member;
        bool has_rdma = false;
        std::atomic<bool> knows_group{false};
        std::atomic<std::uint32_t> unanswered{0};  // parcels to that rank
        std::atomic<time_point> rdma_paused_until{};
    };

    template <class T>
    task<void> share_with_all(std::vector<T>& by_rank);
    task<void> map_segment();
    /// Returns the process of a rank whose link goes through shared memory, or 0.
    task<std::int32_t> process_of(std::uint32_t rank);
    void ring_doorbell(std::uint32_t rank);
    bool read_oldest(std::uint32_t from);
    void drain(std::uint32_t from);
    void send_grants();
    void send_grant(inbox::grant what);

    group_state& m_group;
    call_service& m_calls;
    topology m_hosts;
    mailbox m_box;
    std::shared_ptr<buffer_pool> m_buffers = std::make_shared<buffer_pool>();
    pending_buffers m_borrowed;
    inbox m_inbox;
    const std::unique_ptr<outbox> m_outbox;
    std::atomic<bool> m_is_connected{false};  // a faster rank can ring before
    std::vector<route> m_routes;              // by rank
    std::unique_ptr<shared_rings> m_rings;
    std::shared_ptr<carrier> m_carrier;
};

}  // namespace covey::detail::group_ops

#ifndef COVEY_COMPILED
#include <covey/group/impl/transport.ipp>
#endif
