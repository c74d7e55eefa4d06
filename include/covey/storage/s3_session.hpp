// The S3 settings and credentials that covey::storage and covey::data share. docs/reference/storage.md lists their sources.
#pragma once

#include <covey/storage/error.hpp>

#include <chrono>
#include <memory>
#include <optional>
#include <string>

namespace covey::storage {

/// Where a request names its bucket.
enum class s3_addressing {
    automatic,    ///< in the host name on Amazon, and in the path on other servers
    path,         ///< https://server/bucket/key
    virtual_host  ///< https://bucket.server/key, where that is a valid host name
};

/// Where the credentials come from.
enum class s3_credential_source {
    keys,          ///< access keys in the environment or in a profile
    assumed_role,  ///< a profile with `role_arn` and a source of its own
    web_identity,  ///< a token file, as for a Kubernetes service account
    external,      ///< a profile with single sign-on or `credential_process`
    container,     ///< the credential endpoint of ECS or EKS
    instance,      ///< nothing is configured, which leaves the role of an EC2 instance
    none           ///< nothing is configured, and instance metadata is disabled
};

/// The settings of an S3 client. Text is empty where nothing is configured.
struct s3_settings {
    std::string region{};                                      ///< the bucket's region
    std::string endpoint{};                                    ///< a server other than Amazon's; https unless it has a scheme
    s3_addressing addressing = s3_addressing::automatic;       ///< see bucket_url()
    std::string ca_bundle{};                                   ///< a file of trusted certificates
    std::string http_proxy{};                                  ///< the proxy for http:// servers
    std::string https_proxy{};                                 ///< the proxy for https:// servers
    std::string no_proxy{};                                    ///< the hosts that need none, as curl lists them
    long max_attempts = 8;                                     ///< for each request
    std::optional<std::chrono::seconds> timeout{};             ///< for an attempt without progress
    s3_credential_source source = s3_credential_source::none;  ///< the first source that is configured

    /// Returns the region, or us-east-1.
    std::string signing_region() const { return region.empty() ? "us-east-1" : region; }
    /// Returns the server's URL without a final slash.
    std::string server_url() const;
    /// Returns the bucket's URL without a final slash.
    std::string bucket_url(const std::string& bucket) const;
};

/// The keys that sign a request.
struct s3_credentials {
    std::string access_key{};     ///< the key's id
    std::string secret_key{};     ///< the key
    std::string session_token{};  ///< empty unless the key is temporary

    /// Compares all three.
    bool operator==(const s3_credentials&) const = default;
};

/// The settings and credentials that follow from the environment variables of one moment. Thread-safe and cheap to copy. Sessions share
/// what they have read until the variables change. The methods block, and throw storage_error with a cause that quotes no secret.
class s3_session {
public:
    /// Captures the variables, and does no I/O.
    s3_session();
    /// A session with these settings and keys, which reads no variable and never renews the keys.
    s3_session(s3_settings fixed, s3_credentials keys);

    /// Returns the settings. The first call reads the profile.
    const s3_settings& settings() const;
    /// Returns the credentials, and renews them after half their lifetime. Any source but `keys` needs the AWS CLI.
    s3_credentials credentials() const;
    /// Reports that a server refused these credentials, so that the next use reads them again, at most once a second.
    void report_refused(const s3_credentials& refused) const;

    /// Returns whether two sessions share their state.
    bool operator==(const s3_session&) const = default;

private:
    struct state;
    std::shared_ptr<state> m_state;
};

}  // namespace covey::storage
