// One health check of a replica on this machine.
#pragma once

#include <peerd/relay/relay.hpp>
#include <peerd/relay/replica_channel.hpp>

#include <covey/task/event.hpp>

namespace peerd::relaying {

struct probe_result {
    health_result found{"the check could not be run"};
    covey::event is_known;
};

/// It needs only the status line, so it also works in a peerd without the HTTP parser.
class health_probe final : public activity {
public:
    health_probe(reactor& loop, health_check check, std::shared_ptr<probe_result> result);
    ~health_probe() override;

private:
    void step() override;
    bool advance();
    void read_status();
    void report(std::string complaint, bool has_timed_out = false, int status = 0);

    health_check m_check;
    std::shared_ptr<probe_result> m_result;  // null once reported
    replica_channel m_connection;            // does not queue behind requests
    clock::time_point m_deadline;
    bool m_is_connected = false;
};

}  // namespace peerd::relaying
