// A client's connection to a port, or one stream of it if it speaks HTTP/2. Its requests are relayed one after the other.
#pragma once

#include <peerd/relay/exchange.hpp>
#include <peerd/relay/http2_session.hpp>

namespace peerd::relaying {

class client_connection final : public activity {
public:
    client_connection(reactor& loop, shared_port& port, accepted_socket client);
    client_connection(reactor& loop, shared_port& port, client_origin origin, std::unique_ptr<channel> stream);
    ~client_connection() override;

private:
    enum class phase : std::uint8_t {
        detecting,  ///< it is not known yet whether it has TLS, HTTP/2 or a tunnel
        serving,
        closing,  ///< input is discarded, because closing with unread bytes could reset the connection before the response is read
    };

    void step() override;
    bool advance();
    bool detect_protocol();
    void start_http2();
    bool serve_http2();
    bool begin_request();
    bool preview_request();
    void admit_request(std::optional<std::string_view> model);
    message_head request_facts() const;
    bool continue_request();
    void answer_and_close(std::string_view response);
    void enter(phase next);

    shared_port& m_port;
    accepted_socket::permit m_permit;
    client_origin m_origin;
    tls_channel* m_socket = nullptr;  // m_client, unless that is a stream
    std::unique_ptr<channel> m_client;
    std::unique_ptr<http2_session> m_http2;
    std::unique_ptr<message_reader> m_reader;  // of a request that has not been admitted yet
    std::size_t m_head_bytes = 0;              // of that one, once they are all in the input
    std::unique_ptr<body_preview> m_preview;
    std::unique_ptr<exchange> m_exchange;
    clock::time_point m_last_progress;
    phase m_phase = phase::detecting;
};

}  // namespace peerd::relaying
