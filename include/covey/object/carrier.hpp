// carrier: something faster than calls for the bytes of objects, where there is such a thing.
#pragma once

#include <covey/core/device_memory.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

namespace covey {

/// Reads the memory of other processes without their doing; `fabric::carry_objects` makes one. Large objects then come that way, and as ever where
/// it fails. What was read counts only if its owner says afterwards that he has kept it all the time, so this need not know when memory is used
/// for something else. Thread-safe.
class carrier {
public:
    virtual ~carrier() = default;

    /// Those with equal names can read from each other.
    virtual std::string name() const = 0;
    /// Smaller objects come sooner without it: it takes two calls beside the reading, where an answer can bring the bytes.
    virtual std::size_t least_bytes() const { return 0; }

    /// Memory that others can read now.
    struct shared {
        std::vector<std::byte> where;        ///< what others need to read it
        std::shared_ptr<const void> keeper;  ///< they can as long as this is there
    };
    /// Throws `error` where that is not possible.
    virtual shared share(std::span<std::byte> memory) = 0;
    /// The same of memory that the host cannot touch. Those that reach none throw.
    virtual shared share_device(const device_memory& memory);
    /// Fills `to` with what was shared, from its beginning. `keeper` is to be kept until nothing is written there any more, even if nobody awaits this
    /// by then. Throws `error`.
    virtual task<void> read(std::vector<std::byte> where, std::span<std::byte> to, std::shared_ptr<const void> keeper) = 0;

    /// Some of the shared bytes, and their destination.
    struct slice {
        std::uint64_t offset = 0;  ///< from the first shared byte
        std::span<std::byte> to;   ///< its size is that of the slice
    };
    /// Fills every slice, as `read` does. If `device` is not null, the slices lie in that memory, and it stays valid during the await.
    /// The default uses `read`, through a copy where necessary, and throws for a device.
    virtual task<void> read_slices(std::vector<std::byte> where, std::vector<slice> slices, const device_memory* device,
                                   std::shared_ptr<const void> keeper);

    /// That of this process; null: none.
    static std::shared_ptr<carrier> of_process();
    /// From now on objects of this process come by it; null: by each peer's default transport.
    static void set(std::shared_ptr<carrier> all);
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/object/impl/carrier.ipp>
#endif
