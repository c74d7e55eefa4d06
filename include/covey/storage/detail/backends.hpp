// The built-in backends.
#pragma once

#include <covey/storage/backend.hpp>
#include <covey/storage/s3_session.hpp>

#include <memory>
#include <string>
#include <string_view>

namespace covey::storage::detail {

std::shared_ptr<backend> open_directory(std::string_view path);

/// Returns a backend in the memory of the simulation that this thread runs, or null if there is none.
std::shared_ptr<backend> open_simulated(std::string_view location);

/// Defined only in builds with S3.
std::shared_ptr<backend> open_s3(std::string bucket, std::string prefix, const s3_session& session);

}  // namespace covey::storage::detail
