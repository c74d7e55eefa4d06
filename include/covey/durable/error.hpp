// The exceptions of covey::durable. A caller catches them as these types, whichever peer threw them.
#pragma once

#include <covey/core/error.hpp>

#include <stdexcept>

namespace covey::durable {

/// The exit code of a suspended job. `peerd submit` does not restart it.
inline constexpr int exit_suspended = 75;

/// Thrown when the program no longer matches what it has recorded. The message names the step or the collection.
class suspended : public basic_error<> {
public:
    using basic_error::basic_error;
};

/// Thrown to a writer that another one has replaced. It can commit nothing more.
class fenced : public basic_error<> {
public:
    using basic_error::basic_error;
};

/// Thrown when the last attempt of a step has failed. Unless the failure was replayed, its cause is the nested exception.
class step_failed : public basic_error<> {
public:
    using basic_error::basic_error;
};

}  // namespace covey::durable
