// The unit in which ranks exchange data, and its buffers.
#pragma once

#include <covey/group/detail/operation.hpp>

#include <algorithm>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <span>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::detail::group_ops {

/// Names an operation at one rank.
struct operation_key {
    /// A parcel for a `receiver` belongs to a message and goes to the inbox; one for a `sender` is a grant.
    enum class role : std::uint8_t { collective, sender, receiver };

    std::uint64_t number = 0;   ///< counts the collectives, the receives, or the sends to this partner
    std::uint32_t partner = 0;  ///< of a message
    std::uint16_t tag = 0;
    role is = role::collective;

    friend auto operator<=>(const operation_key&, const operation_key&) noexcept = default;
};

enum class parcel_kind : std::uint8_t {
    data,        ///< a fragment of a transfer
    credit,      ///< the receiver has consumed the transfer up to `offset`
    doorbell,    ///< there is news in shared memory
    padding,     ///< the rest of a ring is unused
    short_data,  ///< in a ring: data that is stored within its header
    // These two never leave their rank, and report on a fragment that was sent from the user's memory.
    arrived,
    declined  ///< RDMA failed, so it must be sent again
};

/// Sent as these 64 bytes, which have no padding. Ranks run the same program, so they agree on the layout.
struct parcel_header {
    std::uint64_t number = 0;   ///< with the next three, the key at the receiver; of a message, the parcel's number
    std::uint32_t partner = 0;  ///< 0 between ranks
    std::uint16_t tag = 0;
    operation_key::role is = operation_key::role::collective;
    parcel_kind kind = parcel_kind::data;
    operation of{};
    std::uint32_t step = 0;    ///< of the transfer
    std::uint32_t bytes = 0;   ///< that follow
    std::uint64_t offset = 0;  ///< within the transfer
    std::uint64_t total = 0;   ///< bytes of the transfer

    operation_key key() const noexcept { return {number, partner, tag, is}; }
    void address(const operation_key& to) noexcept {
        number = to.number;
        partner = to.partner;
        tag = to.tag;
        is = to.is;
    }
};
static_assert(sizeof(parcel_header) == 64 && std::has_unique_object_representations_v<parcel_header>);

/// Keeps a few large buffers, which malloc would return to the kernel after each use. Thread-safe.
class buffer_pool : public std::enable_shared_from_this<buffer_pool> {
    struct block {
        std::unique_ptr<std::byte[]> data;
        std::size_t capacity = 0;
    };

public:
    /// Uninitialized memory, aligned for any element. Movable.
    class buffer {
    public:
        buffer() noexcept = default;
        buffer(buffer&&) noexcept = default;
        buffer& operator=(buffer&& other) noexcept {
            std::swap(m_home, other.m_home);
            std::swap(m_block, other.m_block);
            return *this;
        }
        ~buffer() {
            if (m_home != nullptr) m_home->keep(std::move(m_block));
        }
        std::byte* data() const noexcept { return m_block.data.get(); }

    private:
        friend class buffer_pool;
        std::shared_ptr<buffer_pool> m_home;  // null: too small to keep
        block m_block;
    };

    buffer_pool() { m_free.reserve(max_blocks); }

    buffer take(std::size_t bytes) {
        buffer result;
        if (bytes >= min_bytes) {
            result.m_home = shared_from_this();
            const std::lock_guard lock(m_mutex);
            const auto fits = [bytes](const block& b) { return b.capacity >= bytes && b.capacity / 2 <= bytes; };
            if (const auto found = std::find_if(m_free.rbegin(), m_free.rend(), fits); found != m_free.rend()) {
                m_bytes -= found->capacity;
                result.m_block = std::move(*found);
                m_free.erase(std::next(found).base());
                return result;
            }
        }
        if (bytes != 0) result.m_block = {std::make_unique_for_overwrite<std::byte[]>(bytes), bytes};
        return result;
    }
    buffer copy(std::span<const std::byte> bytes) {
        buffer result = take(bytes.size());
        std::copy(bytes.begin(), bytes.end(), result.data());
        return result;
    }

private:
    static constexpr std::size_t min_bytes = 16 << 10, max_bytes = 16 << 20, max_blocks = 32;

    /// Drops the oldest blocks to make room.
    void keep(block b) noexcept {
        if (b.data == nullptr || b.capacity > max_bytes) return;
        const std::lock_guard lock(m_mutex);
        while (m_free.size() == max_blocks || m_bytes + b.capacity > max_bytes) {
            m_bytes -= m_free.front().capacity;
            m_free.erase(m_free.begin());
        }
        m_bytes += b.capacity;
        m_free.push_back(std::move(b));
    }

    std::mutex m_mutex;
    std::vector<block> m_free;
    std::size_t m_bytes = 0;
};

/// A parcel that waits for its operation.
struct parcel {
    parcel_header header;
    std::uint32_t from = 0;
    buffer_pool::buffer payload{};
};

}  // namespace covey::detail::group_ops
