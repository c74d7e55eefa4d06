// Chooses the replica for a request, without I/O.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace peerd::relaying {

/// Remembers which prefixes each replica was given, in a table of fixed size where new entries overwrite old ones.
class prefix_table {
public:
    void add(std::uint64_t replica, std::span<const std::uint64_t> prefixes);
    /// Returns the length in blocks of the longest prefix that the replica was given.
    std::size_t match(std::uint64_t replica, std::span<const std::uint64_t> prefixes) const noexcept;

private:
    std::vector<std::uint64_t> m_entries;  // empty until the first prompt
};

/// Is the same in every daemon and version, so that all ports agree on a key's replica.
std::uint64_t route_hash(std::string_view text) noexcept;

struct route_wish {
    std::optional<std::uint64_t> key;
    std::optional<std::uint64_t> avoided;  ///< the candidate that has just failed this request; taken only if there is no other
    std::vector<std::uint64_t> prefixes;   ///< of its prompt
};

/// The part of a request that selects its replica.
class route_key {
public:
    route_key() = default;
    /// Takes route_options::key and route_options::app. Throws std::runtime_error.
    explicit route_key(std::string_view text, std::string_view app = {});

    /// Returns the hash of that part unless it is missing or empty. A tunnel has an empty `head`, and its client stands in for
    /// a header, cookie or query.
    std::optional<std::uint64_t> of(std::string_view head, std::string_view client) const;
    /// Returns true if a key stays with the replica that has it.
    bool has_sessions() const noexcept { return m_source != source::none && m_source != source::path && !reads_body(); }
    /// Returns the name of the cookie if the gateway must set it, and otherwise an empty text.
    std::string_view own_cookie() const noexcept { return m_is_own_cookie ? m_name : std::string_view(); }
    /// Returns the key that a response gives its client: in the same header, as a cookie, or in the query of a redirection.
    std::optional<std::uint64_t> issued_in(std::string_view response_head) const;
    /// A query's key can also be issued in a body: in a URL, or as a member of JSON. @{
    bool may_be_in_body() const noexcept { return m_source == source::query; }
    std::optional<std::uint64_t> mentioned_in(std::string_view text) const;
    /// @}
    /// Returns true if the choice depends on the body of a request to a language model instead.
    bool reads_body() const noexcept { return m_source == source::model || m_source == source::prompt; }
    bool reads_prompt() const noexcept { return m_source == source::prompt; }
    /// Takes the beginning of that body, and the model that it names anywhere.
    route_wish wish_of(std::string_view body, std::string_view model) const;

private:
    enum class source : std::uint8_t { none, header, cookie, query, path, client, model, prompt };

    source m_source = source::none;
    std::string m_name;
    bool m_is_own_cookie = false;
};

struct route_candidate {
    std::uint64_t id = 0;  ///< the route_hash of the replica's id
    std::size_t in_flight = 0;
    bool is_full = false;
};

/// Keys use rendezvous hashing, so all ports agree on the replica of a new one. A prompt goes to the replica that
/// was given most of it, unless that is overloaded. Other requests go to the replica with the fewest in flight, and equal ones take turns.
class route_policy {
public:
    /// Returns an index, or nothing if the request must wait.
    std::optional<std::size_t> choose(std::span<const route_candidate> candidates, const route_wish& wish);

private:
    /// Returns how many blocks of the prompt speak for this candidate.
    std::size_t affinity(const route_candidate& candidate, const route_wish& wish, std::size_t min_in_flight) const noexcept;

    prefix_table m_prefixes;
    std::size_t m_next = 0;
};

}  // namespace peerd::relaying
