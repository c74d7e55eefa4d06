#include <peerd/autoscale/provider.hpp>

#include <peerd/autoscale/autoscale_names.hpp>

#include <covey/util/tool.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>

#include <unistd.h>

namespace peerd {

namespace {

/// Read once, because the link names when the file is replaced.
const std::string& own_executable() {
    static const std::string path = std::filesystem::read_symlink("/proc/self/exe");
    return path;
}

/// Nodes that the user's own commands list, start and stop.
class commands_provider final : public provider {
public:
    using provider::provider;

    std::vector<std::string> list() override { return run_list_command(m_config.list); }

    void start(const node_order& order) override {
        const std::string& type = order.rule.type.name;
        std::vector<std::string> argv = filled_in(m_config.start, order.name, type);
        for (std::string& word : argv) {
            if (word == "{command}") word = shell_line(machine_command(m_config, order));
        }
        argv.append_range(m_config.type_options.at(type));
        run_command(std::move(argv));
    }

    void stop(const std::string& name, const std::string& type) override { run_command(filled_in(m_config.stop, name, type)); }

private:
    /// Names and types have no braces, and nothing that a shell would interpret.
    static std::vector<std::string> filled_in(std::vector<std::string> words, const std::string& name, const std::string& type) {
        const auto replace = [](std::string& word, std::string_view placeholder, const std::string& value) {
            for (std::size_t at = word.find(placeholder); at != std::string::npos; at = word.find(placeholder, at + value.size()))
                word.replace(at, placeholder.size(), value);
        };
        for (std::string& word : words) {
            replace(word, "{name}", name);
            replace(word, "{type}", type);
        }
        return words;
    }
};

/// Each node is a Slurm job of this user, with the node's name.
class slurm_provider final : public provider {
public:
    using provider::provider;

    /// squeue's variables, such as SQUEUE_PARTITION, would hide nodes.
    std::vector<std::string> list() override {
        constexpr const char* states = "--states=PENDING,CONFIGURING,RUNNING,SUSPENDED,STOPPED,COMPLETING";
        std::vector<std::string> argv = without_filters("SQUEUE_");
        argv.insert(argv.end(), {"squeue", "--noheader", "--all", own_user(), states, "--format=%j"});
        return run_list_command(std::move(argv));
    }

    void start(const node_order& order) override {
        const covey::node_type& type = order.rule.type;
        std::vector<std::string> argv{"sbatch", "--nodes=1", "--ntasks=1", "--no-requeue", "--cpus-per-task=" + std::to_string(type.cpus)};
        if (type.gpus != 0) argv.push_back("--gres=gpu:" + std::to_string(type.gpus));
        if (type.memory_mib != 0) argv.push_back("--mem=" + std::to_string(type.memory_mib) + "M");
        if (!m_config.directory.empty()) {
            std::filesystem::create_directories(m_config.directory);
            argv.push_back("--chdir=" + m_config.directory);
        }
        argv.emplace_back(m_config.directory.empty() ? "--output=/dev/null" : "--output=%x.log");
        // Later options win.
        argv.append_range(m_config.options);
        argv.append_range(m_config.type_options.at(type.name));
        argv.insert(argv.end(), {"--job-name=" + order.name, "--wrap=" + script_of(order)});
        run_command(std::move(argv));
    }

    void stop(const std::string& name, const std::string&) override {
        std::vector<std::string> argv = without_filters("SCANCEL_");
        argv.insert(argv.end(), {"scancel", own_user(), "--name=" + name});
        run_command(std::move(argv));
    }

private:
    static std::string own_user() { return "--user=" + std::to_string(getuid()); }

    /// Returns the words that run a command without the variables that have this prefix.
    static std::vector<std::string> without_filters(std::string_view prefix) {
        std::vector<std::string> words = launching::variables_named(prefix);
        for (std::string& word : words) word.insert(0, "--unset=");
        if (!words.empty()) words.insert(words.begin(), "env");
        return words;
    }

