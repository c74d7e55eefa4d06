#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/hash.hpp>
#include <covey/rl/detail/learner_state.hpp>
#include <covey/wire/codec.hpp>

#include <tuple>

namespace covey::rl::detail {

constexpr std::string_view state_magic = "CVRL";

/// Returns the fields of format 1.
template <class State>
auto first_fields(State& of) {
    return std::tie(of.algorithm, of.spaces, of.steps, of.gradient_steps, of.shapes, of.parameters, of.first_moments, of.second_moments,
                    of.target_parameters, of.replay);
}

template <class... Fields>
void decode_fields(bytes_view body, std::tuple<Fields&...> into) {
    into = wire::decode<std::tuple<Fields...>>(body);
}

std::vector<std::byte> encode_state(const learner_state& state) {
    byte_buffer body;
    std::apply([&body](const auto&... each) { (wire::encode(body, each), ...); }, first_fields(state));
    if (state.inputs) wire::encode(body, state.inputs);
    byte_buffer header;
    byte_writer writer(header);
    writer.raw(as_bytes_view(state_magic));
    writer.number(std::uint32_t{state.inputs ? 2U : 1U});
    writer.number(fnv1a(as_text(body.view())));
    std::vector<std::byte> bytes(header.size() + body.size());
    std::memcpy(bytes.data(), header.data(), header.size());
    std::memcpy(bytes.data() + header.size(), body.data(), body.size());
    return bytes;
}

learner_state decode_state(std::span<const std::byte> bytes) {
    if (!as_text(bytes).starts_with(state_magic)) throw error(errc::bad_message, "restore: these bytes are not a saved learner");
    byte_reader reader(bytes.subspan(state_magic.size()));
    const auto format = reader.number<std::uint32_t>();
    if (format != 1 && format != 2)
        throw error(errc::bad_message, "restore: the learner was saved in format " + std::to_string(format) + "; use a newer covey");
    const auto checksum = reader.number<std::uint64_t>();
    const bytes_view body = reader.raw(reader.left());
    if (fnv1a(as_text(body)) != checksum) throw error(errc::bad_message, "restore: the saved learner is damaged; use an earlier one");
    learner_state state;
    try {
        if (format == 1) decode_fields(body, first_fields(state));
        if (format == 2) state = wire::decode<learner_state>(body);
    } catch (const error& cause) {
        throw error(errc::bad_message, "restore: the saved learner is not valid in format " + std::to_string(format) + ": " + cause.what());
    }
    return state;
}

}  // namespace covey::rl::detail
