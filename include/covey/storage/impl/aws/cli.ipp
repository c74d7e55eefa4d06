// Credentials from `aws configure export-credentials`.
#include <covey/storage/detail/aws.hpp>
#include <covey/util/text.hpp>
#include <covey/util/tool.hpp>

#include <unistd.h>

#include <algorithm>
#include <ctime>
#include <system_error>

namespace covey::storage::detail::aws {
namespace {

struct cli_result {
    std::string output, errors;
};

/// The CLI gets the captured variables in place of this process's.
cli_result call_cli(const properties& variables) {
    util::tool_options options{.timeout = std::chrono::minutes(2), .max_output = 65'536};
    for (char** each = environ; *each != nullptr; ++each) {
        if (const std::string_view entry = *each; entry.starts_with("AWS_"))
            options.variables.emplace_back(entry.substr(0, entry.find('=')));
    }
    for (const auto& [name, value] : variables) options.variables.push_back((name + '=').append(value));
    const std::string program = variables.contains("COVEY_AWS_CLI") ? variables.at("COVEY_AWS_CLI") : "aws";
    try {
        util::tool cli({program, "configure", "export-credentials", "--format", "env-no-export"}, options);
        while (cli.step() && !cli.is_truncated()) continue;
        if (!cli.is_truncated()) return {cli.output(), cli.errors().empty() ? cli.failure() : cli.errors().substr(0, 500)};
    } catch (const std::system_error& failure) {
        throw storage_error("the AWS CLI cannot be started (" + failure.code().message() +
                            "); install version 2.9 or later on PATH, or name it in COVEY_AWS_CLI");
    }
    throw storage_error("`aws configure export-credentials` exceeded 64 KiB of output; run it to see why");
}

std::string describe_cli_errors(std::string text) {
    if (text.find("usage:") != text.npos) return "it needs version 2.9 or later";
    text.resize(std::min(text.find('{'), text.size()));  // the CLI quotes responses that it cannot parse
    std::replace(text.begin(), text.end(), '\n', ' ');
    text.erase(text.find_last_not_of(' ') + 1).erase(0, text.find_first_not_of(' '));
    return text.empty() ? "it printed no keys" : util::printable(text);
}

/// Parses a time such as 2030-01-01T12:00:00.5+02:00.
wall_clock::time_point parse_expiry(const std::string& text) {
    std::tm fields{}, zone{};
    const char* rest = ::strptime(text.c_str(), "%Y-%m-%dT%H:%M:%S", &fields);
    while (rest != nullptr && (*rest == '.' || (*rest >= '0' && *rest <= '9'))) ++rest;
    if (rest != nullptr && *rest != '\0') rest = ::strptime(rest, "%z", &zone);
    if (rest == nullptr || *rest != '\0') throw storage_error("the AWS CLI printed an invalid expiry time");
    fields.tm_year = std::clamp(fields.tm_year, 70, 300);  // within the clock's range
    return wall_clock::from_time_t(::timegm(&fields) - zone.tm_gmtoff);
}

expiring_credentials run_cli(const properties& variables) {
    const cli_result cli = call_cli(variables);
    const properties output = parse_sections("[output]\n" + cli.output, "the output of the AWS CLI")["output"];
    expiring_credentials result;
    result.keys = {first_of(output, {"aws_access_key_id"}), first_of(output, {"aws_secret_access_key"}),
                   first_of(output, {"aws_session_token"})};
    const s3_credentials& keys = result.keys;
    if (keys.access_key.empty() || keys.secret_key.empty() || util::has_control(keys.access_key + keys.session_token))
        throw storage_error("`aws configure export-credentials` failed: " + describe_cli_errors(cli.errors));
    if (const std::string expiry = first_of(output, {"aws_credential_expiration"}); !expiry.empty()) result.expiry = parse_expiry(expiry);
    return result;
}

std::string describe_lack(s3_credential_source source) {
    switch (source) {
        case s3_credential_source::assumed_role: return "no credentials for the profile's role_arn";
        case s3_credential_source::web_identity: return "no credentials for the web identity token";
        case s3_credential_source::external: return "no credentials from the profile's sign-on or credential_process";
        case s3_credential_source::container: return "no credentials for the container's role";
        default: return "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, on every peer";
    }
}

}  // namespace

expiring_credentials export_credentials(const properties& variables, s3_credential_source source) {
    if (source == s3_credential_source::none) throw storage_error(describe_lack(source));
    try {
        return run_cli(variables);
    } catch (const storage_error& failure) {
        const char* const joint = source == s3_credential_source::instance ? ". For an instance role, " : ": ";
        throw storage_error(describe_lack(source) + joint + failure.what());
    }
}

}  // namespace covey::storage::detail::aws
