// An invitation is a short-lived certificate that can only be exchanged, once, for that of a machine or a person. Its name says for what.
#pragma once

#include <peerd/common/options.hpp>

#include <covey/call/context.hpp>
#include <covey/net/authority.hpp>
#include <covey/task/task.hpp>

#include <optional>

namespace peerd {

/// Values are sent in calls, and are part of an invitation's name.
enum class invited : char { machine = 'm', user = 'u', administrator = 'a' };

inline constexpr std::uint32_t default_invitation_s = 3600, max_invitation_s = 30 * 86400;

/// What the name of an invitation's certificate says.
struct invitation_terms {
    invited what = invited::machine;
    std::string person;          ///< a machine chooses its name
    std::int64_t issued_ms = 0;  ///< since 1970
    std::uint32_t lifetime_s = 0;

    std::int64_t end_ms() const noexcept { return issued_ms + std::int64_t{lifetime_s} * 1000; }
};
/// Returns nothing for any other certificate.
std::optional<invitation_terms> terms_of(const covey::net::certified_name& who);

/// All that its holder needs to reach the daemon with the authority. The last three are PEM texts.
struct invitation {
    std::string address, cluster;
    std::string authority, certificate, private_key;

    /// Returns one word, which needs no quotes in a shell.
    std::string text() const;
    /// Throws std::runtime_error.
    static invitation parse(std::string_view text);
};

/// Sent in calls. The keys and the storage are for machines only.
struct credentials {
    std::string name;
    std::string authority, certificate, private_key;
    std::string cluster_key{}, secrets_key{}, storage{};
    std::vector<std::string> addresses{};  ///< of daemons
};

/// Returns the SHA-256 of a PEM text's first certificate, as `openssl x509 -fingerprint -sha256` has it without the colons.
std::string certificate_hash(const std::string& pem);
/// Throws std::runtime_error.
std::string read_small_file(const std::string& path);
/// Returns the path of a secret file with that text, which lasts until this process ends or starts another program.
std::string file_in_memory(const std::string& text);

/// Thread-safe. Its functions throw std::runtime_error.
class issuer {
public:
    struct setup {
        mesh_options mesh;  ///< with the address that others use
        std::string authority_key, secrets_key_file, storage;
    };
    explicit issuer(setup how);

    invitation invite(invited what, const std::string& person, std::uint32_t lifetime_s) const;
    /// A certificate can be removed, so by default it lasts as long as an authority does.
    credentials issue(invited what, const std::string& name, std::chrono::hours lifetime = std::chrono::hours(24 * 3650)) const;

private:
    covey::net::authority load() const;

    const setup m_setup;
};

// ---- Remote functions of the daemon with the authority

/// It needs the deploy role. Returns the text of an invitation.
covey::task<std::string> make_invitation(covey::context& ctx, invited what, std::string person, std::uint32_t lifetime_s);
/// For the holder of an invitation. `machine`: the name that a machine wants; empty for a person.
covey::task<credentials> redeem_invitation(covey::context& ctx, std::string machine);

}  // namespace peerd
