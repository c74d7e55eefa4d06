// How a stream is paced: the reader grants credit, in items and bytes, and the writer spends it. State machines, no I/O.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

namespace covey::detail {

/// What may be sent: so many items, of so many bytes together.
struct stream_credit {
    std::uint32_t items = 0;
    std::uint64_t bytes = 0;

    /// What a reader of this library grants first: about what a link takes without being written twice.
    static constexpr std::uint32_t items_usual = 64;
    static constexpr std::uint64_t bytes_usual = 256 * 1024;
    /// Nobody may hold more than this.
    static constexpr std::uint32_t items_max = 1024 * items_usual;
    static constexpr std::uint64_t bytes_max = 256 * bytes_usual;

    friend bool operator==(const stream_credit&, const stream_credit&) = default;
};

/// The writer's side. An item may be sent while both credits are positive, and then whatever its size, so that any item can be
/// sent at all; the bytes that it takes too many are owed by the items after it.
class credit_account {
public:
    /// False: it would be more than anybody may hold, and nothing was added. What pays a debt may be larger than that.
    [[nodiscard]] bool grant(stream_credit more) noexcept {
        constexpr std::uint64_t at_once_max = std::uint64_t{1} << 40;  // so that no sum overflows
        if (more.items > stream_credit::items_max - m_items || more.bytes > at_once_max) return false;
        if (m_bytes + static_cast<std::int64_t>(more.bytes) > static_cast<std::int64_t>(stream_credit::bytes_max)) return false;
        m_items += more.items;
        m_bytes += static_cast<std::int64_t>(more.bytes);
        return true;
    }
    bool may_send() const noexcept { return m_items > 0 && m_bytes > 0; }
    /// Precondition: may_send().
    void spend(std::size_t bytes) noexcept {
        --m_items;
        m_bytes -= static_cast<std::int64_t>(bytes);
    }

private:
    std::uint32_t m_items = 0;
    std::int64_t m_bytes = 0;
};

/// The reader's side: keeps what has arrived and is not consumed within a window, and grants again what was consumed when that is
/// half of it, in items or in bytes. So the writer never waits for credit while the reader waits for items: whichever credit the
/// writer has used up, at least half of that has been consumed by then.
class credit_window {
public:
    /// Grants `whole` at the beginning; the caller tells the writer.
    explicit credit_window(stream_credit whole) noexcept : m_whole(whole) {
        static_cast<void>(m_granted.grant(whole));  // a window is within the bounds
    }

    /// False: the writer had no credit for it.
    [[nodiscard]] bool arrived(std::size_t bytes) noexcept {
        if (!m_granted.may_send()) return false;
        m_granted.spend(bytes);
        return true;
    }
    /// An item that had arrived is no longer kept. Returns what to grant now; no items: nothing yet.
    stream_credit consumed(std::size_t bytes) noexcept {
        m_consumed.items += 1;
        m_consumed.bytes += bytes;
        if (2 * m_consumed.items < m_whole.items && 2 * m_consumed.bytes < m_whole.bytes) return {};
        const stream_credit again = m_consumed;
        m_consumed = {};
        // Not refused: it brings back what was spent, so there is never more than the whole.
        static_cast<void>(m_granted.grant(again));
        return again;
    }
    /// Doubles the part of the window that `renewal`, the last result of `consumed`, had half used. Returns what to grant in its place.
    stream_credit widen(stream_credit renewal, stream_credit limit) noexcept {
        stream_credit more;
        if (2 * renewal.items >= m_whole.items && m_whole.items < limit.items)
            more.items = std::min(m_whole.items, limit.items - m_whole.items);
        if (2 * renewal.bytes >= m_whole.bytes && m_whole.bytes < limit.bytes)
            more.bytes = std::min(m_whole.bytes, limit.bytes - m_whole.bytes);
        if (!m_granted.grant(more)) return renewal;
        m_whole = {m_whole.items + more.items, m_whole.bytes + more.bytes};
        return {renewal.items + more.items, renewal.bytes + more.bytes};
    }
    stream_credit size() const noexcept { return m_whole; }

private:
    stream_credit m_whole;
    credit_account m_granted;  // as the writer has it, but for what is on its way
    stream_credit m_consumed;  // and not granted again
};

}  // namespace covey::detail
