#include <peerd/command_line.hpp>

#include <algorithm>

namespace peerd {

std::string check_address(const std::string& text) {
    const std::size_t colon = text.rfind(':');
    const bool has_both = colon != std::string::npos && colon != 0 && colon + 1 < text.size();
    if (has_both && text.find_first_of(" \t,/") == std::string::npos) {
        const std::string port = text.substr(colon + 1);
        const bool is_number = port.size() <= 5 && std::all_of(port.begin(), port.end(), [](char c) { return c >= '0' && c <= '9'; });
        if (is_number && std::stoi(port) <= 65535) return {};
    }
    return "\"" + text + "\" is not an address; write HOST:PORT, such as 127.0.0.1:7400";
}

void add_json_option(CLI::App& command, bool& json, const char* what) {
    command.add_flag("--json", json, std::string("Print JSON: ") + what);
}

void add_certificate_options(CLI::App& command, mesh_options& options) {
    command
        .add_option("--certificate", options.certificates.certificate,
                    "Authenticate with this certificate instead of the key (peerd certs)")
        ->envname("COVEY_CERTIFICATE_FILE")
        ->type_name("FILE");
    command.add_option("--private-key", options.certificates.private_key, "The certificate's private key")
        ->envname("COVEY_PRIVATE_KEY_FILE")
        ->type_name("FILE");
    command.add_option("--authority", options.certificates.authority, "Trusted authority certificates")
        ->envname("COVEY_AUTHORITY_FILE")
        ->type_name("FILE");
    command.add_option("--cluster", options.cluster, "The cluster's name")
        ->envname("COVEY_CLUSTER")
        ->type_name("NAME")
        ->capture_default_str();
}

void add_trust_options(CLI::App& command, mesh_options& options) {
    command.add_option("--key-file", options.key_file, "The cluster key; required for non-loopback addresses")
        ->envname("COVEY_KEY_FILE")
        ->type_name("FILE");
    add_certificate_options(command, options);
}

void add_mesh_options(CLI::App& command, mesh_options& options) {
    command.add_option("--address", options.address, "The member to ask")
        ->envname("COVEY_ADDRESS")
        ->type_name("HOST:PORT")
        ->check(check_address)
        ->capture_default_str();
    add_trust_options(command, options);
}

}  // namespace peerd
