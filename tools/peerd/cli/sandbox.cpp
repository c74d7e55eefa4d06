// `peerd sandbox`. The program peerd-sandbox does the work, so that daemons do not carry its code.
#include <peerd/bundles/scripts.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/launch/ranks.hpp>

#include <variant>

#include <unistd.h>

namespace peerd {

namespace {

int run_sandbox(std::monostate, const CLI::App& command) {
    std::vector<std::string> argv = program_arguments(command);
    add_default_interpreter(argv);
    std::vector<std::string> words{"peerd-sandbox"};
    if (const std::string& script = argv.at(find_script(argv)); find_script(argv) != 0 || script.starts_with("./"))
        words.push_back("script=" + script);
    for (const CLI::Option* const option : command.get_options([](const CLI::Option* each) { return each->nonpositional(); })) {
        for (const std::string& value : option->results()) words.push_back(option->get_single_name() + "=" + value);
    }
    words.emplace_back("--");
    words.insert(words.end(), argv.begin(), argv.end());
    const std::string file = find_own_program(words[0]);
    execv(file.c_str(), covey::detail::pointers_to(words).data());
    throw_errno(file.c_str());
}

}  // namespace

void add_sandbox(command_line& line) {
    CLI::App& command = line.add<std::monostate>("sandbox", "Run an untrusted command in a sandbox on this machine", run_sandbox).syntax;
    command.prefix_command();
    command.footer(
        "The program and its arguments follow the options: peerd sandbox --image python:3.12-slim python task.py\n"
        "It starts in /sandbox, with your standard input. The exit code is the program's, or 124 after the time limit.");
    const auto add = [&command](const char* name, const char* type, const char* help) {
        return command.add_option(name)->type_name(type)->description(help);
    };
    const auto add_repeated = [&add](const char* name, const char* type, const char* help) {
        return add(name, type, help)->multi_option_policy(CLI::MultiOptionPolicy::TakeAll);
    };
    const CLI::Range positive(1U, 1U << 30);
    add("--image", "IMAGE", "A registry reference, Containerfile, saved archive, layout or root folder")->required();
    add("--conda", "FILE", "Environment file whose packages micromamba installs first, outside the sandbox")->check(CLI::ExistingFile);
    add("--pip", "FILE", "Requirements file, pyproject.toml, uv.lock or script whose packages are installed first, outside the sandbox")
        ->check(CLI::ExistingFile);
    add_repeated("--files", "PATH[=NAME]", "File or directory to copy into the sandbox; may be repeated");
    add_repeated("--output", "PATH", "File to copy from the sandbox to this directory afterwards; may be repeated");
    add_repeated("--env", "NAME=VALUE", "Environment variable; NAME alone copies the local value; may be repeated");
    add("--time-limit", "DURATION", "Stop it after this time (default 5m)")->transform(as_seconds())->check(positive);
    add("--cpus", "N", "CPUs that it may use; needs a cgroup")->check(CLI::Range(1, 1024));
    add("--memory-mib", "N", "Memory beyond which it ends; needs a cgroup (default 1024, sampled without one)")
        ->transform(as_mib())
        ->check(positive);
    add("--disk-mib", "N", "Size of its writable files (default 256)")->transform(as_mib())->check(positive);
    add("--max-processes", "N", "Processes and threads that it may have (default 256)")->check(positive);
    command.add_flag("--host-network")
        ->description("Give it this machine's network, including every server on loopback")
        ->disable_flag_override();
}

}  // namespace peerd
