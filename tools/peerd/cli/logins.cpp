#include <peerd/cli/logins.hpp>

#include <peerd/access/accounts.hpp>
#include <peerd/access/job_logins.hpp>
#include <peerd/client/requests.hpp>

#include <covey/process/detail/image_files.hpp>
#include <covey/util/files.hpp>
#include <covey/wire/frame.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <filesystem>
#include <fstream>

#include <sys/socket.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;

constexpr const char* machine_folder = "/cluster";

/// Returns an empty text without a home.
std::string folder_of_user(const char* variable, const char* usual) {
    const char* const chosen = std::getenv(variable);
    if (chosen != nullptr && *chosen == '/') return std::string(chosen) + "/covey";
    const char* const home = std::getenv("HOME");
    return home != nullptr && *home == '/' ? std::string(home) + usual + "/covey" : "";
}

std::string logins_folder() {
    const std::string top = folder_of_user("XDG_CONFIG_HOME", "/.config");
    return top.empty() ? top : top + "/logins";
}

void write_private_folder(const std::string& path, const std::map<std::string, std::string>& files) {
    const std::string unfinished = path + ".new";
    covey::detail::images::remove_tree(unfinished);
    if (!covey::detail::images::make_private_directory(unfinished))
        throw std::runtime_error("cannot create the private folder " + unfinished);
    for (const auto& [name, text] : files)
        covey::util::replacement((fs::path(unfinished) / name).string(), {.mode = 0600}).write(text).commit();
    covey::detail::images::remove_tree(path);
    fs::rename(unfinished, path);
}

std::string join_lines(const std::vector<std::string>& lines) {
    std::string text;
    for (const std::string& each : lines) text.append(each).append("\n");
    return text;
}

std::vector<std::string> read_lines(const std::string& path) {
    std::vector<std::string> lines;
    std::ifstream file(path);
    for (std::string line; std::getline(file, line);) {
        if (!line.empty()) lines.push_back(line);
    }
    return lines;
}

std::string name_of_option(const std::string& argument) { return argument.substr(0, argument.find('=')); }

