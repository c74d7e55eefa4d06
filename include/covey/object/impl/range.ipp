#pragma once

#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/object/detail/arrival.hpp>
#include <covey/object/detail/object_state.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/range.hpp>
#include <covey/sched/blocking.hpp>

#include <algorithm>

namespace covey {

namespace detail {

/// Returns fewer bytes than requested if this peer does not have them.
inline task<std::vector<std::uint8_t>> copy_range(object_id id, std::uint64_t offset, std::uint64_t size) {
    std::vector<std::uint8_t> bytes;
    const task_context& here = co_await get_context();
    const std::shared_ptr<object_state> object = objects::of(calls_of(here))->find(id);
    if (object == nullptr || offset > object->bytes() || size > object->bytes() - offset) co_return bytes;
    const std::shared_ptr<const spilled_content> spilled = object->only_on_disk();
    if (spilled != nullptr && spilled->sector_checksums != nullptr) {
        auto read = [&] { bytes = spilled->bytes->read_range(offset, size, *spilled->sector_checksums); };
        co_await blocking(read);
        co_return bytes;
    }
    bytes.reserve(size);
    while (bytes.size() < size) {
        if (!bytes.empty()) co_await schedule();  // control work must not hold its thread
        const std::size_t at = offset + bytes.size();
        const auto part = co_await object->part(at / object_part::most_bytes);
        const std::size_t first = at % object_part::most_bytes;
        if (part.first.size() <= first) break;
        const auto* const from = reinterpret_cast<const std::uint8_t*>(part.first.data()) + first;
        bytes.insert(bytes.end(), from, from + std::min<std::size_t>(part.first.size() - first, size - bytes.size()));
    }
    co_return bytes;
}

}  // namespace detail

COVEY_INLINE task<bool> spill(byte_object data) {
    if (!data) co_return false;
    auto write = [&data] { return data.state()->spill(true) != 0; };
    co_return co_await blocking(write);
}

COVEY_INLINE task<std::vector<std::uint8_t>> read_range(byte_object data, std::size_t offset, std::size_t size) {
    if (!data || offset > data.size_bytes() || size > data.size_bytes() - offset) {
        throw error(errc::bad_argument, detail::concat({"read_range: ", size, " bytes at ", offset, " are outside an object of ",
                                                        data.size_bytes(), " bytes"}));
    }
    const detail::object_id id = data.state()->id();
    std::vector<std::uint8_t> bytes;
    try {
        if (data.is_here()) {
            bytes = co_await detail::copy_range(id, offset, size);
        } else {
            bytes = co_await remote(on(data.owner()), control_fn<detail::copy_range>(), id, offset, size);
        }
    } catch (const error& e) {
        if (!detail::is_out_of_reach(e)) throw;
    }
    if (bytes.size() == size) co_return bytes;

    const auto all = co_await data.get();  // finds a replica or a successor, or recomputes the object
    const auto wanted = all->subspan(offset, size);
    bytes.assign(wanted.begin(), wanted.end());
    co_return bytes;
}

}  // namespace covey
