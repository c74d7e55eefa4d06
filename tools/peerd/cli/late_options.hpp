// Finds options that were probably meant for peerd, but follow the program.
#pragma once

#include <peerd/cli/command_line.hpp>

#include <cstdio>
#include <set>
#include <string>

namespace peerd {

/// The program may have an option of the same name, so this only warns, and not about words after "--".
inline void warn_of_late_options(const CLI::App& command) {
    std::set<std::string> skipped{"--help", "--host", "--json", "--model", "--output"};  // most often the program's own
    for (const std::string& word : command.remaining()) {
        if (word == "--") return;
        const std::string name = word.substr(0, word.find('='));
        const CLI::Option* const option = name.starts_with("--") ? command.get_option_no_throw(name) : nullptr;
        if (option == nullptr || (option->count() != 0 && option->get_items_expected_max() <= 1) || !skipped.insert(name).second) continue;
        std::fprintf(stderr,
                     "peerd: warning: %s follows the program, so the program gets it and peerd does not; move it before the program, "
                     "or put -- before the program if it is the program's own\n",
                     name.c_str());
    }
}

}  // namespace peerd
