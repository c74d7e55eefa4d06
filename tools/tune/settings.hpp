// What the options of covey-tune mean.
#pragma once

#include <tune/arguments.hpp>

#include <covey/tune/program.hpp>

namespace covey_tune {

struct settings {
    /// Throws usage_error.
    static settings from(const arguments& given);

    covey::tune::options how;
    covey::tune::program what;
    std::string folder{};
};

}  // namespace covey_tune
