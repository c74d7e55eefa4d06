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
#include <set>
#include <string_view>
#include <utility>

namespace fake_cards {

decltype(fi_getinfo) real_getinfo __asm__("__real_fi_getinfo"), fake_getinfo __asm__("__wrap_fi_getinfo");
decltype(fi_fabric) real_fabric __asm__("__real_fi_fabric"), fake_fabric __asm__("__wrap_fi_fabric");
decltype(glob) real_glob __asm__("__real_glob"), fake_glob __asm__("__wrap_glob");

namespace {

host* g_host = nullptr;
std::unique_ptr<fi_info, void (*)(fi_info*)> g_tcp{nullptr, fi_freeinfo};

std::mutex g_mutex;
struct endpoint {
    int generation = 0;  // when it was opened
    std::size_t card = 0;
    bool has_event_queue = false;
    std::size_t lost_reads = 0;
    std::set<const fid*> regions{};  // bound to it
};
std::map<const fid*, endpoint> g_endpoints;
std::map<const fid*, std::size_t> g_domains;  // their cards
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

std::size_t card_index(const fid* domain) {
    const std::lock_guard lock(g_mutex);
    return g_domains.at(domain);
}

void rename(char*& field, const std::string& name) { std::free(std::exchange(field, ::strdup(name.c_str()))); }

ssize_t read(fid_ep* ep, void* to, std::size_t bytes, void* descriptor, fi_addr_t from, std::uint64_t at, std::uint64_t key,
             void* context) {
    if (g_host->in_flight >= g_host->queue_size) return -FI_EAGAIN;
    std::size_t card = 0;
    {
        const std::lock_guard lock(g_mutex);
        endpoint& own = g_endpoints.at(&ep->fid);
        card = own.card;
        if (std::cmp_equal(card, g_host->failing_card.load())) return -FI_EIO;
        if (g_host->fails_handshakes) ++(own.has_event_queue ? g_host->unread_events : g_host->aborts);
        if (g_host->loses_reads || g_host->fails_handshakes || std::cmp_equal(card, g_host->silent_card.load())) {
            ++own.lost_reads;
            return 0;
        }
        if (own.generation != g_host->generation) ++key;
    }
    const ssize_t outcome = g_real<fi_ops_rma>->read(ep, to, bytes, descriptor, from, at, key, context);
    if (outcome == 0) {
        ++g_host->in_flight;
        g_host->read_bytes.at(card) += bytes;
    }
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
    {
        const std::lock_guard lock(g_mutex);
        for (auto& [ep, each] : g_endpoints) each.regions.erase(region);
    }
    return g_real<fi_ops, fid_mr>->close(region);
}

int bind_region(fid* region, fid* ep, std::uint64_t) {
    const std::lock_guard lock(g_mutex);
    g_endpoints.at(ep).regions.insert(region);
    return 0;
}

int bind_to_endpoint(fid* ep, fid* other, std::uint64_t flags) {
    if (other->fclass != FI_CLASS_EQ) return g_real<fi_ops, fid_ep>->bind(ep, other, flags);
    const std::lock_guard lock(g_mutex);
    g_endpoints.at(ep).has_event_queue = true;
    return 0;
}

int open_event_queue(fid_fabric* fabric, fi_eq_attr* attributes, fid_eq** made, void* context) {
    if (const int outcome = g_real<fi_ops_fabric>->eq_open(fabric, attributes, made, context)) return outcome;
    replace((*made)->ops, [](fi_ops_eq& t) {
        t.read = [](fid_eq*, std::uint32_t*, void*, std::size_t, std::uint64_t) -> ssize_t {
            return g_host->unread_events > 0 ? -FI_EAVAIL : -FI_EAGAIN;
        };
        t.readerr = [](fid_eq*, fi_eq_err_entry*, std::uint64_t) -> ssize_t {
            const std::lock_guard lock(g_mutex);
            if (g_host->unread_events == 0) return -FI_EAGAIN;
            --g_host->unread_events;
            return sizeof(fi_eq_err_entry);
        };
    });
    return 0;
}

int open_address_table(fid_domain* domain, fi_av_attr* attributes, fid_av** made, void* context) {
    if (const int outcome = g_real<fi_ops_domain>->av_open(domain, attributes, made, context)) return outcome;
    replace((*made)->ops, [](fi_ops_av& t) {
        t.remove = [](fid_av*, fi_addr_t*, std::size_t, std::uint64_t) {
            ++g_host->removed_addresses;
            return 0;
        };
    });
    return 0;
}

int close_endpoint(fid* ep) {
    {
        const std::lock_guard lock(g_mutex);
        if (g_host->refuses_to_close || !g_endpoints.at(ep).regions.empty()) return -FI_EBUSY;
        g_endpoints.erase(ep);
    }
    --g_host->open_endpoints;
    return g_real<fi_ops, fid_ep>->close(ep);
}

int register_memory(fid* domain, const void* memory, std::size_t bytes, std::uint64_t access, std::uint64_t offset, std::uint64_t key,
                    std::uint64_t flags, fid_mr** made, void* context) {
    if (bytes > g_host->max_registration) return -FI_ENOMEM;
    if (memory == g_host->read_only && (access & (FI_READ | FI_REMOTE_WRITE)) != 0) return -FI_EFAULT;
    const char* const monitor = std::getenv("FI_MR_CACHE_MONITOR");
    if (monitor == nullptr || std::string_view(monitor) != "disabled") access |= FI_REMOTE_READ | FI_REMOTE_WRITE;  // the cache of verbs
    if (const card& own = g_host->cards[card_index(domain)]; own.provider == "efa" && own.libfabric_version < 205) {
        if (memory == g_host->read_only) return -FI_EFAULT;
        access |= FI_REMOTE_READ | FI_REMOTE_WRITE;
    }
    if (const int outcome = g_real<fi_ops_mr>->reg(domain, memory, bytes, access, offset, key, flags, made, context)) return outcome;
    ++g_host->regions;
    replace<fid_mr>((*made)->fid.ops, [](fi_ops& t) {
        t.close = close_region;
        t.bind = bind_region;
        t.control = [](fid*, int, void*) { return 0; };  // fi_mr_enable
    });
    return 0;
}

int open_queue(fid_domain* domain, fi_cq_attr* attributes, fid_cq** made, void* context) {
    const card& own = g_host->cards[card_index(&domain->fid)];
    if (own.provider == "efa" && attributes->wait_obj != FI_WAIT_NONE) return -FI_ENOSYS;
    if (const int outcome = g_real<fi_ops_domain>->cq_open(domain, attributes, made, context)) return outcome;
    const std::lock_guard lock(g_mutex);
    g_delayed.erase(*made);  // of an earlier queue at this address
    replace((*made)->ops, [](fi_ops_cq& t) { t.read = read_completions; });
    if (own.provider == "opx") replace((*made)->fid.ops, [](fi_ops& t) { t.control = [](fid*, int, void*) { return -FI_ENOSYS; }; });
    return 0;
}

int open_endpoint(fid_domain* domain, fi_info*, fid_ep** made, void* context) {
    const std::size_t index = card_index(&domain->fid);
    if (g_host->cards[index].is_broken) return -FI_ENODEV;
    if (g_host->cards[index].provider == "cxi" && g_host->named_services > 1) return -FI_EADDRINUSE;
    if (const int outcome = g_real<fi_ops_domain>->endpoint(domain, g_tcp.get(), made, context)) return outcome;
    replace((*made)->rma, [](fi_ops_rma& t) { t.read = read; });
    replace<fid_ep>((*made)->fid.ops, [](fi_ops& t) {
        t.close = close_endpoint;
        t.bind = bind_to_endpoint;
    });
    ++g_host->open_endpoints;
    const std::lock_guard lock(g_mutex);
    g_endpoints[&(*made)->fid] = {.generation = g_host->generation, .card = index};
    return 0;
}

int open_domain(fid_fabric* fabric, fi_info* info, fid_domain** made, void* context) {
    if (const int outcome = g_real<fi_ops_fabric>->domain(fabric, g_tcp.get(), made, context)) return outcome;
    replace((*made)->ops, [](fi_ops_domain& t) {
        t.av_open = open_address_table;
        t.cq_open = open_queue;
        t.endpoint = open_endpoint;
    });
    replace((*made)->mr, [](fi_ops_mr& t) { t.reg = register_memory; });
    const auto own = std::ranges::find(g_host->cards, std::string(info->domain_attr->name), &card::device);
    const std::lock_guard lock(g_mutex);
    g_domains[&(*made)->fid] = static_cast<std::size_t>(own - g_host->cards.begin());
    return 0;
}

/// fi_freeinfo closes the description of a card.
fid_nic* describe_link(std::size_t bits_per_second) {
    static fi_ops operations = [] {
        fi_ops all{};
        all.size = sizeof all;
        all.close = [](fid*) { return 0; };
        return all;
    }();
    static std::map<std::size_t, std::pair<fid_nic, fi_link_attr>> known;
    const std::lock_guard lock(g_mutex);
    auto& [nic, link] = known[bits_per_second];
    nic.fid.ops = &operations;
    nic.link_attr = &link;
    link.speed = bits_per_second;
    return &nic;
}

}  // namespace

host::host(std::vector<card> installed) : cards(std::move(installed)) { g_host = this; }
host::~host() {
    g_host = nullptr;
    g_endpoints.clear();
}

std::size_t host::pending_writes() const {
    const std::lock_guard lock(g_mutex);
    std::size_t count = 0;
    for (const auto& [ep, each] : g_endpoints) count += each.lost_reads;
    return count;
}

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
        info->fabric_attr->prov_version = FI_VERSION(each.libfabric_version, 0);
        if (each.provider == "cxi") info->domain_attr->mr_mode |= FI_MR_ENDPOINT;
        if (each.bits_per_second != 0) info->nic = describe_link(each.bits_per_second);
        found = &info->next;
    }
    return g_host->cards.empty() ? -FI_ENODATA : 0;
}

int fake_fabric(fi_fabric_attr* attributes, fid_fabric** made, void* context) {
    if (g_host == nullptr) return real_fabric(attributes, made, context);
    if (const int outcome = real_fabric(g_tcp->fabric_attr, made, context)) return outcome;
    replace((*made)->ops, [](fi_ops_fabric& t) {
        t.domain = open_domain;
        t.eq_open = open_event_queue;
    });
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
