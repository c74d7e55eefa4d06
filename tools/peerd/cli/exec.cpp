// `peerd exec` and `peerd forward`.
#include <peerd/attach/channel_finder.hpp>
#include <peerd/attach/terminal_client.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/client/forwarding.hpp>
#include <peerd/jobs/job_record.hpp>

#include <sys/socket.h>
#include <unistd.h>

namespace peerd {

namespace {

struct exec_options {
    mesh_options mesh;
    std::optional<std::uint32_t> process;
    bool wants_terminal = false, wants_pipes = false;
};

int run_exec(const exec_options& options, const CLI::App& command) {
    std::vector<std::string> words = command.remaining();
    if (!words.empty() && words[0] == "--") words.erase(words.begin());
    if (words.empty() || words[0].starts_with('-')) {
        const std::string why = words.empty() ? "no job is named" : "unknown option " + words[0];
        throw_misuse(why + "; usage: peerd exec [OPTIONS] JOB [COMMAND]");
    }
    channel_request request{.kind = channel_request::type::command, .words = {words.begin() + 1, words.end()}};
    if (!request.words.empty() && request.words[0] == "--") request.words.erase(request.words.begin());
    const bool has_terminal = options.wants_terminal || (!options.wants_pipes && isatty(STDIN_FILENO) != 0 && isatty(STDOUT_FILENO) != 0);
    if (has_terminal) request.terminal = terminal_name();
    request.number = terminal_size();
    block_terminal_signals(false);
    observer looking(options.mesh, "peerd-exec", following_members());
    block_terminal_signals(true);
    channel_finder finder(looking, words[0], options.process, false);
    finder.find();
    std::unique_ptr<remote_channel> channel = looking.self().run(finder.open(std::move(request)));
    if (!channel) throw std::runtime_error("the job's process has ended");
    if (!channel->opened.text.empty()) warn_user(channel->opened.text);
    const std::optional<channel_item> end = use_channel(looking, std::move(channel), has_terminal);
    if (!end) throw std::runtime_error("the daemon has not said how the command has ended");
    if (!end->text.empty()) tell_user(end->text);
    return exit_code_of(static_cast<int>(end->number));
}

struct forward_options {
    mesh_options mesh;
    std::string name, listen;
    std::optional<std::uint32_t> process;
    std::uint16_t port = 0;  ///< 0: it is an app
};

/// Without --listen it prefers the job's own port, which the links that a program prints have.
descriptor listen_for_forwarding(const forward_options& options) {
    if (!options.listen.empty()) return bind_socket(covey::endpoint::parse(options.listen), SOCK_STREAM);
    try {
        return bind_socket(covey::endpoint::v4(127, 0, 0, 1, options.port), SOCK_STREAM);
    } catch (const std::system_error&) {
        return bind_socket(covey::endpoint::v4(127, 0, 0, 1, 0), SOCK_STREAM);
    }
}

int run_forward(const forward_options& options) {
    const bool is_app = options.port == 0;
    const std::string name = options.name.substr(is_app && is_replica_id(options.name) ? app_job_prefix.size() : 0);
    observer looking(options.mesh, "peerd-forward", following_members());
    channel_finder finder(looking, name, options.process, is_app);
    finder.find();
    descriptor listener = listen_for_forwarding(options);
    const covey::endpoint local = local_endpoint(listener);
    if (!local.is_loopback()) warn_user("everybody who reaches this address can use the port, without a login");
    if (options.mesh.json) {
        print_json({{"event", "forwarding"}, {"address", to_string(local)}}, -1);
    } else {
        const std::string target = is_app ? "app " + name : "port " + std::to_string(options.port) + " of job " + name;
        std::printf("forwarding %s to %s; Ctrl-C ends it\n", to_string(local).c_str(), printable(target).c_str());
    }
    std::fflush(stdout);
    client::forward_port(looking, finder, std::move(listener), options.port);
}

void add_process_option(CLI::App& command, std::optional<std::uint32_t>& process) {
    add_count(command, "--process", process, "Number of the job's process or rank (default: 0, or else a worker)", 0, 1 << 20);
}

}  // namespace

void add_exec(command_line& line) {
    auto [exec, chosen] = line.add<exec_options>("exec", "Run a command or a shell inside a running job", run_exec);
    exec.footer(
        "The job and the command follow the options: peerd exec train nvidia-smi\n"
        "It has the job's files, variables, user and limits, and returns the command's exit code.");
    exec.prefix_command();
    add_process_option(exec, chosen.process);
    CLI::Option* const terminal = exec.add_flag("-t,--tty", chosen.wants_terminal, "Give it a terminal (default: if this command has one)");
    exec.add_flag("-T,--no-tty", chosen.wants_pipes, "Give it pipes")->excludes(terminal);
    add_mesh_options(exec, chosen.mesh);

    auto [forward, wanted] = line.add<forward_options>("forward", "Bring a port of a job, or that of an app, to this machine", run_forward);
    forward.add_option("NAME", wanted.name, "The job's id, or the app's name")->required();
    forward.add_option("PORT", wanted.port, "The port on the job's machine; none for an app")->check(CLI::Range(1, 65535));
    add_value(forward, "--listen", "[IP:]PORT", wanted.listen, "The address here (default: that port on loopback, or a free one)")
        ->transform([](const std::string& text) { return text.find(':') == std::string::npos ? "127.0.0.1:" + text : text; })
        ->check(check_by(covey::endpoint::parse));
    add_process_option(forward, wanted.process);
    add_mesh_options(forward, wanted.mesh, "an object with the address");
}

}  // namespace peerd
