// When waiting jobs can start, and what later jobs may take meanwhile. No I/O.
#pragma once

#include <peerd/jobs/job_record.hpp>

namespace peerd {

/// The time for which a job holds its resources.
struct job_span {
    static constexpr std::int64_t never = INT64_MAX;

    std::int64_t since_ms = 0;
    std::int64_t until_ms = never;
    bool is_certain = false;  ///< otherwise `until_ms` is a guess

    bool may_outlast(std::int64_t time_ms) const noexcept { return !is_certain || until_ms > time_ms; }
};

/// The future of some nodes, which are daemons or a quota.
class capacity_plan {
public:
    struct request {
        job_resources needs;  ///< of each process
        std::uint32_t count = 1;
        std::uint32_t per_node = 0;      ///< a node gets so many or none; 0: any number
        std::vector<daemon_id> nodes{};  ///< that it may use
    };
    struct opening {
        std::int64_t at_ms;
        std::string group;
    };
    /// Numbers of processes, by node.
    using places = std::map<daemon_id, std::uint32_t>;

    explicit capacity_plan(std::int64_t now_ms) : m_now_ms(now_ms) {}

    /// All processes of a job run in one group.
    void add_node(daemon_id id, const job_resources& capacity, std::string group);
    /// Adds processes that run. Ignores an unknown node.
    void book(daemon_id id, const job_resources& needs, std::uint32_t count, job_span span);

    /// Returns when it is first expected to fit, or nothing if it never will. `is_certain`: without counting on guesses.
    std::optional<opening> find_opening(const request& wanted, bool is_certain) const;
    /// Keeps resources for a job that is expected to run during `span`. If that start is a guess, any of its nodes may be the first to
    /// become free, so it has a claim on each.
    void reserve(const job_record& job, const request& wanted, job_span span);
    /// Lowers `allowed` to what a job that starts now can have beside the reservations. Returns a job that has lowered it, or null.
    /// `is_gang`: it may use several of the nodes.
    const job_record* limit(const job_resources& needs, job_span span, bool is_gang, places& allowed) const;

private:
    /// They are negative where a waiting job is booked beside the jobs that it waits for.
    struct amounts {
        std::int64_t cpus = 0, gpus = 0, memory_mib = 0;
        std::map<std::string, std::int64_t> custom{};

        void add(const job_resources& needs, std::int64_t times);
        /// Returns how many processes fit. With `only_of`, which may be null, only the kinds of resource count that it has too.
        std::int64_t count(const job_resources& needs, const job_resources* only_of = nullptr) const;
        std::int64_t count(const request& wanted) const;
    };
    struct booking {
        job_resources needs;
        std::uint32_t count;
        job_span span;
    };
    struct node {
        std::string group;
        amounts free;
        std::multimap<std::int64_t, booking> bookings{};  // by their ends

        void add(const booking& added);
        amounts free_at(std::int64_t time_ms, bool is_certain) const;
    };
    struct claim {
        std::int64_t at_ms;
        amounts free;  // then
    };
    struct reservation {
        const job_record* job;
        request wanted;
        std::int64_t surplus = 0;  // how many of the places in its claims it can do without
        std::map<daemon_id, claim> claims{};
    };

    static std::optional<claim> claim_on(const node& where, const request& wanted, std::int64_t at_ms);

    std::int64_t m_now_ms;
    std::map<daemon_id, node> m_nodes;
    std::vector<reservation> m_reservations;
};

}  // namespace peerd
