// The tokens and certificates of the apps whose gateway this daemon is.
#pragma once

#include <peerd/apps/secrets.hpp>
#include <peerd/apps/stored_formats.hpp>
#include <peerd/relay/relay.hpp>
#include <peerd/relay/tls_certificate.hpp>

namespace peerd {

/// One that can no longer be read stays as it was, so half of a renewal interrupts no app. Removing a token's secret revokes it.
class gateway_credentials {
public:
    /// Returns the keys of the records that `refresh` needs.
    static std::vector<std::string> record_keys(const std::vector<app_version>& versions);
    /// Reads those of these versions again, and forgets others. `sealed`: nothing if the records cannot be read. Blocks.
    void refresh(const std::vector<app_version>& versions, std::optional<record_map> sealed, const secret_store& secrets);

    /// `is_exposed`: the gateway listens beyond loopback, where a weak token does not count.
    access_rules rules_of(const app_version& version, bool is_exposed = false) const;
    /// Returns why its token or certificate is not up to date, or an empty text.
    std::string failure_of(const app_version& version, bool is_exposed) const;

private:
    using sources = std::pair<std::string, std::string>;  // of a certificate and its key
    struct loaded_certificate {
        std::shared_ptr<const tls_certificate> certificate;
        std::uint64_t text_hash = 0;
        std::string failure;
    };

    struct loaded_tokens {
        std::vector<std::string> accepted;
        std::string failure;
    };

    std::string read_source(const std::string& source, const secret_store& secrets) const;
    void reload(const sources& from, loaded_certificate& loaded, const secret_store& secrets) const;

    record_map m_sealed;
    std::map<std::string, loaded_tokens> m_tokens;  // by the name of their secret
    std::map<sources, loaded_certificate> m_certificates;
};

inline constexpr const char* weak_token_cause = "a token that other machines can try needs at least 16 characters";
inline constexpr const char* weak_token_remedy = "make one with `openssl rand -hex 24`";
inline bool is_weak_token(const std::string& token) noexcept { return token.size() < min_safe_token_bytes; }

/// Returns true if one of these needs HTTP in clear.
bool reads_requests(gateway_settings settings);
/// Throws std::runtime_error if a gateway cannot apply them.
void check_gateway_settings(const gateway_settings& settings);
/// Returns the rules without tokens and certificate.
access_rules declared_rules(const app_version& version);
/// Returns the names of the secrets that its gateways read.
std::vector<std::string> gateway_secrets(const app_version& version);

}  // namespace peerd
