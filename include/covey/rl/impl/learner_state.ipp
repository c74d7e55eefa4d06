#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/hash.hpp>
#include <covey/rl/detail/learner_state.hpp>
#include <covey/wire/codec.hpp>

namespace covey::rl::detail {

constexpr std::string_view state_magic = "CVRL";
constexpr std::uint32_t state_format = 1;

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
    if (format != state_format)
        throw error(errc::bad_message, "restore: the learner was saved in format " + std::to_string(format) + "; use a newer covey");
    const auto checksum = reader.number<std::uint64_t>();
    const bytes_view body = reader.raw(reader.left());
    if (fnv1a(as_text(body)) != checksum) throw error(errc::bad_message, "restore: the saved learner is damaged; use an earlier one");
    return wire::decode<learner_state>(body);
}

}  // namespace covey::rl::detail
