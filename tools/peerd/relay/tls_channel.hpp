// A client's connection that turns out to be TLS.
#pragma once

#include <peerd/relay/channel.hpp>
#include <peerd/relay/tls_certificate.hpp>

#include <functional>

struct ssl_ctx_st;

namespace peerd::relaying {

/// What the TLS connections of one port share. They have TLS 1.2 or 1.3, and offer HTTP/2 and HTTP/1.1.
class tls_server {
public:
    /// `choose` gets the name that the client asks for, which may be empty. Null ends the handshake. Throws std::runtime_error.
    explicit tls_server(std::function<const tls_certificate*(std::string_view)> choose);
    tls_server(const tls_server&) = delete;
    tls_server& operator=(const tls_server&) = delete;

    ssl_ctx_st* get() const noexcept { return m_context.get(); }

private:
    std::function<const tls_certificate*(std::string_view)> m_choose;
    std::unique_ptr<ssl_ctx_st, void (*)(ssl_ctx_st*)> m_context;
};

/// It passes bytes in clear until `start_tls`.
class tls_channel final : public channel {
public:
    tls_channel(activity& owner, descriptor socket);

    /// Takes the input so far as the beginning of the handshake.
    void start_tls(const tls_server& server);

    void send(std::string_view bytes) override;
    void end_output() override;

private:
    struct pipe;

    void on_received(std::string_view bytes) override;
    void send_encrypted();

    std::unique_ptr<ssl_st, void (*)(ssl_st*)> m_tls;
    std::string_view m_received;  // while OpenSSL reads
    std::string m_encrypted;      // while it writes
    bool m_is_shut_down = false;
};

/// Returns true if these first bytes are those of a TLS handshake or alert.
inline bool is_tls_record(std::string_view input) noexcept { return input.starts_with('\x16') || input.starts_with('\x15'); }

}  // namespace peerd::relaying
