// The certificate and key with which a port ends TLS for an app.
#pragma once

#include <memory>
#include <string>
#include <string_view>

struct ssl_st;

namespace peerd {

/// Immutable.
class tls_certificate {
public:
    /// Takes PEM: the certificate followed by its intermediate ones, and its key. Throws std::runtime_error.
    tls_certificate(std::string_view chain, std::string_view key);
    ~tls_certificate();
    tls_certificate(const tls_certificate&) = delete;
    tls_certificate& operator=(const tls_certificate&) = delete;

    /// Returns the SHA-256 of its public key in hexadecimal, by which the cluster's own callers know it.
    std::string pin() const;
    bool has_expired() const noexcept;
    bool covers(std::string_view host) const noexcept;
    /// Makes a handshake show it. Returns false on failure.
    bool use_in(ssl_st* connection) const noexcept;

private:
    struct parts;
    std::unique_ptr<parts> m_parts;
};

}  // namespace peerd
