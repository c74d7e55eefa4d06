// The messages that reach one rank: which receive gets which, what is buffered, and how much more a sender may send. No I/O.
#pragma once

#include <covey/core/detail/spin_lock.hpp>
#include <covey/group/detail/mailbox.hpp>
#include <covey/group/detail/message_buffer.hpp>
#include <covey/group/detail/parcel.hpp>
#include <covey/object/detail/recycled.hpp>

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <mutex>
#include <optional>
#include <span>
#include <utility>
#include <vector>

namespace covey::detail::group_ops {

/// A rank sends its messages to another one as a single sequence of numbered parcels. Receives are matched with the messages of their tag
/// and sender in the order of their calls. A match is tentative until the receive is awaited and *takes* the message, so one that is
/// cancelled before then leaves its message to the next. Parcels of a taken message go straight into the user's memory, and others are
/// buffered.
///
/// Each parcel has a *cost*, and a sender may be one window ahead of the costs that were *granted*. A parcel's cost is granted on arrival,
/// unless it is buffered beyond the budget. So the buffers hold at most the budget, and one window for each sender.
///
/// Thread-safe.
class inbox {
    template <class T>
    using list = std::list<T, recycling_allocator<T>>;
    struct fragment {
        std::size_t offset, bytes;
        buffer_pool::buffer payload;
    };
    struct message;
    struct conversation;
    struct sender;

public:
    static constexpr std::uint32_t any_rank = UINT32_MAX;
    /// A window has at least this size, and grants are announced in steps of a quarter of it.
    static constexpr std::size_t min_window = 4 << 20;
    static constexpr std::size_t cost_of(std::size_t bytes) noexcept { return bytes + 256; }

    enum class stage : std::uint8_t {
        waiting,
        ready,     ///< a racing receive may `take` its message
        arriving,  ///< the message is taken, and a part is still to come
        arrived,   ///< the receive ends with `finish`
        refused    ///< the message is not what the receive expects
    };

    /// Stays in place from `post` until it has `arrived` or was `refused`, or until `cancel` succeeds or `abandon` is called.
    class receive {
    public:
        receive(const operation& of, const message_buffer& into, std::uint32_t from, std::uint16_t tag) noexcept
            : m_of(of), m_into(into), m_from(from), m_tag(tag) {}

        stage now() const noexcept { return m_stage.load(); }
        const operation& of() const noexcept { return m_of; }
        /// The mailbox reader with this key is woken at each new stage.
        operation_key key() const noexcept { return {m_order, m_from, m_tag, operation_key::role::receiver}; }
        /// Valid from `arriving` on.
        std::uint32_t sender() const noexcept { return m_sender; }
        /// Valid if it was `refused`.
        const operation& sent() const noexcept { return m_sent; }
        /// Stores what was buffered before the message was taken. No lock is held for that, because it may be large.
        void finish() noexcept {
            for (; !m_backlog.empty(); m_backlog.pop_front())
                m_into.write(m_backlog.front().offset, {m_backlog.front().payload.data(), m_backlog.front().bytes});
        }

    private:
        friend class inbox;
        enum class intent : std::uint8_t { none, racing, taking };

        const operation m_of;
        const message_buffer m_into;
        const std::uint32_t m_from;
        const std::uint16_t m_tag;
        std::atomic<stage> m_stage{stage::waiting};
        // Guarded by the inbox's mutex.
        intent m_intent = intent::none;
        std::uint64_t m_order = 0;
        conversation* m_with = nullptr;  // where it is queued, or where its message is
        std::optional<list<message>::iterator> m_message;
        list<receive*>::iterator m_place;
        std::uint32_t m_sender = 0;
        operation m_sent;
        list<fragment> m_backlog;
    };

    struct grant {
        std::uint32_t to;
        std::uint64_t total;
    };
    struct unreceived_message {
        std::uint32_t from;
        std::uint16_t tag;
    };

