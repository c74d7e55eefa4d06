// The options and the history of a job that came after the first format of its record.
//
// Records and calls have them as a map of strings, the extras, which daemons of every version pass on.
#pragma once

#include <peerd/launch/ranks.hpp>

#include <covey/call/demand.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/schema.hpp>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace peerd {

using job_extras = std::map<std::string, std::string>;
using setting = std::optional<std::uint64_t>;
/// The values of --files, --image and the like, by those names.
using source_options = std::map<std::string, std::vector<std::string>>;
/// In place of those, for a stored job that does not have them. @{
inline constexpr const char* unknown_files = "files";
inline constexpr const char* unknown_image = "image";
/// @}

struct job_resources {
    std::uint32_t cpus = 0;
    std::uint32_t gpus = 0;
    std::uint32_t memory_mib = 0;
    std::map<std::string, std::uint32_t> custom;
};

struct job_usage {
    double node_seconds = 0;
    double cost = 0;  ///< in the currency of the daemons' prices

    friend bool operator==(const job_usage&, const job_usage&) = default;
};

struct usage_meter {
    job_usage total;
    std::int64_t at_ms = 0;  ///< since 1970
    job_usage per_second;
};

struct replica_settings {
    setting version, build, rollout;  ///< identify those of its app
    setting ready_limit_s, health_timeout_s, drain_timeout_s;
    std::optional<std::string> health_path;  ///< nothing: the implicit check; empty: it need only listen
    setting avoided_daemon;                  ///< it gets that only if no other fits
    setting home;                            ///< the only daemon that may run it; it sees all GPUs there
    bool shares_gateway_gpus = false;        ///< of its build: the app's gateway is the home of each replica
    bool has_sessions = false;               ///< its gateways keep routing those to it while it is unhealthy or stops
    bool is_watched = false;                 ///< the user has given --health-timeout
    bool waits_for_loading = false;          ///< although it need only listen, it gets no requests while it answers 503 at its start
    bool is_local = false;
    bool is_sole = false;       ///< its build has at most one replica, which can write a volume
    bool is_permanent = false;  ///< it can write a volume, and its app always has a replica
    setting gateway;            ///< it runs there like a local one, unless its volumes are attached elsewhere
    bool is_crowded = false;    ///< a successor would run on a daemon that has none of its app

    bool has_disposable_files = false;              ///< the option of that name
    std::map<std::uint64_t, std::string> excluded;  ///< its app's --exclude patterns, by their position
    std::vector<std::string> file_variables;        ///< the names of its app's variables that --env-file has set
    bool is_migrated = false;                       ///< of a build that an earlier format has stored, whose bundle has those patterns
    bool is_read_only = false;                      ///< its folder
    bool hides_token = false;                       ///< its app has a token, and it gets no variable with that

    bool is_open = false;                ///< its own port may stay unguarded; see is_open_to_all
    std::optional<std::string> address;  ///< "IP:PORT" of a gateway that listens at one address other than loopback

    setting spare;           ///< it has GPUs or writable volumes, and its app could do without so many such replicas now
    bool is_wanted = false;  ///< it is spare, and a waiting job would start in its place
};

/// The options of `peerd deploy` with these names. They concern the app's port. No entry of a list has white space.
struct gateway_settings {
    std::vector<std::string> hosts, models, public_paths;
    std::optional<std::string> prefix;
    std::optional<std::string> tls_cert, tls_key;  ///< "secret:NAME", or any absolute path on the gateway
    std::optional<std::string> token_secret;       ///< the variable of the build's secret that takes the place of COVEY_HTTP_TOKEN
    std::vector<std::string> cors_origins;
    setting request_timeout_s;
    bool keeps_prefix = false;
    bool has_access_log = false;
    bool passes_token = false;
    bool is_tcp = false;
    bool is_mixed = false;  ///< only from an earlier format: a connection that does not begin as HTTP is tunnelled
    std::vector<std::string> trusted_proxies;

    friend bool operator==(const gateway_settings&, const gateway_settings&) = default;
};

/// Sets of tasks are the texts of a task_set.
struct array_settings {
    std::optional<std::string> tasks;  ///< all; only an array has this
    std::optional<std::string> lines;  ///< the hash of its task_lines
    setting parallel;                  ///< the most tasks that run at a time
    setting max_failures;              ///< it gives up when so many tasks have failed
    std::optional<std::string> batch;  ///< the tasks of a batch, which only that has
    setting all_tasks;                 ///< of a batch: how many its array has
    bool repeats_tasks = false;        ///< a task may have run before

    std::optional<std::string> after_each;  ///< the array whose task with the same number must succeed before a task starts

