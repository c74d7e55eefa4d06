// Combines variables and a profile, with the precedence of the AWS CLI. Messages quote no value, since any may hold a secret.
#include <covey/storage/detail/aws.hpp>
#include <covey/util/text.hpp>

#include <strings.h>

#include <charconv>

namespace covey::storage::detail::aws {
namespace {

bool has_blank(std::string_view text) { return util::has_control(text) || text.find(' ') != text.npos; }
bool is_true(const std::string& text) { return ::strcasecmp(text.c_str(), "true") == 0; }

long count_of(const std::string& text, const char* name, long max) {
    long value = 0;
    const char* const end = text.data() + text.size();
    if (std::from_chars(text.data(), end, value).ptr == end && value >= 1 && value <= max) return value;
    throw storage_error(std::string(name) + " must be a number from 1 to " + std::to_string(max));
}

s3_addressing addressing_of(const std::string& text) {
    if (text.empty() || text == "auto") return s3_addressing::automatic;
    if (text == "path") return s3_addressing::path;
    if (text == "virtual") return s3_addressing::virtual_host;
    throw storage_error("COVEY_S3_ADDRESSING_STYLE or the profile's addressing_style must be auto, path or virtual");
}

s3_credential_source source_of(const properties& all) {
    const auto has = [&all](std::initializer_list<const char*> names) { return !first_of(all, names).empty(); };
    if (has({"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"})) return s3_credential_source::keys;
    if (has({"role_arn"}) && !has({"web_identity_token_file"})) return s3_credential_source::assumed_role;
    if (has({"AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file"})) return s3_credential_source::web_identity;
    if (has({"sso_account_id", "sso_role_name"})) return s3_credential_source::external;
    if (has({"aws_access_key_id", "aws_secret_access_key"})) return s3_credential_source::keys;
    if (has({"credential_process", "login_session"})) return s3_credential_source::external;
    if (has({"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"})) return s3_credential_source::container;
    return is_true(first_of(all, {"AWS_EC2_METADATA_DISABLED"})) ? s3_credential_source::none : s3_credential_source::instance;
}

}  // namespace

s3_settings settings_of(const properties& variables, const properties& profile) {
    properties all = variables;  // the profile's names are in lower case
    all.insert(profile.begin(), profile.end());
    s3_settings result{.region = first_of(all, {"AWS_REGION", "AWS_DEFAULT_REGION", "region"}),
                       .endpoint = first_of(
                           all, {"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "services.s3.endpoint_url", "s3.endpoint_url", "endpoint_url"}),
                       .addressing = addressing_of(first_of(all, {"COVEY_S3_ADDRESSING_STYLE", "s3.addressing_style"})),
                       .ca_bundle = first_of(all, {"AWS_CA_BUNDLE", "ca_bundle"}),
                       .http_proxy = first_of(variables, {"http_proxy", "all_proxy", "ALL_PROXY"}),
                       .https_proxy = first_of(variables, {"https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"}),
                       .no_proxy = first_of(variables, {"no_proxy", "NO_PROXY"}),
                       .source = source_of(all)};
    if (is_true(first_of(all, {"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls"}))) result.endpoint.clear();
    if (is_true(first_of(all, {"AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint"})) && result.endpoint.empty()) {
        if (result.region.starts_with("cn-")) throw storage_error("this region has no FIPS endpoint; turn off use_fips_endpoint");
        result.endpoint = "https://s3-fips." + result.signing_region() + ".amazonaws.com";
        if (result.addressing == s3_addressing::automatic) result.addressing = s3_addressing::virtual_host;
    }
    if (const std::string text = first_of(all, {"AWS_MAX_ATTEMPTS", "max_attempts"}); !text.empty())
        result.max_attempts = count_of(text, "AWS_MAX_ATTEMPTS or the profile's max_attempts", 100);
    if (const std::string text = first_of(all, {"COVEY_S3_TIMEOUT_SECONDS"}); !text.empty())
        result.timeout = std::chrono::seconds(count_of(text, "COVEY_S3_TIMEOUT_SECONDS", 86'400));
    if (result.region.find_first_of(":/.@?#\\") != std::string::npos || has_blank(result.region))
        throw storage_error("AWS_REGION or the profile's region is not a region name");
    const std::string url = result.server_url();
    if (!(url.starts_with("http://") || url.starts_with("https://")) || url.find_first_of("@?#") != url.npos || has_blank(url))
        throw storage_error("AWS_ENDPOINT_URL or the profile's endpoint_url must have the form https://host:port or http://host:port");
    return result;
}

s3_credentials read_keys(const properties& variables) {
    const bool is_in_environment = variables.contains("AWS_ACCESS_KEY_ID") || variables.contains("AWS_SECRET_ACCESS_KEY");
    const properties all = is_in_environment ? variables : read_profile(variables);
    s3_credentials keys{first_of(all, {"AWS_ACCESS_KEY_ID", "aws_access_key_id"}),
                        first_of(all, {"AWS_SECRET_ACCESS_KEY", "aws_secret_access_key"}),
                        first_of(all, {"AWS_SESSION_TOKEN", "aws_session_token", "aws_security_token"})};
    const std::string place = is_in_environment ? "the environment" : "the profile";
    if (keys.access_key.empty() || keys.secret_key.empty())
        throw storage_error("no credentials: " + place + " needs both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    if (has_blank(keys.access_key + keys.session_token))
        throw storage_error("AWS_ACCESS_KEY_ID or AWS_SESSION_TOKEN in " + place + " contains white space");
    return keys;
}

}  // namespace covey::storage::detail::aws

namespace covey::storage {

std::string s3_settings::server_url() const {
    if (endpoint.empty()) return "https://s3." + signing_region() + (region.starts_with("cn-") ? ".amazonaws.com.cn" : ".amazonaws.com");
    return std::string(endpoint.find("://") == endpoint.npos ? "https://" : "").append(endpoint, 0, endpoint.find_last_not_of('/') + 1);
}

std::string s3_settings::bucket_url(const std::string& bucket) const {
    std::string url = server_url();
    const std::size_t host_begin = url.find("://") + 3;
    const std::string host = url.substr(host_begin, url.find_first_of(":/", host_begin) - host_begin);
    const bool is_address = host.starts_with('[') || host.find_first_not_of("0123456789.") == host.npos;
    // Wildcard certificates do not cover buckets with dots.
    const bool is_label = bucket.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-") == bucket.npos;
    const bool is_virtual = addressing == s3_addressing::virtual_host || (addressing == s3_addressing::automatic && endpoint.empty());
    return is_virtual && is_label && !is_address ? url.insert(host_begin, bucket + ".") : url.append("/").append(bucket);
}

}  // namespace covey::storage
