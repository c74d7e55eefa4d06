// The linker's --wrap sends covey's calls of fi_getinfo, fi_fabric and glob here. Objects opened from there get changed function tables.
#include "fake_cards.hpp"

#include <covey/fabric/detail/libfabric.hpp>

#include <glob.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <string_view>
#include <utility>

namespace fake_cards {

decltype(fi_getinfo) real_getinfo __asm__("__real_fi_getinfo"), fake_getinfo __asm__("__wrap_fi_getinfo");
decltype(fi_fabric) real_fabric __asm__("__real_fi_fabric"), fake_fabric __asm__("__wrap_fi_fabric");
decltype(glob) real_glob __asm__("__real_glob"), fake_glob __asm__("__wrap_glob");

namespace {

host* g_host = nullptr;
const card* g_opening = nullptr;
std::unique_ptr<fi_info, void (*)(fi_info*)> g_tcp{nullptr, fi_freeinfo};

std::mutex g_mutex;
std::map<const fid_ep*, int> g_generations;  // when each was opened
struct delayed_reads {
    std::deque<fi_cq_data_entry> entries;
    std::chrono::steady_clock::time_point next{};
};
std::map<const fid_cq*, delayed_reads> g_delayed;

/// The provider's own table of a kind. Several kinds of object have an fi_ops.
template <class Table, class Owner = void>
const Table* g_real = nullptr;

/// Points `table` to a copy that `change` has edited. Each call site has one copy.
template <class Owner = void, class Table, class Change>
void replace(Table*& table, Change change) {
    static Table copy = [&] {
        g_real<Table, Owner> = table;
        Table changed = *table;
        change(changed);
        return changed;
    }();
    table = &copy;
}

void rename(char*& field, const std::string& name) { std::free(std::exchange(field, ::strdup(name.c_str()))); }

ssize_t read(fid_ep* ep, void* to, std::size_t bytes, void* descriptor, fi_addr_t from, std::uint64_t at, std::uint64_t key,
             void* context) {
    if (g_host->in_flight >= g_host->queue_size) return -FI_EAGAIN;
    if (g_host->loses_reads) return 0;
    if (const std::lock_guard lock(g_mutex); g_generations.at(ep) != g_host->generation) ++key;
    const ssize_t outcome = g_real<fi_ops_rma>->read(ep, to, bytes, descriptor, from, at, key, context);
    if (outcome == 0) ++g_host->in_flight;
    g_host->last_read_bytes = bytes;
    return outcome;
}

ssize_t read_completions(fid_cq* cq, void* entries, std::size_t count) {
    if (g_host->is_stalled) return -FI_EAGAIN;
    auto* const found = static_cast<fi_cq_data_entry*>(entries);
    const ssize_t n = g_real<fi_ops_cq>->read(cq, entries, count);
    if (n < 0 && n != -FI_EAGAIN) return n;
    const std::lock_guard lock(g_mutex);
    delayed_reads& delayed = g_delayed[cq];
    std::size_t reported = 0;
    const bool has_opx = std::any_of(g_host->cards.begin(), g_host->cards.end(), [](const card& each) { return each.provider == "opx"; });
    for (ssize_t i = 0; i < n; ++i) {
        if (has_opx && (found[i].flags & FI_WRITE) != 0) found[i].flags |= FI_REMOTE_CQ_DATA;
        if ((found[i].flags & FI_READ) != 0) {
            delayed.entries.push_back(found[i]);
        } else {
            found[reported++] = found[i];
        }
    }
    const auto now = std::chrono::steady_clock::now();
    while (reported < count && !delayed.entries.empty() && !g_host->holds_reads && delayed.next <= now) {
        found[reported++] = delayed.entries.front();
        delayed.entries.pop_front();
        delayed.next = now + g_host->read_interval.load();
        --g_host->in_flight;
    }
    return reported != 0 ? static_cast<ssize_t>(reported) : -FI_EAGAIN;
}

int close_region(fid* region) {
    --g_host->regions;
    return g_real<fi_ops, fid_mr>->close(region);
}

int close_endpoint(fid* ep) {
    --g_host->open_endpoints;
    return g_real<fi_ops, fid_ep>->close(ep);
}

int register_memory(fid* domain, const void* memory, std::size_t bytes, std::uint64_t access, std::uint64_t offset, std::uint64_t key,
                    std::uint64_t flags, fid_mr** made, void* context) {
    if (bytes > g_host->max_registration) return -FI_ENOMEM;
    if (memory == g_host->read_only && (access & (FI_READ | FI_REMOTE_WRITE)) != 0) return -FI_EFAULT;
    const char* const monitor = std::getenv("FI_MR_CACHE_MONITOR");
    if (monitor == nullptr || std::string_view(monitor) != "disabled") access |= FI_REMOTE_READ | FI_REMOTE_WRITE;  // the cache of verbs
    if (const int outcome = g_real<fi_ops_mr>->reg(domain, memory, bytes, access, offset, key, flags, made, context)) return outcome;
    ++g_host->regions;
    replace<fid_mr>((*made)->fid.ops, [](fi_ops& t) { t.close = close_region; });
    return 0;
}

int open_queue(fid_domain* domain, fi_cq_attr* attributes, fid_cq** made, void* context) {
    if (g_opening->provider == "efa" && attributes->wait_obj != FI_WAIT_NONE) return -FI_ENOSYS;
    if (const int outcome = g_real<fi_ops_domain>->cq_open(domain, attributes, made, context)) return outcome;
    const std::lock_guard lock(g_mutex);
    g_delayed.erase(*made);  // of an earlier queue at this address
    replace((*made)->ops, [](fi_ops_cq& t) { t.read = read_completions; });
    if (g_opening->provider == "opx") replace((*made)->fid.ops, [](fi_ops& t) { t.control = [](fid*, int, void*) { return -FI_ENOSYS; }; });
    return 0;
}

int open_endpoint(fid_domain* domain, fi_info*, fid_ep** made, void* context) {
    if (g_opening->is_broken) return -FI_ENODEV;
    if (g_opening->provider == "cxi" && g_host->named_services > 1) return -FI_EADDRINUSE;
    if (const int outcome = g_real<fi_ops_domain>->endpoint(domain, g_tcp.get(), made, context)) return outcome;
    replace((*made)->rma, [](fi_ops_rma& t) { t.read = read; });
    replace<fid_ep>((*made)->fid.ops, [](fi_ops& t) { t.close = close_endpoint; });
    ++g_host->open_endpoints;
    const std::lock_guard lock(g_mutex);
    g_generations[*made] = g_host->generation;
    return 0;
}

int open_domain(fid_fabric* fabric, fi_info* info, fid_domain** made, void* context) {
    for (const card& each : g_host->cards) {
        if (each.device == info->domain_attr->name) g_opening = &each;
    }
    if (const int outcome = g_real<fi_ops_fabric>->domain(fabric, g_tcp.get(), made, context)) return outcome;
    replace((*made)->ops, [](fi_ops_domain& t) {
        t.cq_open = open_queue;
        t.endpoint = open_endpoint;
    });
    replace((*made)->mr, [](fi_ops_mr& t) { t.reg = register_memory; });
    return 0;
}

}  // namespace

host::host(std::vector<card> installed) : cards(std::move(installed)) { g_host = this; }
host::~host() { g_host = nullptr; }

int fake_getinfo(std::uint32_t version, const char* node, const char* service, std::uint64_t flags, const fi_info* hints, fi_info** found) {
    if (g_host == nullptr) return real_getinfo(version, node, service, flags, hints, found);
    if ((hints->caps & FI_HMEM) != 0) return -FI_ENODATA;
    if (FI_MINOR(version) > g_host->newest_api) return -FI_ENOSYS;
    g_host->asked_api = FI_MINOR(version);
    if (service != nullptr) ++g_host->named_services;
    if (g_tcp == nullptr) {
        const decltype(g_tcp) wanted(fi_dupinfo(hints), fi_freeinfo);
        rename(wanted->fabric_attr->prov_name, "tcp;ofi_rxm");
        fi_info* tcp = nullptr;
        if (const int outcome = real_getinfo(FI_VERSION(1, 17), "127.0.0.1", "0", FI_SOURCE, wanted.get(), &tcp)) return outcome;
        g_tcp.reset(tcp);
    }
    for (const card& each : g_host->cards) {
        fi_info* const info = *found = fi_dupinfo(g_tcp.get());
        rename(info->fabric_attr->prov_name, each.provider);
        rename(info->fabric_attr->name, each.fabric);
        rename(info->domain_attr->name, each.device);
        found = &info->next;
    }
    return g_host->cards.empty() ? -FI_ENODATA : 0;
}

int fake_fabric(fi_fabric_attr* attributes, fid_fabric** made, void* context) {
    if (g_host == nullptr) return real_fabric(attributes, made, context);
    if (const int outcome = real_fabric(g_tcp->fabric_attr, made, context)) return outcome;
    replace((*made)->ops, [](fi_ops_fabric& t) { t.domain = open_domain; });
    return 0;
}

int fake_glob(const char* pattern, int flags, int (*on_error)(const char*, int), glob_t* found) noexcept {
    const std::string_view path = pattern;
    if (g_host == nullptr || !(path.starts_with("/sys/") || path.starts_with("/dev/"))) return real_glob(pattern, flags, on_error, found);
    if (path == "/sys/bus/pci/drivers/efa/*:*" && g_host->has_efa_driver) return 0;
    if (path == "/sys/bus/pci/drivers/hfi1/*:*" && g_host->has_hfi1_driver) return 0;
    return path == "/sys/class/infiniband/*" && !g_host->cards.empty() ? 0 : GLOB_NOMATCH;
}

}  // namespace fake_cards
