// `peerd secret`.
#include <peerd/apps/stored_formats.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/client/secrets.hpp>

#include <cstdio>

#include <unistd.h>

namespace peerd {

namespace {

struct secret_options {
    mesh_options mesh;
    std::string name;
    bool is_exact = false;
};

int run_secret_set(const secret_options& options) {
    if (isatty(STDIN_FILENO) != 0)
        throw_failure(failure_code::bad_argument, "the terminal would show the value", "pipe it in, or use < FILE");
    constexpr std::string_view byte_order_mark = "\xEF\xBB\xBF";
    std::string value(max_secret_bytes + byte_order_mark.size() + 3, '\0');
    value.resize(std::fread(value.data(), 1, value.size(), stdin));
    if (!options.is_exact && value.starts_with(byte_order_mark)) value.erase(0, byte_order_mark.size());
    if (!options.is_exact && value.ends_with('\n')) value.resize(value.size() - (value.ends_with("\r\n") ? 2 : 1));
    observer looking(options.mesh, "peerd-secret");
    const bool replaces = client::store_secret(looking, options.name, value);
    if (replaces) tell_user("the secret ", options.name, " had a value, which is replaced");
    return worked;
}

int run_secret_list(const secret_options& options) {
    observer looking(options.mesh, "peerd-secret");
    const std::vector<std::string> names = client::secret_names(looking);
    if (options.mesh.json) {
        print_json(nlohmann::json(names));
    } else {
        for (const std::string& each : names) std::puts(printable(each).c_str());
    }
    return worked;
}

int run_functions_key(const secret_options& options) {
    if (isatty(STDOUT_FILENO) != 0)
        throw_failure(failure_code::bad_argument, "the terminal would show the key", "it is for the Python package");
    observer looking(options.mesh, "peerd-secret");
    std::fputs(client::functions_key(looking).c_str(), stdout);
    return worked;
}

int run_secret_remove(const secret_options& options) {
    observer looking(options.mesh, "peerd-secret");
    client::delete_secret(looking, options.name);
    return worked;
}

}  // namespace

void add_secrets(command_line& line) {
    CLI::App& group = line.add_group("secret", "Manage the encrypted secrets of jobs and apps");
    for (const auto& [command, options] :
         {line.add<secret_options>(group, "set", "Store standard input, without a final line end, as a secret", run_secret_set),
          line.add<secret_options>(group, "remove", "Remove a secret; running processes keep it", run_secret_remove)}) {
        command.add_option("name", options.name, "Name of the secret and of its environment variable")
            ->required()
            ->check(check_by(check_secret_name));
        if (command.get_name() == "set") command.add_flag("--exact", options.is_exact, "Keep a byte order mark and a final line end");
        add_mesh_options(command, options.mesh);
    }
    auto [list, listed] = line.add<secret_options>(group, "list", "List the names of the secrets", run_secret_list);
    add_mesh_options(list, listed.mesh, "a JSON array");
    auto [key, asked] = line.add<secret_options>(group, "functions-key", "Print the key with which your Python programs sign their calls",
                                                 run_functions_key);
    add_mesh_options(key, asked.mesh);
    add_share_commands(line, group);
}

}  // namespace peerd
