// The ranks of `peerd run --ranks` without --address.
#pragma once

#include <peerd/launch/rank_job.hpp>
#include <peerd/launch/supervisor.hpp>

#include <list>

namespace peerd {

/// Rank 0 has the terminal.
class local_ranks final : public rank_hosts {
public:
    explicit local_ranks(const job_options& options) : m_options(options) {}

    std::vector<std::string> start(const rank_start& how) override;
    void end(bool now) override;
    void signal(int number) override;
    void set_suspended(bool suspended) override;
    process_group::clock::time_point watch(std::vector<pollfd>& fds, bool has_room) override;
    std::vector<happening> take_events(bool has_room) override;

private:
    struct rank {
        unsigned number;
        supervisor lifecycle;
    };

    const job_options& m_options;
    std::optional<rendezvous_port> m_port;
    std::list<rank> m_running;
    bool m_is_ending = false;
};

}  // namespace peerd
