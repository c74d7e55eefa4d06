// Which requests of a port are an app's, and which of those may pass. No I/O.
#pragma once

#include <peerd/relay/trusted_proxies.hpp>

#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

class tls_certificate;

/// A shorter token could be guessed, or appear in a request by chance.
inline constexpr std::size_t min_safe_token_bytes = 16;

struct access_rules {
    /// An app gets the requests that match one of its hosts, its prefix and one of its models. Empty ones match all. @{
    std::vector<std::string> hosts;  ///< in lower case; "*.NAME" stands for all names below
    std::string prefix;              ///< "/A/B"; the program sees paths without it
    std::vector<std::string> models;
    /// @}

    bool keeps_prefix = false;         ///< the program sees it after all
    std::vector<std::string> origins;  ///< whose pages may use the app, or "*"; empty: the program decides
    std::vector<ip_network> trusted_proxies;

    /// Without a token, these tunnel connections: all, or those that do not begin as HTTP. @{
    bool is_tcp = false;
    bool is_mixed = false;
    /// @}

    bool needs_token = false;
    std::vector<std::string> tokens;  ///< each is accepted; empty while they cannot be read
    std::vector<std::string> public_paths;
    bool needs_tls = false;
    std::shared_ptr<const tls_certificate> certificate;  ///< null while it cannot be read

    bool has_selector() const noexcept { return !hosts.empty() || !prefix.empty() || !models.empty(); }
    /// Returns true if some request would match both equally well.
    bool overlaps(const access_rules& other) const;
    /// Takes a Host header. Returns a number that is larger for a closer match.
    std::optional<std::size_t> match_host(std::string_view authority) const;
    /// Takes a path as the program would see it. One that a server might resolve to another place is never public.
    bool is_public(std::string_view path) const;
};

namespace relaying {

/// Returns true if the path is `folder` or below it.
bool is_within(std::string_view path, std::string_view folder) noexcept;

/// Returns the token that a request shows, or null. A long one counts as a word of the query, or of any header that clients do not fill
/// in by themselves. A short one must be a whole credential.
const std::string* find_token(std::string_view head, std::span<const std::string> tokens);
/// Replaces a token in the headers that carry credentials. Programs echo others, which would reveal the new token to holders of the old.
std::string with_other_token(std::string_view head, std::string_view from, std::string_view to);
/// Removes a token wherever it counts, and from the URLs in headers such as Referer. The password "TOKEN:OWN" becomes "OWN".
void remove_token(std::string& head, std::string_view token);

}  // namespace relaying

}  // namespace peerd
