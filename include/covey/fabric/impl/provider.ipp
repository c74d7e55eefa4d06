#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/setting_text.hpp>
#include <covey/core/error.hpp>
#include <covey/fabric/detail/host.hpp>
#include <covey/fabric/detail/libfabric.hpp>
#include <covey/fabric/detail/registration_cache.hpp>
#include <covey/fabric/detail/tuning.hpp>
#include <covey/fabric/provider.hpp>

#include <arpa/inet.h>
#include <netinet/in.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdlib>
#include <memory>
#include <mutex>
#include <optional>
#include <string_view>
#include <tuple>

namespace covey::fabric {

struct info_deleter {
    void operator()(fi_info* all) const noexcept { fi_freeinfo(all); }
};
using info_list = std::unique_ptr<fi_info, info_deleter>;

/// Returns true if libfabric may reach a card through verbs.
inline bool has_verbs_device() noexcept { return detail::any_path_matches("/dev/infiniband/uverbs*"); }

/// Sizes libfabric for this host's cards, unless the user has. Only the first call counts, because libfabric reads its settings once.
inline void tune_libfabric(const std::string& provider_name) {
    static std::once_flag once;
    std::call_once(once, [&] {
        if (provider_name.starts_with("tcp")) return;
        if (detail::has_rdma_card()) detail::raise_locked_memory_limit();
        if (!has_verbs_device()) return;
        if (detail::needs_memory_monitor() && detail::has_registration_cache()) return;  // efa or opx is preferred
        const auto tuning = detail::tune_verbs(detail::locked_memory_limit(), detail::any_path_matches("/sys/class/infiniband/*/parent"));
        if (tuning.buffer_size != nullptr) ::setenv(detail::rxm_buffer_variable, tuning.buffer_size, 0);
        if (tuning.universe_size != nullptr) ::setenv("FI_UNIVERSE_SIZE", tuning.universe_size, 0);
    });
}

inline bool has_small_buffers() noexcept {
    const char* const size = std::getenv(detail::rxm_buffer_variable);
    return size != nullptr && std::string_view(size) == detail::rxm_small_buffer;
}

/// Throws errc::unreachable if a verbs port would open, but could not connect.
inline void check_locked_memory() {
    const std::optional<std::uint64_t> limit = detail::locked_memory_limit();
    if (!limit || !has_verbs_device()) return;
    const char* const size = std::getenv(detail::rxm_buffer_variable);
    const std::uint64_t needed =
        detail::verbs_connection_bytes(size != nullptr ? std::strtoull(size, nullptr, 0) : detail::rxm_default_buffer_bytes);
    if (*limit < needed) throw error(errc::unreachable, detail::concat({"verbs connections need ", needed >> 10, " KiB of locked memory"}));
}

/// What covey needs of a provider, and what it puts up with. `address`: where to listen; empty: everywhere. `reaches_gpus`: only those that do.
inline info_list find_infos(const std::string& name, const std::string& address, bool reaches_gpus = false) {
    tune_libfabric(name);
    // Turns the registration cache off. That of verbs grants remote writes to every region, and keeps closed regions accessible.
    if (!detail::needs_memory_monitor()) ::setenv(detail::cache_monitor_variable, "disabled", 0);
    const info_list hints(fi_allocinfo());
    if (hints == nullptr) throw std::bad_alloc();
    hints->caps = FI_MSG | FI_RMA;
    hints->mode = FI_CONTEXT | FI_CONTEXT2;
    hints->ep_attr->type = FI_EP_RDM;
    hints->domain_attr->mr_mode = FI_MR_LOCAL | FI_MR_VIRT_ADDR | FI_MR_ALLOCATED | FI_MR_PROV_KEY | FI_MR_ENDPOINT;
    hints->domain_attr->threading = FI_THREAD_SAFE;
    if (reaches_gpus) {
        hints->caps |= FI_HMEM;
        hints->domain_attr->mr_mode |= FI_MR_HMEM;
    }
    if (!name.empty()) hints->fabric_attr->prov_name = ::strdup(name.c_str());
    fi_info* all = nullptr;
    const char* const node = address.empty() ? nullptr : address.c_str();
    // No service: cxi reads "0" as a fixed endpoint number, not as any free one.
    const auto ask = [&](std::uint32_t version) {
        return fi_getinfo(version, node, nullptr, node != nullptr ? FI_SOURCE : 0, hints.get(), &all);
    };
    // For an API before 1.18, efa emulates RDMA on older cards, and aborts on newer ones that have none: fi_efa(7), USE_DEVICE_RDMA.
    const bool has_efa = detail::any_path_matches("/sys/bus/pci/drivers/efa/*:*");
    int outcome = has_efa && !reaches_gpus ? ask(FI_VERSION(1, 18)) : -FI_ENOSYS;
    if (outcome == -FI_ENOSYS) outcome = ask(reaches_gpus ? FI_VERSION(1, 20) : FI_VERSION(1, 17));  // 1.20 has dma-bufs
    if (outcome != 0 && outcome != -FI_ENODATA)
        throw error(errc::unreachable, detail::concat({"libfabric cannot list its providers: ", fi_strerror(-outcome)}));
    return info_list(all);
}

/// Those that covey knows, best first. An empty reason: it takes them.
struct known_provider {
    std::string_view name;
    std::string_view refused;
};
inline constexpr std::array<known_provider, 14> known_providers{{
    {"cxi", ""},
    {"efa", ""},
    {"verbs;ofi_rxm", ""},
    {"opx", ""},
    {"tcp;ofi_rxm", ""},
    {"efa-direct", "requires the owner of the memory to know each reader's address"},
    {"net", "spins while idle (before libfabric 1.18.1)"},
    {"net;ofi_rxm", "spins while idle (before libfabric 1.18.1)"},
    {"sockets", "takes milliseconds for an operation"},
    {"shm", "lets others read with a wrong key; peers of one machine share memory without it"},
    {"udp", "loses messages"},
    {"udp;ofi_rxd", "takes ten times as long as tcp;ofi_rxm"},
    {"psm", "is obsolete"},
    {"psm2", "has not been tried with covey"},
}};
inline std::size_t rank_of(std::string_view name) noexcept {
    const auto at =
        std::find_if(known_providers.begin(), known_providers.end(), [name](const known_provider& p) { return p.name == name; });
    return static_cast<std::size_t>(at - known_providers.begin());
}

/// As text; empty for networks that have other addresses.
inline std::string address_of(const fi_info& info) {
    char text[INET6_ADDRSTRLEN] = {};
    if (info.src_addr == nullptr) return text;
    if (info.addr_format == FI_SOCKADDR_IN ||
        (info.addr_format == FI_SOCKADDR && static_cast<sockaddr*>(info.src_addr)->sa_family == AF_INET)) {
        ::inet_ntop(AF_INET, &static_cast<sockaddr_in*>(info.src_addr)->sin_addr, text, sizeof text);
    } else if (info.addr_format == FI_SOCKADDR_IN6 ||
               (info.addr_format == FI_SOCKADDR && static_cast<sockaddr*>(info.src_addr)->sa_family == AF_INET6)) {
        ::inet_ntop(AF_INET6, &static_cast<sockaddr_in6*>(info.src_addr)->sin6_addr, text, sizeof text);
    }
    return text;
}

inline provider describe(const fi_info& info) {
    provider p{.name = info.fabric_attr->prov_name, .device = info.domain_attr->name, .address = address_of(info), .refused = {}};
    // efa has a second fabric under the same provider name.
    if (const char* const kind = info.fabric_attr->name; kind != nullptr && std::string_view(kind) == "efa-direct") p.name = kind;
    const std::size_t rank = rank_of(p.name);
    p.refused = rank < known_providers.size() ? known_providers[rank].refused : "is not known to covey";
    if (info.nic != nullptr && info.nic->link_attr != nullptr) p.bits_per_second = info.nic->link_attr->speed;
    // efa appends the kind of endpoint to the card's name.
    const std::string card = p.name == "efa" ? p.device.substr(0, p.device.rfind('-')) : p.device;
    const std::string node =
        detail::read_kernel_file(detail::concat({"/sys/class/", p.name == "cxi" ? "cxi/" : "infiniband/", card, "/device/numa_node"}));
    std::from_chars(node.data(), node.data() + node.size(), p.numa_node);
    return p;
}

/// Returns why others can write to this provider's read-only regions, with the remedies; empty if they cannot.
/// Sources: registration_cache.hpp, and efa_mr_reg_impl in prov/efa/src/efa_mr.c of libfabric 2.4.
inline std::string why_access_is_unenforced(const fi_info& info) {
    constexpr const char* flag = ", or accept that with --covey-allow-unencrypted-rdma or COVEY_ALLOW_UNENCRYPTED_RDMA=1";
    const std::string_view name = info.fabric_attr->prov_name;
    if (name == "efa" && FI_MAJOR(info.fabric_attr->prov_version) < 205)
        return detail::concat({"lets others write to read-only regions before libfabric 2.5; upgrade libfabric", flag});
    if (name == "verbs;ofi_rxm" && detail::has_registration_cache())
        return detail::concat(
            {"lets others write to every region while its registration cache is on; set FI_MR_CACHE_MONITOR=disabled", flag});
    return {};
}

inline bool environment_allows_unenforced_access() {
    const char* const text = std::getenv("COVEY_ALLOW_UNENCRYPTED_RDMA");  // NOLINT(concurrency-mt-unsafe)
    return text != nullptr && detail::read_switch(text).value_or(false);
}

COVEY_INLINE std::vector<provider> providers() {
    std::vector<provider> all;
    const info_list infos = find_infos({}, {});
    for (const fi_info* each = infos.get(); each != nullptr; each = each->next) {
        provider p = describe(*each);
        if (p.refused.empty() && !environment_allows_unenforced_access()) p.refused = why_access_is_unenforced(*each);
        const bool is_known = std::any_of(all.begin(), all.end(), [&](const provider& other) {
            return other.name == p.name && other.device == p.device && other.address == p.address;
        });
        if (!is_known) all.push_back(std::move(p));
    }
    std::ranges::sort(
        all, {}, [](const provider& p) { return std::tuple(rank_of(p.name), std::string_view(p.device), std::string_view(p.address)); });
    return all;
}

}  // namespace covey::fabric
