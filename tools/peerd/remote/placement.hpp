// Which machines run how many peers of a job of `peerd run --address`. It does no I/O.
#pragma once

#include <peerd/hosting/demand.hpp>
#include <peerd/hosting/rank_spread.hpp>

#include <functional>
#include <mutex>
#include <set>

namespace peerd {

struct machine {
    covey::peer_id id;
    std::string name;
    std::string address;  ///< without a port
    unsigned first = 0;
    unsigned count = 0;
    std::string program;                   ///< the hash of what it has been sent
    std::optional<covey::node_type> type;  ///< if an autoscaler has started it, and the job spreads
    bool is_added = false;                 ///< after the start
    bool has_joined = false;
};

/// Takes machines whose `count` is their number of places, of which the last is needed to reach `range.max`. Returns those that get ranks:
/// as many as there are places, but within the range. With `per_host`, each must have that many places.
std::vector<machine> share_out_ranks(std::vector<machine> machines, rank_range range, unsigned per_host);

/// Thread-safe.
class placement {
public:
    /// Returns the type of a daemon that takes a peer only for demand.
    using type_finder = std::function<std::optional<covey::node_type>(const covey::member&)>;

    /// `here`: the launcher's address that faces the others.
    placement(const covey::endpoint& here, type_finder type_of);

    /// Returns that address without the port.
    const std::string& here() const noexcept { return m_here; }
    /// Shares out the first peers; 0: one on each machine. Returns how many run here, or nothing if no daemon accepts jobs.
    std::optional<unsigned> share_out(const covey::mesh::view& view, unsigned peers);
    /// The next `share_out` gives that daemon nothing.
    void leave_out(covey::peer_id daemon);
    /// Gives a peer to each machine that has joined since, and numbers them from `next_number`, which moves on.
    std::vector<machine> spread(const covey::mesh::view& view, std::vector<covey::demand> waiting, unsigned& next_number);
    /// A machine gets another peer only if its last one left for lack of work.
    void note_end(covey::peer_id daemon, bool was_idle);
    /// Forgets the machines whose peers have ended, and returns them.
    std::vector<covey::peer_id> remove_ended();
    /// Adds the machines to a report, and notes which of them are among the job's members.
    void describe(launcher_demand& report, const std::string& program);
    /// Returns the machines that have peers.
    std::vector<machine> all() const;

private:
    /// Returns nothing for a member that takes no peers of this job.
    std::optional<machine> machine_at(const covey::member& daemon) const;

    const std::string m_here;
    const type_finder m_type_of;
    mutable std::mutex m_mutex;  // guards the rest
    std::vector<machine> m_all;
    std::vector<covey::peer_id> m_ended;  // still in that list
    std::set<covey::peer_id> m_finished;  // that get no more
};

}  // namespace peerd
