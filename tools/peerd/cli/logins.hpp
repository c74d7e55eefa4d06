// What `peerd init`, `join` and `login` leave on a machine, so that later commands need no options.
#pragma once

#include <peerd/access/invitations.hpp>

#include <map>

#include <netdb.h>

namespace peerd {

/// The stream addresses of "HOST:PORT" or "[HOST]:PORT". Making it blocks.
struct resolved_address {
    explicit resolved_address(const std::string& address);

    std::unique_ptr<addrinfo, void (*)(addrinfo*)> first{nullptr, freeaddrinfo};
    int error = EAI_NONAME;  ///< of getaddrinfo, if there is none
};

enum class port_state : std::uint8_t { closed, silent, answering };
/// Finds out whether a daemon runs at that address. Blocks for up to two seconds.
port_state probe_port(const std::string& address);

/// $XDG_STATE_HOME/covey/daemon, or in ~/.local/state.
std::string default_state_directory();

/// Keeps a person's credentials below $XDG_CONFIG_HOME/covey or ~/.config/covey, and makes them the current ones. Returns their folder.
std::string save_login(const credentials& given, const std::string& cluster);
/// Returns the names of the saved logins, and the current one or an empty text. @{
std::vector<std::string> saved_logins();
std::string current_login();
/// @}
/// Throws std::runtime_error if none has that name.
void choose_login(const std::string& name);
/// Fills in the current login, unless the options have a key or a certificate, or `has_address` and that is a mesh's without a key.
/// In a job, that is its owner's.
void use_login(mesh_options& options, bool has_address, bool has_cluster);

/// After `use_login`, for a command that needs an address but any daemon: replaces one of the login's that does not answer.
void avoid_absent_daemon(mesh_options& options);

bool is_machine_without_login();
/// Throws std::runtime_error if the state directory already belongs to a cluster.
void require_unused_state(const std::string& directory);
/// Keeps a machine's credentials, further files and its options of `peerd up`, all or none of them.
void save_machine(const std::string& directory, const credentials& given, std::map<std::string, std::string> files,
                  const std::vector<std::string>& options);
/// Returns the arguments of `peerd up` with those that its state directory remembers. The given ones replace those.
std::vector<std::string> with_remembered_options(std::vector<std::string> given);

}  // namespace peerd
