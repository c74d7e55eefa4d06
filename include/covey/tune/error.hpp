// The exception for problems with a study's files.
#pragma once

#include <covey/core/error.hpp>

#include <stdexcept>

namespace covey::tune {

/// A study or one of its checkpoints cannot be used: it is in use, damaged, newer than this library, or has other objectives.
/// Or its trials cannot run.
class study_error : public basic_error<> {
public:
    using basic_error::basic_error;
};

}  // namespace covey::tune
