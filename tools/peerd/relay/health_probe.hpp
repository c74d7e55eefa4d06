// One health check of a replica on this machine.
#pragma once

#include <peerd/relay/http2_session.hpp>
#include <peerd/relay/message_reader.hpp>
#include <peerd/relay/relay.hpp>
#include <peerd/relay/replica_channel.hpp>

#include <covey/task/event.hpp>

namespace peerd::relaying {

struct probe_result {
    health_result found{"the check could not be run"};
    covey::event is_known;
};

/// For HTTP/1.1 it needs only the status line, so it also works in a peerd without the HTTP parser.
class health_probe final : public activity {
public:
    health_probe(reactor& loop, health_check check, program_protocol tried, std::shared_ptr<probe_result> result);
    ~health_probe() override;

private:
    void step() override;
    bool advance();
    std::string request() const;
    std::string request_name() const;
    void read_status();
    void read_grpc_response();
    void report(std::string complaint, program_protocol protocol = program_protocol::unknown, int status = 0);

    health_check m_check;
    std::shared_ptr<probe_result> m_result;  // null once reported
    replica_channel m_socket;                // does not queue behind requests
    std::unique_ptr<http2_session> m_session;
    std::unique_ptr<channel> m_stream;
    channel* m_connection = &m_socket;         // or the stream
    std::unique_ptr<message_reader> m_reader;  // these three are of gRPC's response
    std::string m_content, m_grpc_status;
    program_protocol m_tried;
    bool m_is_grpc;
    clock::time_point m_deadline;
    bool m_has_sent = false;
};

}  // namespace peerd::relaying
