// Connections to S3.
#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/util/backoff.hpp>

#include <arrow/filesystem/filesystem.h>
#include <arrow/util/config.h>
#include <arrow/util/uri.h>
#ifdef ARROW_S3
#include <arrow/filesystem/s3fs.h>
#endif

#include <array>
#include <csignal>
#include <cstdlib>
#include <map>
#include <mutex>

namespace covey::data::detail::io {

using file_system_ptr = std::shared_ptr<arrow::fs::FileSystem>;

#ifdef ARROW_S3

/// Gives up on an unreachable endpoint quickly, and waits longer for one that is throttling.
class bounded_retries final : public arrow::fs::S3RetryStrategy {
public:
    bool ShouldRetry(const AWSErrorDetail& error, std::int64_t retries) override {
        constexpr int network_connection = 99;  // Aws::Client::CoreErrors::NETWORK_CONNECTION
        return error.should_retry && retries < (error.error_type == network_connection ? 2 : 6);
    }
    std::int64_t CalculateDelayBeforeNextRetry(const AWSErrorDetail&, std::int64_t retries) override {
        using std::chrono::milliseconds;
        return util::backoff{milliseconds(100), milliseconds(3200)}.at(static_cast<std::uint64_t>(retries)) / milliseconds(1);
    }
};

/// Returns the value of the first of two environment variables that is set.
inline std::string environment(const char* preferred, const char* fallback) {
    for (const char* name : {preferred, fallback}) {
        if (const char* value = std::getenv(name); value != nullptr && *value != '\0') return value;
    }
    return {};
}

struct s3_connections {
    std::mutex mutex;
    std::map<std::array<std::string, 6>, file_system_ptr> open;

    /// Never destroyed, because the exit handler uses it.
    static s3_connections& instance() {
        static auto* const connections = new s3_connections;
        return *connections;
    }
};

inline void finalize_s3() {
    s3_connections& connections = s3_connections::instance();
    const std::lock_guard lock(connections.mutex);
    connections.open.clear();
    (void)arrow::fs::EnsureS3Finalized();
}

inline void initialize_s3() {
    if (arrow::fs::IsS3Initialized()) return;
    arrow::fs::S3GlobalOptions options = arrow::fs::S3GlobalOptions::Defaults();
    // A connection that the server has closed must not end the process. A handler of the application stays in place.
    struct sigaction current = {};
    options.install_sigpipe_handler = ::sigaction(SIGPIPE, nullptr, &current) == 0 && current.sa_handler == SIG_DFL;
    check(arrow::fs::InitializeS3(options), "cannot initialize S3");
}

inline arrow::Result<file_system_ptr> connect_s3(const std::string& bucket, const std::string& credentials, std::string query) {
    const std::string region = environment("AWS_REGION", "AWS_DEFAULT_REGION");
    if (!region.empty() && ("&" + query).find("&region=") == std::string::npos) query += (query.empty() ? "region=" : "&region=") + region;
    arrow::util::Uri uri;
    // Arrow's message would quote the URI.
    if (!uri.Parse("s3://" + bucket + (query.empty() ? "" : "?" + query)).ok()) {
        return arrow::Status::Invalid("the bucket name or the options are not valid in a URI; percent-encode special characters");
    }
    ARROW_ASSIGN_OR_RAISE(arrow::fs::S3Options options, arrow::fs::S3Options::FromUri(uri));
    if (!credentials.empty()) {
        const std::size_t colon = credentials.find(':');
        options.ConfigureAccessKey(arrow::util::UriUnescape(credentials.substr(0, colon)),
                                   colon == std::string::npos ? "" : arrow::util::UriUnescape(credentials.substr(colon + 1)));
    }
    if (options.region.empty()) options.region = "us-east-1";
    options.connect_timeout = 2;
    options.request_timeout = 10;  // without progress
    options.retry_strategy = std::make_shared<bounded_retries>();
    options.background_writes = false;  // background writes queue without a limit
    options.allow_delayed_open = true;  // a small file takes one request
    options.check_directory_existence_before_creation = true;
    ARROW_ASSIGN_OR_RAISE(file_system_ptr system, arrow::fs::S3FileSystem::Make(options));
    return system;
}

/// Returns the cached file system for a bucket.
inline file_system_ptr s3_file_system(const std::string& bucket, const std::string& credentials, const std::string& query) {
    const std::array<std::string, 6> key{bucket,
                                         credentials,
                                         query,
                                         environment("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"),
                                         environment("AWS_REGION", "AWS_DEFAULT_REGION"),
                                         environment("AWS_ACCESS_KEY_ID", "AWS_PROFILE")};
    s3_connections& connections = s3_connections::instance();
    const std::lock_guard lock(connections.mutex);
    if (const auto found = connections.open.find(key); found != connections.open.end()) return found->second;
    initialize_s3();
    arrow::Result<file_system_ptr> system = connect_s3(bucket, credentials, query);
    // Exit handlers run in reverse order, so this one must be registered after the first client has created Arrow's static objects.
    if (connections.open.empty()) (void)std::atexit(finalize_s3);
    return connections.open.emplace(key, value_of(std::move(system), "cannot connect to s3://" + bucket)).first->second;
}

#else

inline file_system_ptr s3_file_system(const std::string& bucket, const std::string&, const std::string&) {
    throw data_error("cannot open s3://" + bucket + ": this Arrow library was built without S3; install one built with ARROW_S3=ON");
}

#endif

}  // namespace covey::data::detail::io
