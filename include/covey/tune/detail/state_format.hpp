// A trial's state as bytes: a version, the hash of its type, and its wire encoding.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/schema.hpp>

#include <optional>
#include <string>
#include <vector>

namespace covey::tune::detail {

using state_bytes = std::vector<std::byte>;
inline constexpr std::uint8_t state_version = 1;

/// Returns the encoded value. Throws study_error for a newer version and errc::bad_argument for another type.
bytes_view state_payload(bytes_view stored, std::uint64_t schema);
/// Returns nothing for an empty key. Throws study_error if the checkpoint is missing.
task<std::optional<state_bytes>> read_state(std::string location, std::string key);

template <class State>
state_bytes encode_state(const State& state) {
    byte_buffer out;
    byte_writer header(out);
    header.number(state_version);
    header.number(wire::type_schema<State>());
    wire::encode(out, state);
    return {out.data(), out.data() + out.size()};
}

template <class State>
task<bool> load_state(task<std::optional<state_bytes>> reading, State* state) {
    const std::optional<state_bytes> stored = co_await std::move(reading);
    if (stored) wire::decode_into(state_payload(*stored, wire::type_schema<State>()), *state);
    co_return stored.has_value();
}

}  // namespace covey::tune::detail
