// The layout of --help.
#pragma once

#include <CLI/CLI.hpp>

namespace peerd {

/// Makes --help state ranges, defaults and aliases in words, wrapped at 100 columns. Only commands that are added later inherit this.
void use_plain_help(CLI::App& app);

}  // namespace peerd
