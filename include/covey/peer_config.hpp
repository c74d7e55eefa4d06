// How a peer is set up.
#pragma once

#include <covey/core/endpoint.hpp>
#include <covey/mesh/config.hpp>
#include <covey/mesh/member.hpp>
#include <covey/net/certificate.hpp>
#include <covey/net/link_config.hpp>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey {

class peer;

/// How a peer is set up. The defaults make an embedded one: a whole cluster of one, on loopback, that others may join.
struct peer_config {
    /// Where it listens, TCP and UDP on one port; port 0: any free one. Anything but loopback needs a key or a certificate. It is also what
    /// others are told, so without `advertise` it must be an address of one interface, not 0.0.0.0.
    std::string bind = "127.0.0.1:0";
    /// Members to ask for the others, one that answers is enough: "10.0.0.1:7400", "[::1]:7400", "peers.example.org:7400". They may
    /// come up later. A name stands for all its addresses; it is looked up at each attempt to join, so its addresses may change and
    /// it may be unknown at first. Also asked when nobody else is left. At most 64.
    std::vector<std::string> join{};
    /// The cluster key, made by `peerd keygen`, or several while keys are exchanged: one a line, the one to use first; empty: no
    /// encryption.
    std::string key_file{};
    /// PEM files, all three or none (net/certificate.hpp; `peerd certs` makes them). With them links show certificates instead of proving the
    /// key, and a member still needs the key, for the datagrams of the membership. The files are read again when they have changed. A
    /// certificate for covey:call/... or covey:deploy/... makes this peer an observer, which may call exposed functions and needs no key.
    std::string certificate_file{};
    std::string private_key_file{};  ///< of the certificate
    std::string authority_file{};    ///< whose certificates are believed
    /// Peers of other clusters are refused.
    std::string cluster = "covey";
    /// For people; empty: the machine's name and the process id.
    std::string name{};
    /// Worker threads; 0: as many as CPUs (see default_concurrency).
    unsigned threads = 0;
    /// They look for work all the time instead of sleeping: calls are answered some tens of microseconds sooner, and each takes a
    /// CPU whole (see pool_options).
    bool busy_poll = false;
    member_role role = member_role::main;  ///< whether it runs a job's main coroutine or serves
    /// What this peer says about itself, for others to choose by (see member::label): names with values, and names with counts. At
    /// most 16 of each, of 64 bytes a text; with the name they have to fit 512 bytes. @{
    std::vector<std::pair<std::string, std::string>> labels{};
    std::vector<std::pair<std::string, std::uint32_t>> resources{};
    /// @}
    /// What calls and actors may take of it (see call_options). from_environment() says what it finds: the GPUs that this process may use, and the memory of the machine or
    /// its control group. `peerd run` shares both out among its peers; where you start several on a machine yourself, say which part each has.
    std::uint16_t gpus = 0;
    std::uint32_t memory_mib = 0;  ///< 0: nothing is said
    /// For covey::run only: each of those GPUs is offered by a process of its own, a member that ends and begins anew when its GPU fails (see
    /// gpu/README.md). The constructor of a peer throws errc::bad_argument.
    bool gpu_processes = false;
    /// This peer is there for who names it or takes a GPU of it, and has others run all else: it says that it has no threads.
    bool for_gpus_only = false;
    /// Numbers of the membership protocol: "local", "lan" or "wan" (mesh::profile); empty: local on loopback, else lan.
    std::string profile{};
    /// All of them, instead of a profile.
    std::optional<mesh::config> membership{};
    /// Single ones, over either: "probe_interval=200ms" (mesh/settings.hpp; `peerd settings` lists them).
    std::vector<std::string> settings{};
    /// Limits of each link, and of all together. @{
    net::link_config links{};
    net::link_limits link_limits{};
    /// @}
    /// Calls that each other peer may have in flight towards this one; more wait there.
    std::uint32_t call_credit = 1024;
    /// Spans of calls to keep (call/spans.hpp), some 100 bytes each; later ones are only counted. With any, every call made or served
    /// here is traced. 0: none, unless there is a trace file.
    std::size_t spans_max = 0;
    static constexpr std::size_t spans_ordinary = 65536;  ///< as many as a trace file gets if nothing else is said
    /// Where the peer's spans are written to at its end, as a trace for Perfetto (call/chrome_trace.hpp). What is there is kept and
    /// added to, for all processes of a machine may share it.
    std::string trace_file{};
    /// Log it when a seed refuses this peer. Off where `wait_until_joined` is awaited, which throws it.
    bool log_refusal = true;
    /// What `args()` gives.
    std::vector<std::string> args{};
    /// Lets a peer with a key or certificate transfer objects over RDMA, which is not encrypted (COVEY_ALLOW_UNENCRYPTED_RDMA).
    bool allow_unencrypted_rdma = false;
    /// The RDMA card, as `peerd fabric` lists it (COVEY_RDMA_DEVICE). Empty: the first that opens; "none": no RDMA.
    std::string rdma_device{};
    /// Set by `peerd` through COVEY_PAUSE_FILE: where this peer learns that the job's main process is stopped. Its timeouts then wait.
    std::string pause_file{};
    /// Bytes of objects to keep in memory and on disk. Defaults: COVEY_OBJECT_MEMORY or half of this peer's memory, and COVEY_SPILL_MAX
    /// or half of the free space. The peers of one process share the largest of their limits. @{
    std::optional<std::uint64_t> object_memory_max{};
    std::optional<std::uint64_t> spill_max{};
    /// @}
    /// Max nesting of a serialized value, at least 32. It applies to the whole process. Default: wire::bounds::depth_max.
    std::optional<unsigned> depth_max{};
    /// Contains faults in worker processes, as `peerd run --isolate` or COVEY_ISOLATE=1 does. A main peer offers no threads or GPUs, and runs
    /// only calls that name it. Under covey::run, a serving peer ends when a function ignores its deadline.
    bool isolate = false;
    /// Runs in the peer's constructor, before the peer joins or serves any call: the place to load a model or set globals. It may block,
    /// and may use its own peer but no other. The constructor rethrows its exception.
    void (*on_start)(peer& self) = nullptr;
    /// Set by from_environment: if `peerd run` started this process, the peer tells it its address.
    bool reports_to_launcher = false;
    /// Limits of the whole process, as `set_limit` adds them: "gang_size_max=2048". They apply from this peer's start, and outlast it.
    std::vector<std::string> process_limits{};
    /// Untargeted work goes only to peers that run the same executable and libraries. Peers with the same tag (COVEY_BUILD_TAG) and the same
    /// remote functions count as one build instead: for other architectures, or an upgrade that keeps every result.
    std::string build_tag{};
    /// The address that others are told instead of `bind`, for NAT and port mapping (COVEY_ADVERTISE): "203.0.113.7:7400". Without a
    /// port, or with port 0, the bound port is used. A name is looked up once. Empty: the bound address.
    std::string advertise{};
    /// Peers with different numbers refuse each other, unless one has 0. The daemons and commands of `peerd` set it.
    std::uint16_t cluster_protocol = 0;

