// The exceptions of covey::storage. A caller catches them as these types, whichever peer threw them.
#pragma once

#include <covey/core/error.hpp>

#include <stdexcept>

namespace covey::storage {

/// Thrown when an operation on a store fails. The message names the operation, the key and the cause.
class storage_error : public basic_error<> {
public:
    using basic_error::basic_error;
};

/// Thrown for a blob that is truncated or altered, or a file that no store wrote.
class corrupt : public storage_error {
public:
    using storage_error::storage_error;
};

/// Thrown for a blob in a format that only a newer version of covey can read. The blob is not damaged.
class unsupported_version : public storage_error {
public:
    using storage_error::storage_error;
};

}  // namespace covey::storage
