// Collectives on serialized values, whose sizes may differ between ranks.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/group/detail/operation.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/schema.hpp>

#include <cstddef>
#include <cstdint>
#include <span>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::detail {

class group_state;

/// One rank's arguments, without their types.
struct value_request {
    collective what = collective::broadcast;
    std::uint32_t root = 0;
    std::uint64_t schema = 0;

    const void* source = nullptr;  ///< read only during `exchange_values`
    std::size_t source_count = 1;
    void (*encode)(byte_buffer& out, const void* source, std::size_t index) = nullptr;

    void* target = nullptr;  ///< must stay valid until the operation has ended
    void (*decode)(void* target, std::span<const bytes_view> values) = nullptr;
};

/// Serializes this rank's values and takes two places in the order of collectives, both at once. The task exchanges the sizes and then
/// the bytes, and assigns the target if this rank has a result. A value that cannot be serialized or read breaks the group.
task<void> exchange_values(group_state& group, const value_request& request);

/// `Source` and `Target` are each T, or std::vector<T> with a value for each rank.
template <class T, class Source, class Target>
value_request request_for_values(collective what, const Source& source, Target& target, std::uint32_t root) {
    value_request request{.what = what, .root = root, .schema = wire::type_schema<T>(), .source = &source, .target = &target};
    if constexpr (std::is_same_v<Source, T>) {
        request.encode = [](byte_buffer& out, const void* from, std::size_t) { wire::encode<T>(out, *static_cast<const T*>(from)); };
    } else {
        request.source_count = source.size();
        request.encode = [](byte_buffer& out, const void* from, std::size_t i) {
            wire::encode<T>(out, (*static_cast<const Source*>(from))[i]);
        };
    }
    request.decode = [](void* into, std::span<const bytes_view> values) {
        if constexpr (std::is_same_v<Target, T>) {
            *static_cast<T*>(into) = wire::decode<T>(values.front());
        } else {
            Target all;
            all.reserve(values.size());
            for (const bytes_view each : values) all.push_back(wire::decode<T>(each));
            *static_cast<Target*>(into) = std::move(all);
        }
    };
    return request;
}

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/group/impl/values.ipp>
#endif
