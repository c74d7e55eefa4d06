// Faults at work: a schedule played on a world, and the two phases of a run: safety while they last, liveness after.
#pragma once

#include "fault.hpp"
#include "fleet.hpp"

#include <covey/core/function.hpp>
#include <covey/sim/network.hpp>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace covey::sim {

/// Plays one schedule. It outlives what it has planned in the world, which is all over after `length`.
class fault_player {
public:
    /// Faults that would last longer than `length` end then.
    fault_player(fault_world& world, fault_schedule faults, duration length);
    fault_player(const fault_player&) = delete;
    fault_player& operator=(const fault_player&) = delete;

    /// What holds from the beginning: to be called before any process starts.
    void prepare();
    /// Now the safety phase begins.
    void begin();
    /// Ends what still lasts. The network is then as it was at `begin`.
    void heal();

private:
    void begin_fault(std::size_t i);
    void end_fault(std::size_t i);
    void flip(std::size_t i, time_point until);
    void forge(std::size_t i, time_point until);
    void set_network();
    void lift(std::size_t i);
    template <class Action>
    void later(duration after, Action action);

    fault_world& m_world;
    fault_schedule m_faults;
    std::vector<char> m_lasts;                           // by fault
    std::vector<std::vector<network::rule_id>> m_rules;  // by fault
    std::vector<host_index> m_bad_links;
    faults m_base;
    std::shared_ptr<char> m_alive = std::make_shared<char>();
};

/// What run_chaos() does, and how long each part of it lasts.
struct chaos_options {
    fleet_options fleet{};                               ///< who the members are, and on what network
    host_index peers = 10;                               ///< hosts with a member, from 0 on
    fault_schedule faults{};                             ///< what is played
    duration length = std::chrono::seconds(60);          ///< of the safety phase
    duration agree_within = std::chrono::seconds(180);   ///< after healing
    duration gather_within = std::chrono::seconds(120);  ///< before the first fault
    /// How long traffic is measured before the faults and after agreement, and how long after agreement that begins. @{
    duration measured = std::chrono::seconds(20);
    duration rest = std::chrono::seconds(45);
    /// @}
    /// Bytes a second and peer afterwards may be that many times those before, and that many more. @{
    double traffic_factor = 2;
    double traffic_more = 200;
    /// @}
};

/// How a run has ended.
struct chaos_result {
    std::string failure;       ///< empty: all is well
    std::uint64_t hash = 0;    ///< of all that has happened: equal for equal options
    std::uint64_t events = 0;  ///< how many things have happened
    double agreed_s = 0;       ///< after healing
    /// A second and peer. @{
    double bytes_before = 0, bytes_after = 0;
    /// @}
    std::uint64_t false_deaths = 0;  ///< sightings; of those that faults kept from answering, too
    std::string tail;                ///< of a failure: the last events
};

/// One run: members gather without faults; the schedule is played and the invariants are checked at every event; all is
/// healed, and in time all views must be right and stay so, and traffic must be back where it was. Everything follows from
/// the options.
chaos_result run_chaos(const chaos_options& options);

/// For a person: the failure, the seed, the schedule, a shorter one that fails as well (found by running it up to
/// `tries_max` times), and commands that replay both: `command` behind COVEY_SIM_SEED and COVEY_SIM_FAULTS.
std::string explain(const chaos_options& options, const chaos_result& result, std::string_view command, std::size_t tries_max = 60);

}  // namespace covey::sim
