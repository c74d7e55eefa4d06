// `peerd secret`: values that are stored encrypted, and become environment variables of the jobs and apps that name them.
#pragma once

#include <peerd/cli/cli_fwd.hpp>

#include <covey/task/task.hpp>

#include <string>
#include <vector>

namespace peerd {

struct command_line;
struct job_spec;
class job_service;

void add_secrets(command_line& line);
/// Adds --secrets-key to `peerd up`.
void add_secrets_key_option(CLI::App& up);
/// Adds --secret.
void add_secret_option(CLI::App& command, std::vector<std::string>& names);
void name_secrets(job_spec& spec, const std::vector<std::string>& names);
std::vector<std::string> secrets_of(const job_spec& spec);

/// Loads the key, and gives jobs their secrets from now on. Throws std::runtime_error for an unusable key file.
void install_secrets(job_service& service);
/// Runs on a daemon. Returns "NAME=value" for each name. Throws std::runtime_error.
covey::task<std::vector<std::string>> reveal_secrets(std::vector<std::string> names);

}  // namespace peerd
