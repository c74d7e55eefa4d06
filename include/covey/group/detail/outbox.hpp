// The messages that one rank sends, on their way into a ring or a link.
#pragma once

#include <covey/group/detail/parcel.hpp>
#include <covey/object/detail/recycled.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <span>
#include <vector>

namespace covey::detail {
class group_state;
}

namespace covey::detail::group_ops {

struct loans;
class transport;

/// Sends the messages for each rank one after the other, as far as the receiver's inbox has granted. A message that cannot go at once is
/// queued, and goes on when a grant, a doorbell or a link arrives, whether or not its send is awaited. Operations that poll only hasten
/// that. Thread-safe.
class outbox {
public:
    /// Stays in place from `post` until it `has_ended`, or until `abandon`.
    class send {
    public:
        send(const operation& of, std::span<const std::byte> bytes, std::uint32_t to, std::uint16_t tag) noexcept
            : m_of(of), m_bytes(bytes), m_key{0, to, tag, operation_key::role::sender} {}

        /// Returns true once nothing reads the bytes any more.
        bool has_ended() const noexcept;
        /// Returns true if no fragment is left to send.
        bool is_issued() const noexcept { return m_is_issued; }
        const operation& of() const noexcept { return m_of; }
        /// The mailbox reader with this key is woken when it may have ended.
        const operation_key& key() const noexcept { return m_key; }

    private:
        friend class outbox;

        const operation m_of;
        const std::span<const std::byte> m_bytes;
        // Written under the route's mutex.
        operation_key m_key;
        std::size_t m_issued = 0;
        std::shared_ptr<loans> m_loans;
        std::atomic<std::size_t> m_offered{0};  // fragments that the receiver is to read by RDMA
        std::atomic<bool> m_is_issued{false};
    };

    outbox(group_state& group, transport& links);

    void post(send& s);
    /// Stops all messages to that send's rank, and returns once nothing reads its bytes. The group must break.
    void abandon(send& s) noexcept;

    /// Writes queued messages into the rings that have room. Returns true if it wrote any.
    bool poll() { return m_queued_rings.load(std::memory_order_relaxed) != 0 && push_rings(false); }
    /// For a send that is about to sleep: from now on until the queue is empty, a full ring makes the receiver buffer its contents.
    void insist(std::uint32_t to);

    void on_doorbell() { push_rings(true); }
    /// Goes on with the queue of that rank. `granted` is the total that came over a link, or 0.
    void resume(std::uint32_t to, std::uint64_t granted = 0);
    /// Reports on a fragment that was offered for RDMA. One that was not read is sent over the link.
    void on_offer_end(std::uint32_t to, const parcel_header& header, bool was_read);

private:
    struct offered_fragment {
        send* of;
        std::shared_ptr<const void> registration;
    };
    struct route {
        std::uint32_t to = 0;
        std::mutex mutex;  // guards the rest, and the sends that are posted here
        std::list<send*, recycling_allocator<send*>> queue;
        std::map<std::uint64_t, offered_fragment> offered;  // by the parcel's number
        std::uint64_t messages = 0, parcels = 0;
        std::uint64_t spent = 0, granted = 0;
        bool insists = false, is_resuming = false, is_closed = false;
    };

    route& route_to(std::uint32_t rank);
    bool push_rings(bool arms);

    // These need the route's mutex. With `arms`, whatever stops them is made to resume the queue later.
    bool push(route& out, bool arms);
    bool send_fragment(route& out, send& s, bool arms);
    bool has_grant(route& out, std::size_t cost, bool arms);
    bool send_over_link(route& out, send& s, const parcel_header& header, bool by_rdma);
    void resume_later(route& out);
    void note_queue(const route& out) noexcept;

    group_state& m_group;
    transport& m_links;
    std::vector<std::atomic<route*>> m_routes;  // by rank; made at the first message
    std::mutex m_mutex;                         // guards m_owned
    std::list<route> m_owned;
    std::atomic<std::uint32_t> m_queued_rings{0};  // a bit for each member of the segment
};

}  // namespace covey::detail::group_ops

#ifndef COVEY_COMPILED
#include <covey/group/impl/outbox.ipp>
#endif
