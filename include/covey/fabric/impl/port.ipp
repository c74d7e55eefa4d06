#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/fabric/detail/libfabric.hpp>
#include <covey/fabric/impl/port_state.hpp>
#include <covey/fabric/impl/provider.ipp>

#include <pthread.h>
#include <sys/random.h>

#include <algorithm>
#include <atomic>
#include <mutex>
#include <thread>
#include <tuple>
#include <utility>

namespace covey::fabric {

/// Lower is better: hardware, then enforced access rights, then the provider's rank, then the faster link.
inline std::tuple<bool, bool, std::size_t, std::uint64_t> preference_of(const fi_info& info) {
    const provider p = describe(info);
    return {p.name == "tcp;ofi_rxm", !why_access_is_unenforced(info).empty(), rank_of(p.name), ~p.bits_per_second};
}

/// Returns the entries that match the options, best first. Throws errc::unreachable if there is none.
inline std::vector<const fi_info*> candidates_of(const fi_info* all, const port_options& options) {
    std::vector<const fi_info*> candidates;
    std::string refused;
    for (const fi_info* each = all; each != nullptr; each = each->next) {
        const auto p = describe(*each);
        if (!options.device.empty() && p.device != options.device) continue;
        // TCP listens beyond loopback only where the caller names an address or a device.
        const bool is_named = !options.address.empty() || !options.device.empty();
        if (p.name == "tcp;ofi_rxm" && (options.hardware_only || (!is_named && p.address != "127.0.0.1"))) continue;
        if (p.refused.empty()) {
            const auto is_worse = [own = preference_of(*each)](const fi_info* other) { return preference_of(*other) > own; };
            candidates.insert(std::find_if(candidates.begin(), candidates.end(), is_worse), each);
        } else if (!options.hardware_only && refused.find(p.name) == std::string::npos) {
            refused += detail::concat({"; ", p.name, " ", p.refused});
        }
    }
    if (!candidates.empty()) return candidates;
    if (options.hardware_only && detail::has_rdma_card()) {
        const std::string obstacle = detail::find_card_obstacle(options.device);
        refused += "; " + (obstacle.empty() ? "a card needs an IP address and its driver library (ibverbs-providers)" : obstacle);
    }
    throw error(errc::unreachable,
                detail::concat({"libfabric has no ", options.hardware_only ? "hardware " : "",
                                options.provider.empty() ? "provider" : options.provider, " that covey supports",
                                options.device.empty() ? "" : " on ", options.device, options.address.empty() ? "" : " at ",
                                options.address, refused, "; see `peerd fabric`"}));
}

/// Moves this peer's card to the front. It chooses only among cards on the network of the best one, because others may not reach that.
inline void take_turns(std::vector<const fi_info*>& candidates, detail::card_ticket& ticket) {
    const auto fabric_of = [](const fi_info* info) { return info->fabric_attr->name != nullptr ? info->fabric_attr->name : ""; };
    const provider best = describe(*candidates.front());
    std::vector<std::string> cards{best.device};
    std::vector<const fi_info*> entries{candidates.front()};
    for (const fi_info* each : candidates) {
        const provider p = describe(*each);
        if (!detail::are_alike(best, p) || std::find(cards.begin(), cards.end(), p.device) != cards.end()) continue;
        if (std::string_view(fabric_of(each)) != fabric_of(entries.front()) || !detail::subnet(best.address).contains(p.address)) continue;
        cards.push_back(p.device);
        entries.push_back(each);
    }
    if (entries.size() < 2) return;
    const auto chosen = std::find(candidates.begin(), candidates.end(), entries[ticket.take() % entries.size()]);
    std::rotate(candidates.begin(), chosen, chosen + 1);
}

COVEY_INLINE void port::state::open(const port_options& options) {
    infos = find_infos(options.provider, options.address);
    std::vector<const fi_info*> candidates = candidates_of(infos.get(), options);
    if (options.hardware_only && options.device.empty()) take_turns(candidates, ticket);
    const bool may_be_unenforced = options.allow_unenforced_access.value_or(environment_allows_unenforced_access());
    bool has_refused = false;
    for (const fi_info* each : candidates) {
        const auto p = describe(*each);
        if (has_refused && p.name == "tcp;ofi_rxm") break;  // it would hide the refusal, and reach only this host
        card = p;
        info = each;
        provider_name = p.name;
        description = detail::concat({p.name, " on ", p.device, p.address.empty() ? "" : ", ", p.address});
        why_no_gpus.clear();
        try {
            if (const std::string why = why_access_is_unenforced(*each); !why.empty() && !may_be_unenforced) {
                has_refused = true;
                throw error(errc::unreachable, detail::concat({p.name, " ", why}));
            }
            if (!open_for_gpus(options)) open_endpoint();
        } catch (const error& e) {
            close_endpoint();
            if (open_errors.find(e.what()) == std::string::npos) open_errors += detail::concat({open_errors.empty() ? "" : "; ", e.what()});
            continue;
        }
        if (is_verbs()) max_peers = detail::rxm_max_peers();
        thread = std::thread([this] { run(); });
        ::pthread_setname_np(thread.native_handle(), "covey-fabric");
        return;
    }
    throw error(errc::unreachable,
                detail::concat({"cannot open a fabric port: ", open_errors, " (locked memory: ", detail::describe_locked_memory(), ")"}));
}

/// False: nothing is open, for the reason that `why_no_gpus` gives.
COVEY_INLINE bool port::state::open_for_gpus([[maybe_unused]] const port_options& options) {
#ifndef FI_MR_DMABUF
    why_no_gpus = detail::concat(
        {"covey was compiled with libfabric ", FI_MAJOR_VERSION, ".", FI_MINOR_VERSION, "; the memory of GPUs requires 1.20 or later"});
#else
    const fi_info* const without = info;
    if (provider_name == "tcp;ofi_rxm") {  // whose query takes a quarter of a second
        why_no_gpus = "tcp;ofi_rxm reaches only the memory of hosts; that of GPUs takes RDMA hardware";
        return false;
    }
    try {
        const auto taken = describe(*without);
        info_list all = find_infos(provider_name, options.address, true);
        for (info = all.get(); info != nullptr; info = info->next) {
            const auto p = describe(*info);
            if ((info->caps & FI_HMEM) == 0 || p.name != taken.name || p.device != taken.device || p.address != taken.address) continue;
            open_endpoint();
            infos = std::move(all);
            return true;
        }
        why_no_gpus = detail::concat({description, ", does not reach the memory of GPUs (FI_HMEM)"});
    } catch (const error& e) {
        why_no_gpus = e.what();
    }
    close_endpoint();
    info = without;
#endif
    return false;
}

COVEY_INLINE void port::state::close_endpoint() noexcept {
    listener = sender = nullptr;
    endpoints.clear();
    domain.reset();
    fabric.reset();
}

COVEY_INLINE void port::state::open_endpoint() {
    if (is_verbs()) check_locked_memory();
    fid_fabric* f = nullptr;
    check_fabric(fi_fabric(info->fabric_attr, &f, nullptr), description);
    fabric.reset(f);
    fid_domain* d = nullptr;
    check_fabric(fi_domain(f, const_cast<fi_info*>(info), &d, nullptr), description);
    domain.reset(d);
    listener = endpoints.emplace_back(std::make_unique<port_endpoint>(f, d, info, description)).get();
    has_senders = provider_name.ends_with(";ofi_rxm") || provider_name == "efa";
    if (!has_senders) sender = listener;
    std::size_t size = 256;
    own_address.resize(size);
    check_fabric(fi_getname(&listener->ep->fid, own_address.data(), &size), description);
    own_address.resize(size);
}

COVEY_INLINE void port::state::start(const std::shared_ptr<transfer>& t) {
    // Mostly the thread sleeps, and need not be woken for this: it will be by the first bytes that come.
    if (const std::unique_lock mine(progress, std::try_to_lock); mine.owns_lock() && !has_backlog && is_connected(t->remote.address)) {
        if (is_closed) return fail(*t, errc::shut_down, "this port was closed");
        begin(*t);
        const bool is_waiting = push(*t);
        if (t->done.is_set() && t->under_way == 0) return;
        running.push_back(t);
        if (is_waiting || listener->completions_fd < 0 || t->limits.stall_timeout != duration::zero()) ring();
        return;
    }
    {
        const std::lock_guard lock(mutex);
        if (is_closed) return fail(*t, errc::shut_down, "this port was closed");
        fresh.push_back(t);
    }
    ring();
}

// ---- regions

/// What this process has read of the memory for others happens before it.
COVEY_INLINE region::registration::~registration() {
    if (of == nullptr) return;
    const std::lock_guard mine(of->progress);
    memory.reset();
    of->bound.erase(this);
    if (is_exposed) --of->exposed_regions;
}

COVEY_INLINE region::region(std::span<std::byte> bytes, std::unique_ptr<registration> registered) noexcept
    : m_bytes(bytes), m_registered(std::move(registered)) {}
COVEY_INLINE region::~region() = default;

COVEY_INLINE remote_memory region::where() const {
    const bool by_address = (m_registered->of->info->domain_attr->mr_mode & FI_MR_VIRT_ADDR) != 0;
    return {m_registered->of->own_address, by_address ? reinterpret_cast<std::uint64_t>(m_bytes.data()) : 0, m_bytes.size(),
            m_registered->key};
}

/// As fi_mr_reg. The card keeps the dma-buf, whose descriptor may be closed then, as libfabric closes its own.
#ifdef FI_MR_DMABUF
inline int register_on_gpu(fid_domain* domain, const device_memory& memory, std::uint64_t may, std::uint64_t key, fid_mr** made) {
    fi_mr_dmabuf where{};
    where.fd = memory.dma_buf.get();
    where.offset = memory.first;
    where.len = memory.bytes.size();
    where.base_addr = memory.bytes.data() - memory.first;
    fi_mr_attr about{};
    about.dmabuf = &where;
    about.iov_count = 1;
    about.access = may;
    about.requested_key = key;
    about.iface = FI_HMEM_CUDA;
    about.device.cuda = memory.device;
    return fi_mr_regattr(domain, &about, FI_MR_DMABUF, made);
}
#else
inline int register_on_gpu(fid_domain*, const device_memory&, std::uint64_t, std::uint64_t, fid_mr**) { return -FI_ENOSYS; }
#endif

COVEY_INLINE std::shared_ptr<const region> port::share(std::span<std::byte> memory, access others,
                                                       std::shared_ptr<const void> keeper) const {
    return share(memory, nullptr, others, std::move(keeper));
}
COVEY_INLINE std::shared_ptr<const region> port::share_read_only(std::span<const std::byte> memory,
                                                                 std::shared_ptr<const void> keeper) const {
    return share({const_cast<std::byte*>(memory.data()), memory.size()}, nullptr, access::read, std::move(keeper), false);
}
COVEY_INLINE std::shared_ptr<const region> port::share(const device_memory& memory, access others,
                                                       std::shared_ptr<const void> keeper) const {
    if (!m_state->why_no_gpus.empty()) throw error(errc::unreachable, m_state->why_no_gpus);
    return share(memory.bytes, &memory, others, std::move(keeper));
}
COVEY_INLINE std::shared_ptr<const region> port::share_device_read_only(const device_memory& memory,
                                                                        std::shared_ptr<const void> keeper) const {
    if (!m_state->why_no_gpus.empty()) throw error(errc::unreachable, m_state->why_no_gpus);
    return share(memory.bytes, &memory, access::read, std::move(keeper), false);
}

COVEY_INLINE std::shared_ptr<const region> port::share(std::span<std::byte> memory, const device_memory* on_gpu, access others,
                                                       std::shared_ptr<const void> keeper, bool is_writable) const {
    // On iWARP, FI_READ also grants remote writes. Source: vrb_mr_ofi2ibv_access in libfabric's prov/verbs/src/verbs_mr.c.
    std::uint64_t may = FI_WRITE | (is_writable ? FI_READ : 0);  // the source of writes, and the destination of reads
    if (others == access::read) may |= FI_REMOTE_READ;
    if (others == access::write) may |= FI_REMOTE_READ | FI_REMOTE_WRITE;
    const int mode = m_state->info->domain_attr->mr_mode;
    std::uint64_t key = 0;
    if ((mode & FI_MR_PROV_KEY) == 0) {
        const std::uint64_t keys = m_state->info->domain_attr->mr_key_size >= 8 ? ~std::uint64_t{0} : (std::uint64_t{1} << 32) - 1;
        if (::getrandom(&key, sizeof key, 0) != sizeof key) throw error(errc::out_of_memory, "the system's random generator failed");
        key &= keys;
    }
    fid_mr* made = nullptr;
    fid_domain* const domain = m_state->domain.get();
    if (on_gpu != nullptr) {
        // verbs returns FI_ENOSYS for each of these. Source: vrb_reg_dmabuf and vrb_mr_reg_common in the same file.
        check_fabric(register_on_gpu(domain, *on_gpu, may, key, &made),
                     "libfabric cannot register GPU memory; it must be built with CUDA and dma-buf, the kernel must support dma-buf "
                     "for RDMA, and FI_VERBS_USE_DMABUF must not be off",
                     errc::out_of_memory);
    } else if (const int outcome = fi_mr_reg(domain, memory.data(), memory.size(), may, 0, key, 0, &made, nullptr); outcome != 0) {
        // A card cannot pin a read-only mapping for writing.
        if (outcome == -FI_EFAULT && is_writable && others != access::write)
            return share(memory, nullptr, others, std::move(keeper), false);
        const bool pins_for_writing = outcome == -FI_EFAULT && !why_access_is_unenforced(*m_state->info).empty();
        const std::string hint =
            pins_for_writing ? "this provider pins all memory for writing" : "locked memory: " + detail::describe_locked_memory();
        throw error(errc::out_of_memory, detail::concat({"cannot register ", memory.size(), " bytes with ", m_state->description, ": ",
                                                         fi_strerror(-outcome), " (", hint, ")"}));
    }
    auto registered = std::make_unique<region::registration>();
    registered->memory.reset(made);
    registered->of = m_state;
    registered->keeper = std::move(keeper);
    registered->is_writable = is_writable;
    registered->is_exposed = others != access::none;
    if (registered->is_exposed && ++m_state->exposed_regions == 1 && m_state->listener->completions_fd < 0) m_state->ring();
    if ((mode & FI_MR_ENDPOINT) != 0) {
        const std::lock_guard mine(m_state->progress);
        m_state->bound.insert(registered.get());
        check_fabric(fi_mr_bind(made, &m_state->listener->ep->fid, 0), "memory cannot be shared", errc::out_of_memory);
        check_fabric(fi_mr_enable(made), "memory cannot be shared", errc::out_of_memory);
    }
    registered->key = fi_mr_key(made);
    return std::shared_ptr<const region>(new region(memory, std::move(registered)));
}

// ---- awaits

COVEY_INLINE port::port(const port_options& options) : m_state(std::make_shared<state>(options)) {}
COVEY_INLINE port::~port() { m_state->close(); }
COVEY_INLINE const std::string& port::provider() const noexcept { return m_state->provider_name; }
COVEY_INLINE bool port::is_hardware() const noexcept { return m_state->provider_name != "tcp;ofi_rxm"; }
COVEY_INLINE const std::string& port::description() const noexcept { return m_state->description; }
COVEY_INLINE const provider& port::card() const noexcept { return m_state->card; }
COVEY_INLINE const std::string& port::open_errors() const noexcept { return m_state->open_errors; }
COVEY_INLINE const std::string& port::why_no_gpus() const noexcept { return m_state->why_no_gpus; }

/// Whoever is asked to stop leaves at once; what is under way keeps what it needs.
template <class State>
task<void> run_transfer(std::shared_ptr<State> on, std::shared_ptr<transfer> t) {
    if (t->at > t->local->bytes().size() || t->bytes > t->local->bytes().size() - t->at || t->bytes > t->remote.bytes)
        throw error(errc::bad_argument, detail::concat({t->bytes, " bytes from ", t->at, " on, where there are ", t->local->bytes().size(),
                                                        " here and ", t->remote.bytes, " there"}));
    on->start(t);
    struct leave {
        ~leave() { t->is_wanted.store(false, std::memory_order_relaxed); }
        const std::shared_ptr<transfer>& t;
    } const guard{t};
    co_await t->done.wait();
    if (t->failure != errc{}) throw error(t->failure, t->why);
}

inline std::shared_ptr<transfer> make_transfer(transfer::kind what, remote_memory remote, std::shared_ptr<const region> local,
                                               std::size_t at, std::size_t bytes, std::uint32_t immediate = 0) {
    auto t = std::make_shared<transfer>();
    t->what = what;
    t->remote = std::move(remote);
    t->local = std::move(local);
    t->at = at;
    t->bytes = bytes;
    t->immediate = immediate;
    return t;
}

COVEY_INLINE task<void> port::read(remote_memory from, std::shared_ptr<const region> to, std::size_t at, read_limits limits) const {
    if (!to->m_registered->is_writable) throw error(errc::bad_argument, "cannot read into a read-only region: share writable memory");
    const auto bytes = static_cast<std::size_t>(from.bytes);
    std::shared_ptr<transfer> t = make_transfer(transfer::kind::read, std::move(from), std::move(to), at, bytes);
    t->limits = limits;
    return run_transfer(m_state, std::move(t));
}
COVEY_INLINE task<void> port::write(std::shared_ptr<const region> from, remote_memory to, std::size_t at) const {
    const auto bytes = static_cast<std::size_t>(to.bytes);
    return run_transfer(m_state, make_transfer(transfer::kind::write, std::move(to), std::move(from), at, bytes));
}
COVEY_INLINE task<void> port::write_with_immediate(std::shared_ptr<const region> from, remote_memory to, std::uint32_t immediate,
                                                   std::size_t at) const {
    const auto bytes = static_cast<std::size_t>(to.bytes);
    if (bytes > transfer::piece_bytes)
        throw error(errc::bad_argument, "write_with_immediate is limited to 1 MiB: send the rest with write() first");
    // cxi reports completion data, but its fi_writemsg rejects it.
    if (provider() == "cxi" || m_state->info->domain_attr->cq_data_size < sizeof immediate)
        throw error(errc::unreachable,
                    detail::concat({provider(), " has no write_with_immediate: use write(), then send the number in a call"}));
    return run_transfer(m_state, make_transfer(transfer::kind::write_with_immediate, std::move(to), std::move(from), at, bytes, immediate));
}

COVEY_INLINE task<std::uint32_t> port::next_immediate() const {
    return [](std::shared_ptr<state> on) -> task<std::uint32_t> {
        const std::optional<std::uint32_t> next = co_await on->immediates.receive();
        if (!next) throw error(errc::shut_down, "this port was closed");
        co_return *next;
    }(m_state);
}

COVEY_INLINE void port::forget(const std::vector<std::byte>& address) const {
    {
        const std::lock_guard lock(m_state->mutex);
        m_state->gone.push_back(address);
    }
    m_state->ring();
}

}  // namespace covey::fabric
