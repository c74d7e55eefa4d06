// A client's connection to an app's port. Its requests are relayed one after the other.
#pragma once

#include <peerd/relay/exchange.hpp>
#include <peerd/relay/sockets.hpp>

namespace peerd::relaying {

class client_connection final : public activity {
public:
    client_connection(reactor& loop, router& routes, accepted_socket client);
    ~client_connection() override;

private:
    enum class phase : std::uint8_t {
        silent,     ///< nothing has arrived
        detecting,  ///< it is not known yet whether this is HTTP
        serving,
        closing,  ///< input is discarded, because closing with unread bytes could reset the connection before the response is read
    };

    void step() override;
    bool advance();
    bool detect_protocol();
    bool begin_request();
    bool continue_request();
    void enter(phase next);

    router& m_router;
    accepted_socket::permit m_permit;
    std::string m_host;
    channel m_client;
    std::unique_ptr<message_reader> m_reader;  // of an incomplete head
    std::unique_ptr<exchange> m_exchange;
    clock::time_point m_last_progress;
    phase m_phase = phase::silent;
};

}  // namespace peerd::relaying
