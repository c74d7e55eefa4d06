// The environment variables of S3 clients.
#pragma once

#include <cstdlib>
#include <map>
#include <optional>
#include <string>

namespace covey_test {

/// Sets environment variables until it is destroyed. Child processes inherit them.
class s3_environment {
public:
    s3_environment() = default;
    s3_environment(const s3_environment&) = delete;
    s3_environment& operator=(const s3_environment&) = delete;
    ~s3_environment() {
        for (const auto& [name, value] : m_before) value ? ::setenv(name.c_str(), value->c_str(), 1) : ::unsetenv(name.c_str());
    }

    void set(const char* name, const std::string& value) {
        const char* before = std::getenv(name);
        m_before.emplace(name, before == nullptr ? std::nullopt : std::optional<std::string>(before));
        ::setenv(name, value.c_str(), 1);
    }

    static constexpr const char* access_key = "test-access-key";
    static constexpr const char* secret_key = "test/secret+key";

    /// Points S3 clients at a port on loopback.
    void use_s3_at(const std::string& port) {
        for (const char* name : {"AWS_ENDPOINT_URL_S3", "AWS_SESSION_TOKEN", "AWS_MAX_ATTEMPTS", "AWS_CA_BUNDLE"}) unset(name);
        set("AWS_EC2_METADATA_DISABLED", "true");
        set("AWS_ENDPOINT_URL", "http://127.0.0.1:" + port);
        set("AWS_REGION", "us-east-1");
        set("AWS_ACCESS_KEY_ID", access_key);
        set("AWS_SECRET_ACCESS_KEY", secret_key);
        set("AWS_CONFIG_FILE", "/dev/null");
        set("AWS_SHARED_CREDENTIALS_FILE", "/dev/null");
        set("no_proxy", "127.0.0.1");
    }

private:
    void unset(const char* name) {
        set(name, "");
        ::unsetenv(name);
    }

    std::map<std::string, std::optional<std::string>> m_before;
};

}  // namespace covey_test
