// What the storage tests share, including the contract that every backend must meet.
#pragma once

#include <cluster/process.hpp>
#include <covey/sched/default_pool.hpp>
#include <covey/storage.hpp>

#include <catch2/catch.hpp>

#include <cstdlib>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace covey_test::storage {

using covey::as_bytes_view;
using covey::sync_wait;
using covey::storage::storage_error;
using covey::storage::store;
using keys = std::vector<std::string>;

inline void put(const store& blobs, std::string_view key, std::string_view value) { sync_wait(blobs.put(key, as_bytes_view(value))); }
inline bool create(const store& blobs, std::string_view key, std::string_view value) {
    return sync_wait(blobs.create(key, as_bytes_view(value)));
}
inline std::string get(const store& blobs, std::string_view key) {
    const auto value = sync_wait(blobs.get(key));
    return value ? std::string(covey::as_text(*value)) : "(absent)";
}
inline keys list(const store& blobs, std::string_view prefix = {}) { return sync_wait(blobs.list(prefix)); }

/// Sets environment variables until it is destroyed. Child processes inherit them.
class environment {
public:
    environment() = default;
    environment(const environment&) = delete;
    environment& operator=(const environment&) = delete;
    ~environment() {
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
        for (const char* name : {"AWS_ENDPOINT_URL_S3", "AWS_SESSION_TOKEN", "AWS_MAX_ATTEMPTS", "AWS_CA_BUNDLE"}) set(name, "");
        set("AWS_EC2_METADATA_DISABLED", "true");
        set("AWS_ENDPOINT_URL", "http://127.0.0.1:" + port);
        set("AWS_REGION", "us-east-1");
        set("AWS_ACCESS_KEY_ID", access_key);
        set("AWS_SECRET_ACCESS_KEY", secret_key);
        set("no_proxy", "127.0.0.1");
    }

private:
    std::map<std::string, std::optional<std::string>> m_before;
};

/// Checks an empty location that other processes can open too. They compete to create `races` keys.
void check_contract(const std::string& location, int races);

}  // namespace covey_test::storage
