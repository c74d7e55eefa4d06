#include <peerd/cli/command_line.hpp>

#include <peerd/cli/logins.hpp>
#include <peerd/observe/job_sources.hpp>

#include <covey/core/detail/setting_numbers.hpp>
#include <covey/process/detail/image_files.hpp>
#include <covey/util/tool.hpp>

#include <algorithm>
#include <array>

namespace peerd {

static std::string check_address(const std::string& text) {
    const std::size_t colon = text.rfind(':');
    const bool has_both = colon != std::string::npos && colon != 0 && colon + 1 < text.size();
    if (has_both && text.find_first_of(" \t,/") == std::string::npos) {
        const std::string port = text.substr(colon + 1);
        const bool is_number = port.size() <= 5 && std::all_of(port.begin(), port.end(), [](char c) { return c >= '0' && c <= '9'; });
        if (is_number && std::stoi(port) <= 65535) return {};
    }
    return "\"" + text + "\" is not an address; write HOST:PORT, such as 127.0.0.1:7400";
}

CLI::Validator as_address(std::uint16_t port) {
    return {[port](std::string& text) { return check_address(text = covey::detail::with_default_port(text, port)); }, ""};
}

CLI::Validator as_seconds() {
    const auto convert = [](std::string& text) -> std::string {
        constexpr std::uint64_t second = 1'000'000'000;
        const std::optional<std::uint64_t> ns = covey::detail::read_duration(text, second);
        if (!ns) return "\"" + text + "\" is not a duration; write 30, 30s or 2m";
        text = std::to_string(*ns / second + (*ns % second != 0 ? 1 : 0));
        return {};
    };
    return {convert, ""};
}

CLI::Validator as_mib() {
    const auto convert = [](std::string& text) -> std::string {
        const std::optional<std::uint64_t> mib = covey::detail::read_mib(text);
        if (!mib) return "\"" + text + "\" is not a size; write 4096 (MiB), 512M or 1.5GiB";
        text = std::to_string(*mib);
        return {};
    };
    return {convert, ""};
}

std::string check_label(const std::string& text) {
    return check_by([](const auto& each) { covey::peer_config().add_label(each); })(text);
}

std::string check_resource(const std::string& text) {
    return check_by([](const auto& each) { covey::peer_config().add_resource(each); })(text);
}

static std::string listing_cell(const nlohmann::json& value) {
    if (value.is_string()) return value.get<std::string>();
    if (value.empty()) return "-";
    if (!value.is_array()) return value.dump();
    std::string text;
    for (const nlohmann::json& each : value) text.append(text.empty() ? "" : ",").append(listing_cell(each));
    return text;
}

void print_listing(const nlohmann::json& all, std::initializer_list<const char*> columns, bool as_json) {
    if (as_json) return print_json(all);
    std::vector<std::vector<std::string>> rows(1);
    for (const char* const column : columns) {
        for (char& c : rows[0].emplace_back(column)) c = c == '_' ? '-' : static_cast<char>(std::toupper(c));
    }
    for (const nlohmann::json& each : all) {
        rows.emplace_back();
        for (const char* const column : columns) rows.back().push_back(listing_cell(each.at(column)));
    }
    print_columns(rows);
}

std::string find_own_program(const std::string& name) {
    namespace images = covey::detail::images;
    std::string file = images::parent_of(images::link_target("/proc/self/exe")) + "/" + name;
    if (images::type_of_target(file) == 0) file = covey::util::find_in_path(name);
    if (file.empty())
        throw_failure(failure_code::failed, "this needs the program " + name + " beside peerd or in PATH", "build the target of that name");
    return file;
}

void add_json_option(CLI::App& command, bool& json, const char* what) {
    command.add_flag("--json", json, std::string("Print JSON: ") + what);
}

void add_certificate_options(CLI::App& command, mesh_options& options) {
    add_value(command, "--certificate", "FILE", options.certificates.certificate,
              "Authenticate with this certificate instead of the key (peerd certs)", "COVEY_CERTIFICATE_FILE");
    add_value(command, "--private-key", "FILE", options.certificates.private_key, "The certificate's private key",
              "COVEY_PRIVATE_KEY_FILE");
    add_value(command, "--authority", "FILE", options.certificates.authority, "Trusted authority certificates", "COVEY_AUTHORITY_FILE");
    add_value(command, "--cluster", "NAME", options.cluster, "The cluster's name", "COVEY_CLUSTER")->capture_default_str();
}

void add_trust_options(CLI::App& command, mesh_options& options) {
    add_value(command, "--key-file", "FILE", options.key_file, "The cluster key; required for non-loopback addresses", "COVEY_KEY_FILE");
    add_certificate_options(command, options);
}

/// Returns true if the command's result depends on which daemon it asks.
static bool concerns_its_address(const CLI::App& command) {
    constexpr std::array<std::string_view, 7> names{"members", "state", "calls", "trace", "drain", "keys", "deploy"};
    const CLI::App* first = &command;
    while (first->get_parent() != nullptr && first->get_parent()->get_parent() != nullptr) first = first->get_parent();
    return std::ranges::count(names, first->get_name()) != 0;
}

void add_mesh_options(CLI::App& command, mesh_options& options, const char* json) {
    if (json != nullptr) add_json_option(command, options.json, json);
    add_value(command, "--address", "HOST:PORT", options.address, "The member to ask", "COVEY_ADDRESS")
        ->transform(as_address())
        ->capture_default_str();
    add_trust_options(command, options);
    command.parse_complete_callback([&command, &options] {
        const bool has_address = command.count("--address") != 0;
        use_login(options, has_address, command.count("--cluster") != 0);
        if (has_address && !concerns_its_address(command)) avoid_absent_daemon(options);
    });
}

void add_view_options(CLI::App& command, view_options& options) {
    add_value(command, "--job", "ID", options.job, "Only this job");
    add_mesh_options(command, options.mesh);
    command.get_option("--address")->each([&options](const std::string&) { options.has_address = true; });
}

}  // namespace peerd
