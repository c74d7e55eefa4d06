// A caller's side of TLS, without I/O. Everything here runs on io_thread().
#pragma once

#include <covey/app/impl/address.hpp>
#include <covey/util/hex.hpp>

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <array>
#include <map>
#include <memory>

namespace covey::app::detail {

/// A certificate that no further attempt would accept.
struct untrusted_server : std::runtime_error {
    using std::runtime_error::runtime_error;
};

/// Throws std::runtime_error for every failure.
class tls_client {
public:
    explicit tls_client(const app_address& to) : m_pins(to.pins), m_tls(SSL_new(context_for(to)), SSL_free) {
        if (!m_tls) fail();
        SSL_set_bio(m_tls.get(), BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
        SSL_set_connect_state(m_tls.get());
        if (m_pins) return;
        SSL_set_verify(m_tls.get(), SSL_VERIFY_PEER, nullptr);
        if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(m_tls.get()), to.host.c_str()) == 1) return;
        std::string name = to.host;
        if (SSL_set1_host(m_tls.get(), name.c_str()) != 1 ||
            SSL_ctrl(m_tls.get(), SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, name.data()) != 1)
            fail();
    }

    /// Returns true once the server has proved itself.
    bool continue_handshake() {
        ERR_clear_error();
        const int result = SSL_do_handshake(m_tls.get());
        if (result != 1 && SSL_get_error(m_tls.get(), result) != SSL_ERROR_WANT_READ) fail();
        if (result == 1 && m_pins) check_pin();
        return result == 1;
    }

    void receive(std::string_view encrypted) {
        std::size_t count = 0;
        if (BIO_write_ex(SSL_get_rbio(m_tls.get()), encrypted.data(), encrypted.size(), &count) != 1) fail();
    }
    /// Appends what has arrived. The end of the connection is left to the socket.
    void decrypt(std::string& plain) {
        std::array<char, 16'384> piece;
        ERR_clear_error();
        for (std::size_t count = 0; SSL_read_ex(m_tls.get(), piece.data(), piece.size(), &count) == 1;) plain.append(piece.data(), count);
        if (SSL_get_error(m_tls.get(), 0) == SSL_ERROR_SSL) fail();
    }
    /// Returns all bytes that are due to the network, with these added.
    std::string encrypt(std::string_view plain) {
        std::size_t count = 0;
        if (!plain.empty() && SSL_write_ex(m_tls.get(), plain.data(), plain.size(), &count) != 1) fail();
        std::string encrypted(BIO_ctrl_pending(SSL_get_wbio(m_tls.get())), '\0');
        if (!encrypted.empty()) BIO_read_ex(SSL_get_wbio(m_tls.get()), encrypted.data(), encrypted.size(), &count);
        return encrypted;
    }

private:
    /// Reading the system's authorities takes tens of milliseconds, so contexts are kept.
    static SSL_CTX* context_for(const app_address& to) {
        static auto* const all = new std::map<std::optional<std::string>, SSL_CTX*>;
        SSL_CTX*& context = (*all)[to.pins ? std::nullopt : std::optional(to.ca_file)];
        if (context != nullptr) return context;
        std::unique_ptr<SSL_CTX, void (*)(SSL_CTX*)> made(SSL_CTX_new(TLS_client_method()), SSL_CTX_free);
        if (!made) throw untrusted_server("OpenSSL does not provide TLS");
        SSL_CTX_ctrl(made.get(), SSL_CTRL_SET_MIN_PROTO_VERSION, TLS1_2_VERSION, nullptr);
        if (!to.pins && to.ca_file.empty()) SSL_CTX_set_default_verify_paths(made.get());
        if (!to.pins && !to.ca_file.empty() && SSL_CTX_load_verify_file(made.get(), to.ca_file.c_str()) != 1)
            throw untrusted_server("ca_file has no certificate in PEM format: " + util::printable(to.ca_file, 200));
        return context = made.release();
    }

    /// A failure is temporary: the daemon lists a renewed key within seconds.
    void check_pin() const {
        std::array<unsigned char, 32> digest{};
        const X509* const shown = SSL_get0_peer_certificate(m_tls.get());
        if (shown == nullptr || X509_pubkey_digest(shown, EVP_sha256(), digest.data(), nullptr) != 1 ||
            m_pins.value_or("").find(util::to_hex(std::as_bytes(std::span(digest)))) == std::string::npos)
            throw basic_error<>("its key is not the one that COVEY_APPS_FILE lists");
    }

    [[noreturn]] void fail() const {
        const char* const reason = ERR_reason_error_string(ERR_peek_last_error());
        ERR_clear_error();
        if (const long verdict = m_tls && !m_pins ? SSL_get_verify_result(m_tls.get()) : X509_V_OK; verdict != X509_V_OK)
            throw untrusted_server(std::string("its certificate is not trusted (see ca_file): ") + X509_verify_cert_error_string(verdict));
        throw basic_error<>(std::string("TLS has failed: ") + (reason != nullptr ? reason : "unknown cause"));
    }

    std::optional<std::string> m_pins;
    std::unique_ptr<SSL, void (*)(SSL*)> m_tls;
};

}  // namespace covey::app::detail
