// What a mesh looks like and did lately, put together from what its members say. Asks nobody and reads no clock.
#pragma once

#include <peerd/launch/job_report.hpp>
#include <peerd/observe/summaries.hpp>

#include <covey/actor/names.hpp>
#include <covey/call/statistics.hpp>
#include <covey/call/waiting.hpp>
#include <covey/core/metrics_snapshot.hpp>
#include <covey/mesh/view.hpp>
#include <covey/object/rdma_statistics.hpp>

#include <nlohmann/json_fwd.hpp>

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace peerd {

/// As the source has it: "thread".
const char* name_of(covey::waiting_calls::reason why);
/// As the source has it: "timed_out".
const char* name_of(covey::errc code);

/// How often calls ended otherwise than with a value, and how: an errc's name, "exception" or "stopped".
struct error_count {
    const char* what;
    std::uint64_t n;
};
std::vector<error_count> errors_of(const covey::call_counts& counts);

/// The fields that a command's --json and the dashboard's state have in common. @{
nlohmann::json member_json(const covey::member& m, covey::mesh::load load);
nlohmann::json refusals_json(std::span<const std::uint64_t> refused);
/// @}

/// What a member said of itself.
struct member_news {
    covey::peer_id from;
    covey::call_statistics calls;
    std::vector<covey::waiting_calls> waiting;
    std::vector<covey::name_info> actors;
    bool has_actors = true;                                ///< its program may have some
    std::optional<covey::rdma_statistics> rdma{};          ///< empty: its build has none
    std::optional<covey::metrics::snapshot> registered{};  ///< likewise
};

/// What the operating system says of a member's process.
struct measured_use {
    std::string host;
    int pid = 0;
    std::optional<double> cores;  ///< in use; of a daemon, together with the peers that it hosts
    process_usage usage;
    std::uint64_t hosted_bytes = 0;  ///< of a daemon: the resident memory of those peers
    unsigned cpus = 0;               ///< of a daemon's host
};

class exposition;

/// Returns true for the functions of covey and peerd.
inline bool is_internal(std::string_view function) noexcept { return function.starts_with("covey::") || function.starts_with("peerd::"); }

/// Counts of calls only grow: what a member has counted stays in the sums when it goes. Every list has a bound, and what is beyond is left out.
class picture {
public:
    using time_point = std::chrono::steady_clock::time_point;

    /// Curves have a point for each `sample`, and so many.
    static constexpr auto sample = std::chrono::seconds(2);
    static constexpr std::size_t samples_max = 150;
    /// Who is gone is shown for so long, and no more of them than this.
    static constexpr auto lost_for = std::chrono::minutes(10);
    static constexpr auto left_for = std::chrono::minutes(1);
    static constexpr std::size_t gone_max = 64;
    static constexpr std::size_t members_max = 1000;
    static constexpr std::size_t functions_max = 1000;
    static constexpr std::size_t functions_shown_max = 200;
    static constexpr std::size_t waiting_max = 200;
    static constexpr std::size_t actors_max = 500;
    static constexpr std::size_t events_max = 40;

    /// `cluster` and `address` as they were asked for.
    picture(std::string cluster, std::string address, time_point now);

    /// How a member has ended that is in nobody's view any more; nothing: that is not known.
    using how_ended = std::function<std::optional<covey::member_state>(covey::peer_id)>;
    /// What a member sees.
    void see(const covey::mesh::view& seen, const how_ended& ended, time_point now);
    /// Nobody answers.
    void see_nothing(std::string why, time_point now);
    void hear(const member_news& news);
    /// Both replace all measurements. Of live members with one name, the newest gets it.
    void set_use(const std::map<covey::peer_id, measured_use>& all);
    void set_use_by_name(const std::map<std::string, measured_use>& all);

    /// Returns true if a live member has the measurements of that process.
    bool has_member_for(const measured_use& process) const;
    const app_traffic& traffic() const noexcept { return m_traffic; }

    /// For the page. `wall_ms`: the time of day that is `now`, since 1970.
    nlohmann::json state(time_point now, std::int64_t wall_ms) const;
    /// Adds the built-in series for Prometheus, and queues those that the members have registered.
    void add_metrics(exposition& out) const;

private:
    enum class fate { here, missing, lost, left };
    /// Numbers that are not 0, by their place in call_counts.
    using few_numbers = std::vector<std::pair<std::uint16_t, std::uint64_t>>;
    /// Calls of a second, by those since the last sample.
    struct rate {
        std::uint64_t fresh = 0;
        double per_second = 0;
    };
    struct one_member {
        covey::member what;
        fate is = fate::here;
        time_point since{};  // it is so, or is suspected, or is not
        bool is_heard = false;
        std::string load, queue;  // a hex digit for each sample, '.' where nothing is known
        rate served;
        std::map<std::string, std::pair<few_numbers, few_numbers>> functions;  // made and served, as last heard
        std::array<std::uint64_t, covey::call_counts::exception> refused{};
        std::vector<covey::waiting_calls> waiting;
        std::vector<covey::name_info> actors;
        covey::rdma_statistics rdma;
        covey::metrics::snapshot registered;
        std::optional<measured_use> use;
        time_point first_seen{};
    };
    struct one_function {
        covey::call_counts made, served;
        rate calls;
    };
    struct event {
        time_point at;
        const char* what;
        std::string name;
    };

    static std::uint64_t add_news(covey::call_counts& sum, const covey::call_counts& now, few_numbers& last);
    static covey::mesh::load load_of(const one_member& m);
    void note(const char* what, const covey::member& who, time_point now);
    void end(one_member& m, fate how, time_point now);
    void forget(time_point now);
    void take_samples(time_point now);
    std::string name_of_peer(covey::peer_id id) const;
    nlohmann::json members_json(time_point now) const;
    nlohmann::json calls_json() const;
    nlohmann::json waiting_json() const;
    nlohmann::json actors_json() const;

    const std::string m_cluster, m_address;
    std::string m_asked;                      // who told what is seen
    std::optional<std::string> m_why_nobody;  // answers
    time_point m_reached_since;               // or not
    bool m_is_first = true, m_is_split = false;
    std::size_t m_members_at_most = 0, m_left_out = 0;
    std::uint64_t m_joined = 0, m_lost = 0, m_left = 0;
    std::map<covey::peer_id, one_member> m_members;
    std::map<std::string, one_function> m_functions;
    std::array<std::uint64_t, covey::call_counts::exception> m_refused{};
    std::deque<event> m_events;
    deployments m_deployments;
    language_models m_language_models;
    app_traffic m_traffic;
    time_point m_next_sample, m_rates_since;
    bool m_has_news = false;  // since then
    unsigned m_measured = 0;  // how often, 3 at most: the first time counts from an unknown moment
    rate m_served;            // of the program's own functions
    std::deque<std::uint64_t> m_served_samples;
};

}  // namespace peerd
