// Decides which nodes to start and stop, without I/O.
//
// The provider's list says which nodes exist. The little that a list cannot show is the `node_intents`, which the caller stores before it
// carries out a plan. Another autoscaler continues from those two. A name is started at most once, and a listed name is always adopted,
// so a crash at any point neither doubles nor leaks a node.
#pragma once

#include <peerd/autoscale/autoscale_packing.hpp>

#include <covey/core/random.hpp>

#include <chrono>
#include <optional>

namespace peerd {

/// Since any fixed moment, on a clock that does not jump.
using scaling_time = std::chrono::milliseconds;

struct node_rule {
    covey::node_type type;  ///< `max_nodes` is its maximum
    std::uint32_t min_nodes = 0;
    double price = 0;  ///< per hour
    scaling_time boot_timeout = std::chrono::minutes(10);
};

struct scaling_rules {
    std::string name;
    std::vector<node_rule> types;
    scaling_time idle_timeout = std::chrono::minutes(1);
    scaling_time start_delay{0};
    std::size_t parallel = 16;  ///< starts in progress, and as many stops
};

struct node_intents {
    std::set<std::string> requested;  ///< they may have been started, but have not been listed
    std::set<std::string> draining;   ///< they stop unless they turn out to be busy or needed
    std::set<std::string> stopping;   ///< for good

    friend bool operator==(const node_intents&, const node_intents&) = default;
};

struct scaling_event {
    std::string what;  ///< "start", "stop", "ready", "gone" or "refused"
    std::string node;
    std::string type;
    std::string why;
};

struct scaling_plan {
    std::vector<scaling_event> starts;
    std::vector<scaling_event> stops;
    std::vector<scaling_event> news;
    std::vector<std::string> unmet;  ///< jobs that would use more nodes than there can be
};

class scaling_policy {
public:
    /// How long a list may lack a node after its start has returned.
    static constexpr scaling_time list_lag = std::chrono::seconds(20);
    /// After so long, a silent node is stopped, and a stop is repeated.
    static constexpr scaling_time silence_limit = std::chrono::minutes(1);

    scaling_policy(scaling_rules rules, const node_intents& inherited, std::uint64_t seed, scaling_time now);

    /// Takes the provider's list, which was asked for at `asked`. Nothing is decided before the first.
    void see_list(const std::vector<std::string>& names, scaling_time asked);
    /// Every start and stop of a plan ends with this call. `failure` is empty on success.
    void see_result(const scaling_event& action, const std::string& failure, scaling_time now);
    scaling_plan step(const cluster_load& load, scaling_time now);

    node_intents intents() const;
    /// Returns the types that are not tried now, because they have failed.
    std::set<std::string> refused_types(scaling_time now) const;
    /// Returns the state of each node, for people.
    std::map<std::string, std::string> node_states() const;

private:
    enum class phase : std::uint8_t { active, draining, stopping };
    struct node {
        std::string type;
        std::uint64_t sequence = 0;
        phase state = phase::active;
        bool is_ours = false;  // this policy has started it, so that its failure counts against the type
        bool is_starting = false;
        bool is_stop_running = false;
        bool is_listed = false;
        bool was_listed = false;
        bool has_joined = false;
        bool is_leaving = false;  // it has begun to shut down by itself
        bool is_busy = false;
        const host_load* host = nullptr;  // during a step, if it answers
        scaling_time started{};
        scaling_time answered{};
        scaling_time needed{};
        scaling_time stop_at{};
        std::string stop_reason = "an earlier autoscaler decided so";
    };
    struct type_state {
        node_rule rule;
        resource_amounts capacity;
        unsigned failures = 0;  // in a row
        scaling_time retry_at = scaling_time::min();
    };
    struct need_state {
        std::uint32_t extra_workers = 0;
        scaling_time may_start_at{};
    };
    using node_map = std::map<std::string, node>;

    node* adopt(const std::string& name, scaling_time now);
    type_state* find_type(const std::string& name);
    void refuse(const std::string& name, const node& failed, const std::string& why, scaling_time now);
    void observe(const cluster_load& load, scaling_time now);
    void note_joined(const std::string& name, node& joined, scaling_time now);
    void forget_gone(scaling_time now);
    void give_up_on_failed(scaling_time now);
    static void begin_stop(node& stopped, const char* why, scaling_time now);
    std::uint32_t count_nodes(const std::string& type, bool usable_only) const;
    std::set<std::string> jobs_that_must_wait(const cluster_load& load, scaling_time now);
    node_packing pack(const cluster_load& load, scaling_time now);
    void start(const type_state& type, const char* why, scaling_time now);
    void drain_idle(const cluster_load& load, scaling_time now);
    void issue_stops(scaling_time now);

    const scaling_rules m_rules;
    covey::random_source m_random;
    std::vector<type_state> m_types;
    node_map m_nodes;
    std::map<std::string, need_state> m_jobs;
    std::optional<scaling_time> m_listed_at;
    scaling_time m_stepped_at;
    std::uint64_t m_sequence = 0;
    std::size_t m_starts_running = 0;
    std::size_t m_stops_running = 0;
    scaling_plan m_plan;
};

}  // namespace peerd
