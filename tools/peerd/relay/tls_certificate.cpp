#include <peerd/relay/tls_certificate.hpp>

#include <covey/util/hex.hpp>

#include <array>
#include <stdexcept>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

namespace peerd {

namespace {

std::unique_ptr<BIO, int (*)(BIO*)> pem_input(std::string_view text) {
    return {BIO_new_mem_buf(text.empty() ? "" : text.data(), static_cast<int>(text.size())), BIO_free};
}

/// Keeps OpenSSL from asking at the terminal.
int no_passphrase(char*, int, int, void*) { return -1; }

[[noreturn]] void reject_certificate(const std::string& cause) {
    ERR_clear_error();
    throw std::runtime_error(cause);
}

}  // namespace

struct tls_certificate::parts {
    std::unique_ptr<X509, void (*)(X509*)> own{nullptr, X509_free};
    std::unique_ptr<STACK_OF(X509), void (*)(STACK_OF(X509)*)> issuers{sk_X509_new_null(),
                                                                       [](STACK_OF(X509) * all) { sk_X509_pop_free(all, X509_free); }};
    std::unique_ptr<EVP_PKEY, void (*)(EVP_PKEY*)> key{nullptr, EVP_PKEY_free};
};

tls_certificate::tls_certificate(std::string_view chain, std::string_view key) : m_parts(std::make_unique<parts>()) {
    ERR_clear_error();
    const auto input = pem_input(chain);
    m_parts->own.reset(PEM_read_bio_X509(input.get(), nullptr, no_passphrase, nullptr));
    if (!m_parts->own) reject_certificate("--tls-cert has no certificate in PEM format");
    while (X509* const issuer = PEM_read_bio_X509(input.get(), nullptr, no_passphrase, nullptr)) {
        if (sk_X509_push(m_parts->issuers.get(), issuer) <= 0) X509_free(issuer);
    }
    if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) reject_certificate("--tls-cert has an incomplete certificate");
    m_parts->key.reset(PEM_read_bio_PrivateKey(pem_input(key).get(), nullptr, no_passphrase, nullptr));
    if (!m_parts->key) reject_certificate("--tls-key must name a private key in PEM format, without a passphrase");
    if (X509_check_private_key(m_parts->own.get(), m_parts->key.get()) != 1)
        reject_certificate("the key does not belong to the first certificate of --tls-cert");
    const std::unique_ptr<SSL_CTX, void (*)(SSL_CTX*)> trial(SSL_CTX_new(TLS_server_method()), SSL_CTX_free);
    if (!trial || SSL_CTX_use_cert_and_key(trial.get(), m_parts->own.get(), m_parts->key.get(), m_parts->issuers.get(), 1) != 1) {
        const char* const reason = ERR_reason_error_string(ERR_peek_last_error());
        reject_certificate(std::string("OpenSSL refuses the certificate: ") + (reason != nullptr ? reason : "unknown cause"));
    }
    ERR_clear_error();
}

tls_certificate::~tls_certificate() = default;

std::string tls_certificate::pin() const {
    std::array<unsigned char, 32> digest{};
    if (X509_pubkey_digest(m_parts->own.get(), EVP_sha256(), digest.data(), nullptr) != 1) reject_certificate("OpenSSL has no SHA-256");
    return covey::util::to_hex(std::as_bytes(std::span(digest)));
}

bool tls_certificate::has_expired() const noexcept { return X509_cmp_current_time(X509_get0_notAfter(m_parts->own.get())) < 0; }

bool tls_certificate::covers(std::string_view host) const noexcept {
    return !host.empty() && X509_check_host(m_parts->own.get(), host.data(), host.size(), 0, nullptr) == 1;
}

bool tls_certificate::use_in(SSL* connection) const noexcept {
    return SSL_use_cert_and_key(connection, m_parts->own.get(), m_parts->key.get(), m_parts->issuers.get(), 1) == 1;
}

}  // namespace peerd