    // What the scheduler keeps.
    setting total, succeeded, failed, running;  ///< numbers of tasks
    std::optional<std::string> waiting_tasks, failed_tasks;
    std::optional<std::string> held_tasks;           ///< by `after_each`; they are not among the waiting ones
    std::map<std::uint64_t, std::uint64_t> retries;  ///< of the tasks that have failed and wait or run again
    setting batches, batch_size, lost_at_ms;
    setting abort_code;  ///< with job_progress::withdrawn
};

/// What a resumed job keeps.
struct job_history {
    /// Tells the job from others that had its ID: a number below all its tokens, a dash and random digits. A stored job may have none.
    std::optional<std::string> instance;
    std::optional<std::string> storage;          ///< the --storage of the first start that had one
    std::optional<std::string> left_storage;     ///< the name of the daemon whose default storage the latest start has left behind
    setting journal_daemon;                      ///< the one whose default storage has its journal
    std::map<std::string, std::string> daemons;  ///< the names of those of earlier starts and of workers that have left, by decimal id
    std::optional<usage_meter> usage;

    /// Returns the number of the instance, or 0.
    std::uint64_t first_log_segment() const { return std::strtoull(instance.value_or("").c_str(), nullptr, 10); }
};

/// What the scheduler keeps between its decisions.
struct job_progress {
    setting refusals;                                      ///< starts in a row
    std::map<std::uint64_t, std::uint64_t> refused_at_ms;  ///< by daemon
    std::optional<std::string> withdrawn;                  ///< why a running job is ended in order to start again
    std::optional<std::string> first_failure;              ///< of its ranks
    /// The shares of ranks that have succeeded, which their daemons may forget, by their first rank. The value is the rendezvous address,
    /// for shares that start after rank 0 has ended.
    std::map<std::uint64_t, std::string> finished_shares;
    std::optional<std::uint32_t> peak_peers, failed_workers;    ///< of a job that grows
    std::map<std::uint64_t, job_resources> extra_workers;       ///< what each has reserved, by its number
    std::optional<std::vector<covey::node_type>> growth_types;  ///< only in assignments: where the job could get an extra worker
    setting waits_for_volume_ms;                                ///< since when, which gives it its turn
    setting attached_to;                                        ///< the daemon that has its volumes, while it waits for room there
    bool is_spread = false;  ///< this start writes its volumes from several daemons, or beside such a job
};

struct job_settings {
    std::optional<rank_range> ranks;
    setting ranks_per_host, max_peers, time_limit_s, stop_grace_s;
    setting commit_every_s;                      ///< 0: only at the end
    std::map<std::string, std::string> volumes;  ///< their names, by normalized path
    /// By the same paths; see volume_mount.
    std::map<std::string, std::uint64_t> read_only_volumes, volume_versions, exclusive_volumes, shared_volumes;
    std::map<std::string, std::string> volume_folders;
    std::map<std::string, std::uint64_t> outputs;  ///< 1 for each path
    std::vector<std::string> secrets;
    setting setbacks;                    ///< how often its schedule has followed a clock that was set back
    std::optional<std::string> owner;    ///< the name in the certificate of the administrator who has submitted it
    std::vector<std::string> after;      ///< the jobs that must still succeed before it starts
    std::vector<std::string> after_any;  ///< those among them that need only end
    std::vector<std::string> ancestors;  ///< the job that has submitted it comes last, after the one that has submitted that
    /// What its client holds it with, so that it ends with that: its "main" process, its "input", its "terminal", or only a "connection".
    std::optional<std::string> attachment;
    bool has_helpers = false;  ///< the processes that its program leaves running may be stopped
    source_options sources;
    std::optional<std::string> contents;    ///< as in its bundle
    std::optional<std::string> sent_files;  ///< for people; nothing if it has a --working-dir or --host-dir
    bool is_paused = false;                 ///< its schedule does not fire
    array_settings array;
    replica_settings replica;
    gateway_settings gateway;
    job_history history;
    job_progress progress;
    job_extras unknown;  ///< damaged, or of a later release: that must not stop the scheduler
};

job_extras encode_settings(const job_settings& settings);
job_settings decode_settings(job_extras extras);

}  // namespace peerd

template <>
struct covey::wire::layout<peerd::job_settings> {
    using parts = type_list<peerd::job_extras>;

    template <class Out>
    static void save(Out& out, const peerd::job_settings& settings) {
        out(peerd::encode_settings(settings));
    }
    template <class In>
    static void load(In& in, peerd::job_settings& settings) {
        peerd::job_extras extras;
        in(extras);
        settings = peerd::decode_settings(std::move(extras));
    }
};

/// Other versions must see the type that they know.
template <>
struct covey::wire::detail::schema_of<peerd::job_settings> : schema_of<peerd::job_extras> {};
