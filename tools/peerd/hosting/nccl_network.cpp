// Sources: NCCL 2.30, src/transport/net_ib/init.cc, src/misc/ibvsymbols.cc, src/plugin/net.cc and src/plugin/plugin_open.cc.
#include <peerd/hosting/nccl_network.hpp>

#include <peerd/bundles/libraries.hpp>
#include <peerd/launch/nccl_settings.hpp>

#include <covey/core/detail/concat.hpp>
#include <covey/process/detail/bubblewrap.hpp>
#include <covey/process/detail/image_inputs.hpp>
#include <covey/util/cgroup.hpp>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <set>

#include <strings.h>
#include <unistd.h>

namespace peerd {

namespace {

namespace images = covey::detail::images;

constexpr const char* verbs_settings_folder = "/etc/libibverbs.d";
constexpr const char* rdma_cards_folder = "/sys/class/infiniband/";
constexpr const char* slingshot_cards_folder = "/sys/class/cxi/";

struct rdma_port {
    std::string card, number;
    bool is_efa = false;
};

std::vector<rdma_port> active_rdma_ports() {
    std::vector<rdma_port> all;
    for (const std::string& card : names_if_folder(rdma_cards_folder)) {
        const std::string folder = rdma_cards_folder + card, ports = folder + "/ports/";
        for (const std::string& number : names_if_folder(ports)) {
            if (covey::util::read_kernel_file(ports + number + "/state").starts_with("4:"))  // IBV_PORT_ACTIVE
                all.push_back({card, number, images::link_target(folder + "/device/driver").ends_with("/efa")});
        }
    }
    return all;
}

/// `filter`: NCCL_IB_HCA, as [^][=]NAME[:PORT[:...]],... A name is a prefix unless "=" comes first.
bool is_port_chosen(const rdma_port& port, std::string_view filter) {
    const bool excludes = filter.starts_with('^');
    if (excludes) filter.remove_prefix(1);
    const bool is_exact = filter.starts_with('=');
    if (is_exact) filter.remove_prefix(1);
    const auto matches = [&](const std::string& entry) {
        const std::string name = entry.substr(0, entry.find(':')), rest = entry.substr(std::min(name.size() + 1, entry.size()));
        const std::string number = rest.substr(0, rest.find(':'));
        return (is_exact ? port.card == name : port.card.starts_with(name)) && (number.empty() || number == port.number);
    };
    const std::vector<std::string> entries = images::split(filter, ",");
    return (entries.empty() || std::ranges::any_of(entries, matches)) != excludes;
}

/// `user`: as program::other_user, who is in no group. Returns `fault` if the folder has no device with that prefix.
std::string find_device_fault(const std::string& folder, const std::string& prefix, std::uint32_t user, std::string fault) {
    constexpr mode_t for_all = S_IROTH | S_IWOTH;
    for (const std::string& name : names_if_folder(folder)) {
        const std::string path = folder + name;
        struct stat info{};
        if (!name.starts_with(prefix) || stat(path.c_str(), &info) != 0) continue;
        if (access(path.c_str(), R_OK | W_OK) == 0 && (user == 0 || (info.st_mode & for_all) == for_all)) return {};
        fault = "the job may not open " + path + "; give it mode 0666";
    }
    return fault;
}

/// Other plugins, such as HPC-X's in NVIDIA's images, skip EFA's ports. Source: Mellanox/nccl-rdma-sharp-plugins, src/p2p_plugin.c.
bool uses_libfabric(const std::string& plugin) {
    const auto is_libfabric = [](const std::string& name) { return name.starts_with("libfabric.so"); };
    return access(plugin.c_str(), R_OK) == 0 && std::ranges::any_of(read_elf(plugin).needed, is_libfabric);
}

/// `filter`: FI_PROVIDER, as [^]NAME,... It outranks the plugin's choice. Sources: fabric(7), and aws-ofi-nccl's src/platform-aws.cpp.
bool is_provider_chosen(const char* provider, std::string_view filter) {
    const bool excludes = filter.starts_with('^');
    if (excludes) filter.remove_prefix(1);
    const auto is_it = [provider](const std::string& name) { return strcasecmp(name.c_str(), provider) == 0; };
    return filter.empty() || std::ranges::any_of(images::split(filter, ","), is_it) != excludes;
}

/// Returns true if it has libibverbs, and providers for that to load.
bool has_verbs(const program_view& view) {
    const std::string chosen = view.setting("NCCL_IBVERBS_LIB");
    if (!chosen.empty() && !view.find_library(chosen).empty()) return true;
    if (view.find_library(verbs_library).empty()) return false;
    return !view.setting("RDMAV_DRIVERS").empty() || !names_if_folder(view.locate(verbs_settings_folder)).empty();
}

/// Returns the names under which NCCL looks for a network plugin.
std::vector<std::string> nccl_plugin_names(const program_view& view) {
    const std::string chosen = view.setting("NCCL_NET_PLUGIN");
    if (!view.has_setting("NCCL_NET_PLUGIN")) return {"libnccl-net.so"};
    if (strcasecmp(chosen.c_str(), "none") == 0) return {};
    std::vector<std::string> names = images::split(chosen, ",");
    for (std::string& each : names) {
        if (each.find('/') == std::string::npos && each.find(".so") == std::string::npos) each.insert(0, "libnccl-net-").append(".so");
    }
    return names;
}

/// Returns true if it finds one of them. On a host with EFA, only one that uses libfabric counts.
bool has_nccl_plugin(const program_view& view) {
    const bool needs_libfabric = !names_if_folder(slingshot_cards_folder).empty() ||
                                 std::ranges::any_of(active_rdma_ports(), [](const rdma_port& each) { return each.is_efa; });
    return std::ranges::any_of(nccl_plugin_names(view), [&](const std::string& name) {
        const std::string plugin = view.find_library(name);
        return !plugin.empty() && (!needs_libfabric || uses_libfabric(plugin));
    });
}

/// Collects libraries of the host with what they need. Its functions throw std::runtime_error if one would not load.
class rdma_library_set {
public:
    explicit rdma_library_set(const program_view& job) : m_job(job), m_host(program()) {}

