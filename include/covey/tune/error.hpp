// The exception for problems with a study's files.
#pragma once

#include <stdexcept>

namespace covey::tune {

/// A study or one of its checkpoints cannot be used: it is in use, damaged, newer than this library, or has other objectives.
class study_error : public std::runtime_error {
public:
    using std::runtime_error::runtime_error;
};

}  // namespace covey::tune
