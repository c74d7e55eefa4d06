#include <peerd/launch/nccl_settings.hpp>

#include <algorithm>

#include <unistd.h>

namespace peerd {

namespace {

/// The first value of a name counts.
void add_nccl_setting(launching::variable_map& settings, std::string_view line) {
    if (line.ends_with('\r')) line.remove_suffix(1);
    const std::size_t equals = line.find('=');
    if (equals != line.npos && !line.starts_with('#')) settings.emplace(line.substr(0, equals), line.substr(equals + 1));
}

bool is_readable_file(const std::string& path) {
    return covey::detail::images::type_of_target(path) == S_IFREG && access(path.c_str(), R_OK) == 0;
}

}  // namespace

std::string setting_in(const launching::variable_map& settings, const std::string& name) {
    const auto found = settings.find(name);
    return found != settings.end() ? found->second : "";
}

launching::variable_map with_nccl_files(launching::variable_map variables, const std::function<std::string(const std::string&)>& locate) {
    constexpr std::size_t max_bytes = 64 << 10;
    std::string own = setting_in(variables, "NCCL_CONF_FILE");
    if (own.empty()) own = setting_in(variables, "HOME") + "/.nccl.conf";
    for (const std::string& path : {locate(own), locate("/etc/nccl.conf")}) {
        const std::string text = is_readable_file(path) ? covey::detail::images::read_text(path, max_bytes) : "";
        for (std::string_view left = text; !left.empty();) {
            const std::string_view line = left.substr(0, left.find('\n'));
            add_nccl_setting(variables, line);
            left.remove_prefix(std::min(line.size() + 1, left.size()));
        }
    }
    return variables;
}

launching::variable_map host_nccl_settings() {
    const launching::host_facts host = launching::inspect_host();
    launching::variable_map settings{{"HOME", host.home}};
    for (const std::string& each : host.variables) add_nccl_setting(settings, each);
    settings = with_nccl_files(std::move(settings), [](const std::string& path) { return path; });
    std::erase_if(settings, [](const auto& each) { return !launching::is_network_setting(each.first); });
    return settings;
}

void add_host_nccl_settings(program& what) {
    const bool has_own_root = what.confined || (what.image && what.image->has_base);
    if (!has_own_root && !value_in(what.environment, "HOME")) return;
    const launching::variable_map settings = host_nccl_settings();
    // Variables would outrank a file that the job has chosen.
    if (!value_in(what.environment, "NCCL_CONF_FILE") && !(what.image && value_in(what.image->variables, "NCCL_CONF_FILE"))) {
        for (std::string& each : launching::assignments_of(settings)) what.defaults.push_back(std::move(each));
    }
    // The last one is the default of NCCL's src/graph/topo.cc.
    for (const std::string& path : {setting_in(settings, "NCCL_TOPO_FILE"), setting_in(settings, "NCCL_GRAPH_FILE"),
                                    std::string("/var/run/nvidia-topologyd/virtualTopology.xml")}) {
        if (has_own_root && path.starts_with('/') && is_readable_file(path))
            what.mounts.emplace(path, launching::mount{launching::mount_kind::read_only, path});
    }
}

}  // namespace peerd
