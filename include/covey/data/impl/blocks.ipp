#pragma once

#include <covey/call/crash.hpp>
#include <covey/data/detail/kernels.hpp>
#include <covey/data/detail/worker.hpp>
#include <covey/mesh/view.hpp>

#include <arrow/memory_pool.h>

#include <map>
#include <mutex>
#include <utility>

namespace covey::data::detail {

COVEY_INLINE bool is_transient(const error& e) noexcept {
    if (const auto* const crash = dynamic_cast<const crash_error*>(&e)) {
        if (crash->call_role() == crash_error::role::culprit) return false;
    }
    constexpr error_set transient{errc::peer_lost,  errc::link_lost,   errc::unreachable, errc::unknown_peer,
                                  errc::actor_lost, errc::object_lost, errc::shut_down};
    return transient.contains(e.code());
}

inline bool is_on_this_host(const task_context& here, peer_id other) {
    const std::shared_ptr<const mesh::view> view = service_host::of(here).calls().members();
    const member* const found = view->find(other);
    return found != nullptr && found->address().address == view->members.front().address().address;
}

/// Reads a fraction of a spilled block at a time, because the allocator of each thread that reads the disk keeps its largest buffer.
inline task<std::shared_ptr<arrow::Buffer>> copy_slice(const slice* part) {
    const auto offset = static_cast<std::size_t>(part->offset);
    const auto size = static_cast<std::size_t>(part->size);
    const std::size_t step = part->is_spilled ? std::max<std::size_t>(part->data.size_bytes() / 64, 64 << 10) : size;
    std::shared_ptr<arrow::Buffer> bytes;
    if (size > step) bytes = value_of(arrow::AllocateBuffer(part->size, block_pool()));
    for (std::size_t at = 0; at < size; at += step) {
        std::vector<std::uint8_t> some = co_await read_range(part->data, offset + at, std::min(step, size - at));
        if (bytes == nullptr) co_return arrow::Buffer::FromVector(std::move(some));
        std::ranges::copy(some, bytes->mutable_data() + at);
    }
    co_return bytes;
}

/// Combines the small pages of an ordered block. The batches have the same borders wherever the block was. With `copies_all`, none keeps
/// the rest of the first and last page alive, which would add up to more than a partition when there are many blocks.
inline std::vector<batch> combine_pages(const slice& part, std::vector<batch> pages, bool copies_all) {
    constexpr std::int64_t batch_bytes = 128 << 10;
    if (!part.is_ordered) return pages;
    const std::int64_t step = std::max<std::int64_t>(batch_bytes * std::ssize(pages) / part.size, 1);
    std::vector<batch> combined;
    for (std::int64_t at = 0; at < std::ssize(pages); at += step) {
        const std::vector<batch> some(pages.begin() + at, pages.begin() + std::min<std::int64_t>(at + step, std::ssize(pages)));
        combined.push_back(copies_all ? value_of(arrow::ConcatenateRecordBatches(some, arrow::system_memory_pool())) : concatenate(some));
    }
    return combined;
}

COVEY_INLINE task<std::vector<batch>> fetch_slice(slice part, schema_ptr schema, bool is_whole) {
    const auto offset = static_cast<std::size_t>(part.offset);
    const auto size = static_cast<std::size_t>(part.size);
    const task_context& here = co_await get_context();
    if (!part.is_spilled && (is_whole || size == part.data.size_bytes() || is_on_this_host(here, part.data.owner()))) {
        auto fetched = co_await part.data.get();
        const auto view = std::make_shared<const decltype(fetched)>(std::move(fetched));
        co_return combine_pages(part, decode_slice(part, schema, (*view)->subspan(offset, size), view), false);
    }
    const std::shared_ptr<arrow::Buffer> bytes = co_await copy_slice(&part);
    const bool is_most_of_block = 8 * size >= 7 * part.data.size_bytes();
    co_return combine_pages(part, decode_slice(part, schema, {bytes->data(), size}, bytes), !is_most_of_block);
}

COVEY_INLINE task<block> store_block(std::vector<batch> batches, ordering order, std::uint64_t seed, std::int64_t page_bytes) {
    encoded_block encoded = encode_block(std::move(batches), order, seed, page_bytes);
    block stored{.pages = std::move(encoded.pages), .index = std::move(encoded.index), .is_ordered = order.what != ordering::kind::none};
    stored.data = co_await put(std::move(encoded.memory));
    co_return stored;
}

COVEY_INLINE void check_same_columns(const arrow::Schema& expected, const arrow::Schema& found) {
    if (expected.Equals(found)) return;
    throw data_error("the rows of a dataset must all have the same columns, but some have (" + describe(expected) + ") and others (" +
                     describe(found) + "); make them agree with select, cast or as");
}

COVEY_INLINE scheduler& workers_of(const task_context& here) { return *service_host::of(here).calls().root_context().scheduler; }

struct handoff_table {
    static handoff_table& of_process() {
        static handoff_table table;
        return table;
    }

    std::mutex mutex;
    std::uint64_t last_token = 0;
    std::map<std::uint64_t, std::shared_ptr<void>> values;
};

COVEY_INLINE handoff::handoff(std::shared_ptr<void> value) {
    handoff_table& table = handoff_table::of_process();
    const std::lock_guard lock(table.mutex);
    m_token = ++table.last_token;
    table.values.emplace(m_token, std::move(value));
}

COVEY_INLINE handoff::~handoff() {
    const std::shared_ptr<void> value = find(m_token);  // destroyed without the lock
    handoff_table& table = handoff_table::of_process();
    const std::lock_guard lock(table.mutex);
    table.values.erase(m_token);
}

COVEY_INLINE std::shared_ptr<void> handoff::find(std::uint64_t token) {
    handoff_table& table = handoff_table::of_process();
    const std::lock_guard lock(table.mutex);
    return table.values.at(token);
}

}  // namespace covey::data::detail