    /// From COVEY_BIND, COVEY_JOIN, COVEY_KEY_FILE, COVEY_CERTIFICATE_FILE, COVEY_PRIVATE_KEY_FILE, COVEY_AUTHORITY_FILE, COVEY_CLUSTER,
    /// COVEY_NAME, COVEY_THREADS, COVEY_BUSY_POLL (0 or 1), COVEY_ROLE (main, serve), COVEY_LABELS ("zone=a,rack=3"), COVEY_RESOURCES
    /// ("licences=2"), COVEY_GPUS, COVEY_GPU_PROCESSES (0 or 1), COVEY_MEMORY_MIB, COVEY_PROFILE and COVEY_MEMBERSHIP ("probe_interval=200ms"),
    /// COVEY_TRACE (the trace file). Lists are comma-separated. Throws errc::bad_argument for a value that cannot be meant.
    static peer_config from_environment();
    /// The same, with defaults for the variables that are not set.
    static peer_config from_environment(peer_config defaults);

    /// Sets a limit by its field's name, as `--covey-limit` and COVEY_LIMITS do: "message_bytes_max=8GiB", "silence_max=1min". Accepts the
    /// fields of `links` and `link_limits`, the limits above, and the process limits in docs/reference/configuration.md. Throws errc::bad_argument
    /// with the valid names or range.
    void set_limit(std::string_view name_and_value);
    /// Returns `links` with the defaults that depend on this peer's memory.
    net::link_config effective_links() const;

    /// "zone=a" and "licences=2"; of several of one name the last counts. Throw errc::bad_argument, with the text, for what is not
    /// of that form. @{
    void add_label(std::string_view text);
    void add_resource(std::string_view text);
    /// @}
    /// Of profile, membership and settings together, for a peer that listens at `bound`. Throws errc::bad_argument, naming what
    /// cannot be meant and what is allowed.
    mesh::config membership_numbers(const endpoint& bound) const;
    /// The three paths above.
    net::certificate_files certificate_files() const { return {certificate_file, private_key_file, authority_file}; }
};

namespace detail {
/// Applies `config.process_limits`. Throws errc::bad_argument.
void apply_process_limits(const peer_config& config);
}  // namespace detail

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/impl/limits.ipp>
#include <covey/impl/peer_config.ipp>
#endif
