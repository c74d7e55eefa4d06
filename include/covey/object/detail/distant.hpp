// Bytes of objects that are not in the host's memory, as those on a GPU; and where the parts of an object go that come from another peer.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/object/carrier.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <memory>
#include <utility>

namespace covey::detail {

/// All bytes of an object where the host cannot touch them. Thread-safe.
class distant_content {
public:
    virtual ~distant_content() = default;

    /// Nothing of them is still on its way.
    virtual bool is_whole() const noexcept = 0;
    /// One part (see object_part), copied to the host, where it stays as long as the pointer. Waits for it where all of them are still on their way; empty: it
    /// does not come.
    virtual task<std::pair<bytes_view, std::shared_ptr<const void>>> read(std::size_t part) const = 0;
    /// Copies all of them to the host. Blocks.
    virtual void read_all(std::byte* to) const = 0;
    /// Lets others read some of them in place, once they have arrived. Throws `error` where that is not possible.
    virtual task<carrier::shared> share(std::shared_ptr<carrier> by, std::size_t first, std::size_t bytes) const = 0;
};

/// Where parts go that come over a link, several at a time and in any order.
class part_taker {
public:
    virtual ~part_taker() = default;

    struct room {
        std::byte* data = nullptr;
        std::shared_ptr<const void> keeper;  ///< of that memory
    };

    virtual bool has(std::size_t part) const noexcept = 0;
    /// For a part that is about to be written there.
    virtual room make_room(std::size_t part) = 0;
    /// Returns device memory that a carrier may write in place of rooms, and that keeps its bytes; null if there is none.
    virtual std::shared_ptr<const device_memory> expose(std::size_t /*first*/, std::size_t /*bytes*/) { return nullptr; }
    /// It is there. The room is empty if the part was written to exposed memory.
    virtual task<void> take(std::size_t part, room in) = 0;
    /// It is not, and a link may still write there, as long as that has the keeper.
    virtual void give_up() noexcept = 0;
};

}  // namespace covey::detail
