// The S3 settings in the environment.
#pragma once

#include <covey/storage/error.hpp>

#include <algorithm>
#include <charconv>
#include <cstdlib>
#include <initializer_list>
#include <string>
#include <string_view>

namespace covey::storage::detail::s3 {

/// Returns the first of these variables that is not empty.
inline std::string variable(std::initializer_list<const char*> names, const char* otherwise = "") {
    for (const char* const name : names) {
        const char* const value = std::getenv(name);
        if (value != nullptr && *value != '\0') return value;
    }
    return otherwise;
}

/// Returns 0 unless the variable is a number from 1 to `most`.
inline long count_variable(const char* name, const char* otherwise, long most) {
    const std::string text = variable({name}, otherwise);
    long value = 0;
    const char* const end = std::from_chars(text.data(), text.data() + text.size(), value).ptr;
    return end == text.data() + text.size() && value >= 1 && value <= most ? value : 0;
}

inline bool is_host_label(std::string_view text) noexcept {
    return text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-") == text.npos;
}

struct settings {
    std::string access_key = variable({"AWS_ACCESS_KEY_ID"});
    std::string secret_key = variable({"AWS_SECRET_ACCESS_KEY"});
    std::string session_token = variable({"AWS_SESSION_TOKEN"});
    std::string region = variable({"AWS_REGION", "AWS_DEFAULT_REGION"}, "us-east-1");
    std::string endpoint = variable({"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"});
    std::string ca_bundle = variable({"AWS_CA_BUNDLE"});
    long attempts = count_variable("AWS_MAX_ATTEMPTS", "8", 100);
    long timeout_seconds = count_variable("COVEY_S3_TIMEOUT_SECONDS", "60", 86'400);

    /// Returns why no request can be made, or null. The text quotes no value, since any may hold a secret.
    const char* fault() const {
        const auto has_space_or_control = [](std::string_view text) {
            return std::any_of(text.begin(), text.end(), [](char c) { return static_cast<unsigned char>(c) <= ' '; });
        };
        if (access_key.empty() || secret_key.empty())
            return "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY on every peer";
        if (has_space_or_control(access_key + session_token)) return "AWS_ACCESS_KEY_ID or AWS_SESSION_TOKEN contains white space";
        if (region.find_first_of(":/.@?#\\") != region.npos || has_space_or_control(region)) return "AWS_REGION is not a region name";
        const bool is_http = endpoint.starts_with("http://") || endpoint.starts_with("https://");
        if (!endpoint.empty() && (!is_http || endpoint.find_first_of("@?#") != endpoint.npos || has_space_or_control(endpoint))) {
            return "AWS_ENDPOINT_URL must have the form https://host:port or http://host:port";
        }
        if (attempts == 0) return "AWS_MAX_ATTEMPTS must be a number from 1 to 100";
        if (timeout_seconds == 0) return "COVEY_S3_TIMEOUT_SECONDS must be a number from 1 to 86400";
        return nullptr;
    }

    /// Returns the bucket's URL without a final slash. Amazon's certificates do not cover host names of buckets with dots.
    std::string bucket_url(const std::string& bucket) const {
        if (!endpoint.empty()) return endpoint.substr(0, endpoint.find_last_not_of('/') + 1) + "/" + bucket;
        const std::string host = "s3." + region + (region.starts_with("cn-") ? ".amazonaws.com.cn" : ".amazonaws.com");
        return is_host_label(bucket) ? "https://" + bucket + "." + host : "https://" + host + "/" + bucket;
    }

    std::string without_credentials(std::string text) const {
        for (const std::string* const secret : {&session_token, &secret_key, &access_key}) {
            if (secret->empty()) continue;
            for (std::size_t at = text.find(*secret); at != text.npos; at = text.find(*secret, at + 3))
                text.replace(at, secret->size(), "***");
        }
        return text;
    }
};

}  // namespace covey::storage::detail::s3
