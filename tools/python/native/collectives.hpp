// The collectives of a gang. A peer is one rank of a covey::cpu_group, so it first combines the ranks that it has.
#pragma once

#include <python/native/call.hpp>

#include <covey/call/service_host.hpp>

#include <deque>
#include <optional>

namespace covey {
class cpu_group;
}

namespace pycovey {

class interpreter_pool;

/// One rank's call.
struct collective {
    /// The same numbers are in collective.py. @{
    enum class kind : std::uint8_t { barrier, all_reduce, broadcast, all_gather };
    enum class element : std::uint8_t { float32, float64, int64, uint64 };
    enum class reduction : std::uint8_t { sum, product, minimum, maximum };
    /// @}

    std::string gang;
    std::uint32_t rank = 0;
    std::string signature;  ///< says in words what all ranks must agree on
    kind is = kind::barrier;
    element of = element::float32;
    reduction how = reduction::sum;
    std::uint32_t root = 0;
    std::size_t size = 0;         ///< of each rank's data, in bytes
    covey::byte_object data{};    ///< empty where the operation does not read it
    std::uint64_t gang_call = 0;  ///< the call on all ranks that it belongs to, or 0
};

/// The end of one rank's part in a call on all ranks.
struct departure {
    std::uint64_t gang_call = 0;
    std::uint64_t rounds = 0;  ///< the collectives that the gang had finished by then
    std::string cause;
    std::optional<std::uint32_t> failed_rank{};  ///< set if it has raised an exception or was stopped
};

/// The ranks of one gang on this peer. Thread-safe.
class local_ranks {
public:
    local_ranks(const actor_plan& plan, covey::service_host& host);
    /// Finds or makes them, and adds the variables that name this host's address and network interface.
    static std::shared_ptr<local_ranks> of(covey::service_host& host, const actor_plan& plan, std::vector<std::string>* variables);

    /// Waits for the gang's other hosts. Each rank does so at its start, because the hosts learn of a failure only through their group.
    covey::task<void> join_hosts();
    /// Returns a result with the fetched object of the operation's output, if it has one. Throws errc::group_broken, unless the cause
    /// is the failed call of a rank: the result's bytes then have that rank, a space and the error's message.
    covey::task<result> run(collective what);
    /// Fails the current and all later operations, here and on the other hosts.
    void fail(const std::string& why, std::optional<std::uint32_t> failed_rank = {});
    /// A rank on this peer has ended its part in a call, so further collectives of that call fail on all hosts.
    void leave(std::uint64_t gang_call, std::string cause, std::optional<std::uint32_t> failed_rank);
    /// Returns false if another rank has left that call before.
    bool note(const departure& left);
    /// Fails the gang because an operation waits for a rank that has left its call.
    void fail_for(const departure& left);
    /// Returns that departure, if the gang has failed for one.
    std::optional<departure> fatal_departure();

private:
    struct round;

    covey::task<result> perform(const std::map<std::uint32_t, collective>* calls);

    /// With the mutex held. Returns null if no rank has left that call.
    const departure* departure_from(std::uint64_t gang_call) const;
    /// Fails the gang if the current operation waits for a rank that has left.
    void fail_if_deserted();
    /// A host that fails leaves the group, and that news can overtake the departure that caused it. So this asks the host for one.
    covey::task<void> adopt_departure_of(covey::peer_id host);

    const std::shared_ptr<interpreter_pool> m_pool;
    std::vector<covey::peer_id> m_other_hosts;
    const std::string m_name;
    const std::vector<covey::peer_id> m_peers;  // by rank, and sorted
    const std::size_t m_count;

    covey::async_mutex m_joining;  // guards the next one
    bool m_has_joined = false;

    std::mutex m_mutex;  // guards the rest
    std::shared_ptr<round> m_round;
    std::shared_ptr<covey::cpu_group> m_hosts;  // null if all ranks are here, and after a failure
    std::string m_failure;
    std::optional<std::uint32_t> m_failed_rank;
    std::optional<departure> m_fatal_departure;
    std::uint64_t m_rounds = 0;
    std::deque<departure> m_departures;  // the newest first
};

covey::task<result> take_part(collective what);
/// Returns the IP address at which other peers reach this one.
std::string own_host(const covey::call_service& calls);

}  // namespace pycovey