    /// libibverbs loads the providers that its settings name from its own folder, or else through the search path. They must be of its
    /// build. Source: rdma-core's libibverbs/dynamic_driver.c.
    void add_verbs() {
        const std::string library = m_host.find_library(verbs_library);
        if (library.empty() || !has_verbs(m_host)) return;
        add("libibverbs.so", library);  // NCCL tries this name first
        const std::string folder = images::parent_of(library) + "/";
        for (const std::string& place : {folder + "libibverbs/", folder}) {
            for (const std::string& name : names_if_folder(place)) {
                if (name.find("-rdmav") != std::string::npos && name.ends_with(".so")) add(name, place + name);
            }
        }
        if (const std::string manager = m_host.find_library("librdmacm.so.1"); !manager.empty()) add("librdmacm.so.1", manager);
        share(verbs_settings_folder, verbs_settings_folder);
    }

    /// Returns false if the host has none. A job's own variables can choose among the host's plugins, but name no other file of it.
    bool add_plugin() {
        const std::vector<std::string> of_host = nccl_plugin_names(m_host);
        for (const std::string& name : nccl_plugin_names(m_job)) {
            const bool is_usual = name.starts_with("libnccl-net") && name.find('/') == std::string::npos;
            const std::string library = is_usual || std::ranges::count(of_host, name) != 0 ? m_host.find_library(name) : "";
            if (library.empty()) continue;
            add(std::filesystem::path(name).filename(), library);
            if (name.starts_with('/')) share(name, library);
            // It reads topologies below its prefix. Source: aws-ofi-nccl's src/platform-aws.cpp.
            const std::string above = images::parent_of(images::parent_of(library));
            for (const std::string& prefix : {above, images::parent_of(above)})
                share(prefix + "/share/aws-ofi-nccl", prefix + "/share/aws-ofi-nccl");
            return true;
        }
        return false;
    }

    bool has(const std::string& name) const { return m_added.contains(name); }

    void apply(program& what) const {
        if (m_mounts.empty()) return;
        what.mounts[launching::rdma_in_image].kind = launching::mount_kind::in_memory;
        what.mounts.insert(m_mounts.begin(), m_mounts.end());
        what.spare_libraries.insert(0, std::string(launching::rdma_in_image) + (what.spare_libraries.empty() ? "" : ":"));
    }

private:
    static bool is_same_file(const std::string& a, const std::string& b) {
        std::error_code missing;
        return std::filesystem::equivalent(a, b, missing);
    }

