// Decides which receive gets which point-to-point message, without I/O.
#pragma once

#include <covey/group/detail/mailbox.hpp>

#include <atomic>
#include <cstdint>
#include <list>
#include <map>
#include <mutex>
#include <optional>
#include <set>

namespace covey::detail::group_ops {

/// A sender numbers its messages to each rank and tag. Receives of one tag are matched with those numbers in the order of their calls.
/// A match is tentative until `take`, so a receive that is cancelled before then leaves its message to the next one.
///
/// A send waits for its receiver, which may have called the receive but not yet awaited it. Such a message is *due*, and can be
/// *staged*: received into a buffer of the library.
///
/// Thread-safe. It holds an entry for each pending receive, and for each message that a sender has in flight or that was staged.
class message_matcher {
public:
    static constexpr std::uint32_t any_rank = UINT32_MAX;

    struct receive {
        const operation of;
        const std::uint32_t from;  ///< or `any_rank`
        const std::uint16_t tag;
        const operation_key waiter;  ///< the mailbox reader with this key is woken when `poll` may have news

        // Guarded by the matcher's mutex.
        std::optional<operation_key> message{};
        bool is_awaited = false;
        bool is_ready = false;  // its message no longer changes
    };
    /// Valid from `post` until `take` or `cancel`.
    using position = std::list<receive>::iterator;

    struct staged_message {
        operation of;
        buffer_pool::buffer payload;
    };
    struct match {
        operation_key key;
        std::optional<staged_message> staged;
    };
    enum class status : std::uint8_t { absent, arriving, ready };

    explicit message_matcher(mailbox& box) noexcept : m_box(box) {}

    position post(const operation& of, std::uint32_t from, std::uint16_t tag);
    /// Marks the receive as awaited, and returns the state of its message. `ready` is final.
    status poll(position at);
    /// Ends a receive that is `ready`. Unless the message is staged, the caller must transfer it.
    match take(position at);
    /// Ends a receive, and passes its message on.
    void cancel(position at);

    /// Records that a message's first parcel is here. May be repeated.
    void note_arrival(const operation_key& key);

    bool has_due() const noexcept { return m_has_due.load(); }
    /// Returns the messages that have become due since the last call.
    std::set<operation_key> take_due();
    /// Returns what its receive expects, or nothing if the message is no longer due.
    std::optional<operation> begin_staging(const operation_key& key);
    void end_staging(const operation_key& key, staged_message staged);

private:
    struct message {
        receive* owner = nullptr;
        std::uint64_t arrival = 0;  // orders arrivals; 0: not yet
        bool is_being_staged = false;
        std::optional<staged_message> staged;
    };
    using messages = std::map<std::uint64_t, message>;  // by number
    /// The messages of one sender with one tag.
    struct conversation {
        std::uint64_t first_free() const noexcept { return returned.empty() ? next : *returned.begin(); }

        std::uint64_t next = 0;            // no number from here on has been matched
        std::set<std::uint64_t> returned;  // lower numbers that are free again
        messages open;                     // matched or arrived, and not taken
    };
    struct tag_queue {
        std::list<receive> receives;
        position unmatched = receives.end();  // this one and all later ones have no message
        std::map<std::uint32_t, conversation> senders;
    };

    // These need the mutex.
    conversation& conversation_of(const operation_key& key) { return m_tags[key.tag].senders[key.partner]; }
    static std::uint32_t earliest_sender(const tag_queue& queue);
    static bool is_due(const message& m) noexcept;
    void match_receives(tag_queue& queue);
    void notify(const message& m);
    void clear_due(const operation_key& key) noexcept;

    mailbox& m_box;
    std::mutex m_mutex;
    std::map<std::uint16_t, tag_queue> m_tags;
    std::set<operation_key> m_due;
    std::atomic<bool> m_has_due{false};
    std::uint64_t m_receives = 0, m_arrivals = 0;
};

}  // namespace covey::detail::group_ops

#ifndef COVEY_COMPILED
#include <covey/group/impl/message_matcher.ipp>
#endif
