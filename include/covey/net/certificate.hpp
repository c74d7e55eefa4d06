// Certificates for links: who a peer is and what it may do, by the word of the cluster's authority.
#pragma once

#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/id.hpp>
#include <covey/core/time.hpp>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

namespace covey::net {

/// What the other side of a link may do.
enum class link_role : std::uint8_t {
    peer,    ///< everything that members do: it is one or may become one
    call,    ///< look who is there and call exposed functions; it is never a member
    deploy,  ///< the same, and start programs on machines that take them (`peerd run`), which a peer may not
    user,    ///< as `call`; on a daemon, only what concerns its own jobs, apps and data
};

/// For whom a certificate was made: the one URI "covey:ROLE/NAME" among its subject alternative names. The name is that of a machine or
/// a service, 1 to 64 of the characters a-z, A-Z, 0-9, '.', '_' and '-'.
struct certified_name {
    static constexpr std::size_t name_bytes_max = 64;  ///< of `name`

    link_role role = link_role::peer;  ///< what its holder may do
    std::string name;                  ///< of the machine or the service

    /// A process draws its peer id when it starts, so that no certificate can hold it. Instead the upper half of the id comes from the
    /// certified name: its holder can pose as no peer of another name. The lower half is the caller's, at random.
    peer_id id_from(std::uint64_t random) const noexcept;
    /// Whether its holder may have this id.
    bool may_be(peer_id id) const noexcept;

    friend bool operator==(const certified_name&, const certified_name&) = default;
};

/// "covey:peer/node-1".
std::string to_string(const certified_name& who);
/// Reads what to_string wrote; nothing otherwise.
std::optional<certified_name> parse_certified_name(std::string_view uri);

/// Where a peer's certificate is. PEM files.
struct certificate_files {
    std::string certificate;  ///< the peer's own, then those between it and the authority, if any
    std::string private_key;  ///< of the first; only its owner may be able to read it; without a passphrase
    std::string authority;    ///< whose certificates are believed; several while they are exchanged. No others are, not the system's

    bool empty() const noexcept { return certificate.empty() && private_key.empty() && authority.empty(); }
};

/// What these files said when they were read. Immutable, so safe to use from any thread.
class certificate {
public:
    static constexpr std::size_t file_bytes_max = std::size_t{64} * 1024;  ///< longer files are refused

    /// Throws errc::auth_failed, with the path and the cure, for a file that is missing, is not what it should be, or does not fit the
    /// others. Whether the time has come, or is over, `fault` says.
    static std::shared_ptr<const certificate> load(const certificate_files& files);
    certificate(const certificate&) = delete;
    certificate& operator=(const certificate&) = delete;
    ~certificate();

    /// For whom it was made.
    const certified_name& name() const noexcept;
    /// Where it was read.
    const certificate_files& files() const noexcept;
    /// Why no other peer would believe it now: it has expired, say. Empty: there is nothing wrong with it.
    std::string fault() const;
    /// Until it expires; negative: since then. By the system's clock, as all that is about certificates.
    std::chrono::seconds time_left() const;
    /// Whoever `other` believes is believed here as well.
    bool believes_all_of(const certificate& other) const;

    struct state;
    /// For the library.
    const state& get() const noexcept { return *m_state; }

private:
    certificate();
    covey::detail::owning_ptr<state> m_state;
};

}  // namespace covey::net

#ifndef COVEY_COMPILED
#include <covey/net/impl/certificate.ipp>
#endif
