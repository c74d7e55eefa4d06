// Sources: NCCL 2.30, src/transport/net_ib/init.cc, src/misc/ibvsymbols.cc, src/plugin/net.cc and src/plugin/plugin_open.cc.
#include <peerd/hosting/nccl_network.hpp>

#include <peerd/bundles/libraries.hpp>

#include <covey/process/detail/image_inputs.hpp>
#include <covey/util/cgroup.hpp>

#include <algorithm>
#include <cstdlib>

#include <strings.h>
#include <unistd.h>

namespace peerd {

namespace {

namespace images = covey::detail::images;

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

}  // namespace

std::vector<std::string> names_if_folder(const std::string& path) {
    return images::type_of_target(path) == S_IFDIR && access(path.c_str(), R_OK) == 0 ? images::names_in(path) : images::words();
}

std::vector<std::string> rdma_cards() {
    std::vector<std::string> cards = names_if_folder(rdma_cards_folder);
    for (std::string& each : names_if_folder(slingshot_cards_folder)) cards.push_back(std::move(each));
    return cards;
}

bool has_verbs(const program_view& view) {
    const std::string chosen = view.setting("NCCL_IBVERBS_LIB");
    if (!chosen.empty() && !view.find_library(chosen).empty()) return true;
    if (view.find_library(verbs_library).empty()) return false;
    return !view.setting("RDMAV_DRIVERS").empty() || !names_if_folder(view.locate(verbs_settings_folder)).empty();
}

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

bool has_nccl_plugin(const program_view& view) {
    const bool needs_libfabric = !names_if_folder(slingshot_cards_folder).empty() ||
                                 std::ranges::any_of(active_rdma_ports(), [](const rdma_port& each) { return each.is_efa; });
    return std::ranges::any_of(nccl_plugin_names(view), [&](const std::string& name) {
        const std::string plugin = view.find_library(name);
        return !plugin.empty() && (!needs_libfabric || uses_libfabric(plugin));
    });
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