    void share(const std::string& path, const std::string& source) {
        if (images::type_of_target(source) != 0 && !is_same_file(m_job.locate(path), source)) m_mounts[path].source = source;
    }

    /// The image's programs may use all that its own copy has.
    static void check_replacement(const std::string& name, const std::string& own, const elf_summary& replacement) {
        for (const std::string& version : read_elf(own).versions) {
            if (version.find("PRIVATE") == std::string::npos && std::ranges::count(replacement.versions, version) == 0)
                throw std::runtime_error(name + " is older than the image's");
        }
    }

    static void check_versions(const std::string& name, const elf_summary& library, const std::string& needed, const std::string& own) {
        using covey::detail::concat;
        if (own.empty()) throw std::runtime_error(concat({name, " needs ", needed, ", which the image lacks"}));
        const std::vector<std::string> offered = read_elf(own).versions;
        for (const auto& [file, version] : library.needed_versions) {
            if (file == needed && std::ranges::count(offered, version) == 0)
                throw std::runtime_error(concat({name, " needs ", version, ", which the image's ", needed, " lacks"}));
        }
    }

    /// The libraries for RDMA are the host's throughout. Of the others, the image's own are never replaced.
    void add(const std::string& name, const std::string& path) {
        if (!m_added.insert(name).second) return;
        const std::string replaced = m_job.find_library(name);
        if (is_same_file(replaced, path)) return;
        const elf_summary library = read_elf(path);
        if (!replaced.empty()) check_replacement(name, replaced, library);
        m_mounts[launching::rdma_in_image + ("/" + name)].source = path;
        if (!library.soname.empty()) add(library.soname, path);
        for (const std::string& needed : library.needed) {
            if (has(needed)) continue;
            const library_source source = source_of_library(needed);
            const std::string own = m_job.find_library(needed);
            if (source == library_source::host || (source == library_source::bundle && !own.empty())) {
                check_versions(name, library, needed, own);
                continue;
            }
            if (!m_of_loader.contains(needed)) m_of_loader.merge(find_libraries({}, {path}));
            if (!m_of_loader.contains(needed)) throw std::runtime_error("the host lacks " + needed);
            add(needed, m_of_loader[needed]);
        }
    }

