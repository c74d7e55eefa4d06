// How steps are laid out in a journal's table.
#pragma once

#include <covey/durable/detail/table.hpp>

#include <cstdint>
#include <string_view>
#include <vector>

namespace covey::durable::detail {

// A fingerprint is a kind, 8 bytes for the function and 16 for the arguments. An outcome is a mark and a result or a message.
inline constexpr char step_kind = 's', map_kind = 'm', sleep_kind = 't';
inline constexpr char succeeded = '+', failed = '-';
inline constexpr std::size_t function_end = 9, fingerprint_end = 25;

struct recorded_step {
    struct outcome {
        std::uint64_t input = 0;  ///< its index in a map
        bool has_failed = false;
        std::string_view value;  ///< the encoded result, or the message
    };
    std::string_view name;
    char kind = step_kind;
    std::vector<outcome> outcomes{};
    std::uint64_t sleeps_until = 0;  ///< nanoseconds since 1970; 0: it is no unfinished sleep
};

/// Returns views of the table, ordered by name. Throws storage::corrupt.
std::vector<recorded_step> steps_in(const table& contents);

}  // namespace covey::durable::detail
