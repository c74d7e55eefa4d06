#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/hash.hpp>
#include <covey/rl/detail/learner_state.hpp>
#include <covey/wire/codec.hpp>

#include <tuple>

namespace covey::rl::detail {

constexpr std::string_view state_magic = "CVRL";
constexpr std::uint32_t state_format = 2;

/// Format 1 has no `inputs`.
inline learner_state decode_first_format(bytes_view body) {
    learner_state of;
    const auto decode = [body]<class... Fields>(Fields&... into) { std::tie(into...) = wire::decode<std::tuple<Fields...>>(body); };
    decode(of.algorithm, of.spaces, of.steps, of.gradient_steps, of.shapes, of.parameters, of.first_moments, of.second_moments,
           of.target_parameters, of.replay);
    return of;
}

std::vector<std::byte> encode_state(const learner_state& state) {
    byte_buffer body;
    wire::encode(body, state);
    byte_buffer header;
    byte_writer writer(header);
    writer.raw(as_bytes_view(state_magic));
    writer.number(state_format);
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
    if (format != 1 && format != state_format)
        throw error(errc::bad_message, "restore: the learner was saved in format " + std::to_string(format) + "; use a newer covey");
    const auto checksum = reader.number<std::uint64_t>();
    const bytes_view body = reader.raw(reader.left());
    if (fnv1a(as_text(body)) != checksum) throw error(errc::bad_message, "restore: the saved learner is damaged; use an earlier one");
    try {
        return format == 1 ? decode_first_format(body) : wire::decode<learner_state>(body);
    } catch (const error& cause) {
        throw error(errc::bad_message, "restore: the saved learner is not valid in format " + std::to_string(format) + ": " + cause.what());
    }
}

}  // namespace covey::rl::detail