/// Returns an invalid descriptor if nothing listens. Each operation on the socket takes at most `limit`.
covey::util::descriptor connect_probe(const std::string& address, timeval limit = {1, 0}) {
    const resolved_address found(address);
    for (const addrinfo* each = found.first.get(); each != nullptr; each = each->ai_next) {
        covey::util::descriptor probe(socket(each->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
        setsockopt(probe.get(), SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
        setsockopt(probe.get(), SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
        if (connect(probe.get(), each->ai_addr, each->ai_addrlen) == 0) return probe;
    }
    return covey::util::descriptor();
}

/// A TLS server answers zeros with an alert, and a peer without a key refuses them as a frame's header.
/// The socket stays open for writing, because a peer that sees its end may close it before it has answered.
bool expects_tls(const std::string& address) {
    constexpr char alert = 21;
    constexpr std::array<char, covey::wire::frame_header::bytes> header{};
    const covey::util::descriptor probe = connect_probe(address, {10, 0});
    if (probe.get() < 0 || send(probe.get(), header.data(), header.size(), MSG_NOSIGNAL) < 0) return false;
    std::array<char, 2> answer{};
    return recv(probe.get(), answer.data(), answer.size(), MSG_WAITALL) == 2 && answer == std::array<char, 2>{alert, 3};
}

std::string first_answering(const std::vector<std::string>& addresses) {
    std::string chosen = addresses.at(0);
    port_state best = port_state::closed;
    for (std::size_t i = 0; addresses.size() > 1 && i < addresses.size() && best != port_state::answering; ++i) {
        const port_state found = probe_port(addresses[i]);
        if (found > best) chosen = addresses[i];
        best = std::max(best, found);
    }
    return chosen;
}

}  // namespace

resolved_address::resolved_address(const std::string& address) {
    const std::size_t colon = address.rfind(':');
    std::string host = address.substr(0, colon);
    std::erase_if(host, [](char c) { return c == '[' || c == ']'; });
    addrinfo hints{}, *all = nullptr;
    hints.ai_socktype = SOCK_STREAM;
    if (colon != address.npos) error = getaddrinfo(host.c_str(), address.substr(colon + 1).c_str(), &hints, &all);
    if (error == 0) first.reset(all);
}

port_state probe_port(const std::string& address) {
    const covey::util::descriptor probe = connect_probe(address);
    if (probe.get() < 0) return port_state::closed;
    // The kernel accepts connections for a daemon that hangs, but only the daemon closes them.
    shutdown(probe.get(), SHUT_WR);
    char first_byte = 0;
    return recv(probe.get(), &first_byte, 1, 0) < 0 && errno == EAGAIN ? port_state::silent : port_state::answering;
}

std::string default_state_directory() {
    const std::string top = folder_of_user("XDG_STATE_HOME", "/.local/state");
    return top.empty() ? top : top + "/daemon";
}

std::string save_login(const credentials& given, const std::string& cluster) {
    constexpr std::size_t authority_digits = 8;
    if (logins_folder().empty()) throw_failure(failure_code::failed, "there is no place for the login", "set HOME");
    const std::string name = given.name + "@" + certificate_hash(given.authority).substr(0, authority_digits);
    std::string folder = logins_folder() + "/" + name;
    write_private_folder(folder, {{"authority.crt", given.authority},
                                  {"person.crt", given.certificate},
                                  {"person.key", given.private_key},
                                  {"addresses", join_lines(given.addresses)},
                                  {"cluster", cluster + "\n"}});
    choose_login(name);
    return folder;
}

std::vector<std::string> saved_logins() {
    std::vector<std::string> names;
    std::error_code missing;
    for (const auto& each : fs::directory_iterator(logins_folder(), missing)) {
        if (fs::exists(each.path() / "person.key", missing)) names.push_back(each.path().filename());
    }
    std::ranges::sort(names);
    return names;
}

std::string current_login() {
    const std::vector<std::string> lines = logins_folder().empty() ? std::vector<std::string>() : read_lines(logins_folder() + "/current");
    return lines.empty() ? "" : lines[0];
}

void choose_login(const std::string& name) {
    std::vector<std::string> names = saved_logins();
    std::erase_if(names, [&name](const std::string& each) { return each != name && !each.starts_with(name + "@"); });
    if (names.size() != 1)
        throw std::runtime_error(printable(name, 40) + " is neither a whole invitation nor one of the logins that `peerd login` lists");
    covey::util::replacement(logins_folder() + "/current").write(names[0] + "\n").commit();
}

void use_login(mesh_options& options, bool has_address, bool has_cluster) {
    if (use_job_login(options, has_address)) return;
    if (!options.key_file.empty() || !options.certificates.empty() || current_login().empty()) return;
    const std::string folder = logins_folder() + "/" + current_login() + "/";
    const std::vector<std::string> addresses = read_lines(folder + "addresses"), cluster = read_lines(folder + "cluster");
    if (addresses.empty() || cluster.empty())
        throw_failure(failure_code::auth_failed, "the login in " + folder + " is incomplete", "use `peerd login` again");
    // Only a mesh on loopback can do without a key.
    const bool is_local =
        options.address.starts_with("127.") || options.address.starts_with("localhost:") || options.address.starts_with("[::1]");
    if (has_address && is_local && std::ranges::count(addresses, options.address) == 0 && !expects_tls(options.address)) return;
    options.certificates = {folder + "person.crt", folder + "person.key", folder + "authority.crt"};
    if (!has_cluster) options.cluster = cluster[0];
    if (!has_address) options.address = first_answering(addresses);
    if (options.cluster == cluster[0]) options.address_book = folder + "addresses";
}

void avoid_absent_daemon(mesh_options& options) {
    std::vector<std::string> addresses = read_lines(options.address_book);
    if (std::erase(addresses, options.address) == 0) return;
    addresses.insert(addresses.begin(), options.address);
    options.address = first_answering(addresses);
    if (options.address != addresses[0]) tell_user(addresses[0], " does not answer; using ", options.address);
}

bool is_machine_without_login() {
    std::error_code missing;
    return current_login().empty() && fs::exists(default_state_directory() + machine_folder, missing);
}

void require_unused_state(const std::string& directory) {
    if (directory.empty()) throw_failure(failure_code::failed, "there is no place for the daemon's state", "set HOME, or give --state-dir");
    make_state_directory(directory);
    if (!fs::exists(directory + machine_folder) && !fs::exists(directory + "/state.db")) return;
    throw_failure(failure_code::conflict, directory + " already belongs to a cluster",
                  "start its daemon with `peerd up" + (directory == default_state_directory() ? "" : " --state-dir " + directory) +
                      "`, or give another --state-dir");
}

void save_machine(const std::string& directory, const credentials& given, std::map<std::string, std::string> files,
                  const std::vector<std::string>& options) {
    files.insert({{"authority.crt", given.authority},
                  {"machine.crt", given.certificate},
                  {"machine.key", given.private_key},
                  {"cluster.key", given.cluster_key},
                  {"options.json", nlohmann::json{{"version", 1}, {"options", options}}.dump(2) + "\n"}});
    if (!given.secrets_key.empty()) files["secrets.key"] = given.secrets_key;
    write_private_folder(directory + machine_folder, files);
}

std::vector<std::string> with_remembered_options(std::vector<std::string> given) {
    const auto find = [&given](const std::string& name) {
        return std::ranges::find_if(given, [&name](const std::string& each) { return name_of_option(each) == name; });
    };
    const auto value_of = [&](const std::string& name) -> std::optional<std::string> {
        const auto at = find(name);
        if (at == given.end()) return std::nullopt;
        return *at != name ? at->substr(at->find('=') + 1) : at + 1 != given.end() ? at[1] : "";
    };
    if (find("--help") != given.end() || find("-h") != given.end()) return given;
    const std::string directory = value_of("--state-dir").value_or(default_state_directory());
    std::ifstream file(directory + machine_folder + "/options.json");
    if (directory.empty() || !file) return given;
    const std::string folder = fs::absolute(directory + machine_folder + "/");
    std::vector<std::string> all;
    try {
        const nlohmann::json stored = nlohmann::json::parse(file);
        if (stored.at("version") != 1) throw std::runtime_error(folder + "options.json needs a newer peerd");
        stored.at("options").get_to(all);
    } catch (const nlohmann::json::exception& e) {
        throw std::runtime_error("cannot read " + folder + "options.json: " + e.what());
    }
    if (find("--state-dir") == given.end()) {
        const std::optional<std::string> address = value_of("--bind");
        bool is_another = address && std::ranges::count(all, "--bind=" + *address) == 0;
        for (const char* const each : {"--join", "--key-file", "--certificate"}) is_another |= find(each) != given.end();
        for (const char* const each : {"COVEY_BIND", "COVEY_JOIN", "COVEY_KEY_FILE", "COVEY_CERTIFICATE_FILE"})
            is_another |= std::getenv(each) != nullptr;
        if (is_another) {
            warn_user(
                "with its own address, seed or key, this daemon is not the one that `peerd init` or `join` set up; for that one, add "
                "--state-dir ",
                directory);
            return given;
        }
    }
    all.insert(all.end(), {"--state-dir=" + directory, "--trust-daemon=*", "--key-file=" + folder + "cluster.key",
                           "--authority=" + folder + "authority.crt", "--certificate=" + folder + "machine.crt",
                           "--private-key=" + folder + "machine.key"});
    if (fs::exists(folder + "secrets.key")) all.push_back("--secrets-key=" + folder + "secrets.key");
    if (fs::exists(folder + "authority.key")) all.push_back("--authority-key=" + folder + "authority.key");
    std::erase_if(all, [&](const std::string& each) { return find(name_of_option(each)) != given.end(); });
    all.insert(all.end(), given.begin(), given.end());
    return all;
}

}  // namespace peerd
