// Server-side TLS on byte buffers. Unlike net/tls.hpp, it uses ordinary web certificates and does not authenticate clients.
#pragma once

#include <covey/core/error.hpp>
#include <covey/http/impl/text.hpp>
#include <covey/http/options.hpp>

#include <openssl/err.h>
#include <openssl/ssl.h>

#include <memory>
#include <span>

namespace covey::http::detail {

/// Returns null if the settings name no certificate. Throws errc::auth_failed.
inline std::shared_ptr<SSL_CTX> load_certificate(const settings& from) {
    if (from.certificate_file.empty()) return nullptr;
    ERR_clear_error();
    std::shared_ptr<SSL_CTX> made(SSL_CTX_new(TLS_server_method()), &SSL_CTX_free);
    if (made == nullptr) throw std::bad_alloc();
    SSL_CTX_set_min_proto_version(made.get(), TLS1_2_VERSION);
    SSL_CTX_set_cipher_list(made.get(), "ECDHE+AESGCM:ECDHE+CHACHA20");
    SSL_CTX_set_options(made.get(), SSL_OP_NO_RENEGOTIATION);
    SSL_CTX_set_mode(made.get(), SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_default_passwd_cb(made.get(), [](char*, int, int, void*) { return 0; });  // never prompt
    const auto check = [](int status, const std::string& file) {
        if (status == 1) return;
        const char* const reason = ERR_reason_error_string(ERR_peek_error());
        ERR_clear_error();
        throw error(errc::auth_failed, concat({"http::start: cannot use ", file, ": ", reason != nullptr ? reason : "it is unreadable",
                                               "; give a PEM certificate and its unencrypted key"}));
    };
    check(SSL_CTX_use_certificate_chain_file(made.get(), from.certificate_file.c_str()), from.certificate_file);
    check(SSL_CTX_use_PrivateKey_file(made.get(), from.private_key_file.c_str(), SSL_FILETYPE_PEM), from.private_key_file);
    check(SSL_CTX_check_private_key(made.get()), from.private_key_file);
    return made;
}

/// Not thread-safe. Failures throw errc::protocol_error.
class tls_stream {
public:
    explicit tls_stream(SSL_CTX* shared) : m_ssl(SSL_new(shared), &SSL_free) {
        if (m_ssl == nullptr) throw std::bad_alloc();
        SSL_set_bio(m_ssl.get(), BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
        if (SSL_get_rbio(m_ssl.get()) == nullptr || SSL_get_wbio(m_ssl.get()) == nullptr) throw std::bad_alloc();
        SSL_set_accept_state(m_ssl.get());
    }

    bool is_open() const noexcept { return SSL_is_init_finished(m_ssl.get()) == 1; }
    bool has_input_ended() const noexcept { return (SSL_get_shutdown(m_ssl.get()) & SSL_RECEIVED_SHUTDOWN) != 0; }

    void receive(std::string_view ciphertext) {
        check(BIO_write(SSL_get_rbio(m_ssl.get()), ciphertext.data(), static_cast<int>(ciphertext.size())) > 0);
    }
    /// Returns the number of decrypted bytes, or 0 if there are none yet.
    std::size_t read(std::span<char> into) {
        ERR_clear_error();
        std::size_t count = 0;
        if (SSL_read_ex(m_ssl.get(), into.data(), into.size(), &count) == 1) return count;
        const int reason = SSL_get_error(m_ssl.get(), 0);
        check(reason == SSL_ERROR_WANT_READ || reason == SSL_ERROR_ZERO_RETURN);
        return 0;
    }
    void write(std::string_view plaintext) { check(SSL_write(m_ssl.get(), plaintext.data(), static_cast<int>(plaintext.size())) > 0); }
    void end_output() noexcept {
        if (is_open() && SSL_shutdown(m_ssl.get()) < 0) ERR_clear_error();
    }

    /// Returns the ciphertext that is due to the socket.
    std::string_view output() const noexcept {
        char* data = nullptr;
        const auto size = static_cast<std::size_t>(BIO_get_mem_data(SSL_get_wbio(m_ssl.get()), &data));
        return std::string_view(data, size).substr(m_sent);
    }
    void sent(std::size_t count) noexcept {
        m_sent += count;
        if (!output().empty()) return;
        static_cast<void>(BIO_reset(SSL_get_wbio(m_ssl.get())));
        m_sent = 0;
    }

private:
    static void check(bool succeeded) {
        if (succeeded) return;
        ERR_clear_error();
        throw error(errc::protocol_error, "the TLS connection failed");
    }

    std::unique_ptr<SSL, void (*)(SSL*)> m_ssl;
    std::size_t m_sent = 0;
};

}  // namespace covey::http::detail
