// Recognizes requests to a language model whose prompts begin alike.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

namespace peerd::relaying {

/// Returns a hash for each 256 bytes of the prompt in an OpenAI-style JSON request, which covers the model and the prompt up to there.
/// The body may be cut off or malformed: the result only guides routing, and the replica judges the request.
std::vector<std::uint64_t> prompt_prefixes(std::string_view body, std::string_view model);

/// Remembers which prefixes each replica was given, in a table of fixed size where new entries overwrite old ones.
class prefix_table {
public:
    void add(std::uint64_t replica, std::span<const std::uint64_t> prefixes);
    /// Returns the length in blocks of the longest prefix that the replica was given.
    std::size_t match(std::uint64_t replica, std::span<const std::uint64_t> prefixes) const noexcept;

private:
    std::vector<std::uint64_t> m_entries;  // empty until the first prompt
};

}  // namespace peerd::relaying
