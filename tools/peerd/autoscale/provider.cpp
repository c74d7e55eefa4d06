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

}  // namespace

std::unique_ptr<provider> make_provider(const autoscale_config& config) {
    own_executable();
    switch (config.provider.kind) {
        case provider_kind::local: return make_local_provider(config.provider);
        case provider_kind::slurm: return make_slurm_provider(config.provider);
        case provider_kind::kubernetes: return make_kubernetes_provider(config.provider, config.rules.name);
        case provider_kind::commands: break;
    }
    return make_commands_provider(config.provider);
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
