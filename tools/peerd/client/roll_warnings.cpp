#include <peerd/client/roll_warnings.hpp>

#include <peerd/apps/app_changes.hpp>

#include <cstdio>

namespace peerd::client {

namespace {

/// Returns true for text such as `port = 5432`, but not for `--port=5432` or `db_port=5432`.
bool assigns_port(std::string_view text) {
    constexpr std::string_view name = "port", separators = " \t\n;$";
    for (std::size_t at = text.find(name); at != std::string_view::npos; at = text.find(name, at + 1)) {
        if (at != 0 && separators.find(text[at - 1]) == std::string_view::npos) continue;
        const std::string_view rest = text.substr(at + name.size());
        const std::size_t value = rest.find_first_not_of(" ='\"");
        if (rest.find('=') < value && value < rest.size() && rest[value] >= '0' && rest[value] <= '9') return true;
    }
    return false;
}

}  // namespace

void warn_of_own_port_variable(const std::vector<std::string>& argv) {
    for (const std::string& each : argv) {
        if (!assigns_port(each)) continue;
        for (std::size_t at = each.find("{port}"); at != std::string::npos; at = each.find("{port}", at + 1)) {
            if (at != 0 && each[at - 1] == '$') continue;
            std::fputs("peerd: warning: the command sets its own variable port, but {port} becomes the replica's port\n", stderr);
            return;
        }
    }
}

void warn_of_changed_prefix(const app_version& previous, const gateway_settings& next) {
    const auto seen_prefix = [](const gateway_settings& each) { return each.keeps_prefix ? each.prefix.value_or("") : std::string(); };
    if (seen_prefix(decode_settings(previous.options.extras).gateway) == seen_prefix(next)) return;
    std::fputs("peerd: warning: during the roll, new replicas get paths by the previous --prefix and --keep-prefix, and may answer 404\n",
               stderr);
}

void warn_of_repeated_build(const app_definition& app) {
    if (!has_same_program(app.versions) || app.versions[0].build.number <= 2) return;  // the second build displaces none
    std::fputs(
        "peerd: this build has the same program and files as the last, and only two are kept, so a rollback reaches no earlier one\n",
        stderr);
}

}  // namespace peerd::client
