#pragma once

#include <covey/call/crash.hpp>
#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/worker.hpp>
#include <covey/mesh/view.hpp>

#include <map>
#include <mutex>
#include <utility>

namespace covey::data::detail {

COVEY_INLINE bool is_transient(const error& e) noexcept {
    if (const auto* const crash = dynamic_cast<const crash_error*>(&e)) {
        if (crash->call_role() == crash_error::role::culprit || crash->call_role() == crash_error::role::sent_pointer) return false;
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

inline task<std::vector<std::uint8_t>> copy_slice(const slice* part) {
    auto offset = static_cast<std::size_t>(part->offset);
    const auto size = static_cast<std::size_t>(part->size);
    if (part->pieces.empty()) co_return co_await read_range(part->data, offset, size);
    std::vector<std::uint8_t> bytes;
    bytes.reserve(size);
    for (const byte_object& piece : part->pieces) {
        const std::vector<std::uint8_t> some =
            co_await read_range(piece, offset, std::min(piece.size_bytes() - offset, size - bytes.size()));
        bytes.insert(bytes.end(), some.begin(), some.end());
        offset = 0;
    }
    co_return bytes;
}

COVEY_INLINE task<std::vector<batch>> fetch_slice(slice part, schema_ptr schema, bool is_whole) {
    const auto offset = static_cast<std::size_t>(part.offset);
    const auto size = static_cast<std::size_t>(part.size);
    const task_context& here = co_await get_context();
    if (!part.is_spilled && (is_whole || size == part.data.size_bytes() || is_on_this_host(here, part.data.owner()))) {
        auto fetched = co_await part.data.get();
        const auto view = std::make_shared<const decltype(fetched)>(std::move(fetched));
        co_return decode_slice(part, schema, (*view)->subspan(offset, size), view);
    }
    std::vector<std::uint8_t> copied = co_await copy_slice(&part);
    const auto bytes = std::make_shared<const std::vector<std::uint8_t>>(std::move(copied));
    std::vector<batch> batches = decode_slice(part, schema, *bytes, bytes);
    std::int64_t wanted_bytes = 0;
    for (const batch& each : batches) wanted_bytes += bytes_of(*each);
    if (8 * wanted_bytes >= 7 * part.size) co_return batches;
    // The rest of the first and last page would add up to more than the partition, when there are many blocks.
    co_return std::vector<batch>(1, value_of(arrow::ConcatenateRecordBatches(batches)));
}

COVEY_INLINE task<block> store_encoded(encoded_block encoded) {
    block stored{.pages = std::move(encoded.pages), .index = std::move(encoded.index)};
    stored.data = co_await put(std::move(encoded.memory));
    co_return stored;
}

COVEY_INLINE task<block> store_block(std::vector<batch> batches, ordering order, std::uint64_t seed, std::int64_t page_bytes) {
    co_return co_await store_encoded(encode_block(std::move(batches), order, seed, page_bytes));
}

COVEY_INLINE task<block> spill_encoded(encoded_block encoded, bool is_shuffled) {
    // The object store reads a spilled object back a MiB at a time, which is far more than one partition needs of a small block.
    constexpr std::size_t disk_read_bytes = 1 << 20;
    constexpr std::size_t spilled_bytes_min = 64 << 10;
    constexpr std::size_t pieces_max = 64;
    const std::size_t size = encoded.memory.size();
    const std::size_t piece_bytes = std::max<std::size_t>(size / pieces_max / spilled_bytes_min, 1) * spilled_bytes_min;
    if (!is_shuffled || piece_bytes >= disk_read_bytes || size < 2 * piece_bytes) {
        block whole = co_await store_encoded(std::move(encoded));
        whole.is_spilled = co_await spill(whole.data);
        co_return whole;
    }
    block stored{.is_spilled = true, .pages = std::move(encoded.pages), .index = std::move(encoded.index)};
    for (std::size_t at = 0; at < size;) {
        buffer<std::uint8_t> memory = allocate<std::uint8_t>(size - at < 2 * piece_bytes ? size - at : piece_bytes);
        std::copy_n(encoded.memory.data() + at, memory.size(), memory.data());
        at += memory.size();
        byte_object piece = co_await put(std::move(memory));
        co_await spill(piece);
        stored.pieces.push_back(std::move(piece));
    }
    stored.data = stored.pieces.front();
    co_return stored;
}

COVEY_INLINE void check_same_columns(const arrow::Schema& expected, const arrow::Schema& found) {
    if (expected.Equals(found)) return;
    throw data_error("the rows of a dataset must all have the same columns, but some have (" + describe(expected) + ") and others (" +
                     describe(found) + "); make them agree with select or as");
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
