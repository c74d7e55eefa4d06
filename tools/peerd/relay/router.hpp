// Assigns the requests of one app at one port to its replicas, and queues those that must wait.
#pragma once

#include <peerd/relay/access_log.hpp>
#include <peerd/relay/request_metrics.hpp>
#include <peerd/relay/route_policy.hpp>
#include <peerd/relay/session_directory.hpp>
#include <peerd/relay/upstream.hpp>

namespace peerd::relaying {

class router final : public activity {
    struct announcement;

public:
    /// One request, which counts as load while this exists.
    class ticket {
    public:
        ticket(router& routes, activity& owner, std::optional<std::uint64_t> key);
        ~ticket();
        ticket(const ticket&) = delete;
        ticket& operator=(const ticket&) = delete;

        /// Call it before `acquire`.
        void set_wish(route_wish wish) noexcept { m_wish = std::move(wish); }
        /// Asks for a replica, and for another one if it has had one. If it must wait, the owner is woken afterwards.
        void acquire();
        /// Gives up the replica or the place in the queue.
        void release() noexcept;
        bool is_waiting() const noexcept { return m_queued.has_value(); }
        /// Returns null while it waits, and if it was refused.
        upstream* replica() const noexcept { return m_replica; }
        bool has_key() const noexcept { return m_wish.key.has_value(); }
        /// Makes a key in the replica's response a session of that replica.
        void announce(std::uint64_t key, session_event event);
        /// Returns true until all gateways can know that session. The owner is woken afterwards.
        bool is_announcing() const noexcept { return m_announcement.has_value(); }

    private:
        friend class router;

        bool is_session() const noexcept { return m_wish.key && m_router.m_key.has_sessions(); }

        router& m_router;
        activity& m_owner;
        route_wish m_wish;
        std::optional<std::list<ticket*>::iterator> m_queued;
        std::optional<std::list<announcement>::iterator> m_announcement;
        upstream* m_replica = nullptr;
        upstream::request_entry m_request;
        std::list<activity*>::iterator m_entry;
    };

    struct counters {
        std::uint64_t retries = 0;
        std::uint64_t failures = 0;
        std::size_t replay_bytes = 0;  ///< that all requests hold now in order to be retried
    };

    router(reactor& loop, offer_table& offers, std::function<void()> on_demand, const route_options& options);

    /// See app_port. @{
    void set_options(const route_options& options);
    void set_replicas(const std::vector<replica_address>& replicas);
    void set_refusing(bool is_refusing) noexcept;
    void close() noexcept { m_is_closed = true; }
    port_load load();
    /// @}
    /// Finishes the owners of its requests, its replicas and itself.
    void shut_down() noexcept;

    const route_options& options() const noexcept { return m_options; }
    const route_key& key() const noexcept { return m_key; }
    bool is_closed() const noexcept { return m_is_closed; }
    bool has_usable_replica() const noexcept;
    counters& counts() noexcept { return m_counts; }
    request_metrics& metrics() noexcept { return m_metrics; }
    access_log& log() noexcept { return m_log; }
    /// Changes whenever the accepted tokens do.
    std::uint64_t token_changes() const noexcept { return m_token_changes; }
    /// A program that keeps its prefix may redirect "PREFIX/" to "PREFIX". The gateway must then not do the opposite. @{
    bool has_bare_root() const noexcept { return m_has_bare_root; }
    void note_bare_root() noexcept { m_has_bare_root = true; }
    /// @}

private:
    struct listed_replica {
        upstream* replica;
        std::uint64_t hash;
        bool was_usable;
        bool only_has_sessions;
    };
    struct announcement {
        ticket* request;
        std::uint64_t key, replica;
    };

    void step() override;
    void on_exception() noexcept override {}
    /// Returns true if a candidate has capacity.
    bool find_candidates();
    bool is_full(const upstream& replica) const noexcept;
    /// Returns null if no replica that can be reached has the session, and nothing while the request must wait to know that.
    std::optional<upstream*> find_holder(std::uint64_t key);
    bool assign(ticket& request);
    void end_announcements();
    void integrate_load() noexcept;

    offer_table& m_offers;
    std::function<void()> m_on_demand;
    route_options m_options;
    route_key m_key;
    route_policy m_policy;
    session_directory m_sessions;
    std::list<announcement> m_announcements;
    std::vector<listed_replica> m_listed;
    std::vector<upstream*> m_removed;  // until their requests have ended
    std::vector<route_candidate> m_candidates;
    std::vector<upstream*> m_candidate_replicas;
    std::list<ticket*> m_queue;
    std::list<activity*> m_owners;  // of all tickets
    request_metrics m_metrics;
    access_log m_log;
    counters m_counts;
    std::uint64_t m_total_requests = 0;
    std::uint64_t m_token_changes = 0;
    double m_request_seconds = 0;
    clock::time_point m_last_change;
    bool m_has_bare_root = false;
    bool m_is_refusing = false;
    bool m_is_closed = false;
};

}  // namespace peerd::relaying
