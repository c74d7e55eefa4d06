#include <covey/core/error.hpp>
#include <covey/storage/detail/backends.hpp>
#include <covey/storage/detail/keys.hpp>

namespace covey::storage {
namespace {

// These messages do not quote the location, because a malformed URI may contain credentials.
std::shared_ptr<backend> open_bucket(std::string_view path) {
    const std::string_view bucket = path.substr(0, path.find('/'));
    constexpr std::string_view allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_";
    if (bucket.empty() || bucket.front() == '.' || bucket.find_first_not_of(allowed) != bucket.npos || path.find('?') != path.npos) {
        throw error(errc::bad_argument, "invalid S3 location: write s3://bucket/prefix, and put credentials and options in AWS_ variables");
    }
    std::string_view prefix = path.substr(bucket.size());
    while (prefix.ends_with('/')) prefix.remove_suffix(1);
    if (!prefix.empty()) {
        prefix.remove_prefix(1);
        detail::check_key(prefix, "prefix");
    }
    return open_s3_backend(bucket, prefix, s3_session());
}

}  // namespace

std::shared_ptr<backend> open_s3_backend(std::string_view bucket, std::string_view prefix, [[maybe_unused]] const s3_session& session) {
    if (auto simulated = detail::open_simulated(std::string("s3://").append(bucket).append(prefix.empty() ? "" : "/").append(prefix)))
        return simulated;
#ifdef COVEY_STORAGE_S3
    return detail::open_s3(std::string(bucket), std::string(prefix), session);
#else
    throw error(errc::bad_argument, "this build of covey::storage has no S3: install the headers of libcurl and expat, and rebuild it");
#endif
}

std::shared_ptr<backend> open_backend(std::string_view location) {
    if (location.starts_with("s3://")) return open_bucket(location.substr(5));
    const std::size_t scheme_end = location.find("://");
    const bool is_uri = scheme_end != location.npos && scheme_end < location.find('/');
    if (location.empty() || is_uri || location.find('\0') != location.npos) {
        throw error(errc::bad_argument, "invalid storage location: give a directory or s3://bucket/prefix");
    }
    std::shared_ptr<backend> directory = detail::open_directory(location);
    std::shared_ptr<backend> simulated = detail::open_simulated(directory->location());
    return simulated != nullptr ? simulated : directory;
}

}  // namespace covey::storage
