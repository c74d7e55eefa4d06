// The replicated record store of a daemon with --state-dir: connects its record_replica to SQLite and to the mesh.
#pragma once

#include <peerd/records/records.hpp>

#include <covey/call/context.hpp>
#include <covey/mesh/member.hpp>
#include <covey/task/task.hpp>

#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace covey {
class peer;
struct peer_config;
}  // namespace covey

namespace peerd {

struct replica_message;
struct state_options;

/// The label of a daemon with a state directory. Its value is the daemon_id in hex.
constexpr const char* state_label = "state";

/// What one daemon knows of the store.
struct store_status {
    std::uint64_t store = 0;  ///< 0: this daemon knows of none
    std::uint64_t term = 0;
    covey::peer_id leader;  ///< may be out of date; null: unknown
    bool is_leader = false;
    bool may_create = false;
    std::vector<daemon_id> voters;
};

/// Where a request for the leader is sent.
struct leader_path {
    covey::peer_id peer;  ///< null: nowhere yet
    daemon_id relay = 0;  ///< not 0: `peer` is this daemon, which passes the request on
};

/// Thread-safe. Its coroutines run on the daemon's peer. All operations are linearizable, on any daemon.
class record_store {
public:
    /// Opens the state directory, and adds the label and the remembered seeds to `config`. Throws std::runtime_error.
    record_store(const state_options& options, covey::peer_config& config);
    ~record_store();
    /// Returns the store of this peer, for remote functions. Throws covey::errc::unreachable without --state-dir.
    static record_store& of_peer();

    /// Call `attach` first, then `tick` at its interval, and `close` last.
    void attach(covey::peer& self);
    covey::task<void> tick();
    std::chrono::milliseconds tick_interval() const;
    covey::task<void> close();
    /// Creates the store if this is the first daemon and none exists. A write does that by itself.
    covey::task<void> create_if_first();
    covey::peer& self() const;

    /// Returns `done`, `conflict` or `unknown`. Waits ten seconds for a leader, and then throws covey::errc::unreachable. Throws
    /// std::runtime_error for a full disk or an oversized record.
    covey::task<record_result> execute(record_request request);
    /// One attempt at this daemon's own replica.
    covey::task<record_result> execute_here(record_request request);
    /// The result has version 0 if there is no such record.
    covey::task<record> get(std::string key);
    covey::task<record_map> list(std::string prefix);
    /// Compare-and-set. False: the record has another version, or the outcome is unknown. Read it again in both cases.
    covey::task<bool> put(std::string key, std::uint64_t expected_version, std::optional<std::string> value);

    daemon_id id() const noexcept;
    /// Returns a number that grows with each start of this daemon. The clock keeps it growing when the directory is restored.
    std::uint64_t boot() const noexcept;
    store_status status() const;
    leader_path path_to_leader() const;
    /// Makes `path_to_leader` try another path.
    void note_failure(const leader_path& used) const;
    /// For a relay: returns the leader of that store, or null.
    covey::peer_id leader_of(std::uint64_t store) const;
    /// Returns this daemon's own copy, which may be stale or unacknowledged. It is empty unless the daemon is or was a voter.
    record_map local_copy(const std::string& prefix) const;
    /// Returns the live, trusted daemons with a state directory, including this one.
    std::vector<covey::member> daemons() const;
    /// Replaces the certificate names of the daemons that have been removed.
    void distrust(std::vector<std::string> names);
    /// Throws std::runtime_error unless the caller is a trusted daemon.
    void require_daemon(const covey::context& ctx) const;

private:
    friend covey::task<void> deliver_to_replica(covey::context& ctx, replica_message message);
    friend covey::task<record_result> relay_records(covey::context& ctx, std::uint64_t store, record_request request);
    struct state;
    std::unique_ptr<state> m_state;
};

/// Creates it if it is missing. Throws std::runtime_error if other users have access to it.
void make_state_directory(const std::string& directory);
/// Writes the state file of a backup, with which a daemon starts only with --recover. Throws std::runtime_error.
void write_backup_state(const std::string& directory, const record_map& records);
/// Returns 0 for a member without a state directory.
daemon_id daemon_id_of(const covey::member& member);
store_status tell_store(covey::context& ctx);
/// Never returns 0.
std::uint64_t random_id();
std::chrono::milliseconds steady_ms();

}  // namespace peerd
