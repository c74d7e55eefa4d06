// TLS 1.3 between two peers that hold the cluster key or certificates of one authority, as a machine of bytes in and bytes out: no socket, no clock, no thread.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/net/certificate.hpp>
#include <covey/net/key.hpp>

#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string>

namespace covey::net {

/// What all sessions of a peer share: what it proves itself by, pre-shared keys derived from the cluster's keys or else a certificate, and
/// the settings (TLS 1.3 only, an ephemeral (EC)DH exchange, no tickets). Immutable; sessions on many threads may share it.
class tls_context {
public:
    /// Bytes of certificates that the other side may show, all together; those are read before it has proved anything.
    static constexpr std::size_t certificates_bytes_max = std::size_t{12} * 1024;

    /// A client proves the first of `keys`, a server accepts any. Throws errc::bad_argument for no key, errc::auth_failed when
    /// OpenSSL cannot offer this. @{
    tls_context(std::span<const cluster_key> keys, const cluster_id& cluster);
    tls_context(const cluster_key& key, const cluster_id& cluster) : tls_context(std::span(&key, 1), cluster) {}
    /// @}
    /// Both sides show a certificate. Throws errc::auth_failed when OpenSSL does not take this one.
    tls_context(std::shared_ptr<const certificate> own, const cluster_id& cluster);
    tls_context(const tls_context&) = delete;
    tls_context& operator=(const tls_context&) = delete;
    ~tls_context();

    /// Null: it proves keys.
    const std::shared_ptr<const certificate>& own_certificate() const noexcept;

    struct state;
    /// For the library.
    const state& get() const noexcept { return *m_state; }

private:
    std::unique_ptr<state> m_state;
};

/// One end of one TLS connection (RFC 8446; external pre-shared keys: section 4.2.11). Not thread-safe. It never throws for
/// what the other side sends: it turns `failed` and says why; `take` then still yields the alert for the other side.
class tls_session {
public:
    /// Which side it is.
    enum class role { client, server };
    /// How far it is.
    enum class state {
        handshaking,
        open,    ///< the other side has proved itself; to a client with a certificate its own may still be refused
        closed,  ///< it said that it will send no more
        failed,
    };

    /// A client has its first message for `take` at once. Throws std::bad_alloc or errc::auth_failed.
    tls_session(std::shared_ptr<const tls_context> context, role r);
    tls_session(const tls_session&) = delete;
    tls_session& operator=(const tls_session&) = delete;
    ~tls_session();

    /// How far it is now.
    state status() const noexcept;
    /// Why it failed: a code and one plain line. @{
    errc failure() const noexcept;
    const std::string& reason() const noexcept;
    /// @}
    /// Once open: the key that both proved, or whom the other side's certificate names. @{
    std::optional<key_fingerprint> key() const noexcept;
    const std::optional<certified_name>& other() const noexcept;
    /// @}
    /// Returns the SHA-256 of the other side's certificate in hexadecimal, or an empty text.
    const std::string& other_fingerprint() const noexcept;

    /// Bytes from the network.
    void feed(bytes_view ciphertext);
    /// Appends the bytes that are due to the network.
    void take(byte_buffer& ciphertext);
    /// Whether there is something for `take`.
    bool has_output() const noexcept;

    /// Decrypted bytes; 0: none left for now, or no longer open.
    std::size_t read(std::span<std::byte> out);
    /// Encrypts all of it. Precondition: open.
    void write(bytes_view plaintext);

    struct engine;  // hides OpenSSL

private:
    std::unique_ptr<engine> m_engine;
};

}  // namespace covey::net

#ifndef COVEY_COMPILED
#include <covey/net/impl/tls.ipp>
#endif