    const program_view& m_job;
    const program_view m_host;
    std::set<std::string> m_added;
    std::map<std::string, std::string> m_of_loader;  // which also follows run paths
    launching::mount_table m_mounts;
};

}  // namespace

program_view::program_view(const program& what)
    : m_launch(launching::derive_launch(what, launching::inspect_host())), m_files(m_launch.view.value_or(launching::file_view())) {
    m_launch.variables = with_nccl_files(m_launch.variables, [this](const std::string& path) { return locate(path); });
}

std::string program_view::setting(const std::string& name) const { return setting_in(m_launch.variables, name); }

std::string program_view::locate(const std::string& path) const {
    const std::string seen = images::resolve_in(m_files.root, path.starts_with('/') ? path : m_launch.directory + "/" + path);
    const auto is_around = [&seen](const std::string& folder) { return (seen + "/").starts_with(folder + "/"); };
    const bool is_hidden =
        m_files.confined && m_files.root.empty() && std::ranges::none_of(launching::confinement::system_folders, is_around);
    std::string found = is_hidden ? "" : m_files.root + seen;
    for (const auto& [given, mount] : m_files.mounts) {  // inner ones come later
        const std::string at = images::resolve_in(m_files.root, given);
        if (!is_around(at)) continue;
        found = mount.source;
        if (!found.empty() && seen != at) found += images::resolve_in(mount.source, seen.substr(at.size()));
    }
    return images::type_of_target(found) != 0 ? found : "";
}

std::string program_view::find_library(const std::string& name) const {
    std::vector<std::string> paths;
    if (name.find('/') != std::string::npos) {
        paths.push_back(name);
    } else {
        for (const std::string& folder : images::split(setting("LD_LIBRARY_PATH"), ":")) paths.push_back((folder + '/').append(name));
        if (std::string usual = launching::find_system_library(m_files.root, name); !usual.empty()) paths.push_back(std::move(usual));
    }
    for (const std::string& each : paths) {
        if (std::string found = locate(each); images::type_of_target(found) == S_IFREG) return found;
    }
    return {};
}

std::vector<std::string> names_if_folder(const std::string& path) {
    return images::type_of_target(path) == S_IFDIR && access(path.c_str(), R_OK) == 0 ? images::names_in(path) : images::words();
}

std::vector<std::string> rdma_cards() {
    std::vector<std::string> cards = names_if_folder(rdma_cards_folder);
    for (std::string& each : names_if_folder(slingshot_cards_folder)) cards.push_back(std::move(each));
    return cards;
}

std::string add_rdma_libraries(program& what, const program_view& view) {
    std::string misfit;
    if (!what.confined && !(what.image && what.image->has_base)) return misfit;
    for (const bool with_plugin : {true, false}) {
        try {
            rdma_library_set libraries(view);
            if (with_plugin && (has_nccl_plugin(view) || !libraries.add_plugin())) continue;
            if (libraries.has(verbs_library) || !has_verbs(view)) libraries.add_verbs();
            libraries.apply(what);
            break;
        } catch (const std::runtime_error& failure) {
            misfit = failure.what();
        }
    }
    return misfit;
}

std::string why_nccl_uses_tcp(const program& what, const std::string& misfit) {
    const program_view view(what);
    const auto lacks = [&misfit](const std::string& part, const std::string& packages) {
        if (misfit.empty()) return part + "; install " + packages + " on the host, where the daemon's loader finds it, or in the image";
        return part + ", and the host's does not fit: " + misfit + "; install " + packages + " in the image";
    };
    if (strcasecmp(view.setting("NCCL_NET").c_str(), "socket") == 0) return "NCCL_NET is Socket; unset it";
    // NCCL's own transport takes only InfiniBand and RoCE. The other networks need libfabric.
    const auto find_plugin_fault = [&](const std::string& network, const char* provider) -> std::string {
        if (!is_provider_chosen(provider, view.setting("FI_PROVIDER")))
            return std::string("FI_PROVIDER leaves out ") + provider + "; unset it";
        if (has_nccl_plugin(view)) return {};
        const std::vector<std::string> plugins = nccl_plugin_names(view);
        if (plugins.empty()) return network + " needs a plugin, but NCCL_NET_PLUGIN is none or empty; unset it";
        if (view.find_library(plugins[0]).empty()) return lacks("the job has no " + plugins[0] + " for " + network, "aws-ofi-nccl");
        return "the job's " + plugins[0] + " does not use libfabric, which " + network + " needs; set NCCL_NET_PLUGIN=ofi";
    };
    std::vector<rdma_port> ports = active_rdma_ports();
    if (const std::vector<std::string> cards = names_if_folder(slingshot_cards_folder); !cards.empty()) {
        std::string fault = find_device_fault("/dev/", cards[0], what.other_user(),
                                              "/dev/" + cards[0] + " is missing; pass it to the container or service");
        if (fault.empty()) fault = find_plugin_fault("Slingshot", "cxi");
        if (fault.empty() || ports.empty()) return fault;
    }
    const char* const no_device =
        "/dev/infiniband has no device; run `modprobe ib_uverbs`, or pass that folder to the container or service";
    if (std::string fault = find_device_fault("/dev/infiniband/", "uverbs", what.other_user(), no_device); !fault.empty()) return fault;
    if (ports.empty()) return "no port is active; check the cable, `ip link` and the subnet manager";
    const bool has_efa = std::erase_if(ports, [](const rdma_port& each) { return each.is_efa; }) != 0;
    if (ports.empty()) {
        if (std::string fault = find_plugin_fault("EFA", "efa"); !fault.empty()) return fault;
    } else if (!has_efa || !has_nccl_plugin(view)) {
        if (std::strtoll(view.setting("NCCL_IB_DISABLE").c_str(), nullptr, 0) != 0) return "NCCL_IB_DISABLE is set; unset it";
        const std::string filter = view.setting("NCCL_IB_HCA");
        if (std::ranges::none_of(ports, [&filter](const rdma_port& each) { return is_port_chosen(each, filter); }))
            return "NCCL_IB_HCA selects no active port; name one such as " + ports[0].card + ":" + ports[0].number;
    }
    return has_verbs(view) ? "" : lacks("the job has no libibverbs with providers", "rdma-core (Debian: ibverbs-providers)");
}

}  // namespace peerd
