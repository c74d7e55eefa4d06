// What a call that may come more than once says of itself, and what is said to it.
#pragma once

#include <covey/actor/detail/saved_objects.hpp>

#include <cstdint>
#include <string>

namespace covey::detail {

/// What a call that may come more than once says of itself.
struct delivery_number {
    std::uint64_t sender = 0;      ///< a number that no other sender has
    std::uint64_t number = 0;      ///< the next call has the next one
    std::uint64_t first_open = 0;  ///< of the calls that it still wants an answer to
};

/// How a call ended, for as long as its caller may ask again.
struct method_outcome {
    enum class outcome : std::uint8_t { value, exception, refusal };
    outcome how = outcome::value;
    std::uint16_t code = 0;   ///< of a refusal: an errc
    std::string bytes;        ///< the value; or what the exception says
    std::string type;         ///< of the exception
    saved_objects objects{};  ///< in the value
    bool is_final = false;    ///< the method has changed the state, so it must not run again
};

}  // namespace covey::detail
