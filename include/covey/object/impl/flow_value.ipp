#pragma once

#include <covey/object/detail/flow_value.hpp>
#include <covey/object/detail/residents.hpp>
#include <covey/object/detail/spill.hpp>
#include <covey/object/impl/checksum.hpp>
#include <covey/object/impl/decoded_values.hpp>
#include <covey/object/wait.hpp>
#include <covey/task/when_all.hpp>

#include <cstdlib>
#include <mutex>

namespace covey::detail {

COVEY_INLINE flow_value make_flow_value(flow_value::kind is, function_ref<void(byte_buffer&)> encode) {
    constexpr std::size_t max_spare = 4096;
    static thread_local byte_buffer spare;
    const writing_handles inner;
    byte_buffer out = std::move(spare);  // `encode` may come here again
    encode(out);
    flow_value result{is, std::string(as_text(out)), {}};
    for (std::shared_ptr<object_state>& each : inner.written()) result.objects.push_back({std::move(each)});
    out.clear();
    if (out.capacity() <= max_spare) spare = std::move(out);
    return result;
}

COVEY_INLINE flow_value flow_value_of(std::shared_ptr<object_state> object) {
    if (object == nullptr)
        throw error(errc::bad_argument, "an argument is an empty object handle: it was default-constructed, released or moved from");
    flow_value value{.is = flow_value::kind::object};
    value.objects.push_back({std::move(object)});
    return value;
}

COVEY_INLINE task<std::vector<lost_input>> flow_reader::fetch_some(std::vector<std::size_t> positions) {
    std::vector<lost_input> lost;
    for (const std::size_t at : positions) {
        try {
            m_contents[at] = co_await get_content(m_values[at].objects.front().state);
        } catch (const error& e) {
            if (e.code() != errc::object_lost && !is_out_of_reach(e)) throw;
            lost.push_back({at, std::string(without_code(e.code(), e.what()))});
        }
    }
    co_return lost;
}

COVEY_INLINE std::size_t flow_reader::end_of(std::size_t at) const {
    for (std::uint64_t left = 1; left != 0 && at < m_values.size(); --left, ++at) {
        if (m_values[at].is == flow_value::kind::list) left += wire::decode<std::uint64_t>(as_bytes_view(m_values[at].bytes));
    }
    return at;
}

COVEY_INLINE std::shared_ptr<const void> flow_reader::decode_once(std::size_t at,
                                                                  function_ref<std::shared_ptr<const void>()> decode) const {
    decoded_value& slot = *m_decoded[at];
    // A kept value must not keep other objects alive.
    if (m_contents[at] != nullptr && !m_contents[at]->inner.empty()) return decode();
    const std::lock_guard lock(slot.mutex);
    if (slot.value == nullptr) slot.value = decode();
    slot.is_set = true;
    return slot.value;
}

COVEY_INLINE task<std::vector<lost_input>> flow_reader::fetch(std::uint64_t shared) {
    call_service& calls = calls_of(co_await get_context());
    if (shared != 0) m_decoded.resize(m_values.size());
    m_contents.resize(m_values.size());
    std::vector<std::vector<std::size_t>> lanes;
    for (std::size_t at = 0, count = 0, next_parameter = 0; at < m_values.size(); ++at) {
        const bool is_shared = at == next_parameter && shared % 2 != 0;
        if (at == next_parameter) {
            next_parameter = end_of(at);
            shared /= 2;
        }
        if (m_values[at].is != flow_value::kind::object) continue;
        if (m_values[at].objects.size() != 1 || m_values[at].objects.front().state == nullptr)
            throw error(errc::bad_message, "a dataflow value lacks its object");
        if (is_shared) m_decoded[at] = calls.part<decoded_values>().slot_for(m_values[at].objects.front().state);
        if (is_shared && m_decoded[at] != nullptr && m_decoded[at]->is_set) continue;
        if (count < objects_at_once) lanes.emplace_back();
        lanes[count++ % objects_at_once].push_back(at);
    }
    std::vector<lost_input> lost;
    if (lanes.empty()) co_return lost;
    std::vector<task<std::vector<lost_input>>> fetches;
    fetches.reserve(lanes.size());
    for (std::vector<std::size_t>& lane : lanes) fetches.push_back(fetch_some(std::move(lane)));
    const auto lost_by_lane = co_await when_all(std::move(fetches));
    for (const std::vector<lost_input>& some : lost_by_lane) lost.insert(lost.end(), some.begin(), some.end());
    co_return lost;
}

COVEY_INLINE task<flow_value> keep_inline(flow_value value) { co_return value; }

/// glibc keeps free memory up to twice the largest block that was freed, unless the program has set its own thresholds. A call frees
/// several values of one size, so their pages would return to the kernel after every call.
inline void raise_malloc_thresholds() noexcept {
    static std::once_flag raised;
    std::call_once(raised, [] {
        void* volatile untouched = std::malloc(std::size_t{16} << 20);
        std::free(untouched);
    });
}

COVEY_INLINE std::uint64_t digest_of(bytes_view bytes) noexcept { return checksum_of(bytes) | 1U; }

COVEY_INLINE task<flow_value> store_bytes(bytes_view bytes, inner_objects inner, std::uint64_t digest) {
    raise_malloc_thresholds();
    flow_value result = flow_value_of(co_await put_bytes(bytes, std::move(inner)));
    result.digest = digest;
    co_return result;
}

COVEY_INLINE task<flow_value> store_flat(byte_buffer head, bytes_view body, std::shared_ptr<const void> value) {
    if (head.size() + body.size() <= inline_result_max) co_return flow_value{.bytes = std::string(as_text(head)).append(as_text(body))};
    raise_malloc_thresholds();
    object_memory memory = co_await take_memory(head.size() + body.size());
    // Readers here use `value`, so the copy must not push that out of the caches. It needs whole lines.
    const std::size_t lead = std::min(body.size(), (copied_line_bytes - head.size() % copied_line_bytes) % copied_line_bytes);
    head.append(body.first(lead));
    body = body.subspan(lead);
    memory.back(head.size());
    std::uint64_t digest = copy_with_checksum(memory.data, head);
    for (std::size_t at = 0; at < body.size(); at += object_memory::step) {
        if (at != 0) co_await schedule();  // others run in between
        const bytes_view part = body.subspan(at, std::min(object_memory::step, body.size() - at));
        memory.back(head.size() + at + part.size());
        digest = hash_combine(digest, copy_with_checksum(memory.data + head.size() + at, part));
    }
    flow_value result = flow_value_of(co_await put_memory(std::move(memory)));
    result.digest = digest | 1U;
    if (const auto slot = calls_of(co_await get_context()).part<decoded_values>().slot_for(result.objects.front().state)) {
        slot->value = std::move(value);  // nobody else knows the object yet
        slot->is_set = true;
    }
    co_return result;
}

COVEY_INLINE task<flow_value> store_if_large(encoded_value value) {
    if (value.bytes.size() > inline_result_max) co_return co_await store_bytes(value.bytes, std::move(value.inner), digest_of(value.bytes));
    flow_value small{.bytes = std::string(as_text(value.bytes))};
    for (std::shared_ptr<object_state>& each : value.inner) small.objects.push_back({std::move(each)});
    co_return small;
}

}  // namespace covey::detail
