// What the Tab key completes: peerd itself tells the shell, from its own description of commands and options.
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/embedded_files.hpp>

#include <algorithm>
#include <cstdio>

namespace peerd {

namespace {

void print(const std::string& word, const std::string& help = {}) {
    std::puts(help.empty() ? word.c_str() : (word + '\t' + help.substr(0, help.find('\n'))).c_str());
}

/// The one that "--peers", "--peers=3", "-n" or "-n3" gives.
const CLI::Option* find_option(const CLI::App& command, const std::string& word) {
    const bool is_long = word.starts_with("--");
    const std::string name = is_long ? word.substr(0, word.find('=')) : word.substr(0, 2);
    return command.get_option_no_throw(name);
}

std::vector<const CLI::App*> commands_of(const CLI::App& app) {
    return app.get_subcommands([](const CLI::App*) { return true; });
}

const CLI::App* find_command(const CLI::App& group, const std::string& name) {
    for (const CLI::App* const each : commands_of(group)) {
        if (each->check_name(name)) return each;
    }
    return nullptr;
}

/// Its value may begin with `begin`; each word that can be one is printed behind `prefix`.
void print_values(const CLI::Option& option, const std::string& begin, const std::string& prefix) {
    // "TEXT:{peer,call}"; what has no such words says by its name what it is.
    const std::string type = option.get_type_name() + " " + option.get_name(true);
    const std::size_t first = type.find('{'), end = type.find('}');
    if (first != std::string::npos && end != std::string::npos) {
        for (std::size_t i = first + 1, comma = 0; i <= end; i = comma + 1) {
            comma = std::min(type.find(',', i), end);
            const std::string word = type.substr(i, comma - i);
            if (word.starts_with(begin)) print(prefix + word);
        }
    } else if (type.find("DIRECTORY") != std::string::npos) {
        print(":directories");
    } else if (type.find("FILE") != std::string::npos) {
        print(":files");
    }
}

void print_options(const CLI::App& command, const std::string& begin) {
    for (const CLI::Option* const option : command.get_options()) {
        for (const std::string& name : option->get_lnames()) {
            const std::string word = "--" + name;
            if (word.starts_with(begin)) print(word, option->get_description());
        }
    }
}

/// A place in a command line: the command that it belongs to, and what comes next.
struct place {
    const CLI::App* command;
    const CLI::Option* wants_value = nullptr;
    bool has_no_options = false;  // behind "--"
    std::size_t arguments = 0;
    std::size_t program = 0;  // where the command line of another program begins, if it does
};

place find_place(const CLI::App& app, const std::vector<std::string>& words) {
    place at{&app};
    for (std::size_t i = 0; i + 1 < words.size(); ++i) {
        const std::string& word = words[i];
        if (at.wants_value != nullptr) {
            at.wants_value = nullptr;
        } else if (word == "--" && !at.has_no_options) {
            at.has_no_options = true;
        } else if (word.size() > 1 && word[0] == '-' && !at.has_no_options) {
            const CLI::Option* const option = find_option(*at.command, word);
            const bool has_value = word.starts_with("--") ? word.find('=') != std::string::npos : word.size() > 2;
            if (option != nullptr && option->get_items_expected_max() > 0 && !has_value) at.wants_value = option;
        } else if (const CLI::App* const next = find_command(*at.command, word)) {
            at = place{next};
        } else if (at.command->get_prefix_command()) {
            at.program = i;
            return at;
        } else {
            ++at.arguments;
        }
    }
    return at;
}

int run_completion(const std::string& shell) {
    std::fputs(shell == "bash" ? bash_completion : shell == "zsh" ? zsh_completion : fish_completion, stdout);
    return 0;
}

}  // namespace

void print_words(const CLI::App& app, const std::vector<std::string>& words) {
    const place at = find_place(app, words);
    const std::string& last = words.back();
    if (at.program != 0) return print(":command " + std::to_string(at.program));
    if (at.wants_value != nullptr) return print_values(*at.wants_value, last, {});
    if (last.starts_with("-") && !at.has_no_options) {
        const std::size_t equals = last.find('=');
        const CLI::Option* const option = equals == std::string::npos ? nullptr : find_option(*at.command, last);
        if (option == nullptr) return print_options(*at.command, last);
        return print_values(*option, last.substr(equals + 1), last.substr(0, equals + 1));
    }
    if (at.command->get_prefix_command()) return print(":programs");
    const std::vector<const CLI::App*> commands = commands_of(*at.command);
    for (const CLI::App* const each : commands) {
        if (each->get_name().starts_with(last)) print(each->get_name(), each->get_description());
    }
    if (!commands.empty()) return;
    std::size_t arguments = 0;
    for (const CLI::Option* const option : at.command->get_options()) {
        if (option->get_positional() && arguments++ == at.arguments) return print_values(*option, last, {});
    }
    print_options(*at.command, last);
}

void add_completion(command_line& line) {
    auto [command, shell] = line.add<std::string>("completion", "Print a shell completion script", run_completion);
    command.footer(
        "bash: source <(peerd completion bash)    in ~/.bashrc\n"
        "zsh:  source <(peerd completion zsh)     in ~/.zshrc, after compinit\n"
        "fish: peerd completion fish | source     in ~/.config/fish/config.fish\n"
        "Packages and cmake --install set this up already.");
    command.add_option("SHELL", shell, "The shell")->required()->check(CLI::IsMember({"bash", "zsh", "fish"}));
}

}  // namespace peerd
