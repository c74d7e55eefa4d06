// One side of a protocol that delivers items once and in order over connections that break. No I/O.
//
// An item is kept until the other side has acknowledged it. A new connection repeats all that are kept, and the receiver skips those that
// it has had.
#pragma once

#include <peerd/attach/channel.hpp>

#include <covey/util/assert.hpp>

#include <deque>
#include <stdexcept>

namespace peerd {

class item_window {
public:
    static constexpr std::size_t max_bytes = std::size_t{512} << 10;

    /// The numbers of the next items on one connection.
    struct connection {
        std::optional<std::uint64_t> sent, received;
    };

    bool has_room() const noexcept { return m_kept_bytes < max_bytes; }
    /// Only a `closed` may be pushed without room.
    void push(channel_item item) {
        COVEY_ASSERT(has_room() || item.kind == channel_item::type::closed);
        m_kept_bytes += bytes_of(item);
        m_kept.push_back(std::move(item));
    }
    /// Returns the next item of the other side, if it has arrived.
    std::optional<channel_item> take() {
        if (m_arrived.empty()) return std::nullopt;
        channel_item first = std::move(m_arrived.front());
        m_arrived.pop_front();
        m_arrived_bytes -= bytes_of(first);
        m_unacknowledged_bytes += bytes_of(first);
        ++m_taken;
        return first;
    }
    void acknowledge_soon() noexcept { m_unacknowledged_bytes = max_bytes; }
    bool owes_acknowledgement() const noexcept { return m_unacknowledged_bytes >= max_bytes / 8; }

    /// Returns what to send next, if anything.
    std::optional<channel_item> next(connection& on) {
        if (!on.sent || *on.sent < m_first_kept) return channel_item{channel_item::type::position, on.sent.emplace(m_first_kept)};
        if (owes_acknowledgement()) {
            m_unacknowledged_bytes = 0;
            return channel_item{channel_item::type::acknowledged, m_taken};
        }
        if (*on.sent - m_first_kept == m_kept.size()) return std::nullopt;
        return m_kept[(*on.sent)++ - m_first_kept];
    }

    /// Throws std::runtime_error if the other side breaks the protocol.
    void receive(connection& on, channel_item item) {
        const std::uint64_t expected = m_taken + m_arrived.size();
        if (item.kind == channel_item::type::position) {
            require(item.number <= expected);
            on.received = item.number;
        } else if (item.kind == channel_item::type::acknowledged) {
            require(item.number <= m_first_kept + m_kept.size());
            for (; m_first_kept < item.number; ++m_first_kept, m_kept.pop_front()) m_kept_bytes -= bytes_of(m_kept.front());
        } else {
            require(on.received.has_value());
            if ((*on.received)++ != expected) return;
            require(m_arrived_bytes < max_bytes || (item.kind == channel_item::type::closed && !std::exchange(m_has_closed, true)));
            m_arrived_bytes += bytes_of(item);
            m_arrived.push_back(std::move(item));
        }
    }

private:
    /// Both sides must count alike.
    static std::size_t bytes_of(const channel_item& item) noexcept { return 64 + item.text.size(); }
    static void require(bool holds) {
        if (!holds) throw std::runtime_error("the other side of a channel has broken its protocol");
    }

    std::deque<channel_item> m_kept, m_arrived;
    std::uint64_t m_first_kept = 0, m_taken = 0;
    std::size_t m_kept_bytes = 0, m_arrived_bytes = 0, m_unacknowledged_bytes = 0;
    bool m_has_closed = false;
};

}  // namespace peerd
