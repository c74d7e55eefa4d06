// Connections to S3.
#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/storage/s3_session.hpp>
#include <covey/util/backoff.hpp>

#include <arrow/filesystem/filesystem.h>
#include <arrow/util/config.h>
#include <arrow/util/string.h>
#include <arrow/util/uri.h>
#ifdef ARROW_S3
#include <arrow/filesystem/s3fs.h>
#endif

#include <algorithm>
#include <array>
#include <charconv>
#include <csignal>
#include <cstdlib>
#include <map>
#include <mutex>

#include <arpa/inet.h>

namespace covey::data::detail::io {

using file_system_ptr = std::shared_ptr<arrow::fs::FileSystem>;

#ifdef ARROW_S3

/// Gives up on an unreachable endpoint sooner than on one that is throttling.
class bounded_retries final : public arrow::fs::S3RetryStrategy {
public:
    explicit bounded_retries(std::int64_t attempts) noexcept : m_attempts(attempts) {}

    bool ShouldRetry(const AWSErrorDetail& error, std::int64_t retries) override { return error.should_retry && retries + 1 < m_attempts; }
    std::int64_t CalculateDelayBeforeNextRetry(const AWSErrorDetail& error, std::int64_t retries) override {
        constexpr int network_connection = 99;  // Aws::Client::CoreErrors::NETWORK_CONNECTION
        using std::chrono::milliseconds;
        const util::backoff pauses{milliseconds(100), milliseconds(error.error_type == network_connection ? 800 : 3200)};
        return pauses.at(static_cast<std::uint64_t>(retries)) / milliseconds(1);
    }

private:
    std::int64_t m_attempts;
};

/// Returns true if an entry of `no_proxy` is `*`, the host, a domain above it, or an IPv4 network that has it.
inline bool bypasses_proxy(const std::string& no_proxy, const std::string& host) {
    return std::ranges::any_of(arrow::internal::SplitString(no_proxy, ','), [&host](std::string_view given) {
        const std::string entry = arrow::internal::AsciiToLower(arrow::internal::TrimString(std::string(given)));
        if (const std::size_t slash = entry.find('/'); slash != std::string::npos) {
            in_addr network{};
            in_addr address{};
            unsigned bits = 33;
            std::from_chars(entry.data() + slash + 1, entry.data() + entry.size(), bits);
            return bits <= 32 && ::inet_pton(AF_INET, entry.substr(0, slash).c_str(), &network) == 1 &&
                   ::inet_pton(AF_INET, host.c_str(), &address) == 1 &&
                   std::uint64_t{ntohl(network.s_addr ^ address.s_addr)} >> (32 - bits) == 0;
        }
        return entry == "*" || (!entry.empty() && ("." + host).ends_with(entry.starts_with('.') ? entry : "." + entry));
    });
}

inline arrow::Status choose_proxy(const storage::s3_settings& settings, const std::string& bucket, arrow::fs::S3Options& options) {
    const auto with_scheme = [](const std::string& scheme, const std::string& url) {
        return url.find("://") == std::string::npos ? scheme + "://" + url : url;
    };
    const std::string amazon = bucket + ".s3." + options.region + ".amazonaws.com";
    arrow::util::Uri server;
    if (!server.Parse(with_scheme(options.scheme, options.endpoint_override.empty() ? amazon : options.endpoint_override)).ok()) {
        return arrow::Status::Invalid("the endpoint must have the form https://host:port or http://host:port");
    }
    const std::string& proxy = server.scheme() == "http" ? settings.http_proxy : settings.https_proxy;
    if (proxy.empty() || bypasses_proxy(settings.no_proxy, arrow::internal::AsciiToLower(server.host()))) return arrow::Status::OK();
    arrow::Result<arrow::fs::S3ProxyOptions> parsed = arrow::fs::S3ProxyOptions::FromUri(with_scheme("http", proxy));
    // Arrow's message would quote the password.
    if (!parsed.ok()) return arrow::Status::Invalid("http_proxy and https_proxy must have the form http://host:port");
    options.proxy_options = *std::move(parsed);
    constexpr int usual_port = 1080;  // as in curl
    if (options.proxy_options.port < 0) options.proxy_options.port = options.proxy_options.scheme == "https" ? 443 : usual_port;
    return arrow::Status::OK();
}

struct s3_connection {
    storage::s3_session session;
    storage::s3_credentials keys;
    file_system_ptr system;
};

struct s3_connections {
    std::mutex mutex;
    std::map<std::array<std::string, 3>, s3_connection> open;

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

/// Returns the keys of a URI or of the session. Returns none for the sources that Arrow's AWS SDK reads, because it can renew those
/// while a file is open.
inline storage::s3_credentials explicit_keys(const storage::s3_session& session, const std::string& in_uri) {
    if (!in_uri.empty()) {
        const std::size_t colon = in_uri.find(':');
        return {arrow::util::UriUnescape(in_uri.substr(0, colon)),
                colon == std::string::npos ? "" : arrow::util::UriUnescape(in_uri.substr(colon + 1))};
    }
    using source = storage::s3_credential_source;
    const source used = session.settings().source;
    return used == source::keys || used == source::assumed_role ? session.credentials() : storage::s3_credentials();
}

inline void choose_addressing(storage::s3_settings settings, const std::string& bucket, arrow::fs::S3Options& options) {
    settings.region = options.region;
    settings.endpoint = options.endpoint_override;
    // Arrow puts the bucket in the path only if it has an endpoint.
    if (settings.addressing == storage::s3_addressing::path && settings.endpoint.empty()) options.endpoint_override = settings.server_url();
    if (settings.bucket_url(bucket) != settings.server_url() + "/" + bucket) options.force_virtual_addressing = true;
}

inline arrow::Result<file_system_ptr> connect_s3(const storage::s3_settings& settings, const std::string& bucket,
                                                 const storage::s3_credentials& keys, std::string query) {
    const auto set_default = [&query](const std::string& name, const std::string& value) {
        if (value.empty() || ("&" + query).find("&" + name + "=") != std::string::npos) return;
        query.append(query.empty() ? "" : "&").append(name).append("=").append(arrow::util::UriEscape(value));
    };
    set_default("region", settings.region);
    set_default("endpoint_override", settings.endpoint);  // Arrow would take an empty AWS_ENDPOINT_URL_S3 for Amazon
    arrow::util::Uri uri;
    // Arrow's message would quote the URI.
    if (!uri.Parse("s3://" + bucket + (query.empty() ? "" : "?" + query)).ok()) {
        return arrow::Status::Invalid("the bucket name or the options are not valid in a URI; percent-encode special characters");
    }
    ARROW_ASSIGN_OR_RAISE(arrow::fs::S3Options options, arrow::fs::S3Options::FromUri(uri));
    // Arrow reads AWS_ENDPOINT_URL itself, also where the settings say to ignore it.
    if (("&" + query).find("&endpoint_override=") == std::string::npos) options.endpoint_override.clear();
    if (keys != storage::s3_credentials()) {
        options.ConfigureAccessKey(keys.access_key, keys.secret_key, keys.session_token);
    } else if (settings.source == storage::s3_credential_source::web_identity) {
        options.ConfigureAssumeRoleWithWebIdentityCredentials();  // after a failure, the default chain would take the instance's role
    }
    if (options.region.empty()) options.region = "us-east-1";
    options.connect_timeout = 2;
    options.request_timeout = settings.timeout ? static_cast<double>(settings.timeout->count()) : 10;  // without progress
    options.retry_strategy = std::make_shared<bounded_retries>(settings.max_attempts);
    if (options.tls_ca_file_path.empty()) options.tls_ca_file_path = settings.ca_bundle;
    choose_addressing(settings, bucket, options);
    ARROW_RETURN_NOT_OK(choose_proxy(settings, bucket, options));
    options.background_writes = false;  // background writes queue without a limit
    options.allow_delayed_open = true;  // a small file takes one request
    options.check_directory_existence_before_creation = true;
    ARROW_ASSIGN_OR_RAISE(file_system_ptr system, arrow::fs::S3FileSystem::Make(options));
    return system;
}

/// Returns the file system for a bucket, which is cached until the settings or the keys change.
inline file_system_ptr s3_file_system(const std::string& bucket, const std::string& credentials, const std::string& query) try {
    const storage::s3_session session;
    const storage::s3_settings& settings = session.settings();
    const storage::s3_credentials keys = explicit_keys(session, credentials);
    const std::array<std::string, 3> name{bucket, credentials, query};
    s3_connections& connections = s3_connections::instance();
    const std::lock_guard lock(connections.mutex);
    const auto found = connections.open.find(name);
    if (found != connections.open.end() && found->second.session == session && found->second.keys == keys) return found->second.system;
    initialize_s3();
    arrow::Result<file_system_ptr> system = connect_s3(settings, bucket, keys, query);
    // Exit handlers run in reverse order, so this one must be registered after the first client has created Arrow's static objects.
    if (connections.open.empty()) (void)std::atexit(finalize_s3);
    const s3_connection opened{session, keys, value_of(std::move(system), "cannot connect to s3://" + bucket)};
    connections.open.insert_or_assign(name, opened);
    return opened.system;
} catch (const storage::storage_error& failure) {
    throw data_error("cannot connect to s3://" + bucket + ": " + failure.what());
}

/// Returns a session with the server and the current keys of a file system, for the requests that Arrow cannot make.
inline storage::s3_session session_like(const arrow::fs::FileSystem& system) {
    const auto& s3 = static_cast<const arrow::fs::S3FileSystem&>(system);
    const arrow::fs::S3Options options = s3.options();
    storage::s3_settings settings = storage::s3_session().settings();
    settings.region = options.region;
    settings.endpoint = options.endpoint_override;
    if (!settings.endpoint.empty() && settings.endpoint.find("://") == std::string::npos)
        settings.endpoint.insert(0, options.scheme + "://");
    if (options.force_virtual_addressing) settings.addressing = storage::s3_addressing::virtual_host;
    settings.ca_bundle = options.tls_ca_file_path;
    return {std::move(settings), {options.GetAccessKey(), options.GetSecretKey(), options.GetSessionToken()}};
}

#else

inline storage::s3_session session_like(const arrow::fs::FileSystem&) { return {}; }

inline file_system_ptr s3_file_system(const std::string& bucket, const std::string&, const std::string&) {
    throw data_error("cannot open s3://" + bucket + ": this Arrow library was built without S3; install one built with ARROW_S3=ON");
}

#endif

}  // namespace covey::data::detail::io
