// What `peerd volume`, `journal` and `queue` share.
#pragma once

#include <peerd/cli/command_line.hpp>
#include <peerd/client/storage_client.hpp>

namespace peerd {

/// Adds a command with the options of the mesh and --daemon, and with --json if it `lists`.
command_line::command<storage_options> add_storage_command(command_line& line, CLI::App& group, const char* name, const char* help,
                                                           void (*run)(storage_client&, const storage_options&), bool lists);
/// Prints an array of objects as JSON, or those of their fields as a table.
void print_listing(const nlohmann::json& all, std::initializer_list<const char*> columns, bool as_json);

void run_volume_kept(storage_client& client, const storage_options& options);

}  // namespace peerd
