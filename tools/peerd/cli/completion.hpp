// What the Tab key completes: peerd itself tells the shell, from its own description of commands and options.
#pragma once

#include <string>
#include <vector>

namespace CLI {
class App;
}

namespace peerd {

struct command_line;

/// `peerd completion SHELL` prints what a shell has to run for that.
void add_completion(command_line& line);

/// Whether a shell asks, by `peerd __complete WORD...`.
bool is_asked_for_words(int argc, const char* const* argv) noexcept;
/// What the last of `words`, those of a command line behind `peerd`, may become. A line is a word, or word, tab and help, or one of
///   :files   :directories   :programs   any of these
///   :command N                          it is the command line of another program, that begins with words[N]
int print_words(const CLI::App& app, const std::vector<std::string>& words);

}  // namespace peerd
