#pragma once

#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/object/detail/arrival.hpp>
#include <covey/object/detail/object_state.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/impl/carried.ipp>
#include <covey/object/range.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/shield.hpp>

#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstring>
#include <exception>

namespace covey {

namespace detail {

struct byte_extent {
    std::uint64_t offset = 0, size = 0;
};

/// Returns the ranges one after the other, or fewer bytes if this peer does not have them.
inline task<std::vector<std::uint8_t>> copy_ranges(object_id id, std::vector<byte_extent> ranges) {
    std::vector<std::uint8_t> bytes;
    const task_context& here = co_await get_context();
    const std::shared_ptr<object_state> object = objects::of(calls_of(here))->find(id);
    std::uint64_t total = 0;
    for (const byte_extent& each : ranges) {
        if (object == nullptr || each.offset > object->bytes() || each.size > object->bytes() - each.offset) co_return bytes;
        total += each.size;
    }
    const std::shared_ptr<const spilled_content> spilled = object != nullptr ? object->only_on_disk() : nullptr;
    if (spilled != nullptr && spilled->sector_checksums != nullptr) {
        co_await blocking([&] {
            for (const byte_extent& each : ranges) {
                std::vector<std::uint8_t> some = spilled->bytes->read_range(each.offset, each.size, *spilled->sector_checksums);
                if (bytes.empty()) bytes.swap(some);
                bytes.insert(bytes.end(), some.begin(), some.end());
            }
        });
        co_return bytes;
    }
    bytes.reserve(total);
    std::pair<bytes_view, std::shared_ptr<const void>> part;
    std::size_t index = SIZE_MAX;
    for (const byte_extent& each : ranges) {
        for (std::size_t at = each.offset; at < each.offset + each.size;) {
            if (index != at / object_part::most_bytes) {
                if (!bytes.empty()) co_await schedule();  // control work must not hold its thread
                index = at / object_part::most_bytes;
                part = co_await object->part(index);
            }
            const std::size_t first = at % object_part::most_bytes;
            if (part.first.size() <= first) co_return bytes;
            const auto* const from = reinterpret_cast<const std::uint8_t*>(part.first.data()) + first;
            const std::size_t size = std::min<std::size_t>(part.first.size() - first, each.offset + each.size - at);
            bytes.insert(bytes.end(), from, from + size);
            at += size;
        }
    }
    co_return bytes;
}

/// Asks this peer if it has the object, and else the owner. Returns fewer bytes if that peer does not have them, or is out of reach.
inline task<std::vector<std::uint8_t>> fetch_ranges(const object_state* object, std::vector<byte_extent> ranges) {
    try {
        if (object->is_here()) co_return co_await copy_ranges(object->id(), std::move(ranges));
        co_return co_await remote(on(object->id().owner), control_fn<copy_ranges>(), object->id(), std::move(ranges));
    } catch (const error& e) {
        if (!is_out_of_reach(e)) throw;
    }
    co_return std::vector<std::uint8_t>();
}

inline void check_range(const char* operation, const object_state* object, std::size_t offset, std::size_t size) {
    const std::size_t all = object != nullptr ? object->bytes() : 0;
    if (object != nullptr && offset <= all && size <= all - offset) return;
    throw error(errc::bad_argument, concat({operation, ": ", size, " bytes at ", offset, " are outside an object of ", all, " bytes"}));
}

/// Neighbouring ranges that take one loan or one call. It is emptied when they have been filled.
using range_batch = std::vector<carrier::slice>;

inline std::vector<range_batch> batches_of(std::vector<object_range> ranges) {
    constexpr std::size_t max_slices = 256;
    std::ranges::sort(ranges, {}, &object_range::offset);
    std::vector<range_batch> batches;
    std::size_t room = 0;
    for (object_range rest : ranges) {
        while (!rest.to.empty()) {
            const bool fits = room != 0 && batches.back().size() < max_slices && rest.offset >= batches.back().front().offset &&
                              rest.offset - batches.back().front().offset + room <= carried_run::max_bytes;
            if (!fits) {
                batches.emplace_back();
                room = carried_run::min_bytes;
            }
            const std::size_t size = std::min(room, rest.to.size());
            batches.back().push_back({rest.offset, rest.to.first(size)});
            rest = {rest.offset + size, rest.to.subspan(size)};
            room -= size;
        }
    }
    return batches;
}

inline task<void> carry_batch(const carried_reads* from, range_batch* batch) {
    co_await from->read(*batch, nullptr, nullptr);
    batch->clear();
}

/// Leaves the batches that the carrier or the owner fails to deliver.
inline task<void> carry_batches(const object_state* object, std::span<range_batch> batches, std::size_t total) {
    call_service& calls = calls_of(co_await get_context());
    const std::shared_ptr<carrier> by = carrier_for(calls, total);
    if (by == nullptr) co_return;
    carried_reads from{calls, *by, object->id().owner, object->id()};
    std::exception_ptr failure;
    try {
        const auto read = [&](std::size_t i) { return carry_batch(&from, &batches[i]); };
        co_await for_indices(batches.size(), carried_run::at_once, read);
        rdma_service::of(calls).count_read(total);
    } catch (const carrier_failure& e) {
        rdma_service::of(calls).count_fallback(e.reason, e.what());
    } catch (const error& e) {
        if (!is_out_of_reach(e) && e.code() != errc::object_lost) failure = std::current_exception();
    } catch (...) {
        failure = std::current_exception();
    }
    co_await shield(from.writes.wait());
    if (failure != nullptr) std::rethrow_exception(failure);
}

/// Does nothing once another batch has failed to come.
inline task<void> fetch_batch(const object_state* object, range_batch* batch, std::atomic<bool>* has_failed) {
    if (batch->empty() || *has_failed) co_return;
    std::vector<byte_extent> ranges;
    std::size_t total = 0;
    for (const carrier::slice& each : *batch) total += ranges.emplace_back(byte_extent{each.offset, each.to.size()}).size;
    const std::vector<std::uint8_t> bytes = co_await fetch_ranges(object, std::move(ranges));
    if (bytes.size() != total) {
        *has_failed = true;
        co_return;
    }
    const std::uint8_t* from = bytes.data();
    for (const carrier::slice& each : std::exchange(*batch, {})) {
        std::memcpy(each.to.data(), from, each.to.size());
        from += each.to.size();
    }
}

COVEY_INLINE task<void> read_ranges(std::shared_ptr<object_state> object, std::vector<object_range> ranges) {
    check_range("read_ranges", object.get(), 0, 0);
    std::size_t total = 0;
    for (const object_range& each : ranges) {
        check_range("read_ranges", object.get(), each.offset, each.to.size());
        total += each.to.size();
    }
    std::vector<range_batch> batches = batches_of(std::move(ranges));
    if (object->here() == nullptr) {
        call_service& calls = calls_of(co_await get_context());
        const std::int32_t neighbour = calls.process_of(object->id().owner);
        if (object->is_here() || neighbour == 0 || neighbour == ::getpid()) {  // or else `get` maps the owner's memory
            if (!object->is_here()) co_await carry_batches(object.get(), batches, total);
            std::atomic<bool> has_failed{false};
            const auto fetch = [&](std::size_t i) { return fetch_batch(object.get(), &batches[i], &has_failed); };
            co_await for_indices(batches.size(), carried_run::at_once, fetch);
        }
    }
    std::erase_if(batches, [](const range_batch& each) { return each.empty(); });
    if (batches.empty()) co_return;
    const std::shared_ptr<const content> all = co_await object_state::get(object);  // finds a replica or a successor, or recomputes it
    for (const range_batch& batch : batches) {
        if (&batch != &batches.front()) co_await schedule();
        for (const carrier::slice& each : batch) std::memcpy(each.to.data(), all->bytes().data() + each.offset, each.to.size());
    }
}

}  // namespace detail

COVEY_INLINE task<bool> spill(byte_object data) {
    if (!data) co_return false;
    co_return co_await blocking([&data] { return data.state()->spill(true) != 0; });
}

COVEY_INLINE task<std::vector<std::uint8_t>> read_range(byte_object data, std::size_t offset, std::size_t size) {
    detail::check_range("read_range", data.state().get(), offset, size);
    std::vector<detail::byte_extent> ranges{{offset, size}};
    std::vector<std::uint8_t> bytes = co_await detail::fetch_ranges(data.state().get(), std::move(ranges));
    if (bytes.size() == size) co_return bytes;

    const auto all = co_await data.get();  // finds a replica or a successor, or recomputes the object
    const auto wanted = all->subspan(offset, size);
    bytes.assign(wanted.begin(), wanted.end());
    co_return bytes;
}

}  // namespace covey
