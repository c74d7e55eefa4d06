// The bytes of an object, which do not change any more.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/object/detail/inner_objects.hpp>
#include <covey/object/detail/store.hpp>

#include <cstddef>
#include <memory>
#include <optional>
#include <utility>

namespace covey::detail {

/// Smaller objects travel with the message that asks for them.
inline constexpr std::size_t small_object_max = std::size_t{64} * 1024;

/// Room for the bytes of an object, to be written before anybody else sees it. Not initialised, and aligned for anything.
struct object_memory {
    std::byte* data = nullptr;
    std::size_t bytes = 0;
    std::shared_ptr<const void> keeper;
    const block* in_store = nullptr;  ///< null: others cannot map it

    /// Returns ordinary memory for a small object, or nothing if it belongs in the store, where it can be spilled. Small objects get a
    /// sixteenth of the budget this way, except that those which are smaller than their bookkeeping always do. Throws std::bad_alloc.
    static std::optional<object_memory> take_from_heap(std::size_t bytes);
    /// New pages take a second for each GiB, so they are asked for in steps: before its first n bytes are written.
    void back(std::size_t n) const {
        if (in_store != nullptr) in_store->back(n);
    }
    /// So much at a time is done in less than two milliseconds, whether pages are new or not.
    static constexpr std::size_t step = std::size_t{1} << 20;
    static object_memory of(std::shared_ptr<const block> all, std::size_t bytes) noexcept {
        const block* const where = all.get();
        return {where->data(), bytes, std::move(all), where};
    }
};

class content {
public:
    explicit content(object_memory m, inner_objects objects = {}) noexcept : memory(std::move(m)), inner(std::move(objects)) {}

    object_memory memory;
    /// They stay as long as this.
    inner_objects inner;
    /// It has no bytes, and is not handed over: what its keeper keeps is of use at this peer only, and others have handles of it to say where.
    bool is_bound = false;

    bytes_view bytes() const noexcept { return {memory.data, memory.bytes}; }
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/content.ipp>
#endif
