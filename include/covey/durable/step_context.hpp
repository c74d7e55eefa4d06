// step_context: what a step can learn about itself.
#pragma once

#include <cstdint>
#include <string>

namespace covey::durable {

/// An optional first parameter of the function of a step, which the workflow supplies.
struct step_context {
    /// The idempotency key. It is the same in every attempt and after every restart, and differs between steps, inputs and journals.
    std::string key;
    unsigned attempt = 0;    ///< counts from 0, again after each restart
    std::uint64_t gpus = 0;  ///< the GPUs of the call, as in context::gpus()
};

}  // namespace covey::durable
