// The stored form of a learner.
#pragma once

#include <covey/rl/normalization.hpp>
#include <covey/rl/replay_buffer.hpp>

#include <optional>
#include <string>

namespace covey::rl::detail {

struct learner_state {
    std::string algorithm{};
    rl::spaces spaces{};
    std::uint64_t steps = 0;
    std::uint64_t gradient_steps = 0;
    std::vector<std::int64_t> shapes{};  ///< for each parameter its rank and then its sizes
    std::vector<float> parameters{};     ///< followed by the bytes of the buffers
    std::vector<float> first_moments{};
    std::vector<float> second_moments{};
    std::vector<float> target_parameters{};  ///< for SAC, also the rest of what it learns
    transitions replay{};
    std::optional<normalizer> inputs{};
};

/// Returns "CVRL", a 32-bit format version, the 64-bit FNV-1a hash of the rest, and the state in the wire format.
std::vector<std::byte> encode_state(const learner_state& state);
/// Throws errc::bad_message.
learner_state decode_state(std::span<const std::byte> bytes);

}  // namespace covey::rl::detail
