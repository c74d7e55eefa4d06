// An authority that makes certificates for the peers of one cluster: what `peerd certs` uses. Peers do not need it.
#pragma once

#include <covey/net/certificate.hpp>

#include <chrono>
#include <memory>
#include <string>

namespace covey::net {

/// From and until when a certificate is valid, from now on; negative: in the past. By the system's clock.
struct validity {
    std::chrono::seconds from = std::chrono::minutes(-5);       ///< for clocks that are behind
    std::chrono::seconds until = std::chrono::hours(24 * 365);  ///< a year, if nothing else is said
};

/// A private key (P-256) with a certificate that signs others. Whoever has it makes peers: keep its key off their machines. Not thread-safe.
class authority {
public:
    /// Throws errc::auth_failed when OpenSSL cannot do it.
    static authority create(const std::string& name, validity when = {.until = std::chrono::hours(24 * 3650)});
    /// Throws as certificate::load does.
    static authority load(const std::string& certificate_path, const std::string& key_path);

    /// PEM texts, as certificate_files wants them.
    struct texts {
        std::string certificate;  ///< nothing secret
        std::string private_key;  ///< secret
    };
    /// A new key, and a certificate of it for `who`. Throws errc::bad_argument for a name that cannot be, errc::auth_failed.
    texts issue(const certified_name& who, validity when = {}) const;
    /// Its own.
    texts own() const;

    authority(const authority&) = delete;
    authority& operator=(const authority&) = delete;
    ~authority();

private:
    struct state;
    explicit authority(std::unique_ptr<state> s) noexcept;
    std::unique_ptr<state> m_state;
};

}  // namespace covey::net

#ifndef COVEY_COMPILED
#include <covey/net/impl/authority.ipp>
#endif
