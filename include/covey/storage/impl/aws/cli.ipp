// Credentials from `aws configure export-credentials`.
#include <covey/storage/detail/aws.hpp>
#include <covey/util/files.hpp>
#include <covey/util/text.hpp>

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <ctime>
#include <system_error>
#include <vector>

namespace covey::storage::detail::aws {
namespace {

/// Returns the current environment with the captured variables in place of its own.
std::vector<std::string> environment_of_cli(const properties& variables) {
    std::vector<std::string> result;
    for (char** each = environ; *each != nullptr; ++each) {
        const std::string_view entry = *each;
        if (!entry.starts_with("AWS_") && !variables.contains(std::string(entry.substr(0, entry.find('='))))) result.emplace_back(entry);
    }
    for (const auto& [name, value] : variables) result.push_back((name + '=').append(value));
    return result;
}

std::vector<char*> pointers_to(std::vector<std::string>& texts) {
    std::vector<char*> pointers(texts.size() + 1);
    for (std::size_t i = 0; i < texts.size(); ++i) pointers[i] = texts[i].data();
    return pointers;
}

/// A run of the CLI in its own process group, which destruction ends if the output is incomplete.
class cli_process {
public:
    explicit cli_process(const properties& variables) : m_errors(::memfd_create("aws-errors", MFD_CLOEXEC)) {
        std::array<int, 2> ends{};
        if (!m_errors || ::pipe2(ends.data(), O_CLOEXEC) != 0) fail_to_start(errno);
        m_output = util::descriptor(ends[0]);
        const util::descriptor writer(ends[1]);
        const std::string program = variables.contains("COVEY_AWS_CLI") ? variables.at("COVEY_AWS_CLI") : "aws";
        std::vector<std::string> arguments{program, "configure", "export-credentials", "--format", "env-no-export"};
        std::vector<std::string> environment = environment_of_cli(variables);
        const std::vector<char*> argv = pointers_to(arguments), envp = pointers_to(environment);

        posix_spawn_file_actions_t files;
        ::posix_spawn_file_actions_init(&files);
        ::posix_spawn_file_actions_adddup2(&files, writer.get(), STDOUT_FILENO);
        ::posix_spawn_file_actions_adddup2(&files, m_errors.get(), STDERR_FILENO);
        ::posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
        posix_spawnattr_t attributes;
        ::posix_spawnattr_init(&attributes);
        ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK);  // no terminal to prompt on
        const int failure = ::posix_spawnp(&m_pid, program.c_str(), &files, &attributes, argv.data(), envp.data());
        ::posix_spawnattr_destroy(&attributes);
        ::posix_spawn_file_actions_destroy(&files);
        if (failure != 0) fail_to_start(failure);
    }
    ~cli_process() {
        if (::waitpid(m_pid, nullptr, WNOHANG) != 0) return;  // ended, or reaped by the application
        ::kill(m_output ? -m_pid : m_pid, SIGKILL);
        while (::waitpid(m_pid, nullptr, 0) < 0 && errno == EINTR) {}
    }

    std::string read_output() {
        const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(2);
        std::string text;
        std::array<char, 4096> piece{};
        while (text.size() < 65'536 && std::chrono::steady_clock::now() < deadline) {
            pollfd ready{m_output.get(), POLLIN, 0};
            const ssize_t count = ::poll(&ready, 1, 1000) == 1 ? ::read(ready.fd, piece.data(), piece.size()) : -1;
            if (count > 0) text.append(piece.data(), static_cast<std::size_t>(count));
            if (count != 0) continue;
            m_output.reset();
            return text;
        }
        throw storage_error("`aws configure export-credentials` exceeded two minutes or 64 KiB of output; run it to see why");
    }

    std::string errors() const {
        std::string text(500, '\0');
        text.resize(static_cast<std::size_t>(std::max<ssize_t>(::pread(m_errors.get(), text.data(), text.size(), 0), 0)));
        if (text.find("usage:") != text.npos) return "it needs version 2.9 or later";
        text.resize(std::min(text.find('{'), text.size()));  // the CLI quotes responses that it cannot parse
        std::replace(text.begin(), text.end(), '\n', ' ');
        text.erase(text.find_last_not_of(' ') + 1).erase(0, text.find_first_not_of(' '));
        return text.empty() ? "it printed no keys" : util::printable(text);
    }

private:
    [[noreturn]] static void fail_to_start(int code) {
        throw storage_error("the AWS CLI cannot be started (" + std::generic_category().message(code) +
                            "); install version 2.9 or later on PATH, or name it in COVEY_AWS_CLI");
    }

    util::descriptor m_errors, m_output;
    pid_t m_pid = -1;
};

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
    cli_process cli(variables);
    const properties output = parse_sections("[output]\n" + cli.read_output(), "the output of the AWS CLI")["output"];
    expiring_credentials result;
    result.keys = {first_of(output, {"aws_access_key_id"}), first_of(output, {"aws_secret_access_key"}),
                   first_of(output, {"aws_session_token"})};
    const s3_credentials& keys = result.keys;
    if (keys.access_key.empty() || keys.secret_key.empty() || util::has_control(keys.access_key + keys.session_token))
        throw storage_error("`aws configure export-credentials` failed: " + cli.errors());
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