    /// Slurm sends SIGTERM to the shell and the daemon. The shell outlives it, to remove the state directory.
    std::string script_of(const node_order& order) const {
        const std::string parent = m_config.state_dir.empty() ? R"("${TMPDIR:-/tmp}")" : shell_line({m_config.state_dir});
        return "trap : TERM; state=$(mktemp -d -p " + parent + " covey-XXXXXXXX) || exit; " +
               shell_line(node_command(m_config, order, true)) + R"( --state-dir="$state"; code=$?; rm -rf "$state"; exit $code)";
    }
};

}  // namespace

std::unique_ptr<provider> make_provider(const autoscale_config& config) {
    own_executable();
    switch (config.provider.kind) {
        case provider_kind::local: return make_local_provider(config.provider);
        case provider_kind::slurm: return std::make_unique<slurm_provider>(config.provider);
        case provider_kind::kubernetes: return make_kubernetes_provider(config.provider, config.rules.name);
        case provider_kind::commands: break;
    }
    return std::make_unique<commands_provider>(config.provider);
}

std::vector<std::string> node_command(const provider_config& config, const node_order& order, bool shares_files) {
    const covey::node_type& type = order.rule.type;
    std::vector<std::string> words{!config.peerd.empty() ? config.peerd : shares_files ? own_executable() : "peerd", "up", "--worker"};
    const auto add = [&words](const char* option, const std::string& value) {
        if (!value.empty()) words.push_back(option + ("=" + value));
    };
    add("--name", order.name);
    add("--cluster", order.entrance.cluster);
    for (const std::string& seed : order.entrance.seeds) add("--join", seed);
    add("--key-file", config.key_file.empty() && shares_files ? order.entrance.key_file : config.key_file);
    const auto names_secrets_key = [](const std::string& word) { return word.starts_with("--secrets-key"); };
    // A node does not start without the file, and only the folder of the cluster key is known to be on a Slurm node.
    const auto folder_of = [](const std::string& file) { return std::filesystem::path(file).parent_path(); };
    const bool is_in_key_folder =
        config.key_file.empty() && folder_of(order.entrance.secrets_key_file) == folder_of(order.entrance.key_file);
    const bool sees_keys = shares_files && (config.kind == provider_kind::local || is_in_key_folder);
    if (sees_keys && std::none_of(config.arguments.begin(), config.arguments.end(), names_secrets_key))
        add("--secrets-key", order.entrance.secrets_key_file);
    add("--storage", order.entrance.storage);
    add("--cpus", std::to_string(type.cpus));
    if (type.gpus != 0) add("--gpus", std::to_string(type.gpus));
    if (type.memory_mib != 0) add("--memory-mib", std::to_string(type.memory_mib));
    for (const auto& [name, count] : type.resources) add("--resource", std::string(name).append("=").append(std::to_string(count)));
    for (const auto& [name, value] : type.labels) add("--label", std::string(name).append("=").append(value));
    char price[32];
    std::snprintf(price, sizeof price, "%.9g", order.rule.price);
    if (order.rule.price > 0) add("--price", price);
    words.insert(words.end(), config.arguments.begin(), config.arguments.end());
    return words;
}

std::vector<std::string> machine_command(const provider_config& config, const node_order& order) {
    std::vector<std::string> words = node_command(config, order, false);
    words.push_back("--state-dir=" + (config.state_dir.empty() ? "/var/lib/covey" : config.state_dir) + "/" + order.name);
    return words;
}

std::string provider::run_command(std::vector<std::string> argv) const {
    const std::string failure = argv.at(0) + " failed";
    const covey::util::tool_options options{launching::variables_named("COVEY_"), m_config.folder.empty() ? "." : m_config.folder,
                                            m_config.timeout};
    try {
        covey::util::tool command(argv, options);
        while (command.step()) {
            if (m_is_closed) throw std::runtime_error(failure + ": it was cancelled");
        }
        return command.finish(failure);
    } catch (const std::system_error& e) {
        throw std::runtime_error(failure + ": cannot run " + argv[0] + "; " +
                                 (e.code().value() == ENOENT ? "install it" : e.code().message()));
    }
}

std::vector<std::string> provider::run_list_command(std::vector<std::string> argv) const {
    const std::string output = run_command(std::move(argv));
    // Nodes that were cut off would seem to be gone, and be started again.
    if (output.size() >= covey::util::tool_options().max_output)
        throw std::runtime_error("the list is longer than 1 MiB; print only the nodes' names");
    return names_in(output);
}

}  // namespace peerd