    inbox(mailbox& box, buffer_pool& buffers, std::uint64_t budget) noexcept : m_box(box), m_buffers(buffers), m_budget(budget) {}

    void post(receive& r);
    /// Notes that the receive is awaited. Unless it is in a race, it takes its message as soon as it can.
    void await(receive& r, bool is_racing);
    /// Precondition: the receive is `ready`.
    void take(receive& r);
    bool has_tentative_match(const receive& r);
    /// Ends a receive and passes its message on, unless it has taken one. Returns whether it did.
    bool cancel(receive& r) noexcept;
    /// Ends a receive in any stage. The rest of a taken message is discarded.
    void abandon(receive& r) noexcept;

    /// Accepts a parcel, in any order. `owned` has the payload, or is empty if that must be copied. Throws errc::bad_message.
    void add(std::uint32_t from, const parcel_header& header, std::span<const std::byte> payload, buffer_pool::buffer owned = {});

    bool has_grants() const noexcept { return m_has_grants.load(std::memory_order_relaxed); }
    /// Returns the totals that their senders must learn of.
    std::vector<grant> take_grants();
    std::uint64_t granted(std::uint32_t to);

    /// Returns a message that no receive has been called for.
    std::optional<unreceived_message> unreceived();
    /// Returns the costs of the buffered parcels.
    std::uint64_t buffered();

private:
    struct message {
        operation of;
        std::uint64_t arrival = 0;
        receive* owner = nullptr;
        list<fragment> fragments{};
    };
    /// One tag and one sender, or `any_rank`, which has only receives. Either there is no free message, or no receive is queued.
    struct conversation {
        std::uint32_t from = 0;
        std::uint16_t tag = 0;
        sender* source = nullptr;
        list<message> messages;  // not yet taken; those with an owner come first
        list<message>::iterator first_free = messages.end();
        list<receive*> queued;  // without a message
    };
    struct sender {
        std::uint64_t next_number = 0;
        std::map<std::uint64_t, parcel> early;  // by number: large parcels can be overtaken on a link
        // The message that is in progress. With neither `filled` nor `target`, its rest is discarded.
        std::uint64_t offset = 0, total = 0;
        message* filled = nullptr;
        receive* target = nullptr;
        std::uint64_t granted = 0, announced = 0, withheld = 0;
    };

    // These need the mutex.
    conversation& conversation_of(std::uint16_t tag, std::uint32_t from);
    conversation* earliest_sender(std::uint16_t tag) noexcept;
    void match(conversation& with, receive& r) noexcept;
    void match_queued(conversation& with) noexcept;
    void offer(conversation& with, list<message>::iterator at) noexcept;
    list<message>::iterator hand_over(conversation& with, list<message>::iterator at) noexcept;
    bool withdraw(receive& r) noexcept;
    bool take_at_once(conversation& with, sender& s, const parcel_header& h) noexcept;
    void enqueue(conversation& with, sender& s, const parcel_header& h);
    void accept(std::uint32_t from, sender& s, const parcel_header& h, std::span<const std::byte> payload, buffer_pool::buffer owned);
    void add_grant(sender& s, std::uint64_t cost) noexcept;
    void release(sender& s, std::uint64_t cost) noexcept;
    void set_stage(receive& r, stage now) noexcept;

    mailbox& m_box;
    buffer_pool& m_buffers;
    const std::uint64_t m_budget;
    spin_lock m_mutex;                                      // guards all below, and the receives that are posted
    std::map<std::uint64_t, conversation> m_conversations;  // by tag and then sender
    std::array<conversation*, 16> m_recent{};               // a cache of that
    std::map<std::uint32_t, sender> m_senders;
    std::uint64_t m_receives = 0, m_arrivals = 0, m_buffered = 0, m_withheld = 0;
    std::size_t m_queued_for_any = 0;
    std::atomic<bool> m_has_grants{false};
};

}  // namespace covey::detail::group_ops

#ifndef COVEY_COMPILED
#include <covey/group/impl/inbox.ipp>
#endif
